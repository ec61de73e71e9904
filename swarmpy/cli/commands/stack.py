"""`swarmpy stack`: deploys, plans, rolls back and removes stacks.

`plan` and `diff` exit with 0 if nothing would change, 2 if something would change, and 1 on any
error, so that scripts can distinguish the three.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags import unsupported
from swarmpy.cli.flags.base import (
    AllowEmptySecretsOption,
    Format,
    FormatOption,
    ListFlags,
    ShowValuesOption,
    WaitFlags,
    with_flags,
)
from swarmpy.cli.flags.resolve_image import ResolveImageOption, check_mode
from swarmpy.cli.flags.stack import (
    EnvFilesOption,
    FailOnOption,
    FilesOption,
    NameArgument,
    ProfilesOption,
    ReasonOption,
    VerboseOption,
    has_project,
    load_compose_files,
    may_have_builds,
    stack_or_project,
)
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.changes import plain_change, show_changes, show_deployed
from swarmpy.cli.output.findings import FindingPrinter, older_notes
from swarmpy.cli.output.logs import LogFlags, print_merged_logs
from swarmpy.cli.output.progress import undo_command, wait
from swarmpy.cli.output.serialize import enum_value_name, plain
from swarmpy.cli.output.services import report_and_wait, show_services
from swarmpy.cli.output.table import Columns
from swarmpy.cli.output.tasks import show_tasks
from swarmpy.cli.output.volumes import (
    listed_volumes,
    report_removed,
    volumes_of_stack,
    warn_if_renamed,
)
from swarmpy.core.findings.finding import merged, uncoded
from swarmpy.core.findings.policy import refuse, threshold
from swarmpy.core.model.service import (
    dependency_wait,
    phase,
    runs_to_completion,
    update_pause_reason,
)
from swarmpy.core.stack.history import describe_outcome
from swarmpy.core.stack.masking import mask_revisions
from swarmpy.errors import (
    CannotBePlaced,
    InvalidInput,
    SwarmPyError,
    Unhealthy,
)
from swarmpy.pb.control_pb2 import DeployStackResponse, StackSummary, TaskForecast
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_UNKNOWN, RevisionOutcome, StackRevision
from swarmpy.rpc import call_warnings

if TYPE_CHECKING:
    from concurrent.futures import Future

    from swarmpy.core.stack.builds import Builder
    from swarmpy.manifest.load import LoadedStack

app = group_app(
    "Manage stacks.\n\nIn a project's directory, STACK can be left out, except for rm and follow.",
    more="swarmpy.cli.commands.stack_follow",
)


CHANGES_EXIT_CODE = 2
"""Exit code of a plan that would change something."""

TakeOverOption = Annotated[
    bool,
    typer.Option(
        "--take-over",
        help="Do not wait for a migration of an earlier deployment that is still running.",
    ),
]
ServiceOption = Annotated[
    list[str] | None,
    typer.Option(
        "--service",
        metavar="NAME",
        help="Change only this service and what it mounts, and remove nothing. Can be repeated.",
    ),
]
IgnoreStoredOption = Annotated[
    bool,
    typer.Option("--ignore-stored", help="Use local values for what stack follow has stored."),
]
NoBuildOption = Annotated[
    bool, typer.Option("--no-build", help="Do not build images; use the existing ones.")
]


@dataclass(frozen=True, slots=True)
class DeployFlags(WaitFlags):
    """Flags of `stack deploy`."""

    services: ServiceOption = None
    reason: ReasonOption = ""
    fail_on: FailOnOption = None
    check_index: Annotated[
        int,
        typer.Option(
            metavar="N",
            help="Fail unless the stack's index still equals N, as printed by swarmpy stack plan.",
        ),
    ] = 0
    dry_run: Annotated[
        bool,
        typer.Option("--dry-run", help="Show the plan without deploying, like swarmpy stack plan."),
    ] = False
    resolve_image: ResolveImageOption = "always"
    prune: Annotated[bool, typer.Option("--prune/--no-prune", hidden=True)] = True
    """Objects missing from the manifest are always removed; false refuses to remove workloads."""
    with_registry_auth: Annotated[bool, typer.Option("--with-registry-auth", hidden=True)] = False
    """Accepted for Docker compatibility: nodes use the logins from `swarmpy registry login`."""
    remove_now: Annotated[
        bool,
        typer.Option(
            "--remove-now",
            help="Remove the services, ports and routes that the file lacks at once, and not "
            "when the deployment has succeeded.",
        ),
    ] = False
    no_rollback: Annotated[
        bool,
        typer.Option("--no-rollback", help="If a service fails, keep the others' new versions."),
    ] = False
    take_over: TakeOverOption = False
    no_build: NoBuildOption = False
    ignore_stored: IgnoreStoredOption = False
    verbose: VerboseOption = False
    env_files: EnvFilesOption = None
    allow_empty_secrets: AllowEmptySecretsOption = False
    show_values: ShowValuesOption = False


@dataclass(frozen=True, slots=True)
class PlanFlags:
    """Flags of `stack plan` and `stack diff`."""

    services: ServiceOption = None
    resolve_image: ResolveImageOption = "always"
    no_build: NoBuildOption = False
    ignore_stored: IgnoreStoredOption = False
    verbose: VerboseOption = False
    env_files: EnvFilesOption = None
    allow_empty_secrets: AllowEmptySecretsOption = False
    show_values: ShowValuesOption = False

    def as_dry_run(self) -> DeployFlags:
        return DeployFlags(dry_run=True, **asdict(self))


def _removed_workloads(planned: DeployStackResponse) -> list[str]:
    removed = (change for change in planned.changes if change.action == "removed")
    return [change.name for change in removed if change.kind in {"service", "cron job"}]


def _refuse_to_remove(planned: DeployStackResponse) -> None:
    """Two projects can have directories of the same name, so that name removes nothing."""
    if names := _removed_workloads(planned):
        raise InvalidInput(
            f"the stack's name comes from its directory, and this would remove {', '.join(names)}",
            remedy=f"if that is intended, name it: swarmpy stack deploy {planned.stack.name}",
        )


def _refuse_to_prune(planned: DeployStackResponse) -> None:
    """Raise InvalidInput if the plan removes a service or cron job; warn of other removals."""
    removed = [change for change in planned.changes if change.action == "removed"]
    if names := _removed_workloads(planned):
        raise InvalidInput(
            "--prune=false is not supported: a stack always matches its file, so this deployment "
            f"would remove {', '.join(names)}",
            remedy="add them to the file to keep them, or deploy without the flag to remove them",
        )
    for change in removed:
        render.warn(f"--prune=false does not keep {change.kind} {change.name}")


def _load(
    name: str | None,
    files: list[Path] | None,
    profiles: list[str] | None,
    flags: DeployFlags,
    printer: FindingPrinter,
) -> tuple[LoadedStack, Future[Builder] | None]:
    """Load the Compose files, and inspect the builder if there is anything to build.

    Both take about as long, so the inspection starts first if it will probably be needed.
    """
    builder = _inspect_builder() if not flags.no_build and may_have_builds(files) else None
    loaded = load_compose_files(files, name, profiles, flags.env_files, printer=printer)
    from swarmpy.client._builds import with_builds_of  # noqa: PLC0415  slow to import

    loaded = with_builds_of(loaded, flags.services or ())
    if flags.no_build or not loaded.builds:
        return loaded, None
    return loaded, builder or _inspect_builder()


def _inspect_builder() -> Future[Builder]:
    from swarmpy.runtime.docker.build import inspect_builder_in_background  # noqa: PLC0415

    return inspect_builder_in_background()


def _submit(
    client: SyncClient,
    loaded: LoadedStack,
    flags: DeployFlags,
    builder: Future[Builder] | None,
    printer: FindingPrinter,
) -> DeployStackResponse:
    """Deploy a stack, or with `flags.dry_run` return what that would change."""
    from swarmpy.cli.output.push_progress import push_with_progress  # noqa: PLC0415
    from swarmpy.client._builds import prepare_images  # noqa: PLC0415  slow to import

    check_mode(flags.resolve_image)
    is_guessed = loaded.is_named_after_directory and not flags.dry_run
    if loaded.builds or is_guessed or not flags.prune:  # find these errors before building
        checks = flags.check_index, flags.allow_empty_secrets, flags.ignore_stored
        planned = client.run(client.client._plan_unbuilt(loaded, flags.services or (), *checks))
        if not flags.prune:
            _refuse_to_prune(planned)
        if is_guessed:
            _refuse_to_remove(planned)
            warn_if_renamed(client, loaded.spec.name, planned.changes)
    refuse(printer.shown, threshold(flags.fail_on))
    push = partial(push_with_progress, client.client)
    built = client.run(
        prepare_images(client.client, loaded, builder=builder, dry_run=flags.dry_run, push=push)
    )
    refuse(printer.shown, threshold(flags.fail_on))  # a build can add warnings
    response = client.deploy_loaded(
        loaded,
        dry_run=flags.dry_run,
        reason=flags.reason,
        check_index=flags.check_index,
        resolve_image=flags.resolve_image,
        allow_empty_secrets=flags.allow_empty_secrets,
        remove_now=flags.remove_now,
        take_over=flags.take_over,
        no_rollback=flags.no_rollback,
        ignore_stored=flags.ignore_stored,
        migration_timeout_s=flags.timeout,
        services=flags.services or (),
        built=built,
        fail_on=flags.fail_on,
        on_finding=printer,
    )
    if any(change.action != "unchanged" for change in response.changes):
        printer.show(loaded.findings)
    return response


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

    Images with a build section are built, and pushed to the swarm unless they name a registry. All
    changes are applied atomically. The command then waits for the services to converge.
    """
    if flags.with_registry_auth:
        render.warn(unsupported.REGISTRY_AUTH_WARNING)
    if flags.dry_run:
        _show_plan(name, files, profiles, flags)
        return
    printer = FindingPrinter(verbose=flags.verbose)
    loaded, builder = _load(name, files, profiles, flags, printer)
    with call_warnings.reported_to(printer), SyncClient.connect() as client:
        response = _submit(client, loaded, flags, builder, printer)
        if name is None:
            warn_if_renamed(client, response.stack.name, response.changes)
        show_deployed(response.changes)
        for note in older_notes(response):
            render.note(note)
        try:
            wait(client, response, flags, "deployment", undo_command(response))
        except (Unhealthy, CannotBePlaced) as error:
            with suppress(SwarmPyError):
                if "serving" not in error.fields:
                    _warn_of_kept_versions(client, response)
            raise


def _warn_of_kept_versions(client: SyncClient, response: DeployStackResponse) -> None:
    """Name the services whose update the failure of a deployment has neither ended nor undone."""
    changes = (x for x in response.changes if (x.kind, x.action) == ("service", "updated"))
    updated = {x.name for x in changes if [one.field for one in x.fields] != ["state"]}
    versions = {row.id: row.spec_version for row in response.services if row.spec.name in updated}
    if names := sorted(
        row.spec.name
        for row in client.stack(response.stack.name).services
        if row.spec_version == versions.get(row.id) and not update_pause_reason(row)
        if not (dependency_wait(row) or runs_to_completion(row))
        if row.spec_version > 1  # a first version that was tried again has nothing to undo
    ):
        render.warn(
            f"the deployment has failed, but these services keep their new version: "
            f"{', '.join(names)}; to undo it: swarmpy stack rollback {response.stack.name}"
        )


_COLUMNS: Columns[StackSummary] = {
    "NAME": lambda row: row.stack.name,
    "SERVICES": lambda row: str(row.services),
    "RUNNING": lambda row: f"{row.tasks_running}/{row.tasks_wanted}",
    "AGE": lambda row: time.age(row.stack.created_at_ms),
    "STATE": lambda row: (
        "removing"
        if row.stack.removing
        else ", ".join(filter(None, (_stopped(row), row.git_state)))
    ),
}


def _stopped(row: StackSummary) -> str:
    count = row.services_stopped
    return "" if not count else f"{count} stopped" if row.tasks_wanted else "stopped"


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List stacks."""
    with SyncClient.connect() as client:
        stacks = client.stacks()
    render.listing(stacks, _COLUMNS, lambda summary: summary.stack.name, flags)


@app.command("ps")
@with_flags
def ps(stack: NameArgument = None, *, flags: ListFlags) -> None:
    """List the tasks in a stack, including replaced tasks."""
    with SyncClient.connect() as client:
        show_tasks(client, client.tasks(stack=stack_or_project(stack), ended=True), flags)


@app.command("services")
@with_flags
def services(stack: NameArgument = None, *, flags: ListFlags) -> None:
    """List the services in a stack."""
    with SyncClient.connect() as client:
        response = client.services(stack=stack_or_project(stack))
    show_services(response, flags)


ServicesArgument = Annotated[
    list[str] | None,
    typer.Argument(metavar="[STACK] [SERVICE...]", help="Default: all services of the stack."),
]


def _split(client: SyncClient, words: list[str] | None) -> tuple[str, list[str]]:
    """Return the stack and the names of services in `[STACK] [SERVICE...]`."""
    names = list(words or ())
    is_stack = names and (
        not has_project() or any(x.stack.name == names[0] for x in client.stacks())
    )
    return stack_or_project(names.pop(0) if is_stack else None), names


@app.command("logs")
@with_flags
def logs(words: ServicesArgument = None, *, flags: LogFlags) -> None:
    """Fetch the logs of a stack's services, merged in time order, all on stdout."""
    with SyncClient.connect() as client:
        rows = client.run(client.client._selected(*_split(client, words)))
        print_merged_logs(client, rows, flags)


@app.command("restart")
@with_flags
def restart(words: ServicesArgument = None, *, flags: WaitFlags) -> None:
    """Restart a stack's services with rolling updates. Stopped ones start; jobs do not run."""
    with SyncClient.connect() as client:
        stack, names = _split(client, words)
        rows = client.run(client.client._selected(stack, names))
        if any(phase(row).is_stopped for row in rows):
            report_and_wait(client, client.start_services(*names, stack=stack), flags)
        restarted = client.run(client.client._restart_active(rows))
        for row in restarted:
            render.echo(row.spec.name)
        for row in restarted:
            wait(client, row, flags, "restart")


@app.command("stop")
@with_flags
def stop(words: ServicesArgument = None, *, flags: WaitFlags) -> None:
    """Stop a stack's services and cron jobs, dependents first. Data, logs and scale are kept."""
    with SyncClient.connect() as client:
        stack, names = _split(client, words)
        report_and_wait(client, client.stop_services(*names, stack=stack), flags)


@app.command("start")
@with_flags
def start(words: ServicesArgument = None, *, flags: WaitFlags) -> None:
    """Start a stack's stopped services and their dependencies. Finished jobs do not run again."""
    with SyncClient.connect() as client:
        stack, names = _split(client, words)
        report_and_wait(client, client.start_services(*names, stack=stack), flags)


@app.command("rm")
@with_flags
def rm(
    stacks: Annotated[list[str], typer.Argument(metavar="STACK...")],
    flags: WaitFlags,
    volumes: Annotated[
        bool, typer.Option("--volumes", help="Also delete the stacks' volumes and their data.")
    ] = False,
) -> None:
    """Remove one or more stacks.

    Volume data is kept by default. Unless --detach is given, the stacks can be deployed again when
    the command returns.
    """
    with SyncClient.connect() as client:
        for stack in stacks:
            rows = volumes_of_stack(client, stack) if volumes else []
            response = client.remove_stack(stack, volumes=volumes)
            render.echo(stack)
            for note in (*response.volume_notes, *response.bind_notes):
                render.note(note)
            if response.namespace_kept:
                render.note(f"namespace {stack} stays, with its members and standalone objects")
            kept = {row.id for row in (listed_volumes(client) if rows else ()) if not row.removing}
            report_removed(client, (row for row in rows if row.id not in kept))
            if names := sorted(row.spec.name for row in rows if row.id in kept):
                render.note(f"keeping {', '.join(names)}; to delete one: swarmpy volume rm NAME")
        if not flags.detach:
            client.wait_gone(stacks=stacks, timeout_s=flags.timeout)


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
    _show_plan(name, files, profiles, flags.as_dry_run(), output)


def _show_plan(
    name: str | None,
    files: list[Path] | None,
    profiles: list[str] | None,
    flags: DeployFlags,
    output: Format = Format.TABLE,
) -> None:
    printer = FindingPrinter(verbose=flags.verbose)
    with _exit_1_on_error(), call_warnings.reported_to(printer):
        loaded, builder = _load(name, files, profiles, flags, printer)
        with SyncClient.connect() as client:
            response = _submit(client, loaded, flags, builder, printer)
            if name is None:
                warn_if_renamed(client, response.stack.name, response.changes)
    if output is not Format.TABLE:
        printer.show(map(uncoded, older_notes(response)))
        changes = [one for one in response.changes if one.action != "unchanged"]
        document = {
            "stack": loaded.spec.name,
            "index": str(response.index),  # too large for the numbers of jq and JavaScript
            "changes": [plain_change(one, show_values=flags.show_values) for one in changes],
            "forecasts": list(map(plain, response.forecasts)),
            "findings": list(map(plain, merged(printer.shown))),
        }
        render.dump(document, output)
        raise typer.Exit(CHANGES_EXIT_CODE if changes else 0)
    differs = show_changes(response.changes, show_values=flags.show_values)
    for forecast in response.forecasts:
        render.echo(f"tasks of {forecast.service}: {_format_forecast(forecast)}")
    for note in older_notes(response):
        render.echo(note)
    if differs:
        selection = (word for one in flags.services or () for word in ("--service", one))
        options = shlex.join((*selection, "--check-index", str(response.index)))
        render.echo(
            f"index {response.index}: to deploy only if nobody has changed the stack since, "
            f"use stack deploy {options}"
        )
    _finish_plan(differs=differs)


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
    printer = FindingPrinter(verbose=flags.verbose)
    with _exit_1_on_error(), SyncClient.connect() as client:
        if files or flags.services or not name:
            loaded, builder = _load(name, files, profiles, flags.as_dry_run(), printer)
            response = _submit(client, loaded, flags.as_dry_run(), builder, printer)
        else:
            response = client.rollback_stack(name, -1, dry_run=True, on_finding=printer)
    _finish_plan(differs=show_changes(response.changes, show_values=flags.show_values))


_REVISION_COLUMNS: Columns[StackRevision] = {
    "REVISION": lambda row: str(row.number),
    "SERVICES": lambda row: str(len(row.spec.services) + len(row.spec.cron_jobs)),
    "REASON": lambda row: row.reason,
    "AGE": lambda row: time.age(row.created_at_ms),
    "BY": lambda row: row.deployed_by,
    "OUTCOME": lambda row: enum_value_name(RevisionOutcome.DESCRIPTOR, row.outcome),
    "MESSAGE": describe_outcome,
}


@app.command("history")
@with_flags
def history(
    stack: NameArgument = None, *, flags: ListFlags, show_values: ShowValuesOption = False
) -> None:
    """List the revisions of a stack and their outcomes, oldest first."""
    with SyncClient.connect() as client:
        revisions = client.stack_revisions(name := stack_or_project(stack))
        is_table = flags.output is Format.TABLE and not (flags.quiet or flags.filter)
        sources = client.git_sources(name) if is_table else []
    if not show_values:
        mask_revisions(revisions)
    render.listing(revisions, _REVISION_COLUMNS, lambda row: str(row.number), flags)
    for source in sources:
        from swarmpy.cli.commands.stack_follow import show_source  # noqa: PLC0415

        render.echo("")
        show_source(source, truncate=not flags.no_trunc)


@app.command("export")
def export(
    name: NameArgument = None,
    revision: Annotated[
        int,
        typer.Option(metavar="REVISION", min=0, help="Revision to export. Default: the latest."),
    ] = 0,
) -> None:
    """Export a deployed stack as a Compose file. Secret data is not included."""
    stack = stack_or_project(name)
    with SyncClient.connect() as client:
        render.echo_document(client.export_stack(stack, revision).rstrip())


@app.command("config", cls=unsupported.command_with(unsupported.SKIP_INTERPOLATION))
def config(
    name: NameArgument = None,
    files: FilesOption = None,
    profiles: ProfilesOption = None,
    env_files: EnvFilesOption = None,
    verbose: VerboseOption = False,
) -> None:
    """Print the final Compose file, after merging and interpolation."""
    from swarmpy.manifest.export.stack import export_with_warnings  # noqa: PLC0415

    printer = FindingPrinter(verbose=verbose)
    loaded = load_compose_files(files, name, profiles, env_files, printer=printer)
    printer.show(loaded.findings)
    render.echo_document(export_with_warnings(loaded.spec, render.warn).rstrip())


@app.command("schema")
def schema() -> None:
    """Print a JSON Schema of Compose files with the x-swarmpy keys, for editors."""
    from swarmpy.manifest.schema import compose_schema  # noqa: PLC0415

    render.echo_document(json.dumps(compose_schema(), indent=2))


@app.command("rollback")
@with_flags
def rollback(  # noqa: PLR0913  one for each flag
    name: NameArgument = None,
    to: Annotated[
        int,
        typer.Option(
            "--to",
            metavar="REVISION",
            min=0,
            help="Revision to roll back to. Default: the previous successful one.",
        ),
    ] = 0,
    reason: ReasonOption = "",
    show_values: ShowValuesOption = False,
    take_over: TakeOverOption = False,
    *,
    fail_on: FailOnOption = None,
    flags: WaitFlags,
) -> None:
    """Roll back a stack to an earlier revision.

    Configs and secrets are rolled back too. The command waits for the services to converge.
    """
    stack = stack_or_project(name)
    with SyncClient.connect() as client:
        number = to or _last_good(client, stack)
        response = client.rollback_stack(
            stack,
            number,
            reason=reason or f"back to {number}",
            take_over=take_over,
            fail_on=fail_on,
            on_finding=FindingPrinter(),
            migration_timeout_s=flags.timeout,
        )
        render.echo(f"rolling back {stack} to revision {number}")
        show_changes(response.changes, show_values=show_values)
        undo = f"swarmpy stack rollback {stack} --to {response.revision - 1}"
        wait(client, response, flags, "rollback", undo if response.revision != number else "")


def _last_good(client: SyncClient, stack: str) -> int:
    target = client.last_good_revision(stack)
    if target.outcome == REVISION_OUTCOME_UNKNOWN:
        render.warn(
            f"revision {target.number} was deployed by an older version of swarmpy, which did not "
            "record whether it succeeded"
        )
    return target.number


@contextmanager
def _exit_1_on_error() -> Iterator[None]:
    """Exit with 1 on every error, because exit code 2 means "changes" for these commands."""
    try:
        yield
    except SwarmPyError as error:
        render.fail(error.message, error.remedy)
        raise typer.Exit(1) from error


def _format_forecast(forecast: TaskForecast) -> str:
    """Return "2 replaced, 1 started (node1 2, node2 1)", and why other tasks would be pending."""
    counts = (
        ("replaced", forecast.replaced),
        ("started", forecast.started),
        ("stopped", forecast.stopped),
    )
    summary_text = ", ".join(f"{count} {what}" for what, count in counts if count)
    nodes = ", ".join(f"{name} {count}" for name, count in sorted(forecast.nodes.items()))
    waiting = forecast.replaced + forecast.started - sum(forecast.nodes.values())
    return (
        summary_text
        + (f" ({nodes})" if nodes else "")
        + (f"; {waiting} pending: {forecast.reason}" if waiting else "")
    )


def _finish_plan(*, differs: bool) -> None:
    if differs:
        raise typer.Exit(CHANGES_EXIT_CODE)
    render.echo("nothing would change")
