"""`swarmpy stack deploy`, `plan` and `diff`.

A deployment has four steps: resolve, plan, confirm and execute. `plan` and `diff` end after two.
"""

import os
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Self

from swarmpy import SyncClient
from swarmpy.cli.commands.stack_target import check_target_of_invalid_files, mistaken_service_name
from swarmpy.cli.flags import unsupported
from swarmpy.cli.flags.base import (
    Format,
    FormatOption,
    with_flags,
)
from swarmpy.cli.flags.resolve_image import check_mode
from swarmpy.cli.flags.stack import (
    DeployFlags,
    FilesOption,
    NameArgument,
    PlanFlags,
    ProfilesOption,
    compose_paths,
    load_compose_files,
    may_have_builds,
    show_file_warnings,
    unread_file_findings,
)
from swarmpy.cli.guard import Guard
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render
from swarmpy.cli.output.changes import show_changes, show_deployed
from swarmpy.cli.output.findings import FindingPrinter
from swarmpy.cli.output.plan import exit_1_on_error, finish_plan, show_plan
from swarmpy.cli.output.progress import undo_command, wait
from swarmpy.cli.output.volumes import (
    stacks_with_same_volumes,
)
from swarmpy.client.deploy.deployment import Deployment
from swarmpy.client.deploy.preparation import prepare_deployment
from swarmpy.client.deploy.stored_inputs import stored_values
from swarmpy.core.findings.catalogue import accepted_codes
from swarmpy.core.findings.catalogue.storage import STACK_MAY_BE_RENAMED
from swarmpy.core.stack.consent import removed_workloads
from swarmpy.core.stack.origin import running_revision
from swarmpy.errors import (
    InvalidInput,
    InvalidManifest,
    NotFound,
    PermissionDenied,
    SwarmPyError,
)
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
)
from swarmpy.rpc import call_warnings

if TYPE_CHECKING:
    from swarmpy.core.stack.builds import Builder
    from swarmpy.manifest.load import LoadedStack

app = command_app()


@dataclass(frozen=True, slots=True)
class Command:
    """What the steps of one command share."""

    client: SyncClient
    flags: DeployFlags
    loaded: LoadedStack
    builder: Future[Builder] | None
    printer: FindingPrinter
    guard: Guard
    has_named_files: bool


@app.command("deploy")
@with_flags
def deploy(
    name: NameArgument = None,
    files: FilesOption = None,
    profiles: ProfilesOption = None,
    *,
    flags: DeployFlags,
) -> None:
    """Deploy a new stack or update an existing stack.

    Images with a build section are built, and pushed to the swarm unless they name a registry. The
    command then waits until the changed services have been rolled out and are healthy.

    In a terminal, it prints what has changed and the stack's addresses. The output of a build
    appears if the build fails, or with --verbose.
    """
    if flags.with_registry_auth:
        render.warn(unsupported.REGISTRY_AUTH_WARNING)
    if flags.dry_run:
        with exit_1_on_error(), _load(name, files, profiles, flags) as command:
            show_plan(_dry_run(command), flags, command.printer, Format.TABLE)
        return
    with _load(name, files, profiles, flags) as command:
        deployment = _resolve(command)
        planned = _plan(command, deployment)
        if command.guard.confirm_deployment(deployment, command.printer):
            deployment.request.check_index = planned.index  # the answer is for this plan only
        if planned.needs_restore_point and not flags.quiet:
            render.note("making a restore point first")
        _execute(command, deployment)
        if command.builder is not None:
            from swarmpy.client.deploy.builds import remove_old_tags  # noqa: PLC0415  slow to import

            command.client.run(remove_old_tags(command.client.client, command.loaded))


@app.command("plan")
@with_flags
def plan(
    name: NameArgument = None,
    files: FilesOption = None,
    profiles: ProfilesOption = None,
    output: FormatOption = Format.TABLE,
    *,
    flags: PlanFlags,
) -> None:
    """Show what a deployment would change.

    The plan includes the tasks that would be replaced and the nodes that would run them. Images
    with a build section are built on the local engine, but not pushed.

    Exit codes: 0 no changes, 2 changes, 1 error.
    """
    with exit_1_on_error(), _load(name, files, profiles, flags.as_dry_run()) as command:
        show_plan(_dry_run(command), command.flags, command.printer, output)


@app.command("diff")
@with_flags
def diff(
    name: NameArgument = None,
    files: FilesOption = None,
    profiles: ProfilesOption = None,
    *,
    flags: PlanFlags,
) -> None:
    """Show how a stack differs from its Compose file.

    With STACK, but neither -c nor --service, no file is read: the stack is compared with its last
    revision, which shows the changes that were made by hand.

    Exit codes: 0 no differences, 2 differences, 1 error.
    """
    with exit_1_on_error():
        if files or flags.services or not name:
            with _load(name, files, profiles, flags.as_dry_run()) as command:
                response = _dry_run(command)
        else:
            with SyncClient.connect() as client, FindingPrinter(verbose=flags.verbose) as printer:
                response = client.rollback_stack(name, -1, dry_run=True, on_finding=printer)
    finish_plan(differs=show_changes(response.changes, show_values=flags.show_values))


@contextmanager
def _load(
    name: str | None, files: list[Path] | None, profiles: list[str] | None, flags: DeployFlags
) -> Iterator[Command]:
    """Load the Compose files, inspect the builder if there is anything to build, and connect.

    The inspection takes as long as the loading, so it starts first if it will probably be needed.
    """
    check_mode(flags.resolve_image)
    guard = Guard(yes=flags.yes or flags.dry_run)
    printer = FindingPrinter(verbose=flags.verbose)
    builder = _inspect_builder() if not flags.no_build and may_have_builds(files) else None
    with _Swarm() as swarm:
        if (paths := compose_paths(files)) and all(map(os.path.isfile, paths)):
            with ThreadPoolExecutor(1, "import") as pool:  # a login takes as long as this import
                pool.submit(import_module, "swarmpy.manifest.load")
                swarm.connect()
        stored = None if flags.ignore_stored else swarm.stored_values
        try:
            loaded = load_compose_files(files, name, profiles, flags.env_files, stored=stored)
        except InvalidManifest:
            check_target_of_invalid_files(swarm.client, name, paths, printer)
            raise
        from swarmpy.client.deploy.builds import with_builds_of  # noqa: PLC0415  slow to import

        loaded = with_builds_of(loaded, flags.services or ())
        if flags.no_build or not loaded.builds:
            builder = None
        elif builder is None:
            builder = _inspect_builder()
        with printer, call_warnings.reported_to(printer):
            yield Command(swarm.client(), flags, loaded, builder, printer, guard, bool(files))


class _Swarm:
    """Connects at most once. A failure is raised only after the errors in the Compose files."""

    def __init__(self) -> None:
        self._client: SyncClient | None = None
        self._error: SwarmPyError | None = None
        self._stack = ""

    def connect(self) -> None:
        """Connect now, and leave it to `client` to raise a failure."""
        try:
            self.client()
        except SwarmPyError as error:
            self._error = error

    def client(self) -> SyncClient:
        if self._error is not None:
            raise self._error
        if self._client is None:
            self._client = SyncClient.connect()
        return self._client

    def stored_values(self, stack: str) -> dict[str, str | None]:
        self._stack = stack
        try:
            client = self.client()
            return client.run(stored_values(client.client, stack))
        except SwarmPyError as error:
            self._error = error
            return {}

    def _explain(self, error: InvalidManifest) -> None:
        """The files may be invalid only because they did not get the stored variables."""
        try:
            with suppress(NotFound):  # a new stack
                self.client().stack_variables(self._stack)
        except PermissionDenied as denied:
            error.remedy = (
                "check the context and the stack's name, because stored variables could not be "
                f"read: {denied.message}"
            )
        except SwarmPyError as failure:
            error.remedy += f"; stored variables could not be read: {failure.message}"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if self._stack and isinstance(error, InvalidManifest):
            self._explain(error)
        if self._client is not None:
            self._client.close()


def _inspect_builder() -> Future[Builder]:
    from swarmpy.runtime.docker.build import inspect_builder_in_background  # noqa: PLC0415

    return inspect_builder_in_background()


def _resolve(command: Command) -> Deployment:
    """Build the images and look up the tags. Return a deployment with the complete request."""
    from swarmpy.cli.output.build_progress import BuildProgress  # noqa: PLC0415
    from swarmpy.cli.output.push_progress import push_with_progress  # noqa: PLC0415
    from swarmpy.client.deploy.builds import prepare_images  # noqa: PLC0415  slow to import
    from swarmpy.client.deploy.image_lookups import add_images, look_up_unbuilt  # noqa: PLC0415

    client, flags, loaded = command.client, command.flags, command.loaded
    sdk = client.client
    request = DeployStackRequest(
        dry_run=flags.dry_run,
        reason=flags.reason,
        check_index=flags.check_index,
        refuse_emptied_secrets=not flags.allow_empty_secrets,
        remove_now=flags.remove_now,
        take_over=flags.take_over,
        backup_first=not flags.no_backup,
        rollback_on_failure=not flags.no_rollback,
        ignore_stored=flags.ignore_stored,
        services=flags.services,
        accept=accepted_codes(flags.accept or ()),
    )
    show_warnings = partial(show_file_warnings, loaded, command.printer)
    deployment = client.run(
        prepare_deployment(
            sdk,
            loaded,
            request,
            fail_on=flags.fail_on,
            on_finding=command.printer,
            show_file_findings=show_warnings,
        )
    )
    deployment.is_printed = command.printer.has_printed
    deployment.report(mistaken_service_name(client, loaded))
    if not command.has_named_files:
        deployment.report(unread_file_findings(loaded, running_revision(deployment.revisions)))
    lookups = client.submit(look_up_unbuilt(sdk, loaded, request, flags.resolve_image))
    if loaded.builds:  # an error or a question should not wait for a build
        _plan(command, deployment, before_build=True)
        if not flags.dry_run:
            command.guard.confirm_deployment(deployment, command.printer)
    mode = render.progress_mode(quiet=flags.quiet, verbose=flags.verbose)
    push = partial(push_with_progress, sdk, mode=mode)
    with BuildProgress(mode) as output:
        built = client.run(
            prepare_images(
                sdk,
                loaded,
                builder=command.builder,
                dry_run=flags.dry_run,
                push=push,
                output=output,
            )
        )
    deployment.check(command.printer.findings)  # a build can add warnings
    client.run(
        add_images(
            sdk,
            deployment,
            loaded,
            built=built,
            resolve_image=flags.resolve_image,
            early=lookups.result(),
        )
    )
    return deployment


def _plan(
    command: Command, deployment: Deployment, *, before_build: bool = False
) -> DeployStackResponse:
    planned = command.client.run(deployment.plan(before_build=before_build))
    if not command.flags.prune:
        _refuse_to_prune(planned)
    if command.loaded.is_named_after_directory and not before_build:
        _warn_if_renamed(command.client, deployment, planned)
    return planned


def _dry_run(command: Command) -> DeployStackResponse:
    deployment = _resolve(command)
    planned = _plan(command, deployment)
    _report(command, planned)
    consent = replace(deployment.consent, fail_on=planned.fail_on)
    if refused := consent.refused(deployment.findings):
        render.note("a deployment would be refused")
        for step in consent.way_through(refused).splitlines():
            render.note(step)
    return planned


def _execute(command: Command, deployment: Deployment) -> None:
    """Commit the deployment, and wait for its outcome."""
    client, flags = command.client, command.flags
    response = client.run(deployment.commit(flags.timeout))
    _report(command, response)
    show_deployed(response.changes, verbose=flags.verbose)
    wait(client, response, flags, "deployment", undo_command(response))


def _report(command: Command, response: DeployStackResponse) -> None:
    """Print the notes about the files, unless nothing changes, and the waiting findings."""
    if any(change.action != "unchanged" for change in response.changes):
        command.printer.show(command.loaded.findings)
    command.printer.flush()


def _warn_if_renamed(
    client: SyncClient, deployment: Deployment, planned: DeployStackResponse
) -> None:
    """Warn if a new stack, named after its directory, is the project of another stack."""
    stack, checkout = planned.stack.name, deployment.checkout
    names = []
    for name in stacks_with_same_volumes(client, stack, planned.changes):
        with suppress(NotFound, PermissionDenied):
            running = running_revision(client.stack_revisions(name))
            if checkout and running and client.run(checkout.was_renamed_from(running.origin)):
                names.append(name)
    if names:
        deployment.report(
            [STACK_MAY_BE_RENAMED(stack, others=" or ".join(names[:3]), name=names[0])]
        )


def _refuse_to_prune(planned: DeployStackResponse) -> None:
    """Raise InvalidInput if the plan removes a service or cron job; warn of other removals."""
    removed = [change for change in planned.changes if change.action == "removed"]
    if names := removed_workloads(planned.changes):
        raise InvalidInput(
            "--prune=false is not supported: a stack always matches its file, so this deployment "
            f"would remove {', '.join(names)}",
            remedy="add them to the file to keep them, or deploy without the flag to remove them",
        )
    for change in removed:
        render.warn(f"--prune=false does not keep {change.kind} {change.name}")
