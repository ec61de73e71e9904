"""Turns a loaded Compose file into a deployment that lacks only its images."""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from swarmpy.client.api.stack_variables import StackVariableCalls
from swarmpy.client.api.stacks import StackCalls
from swarmpy.client.deploy.checkout import Checkout, read_checkout
from swarmpy.client.deploy.deployment import Deployment, require_context
from swarmpy.client.deploy.stored_inputs import listed_variables, stored_files
from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.findings.catalogue.origin import STALE_CHECKOUT
from swarmpy.core.findings.finding import merged
from swarmpy.core.stack.consent import emptied_variables
from swarmpy.core.stack.origin import running_revision
from swarmpy.core.stack.selection import full_names
from swarmpy.core.stack.stored_inputs import refuse_stored
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.errors import NotFound, PermissionDenied
from swarmpy.pb.control_pb2 import DeployStackRequest, ObjectName
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import DeploymentOrigin, StackRevision

if TYPE_CHECKING:
    from swarmpy.manifest.load import LoadedStack


async def prepare_deployment(
    client: StackVariableCalls,
    loaded: LoadedStack,
    request: DeployStackRequest,
    *,
    fail_on: str | None,
    on_finding: Callable[[Finding], None] | None,
    show_file_findings: Callable[[], None] = lambda: None,
) -> Deployment:
    """Add a loaded file to a request that has the caller's options.

    A wrong context or project can cause the file's findings, so those are shown afterwards.
    """
    stack = loaded.spec.name
    deployment = Deployment(client.connection, request, fail_on, on_finding)
    request.spec.CopyFrom(loaded.spec)
    if loaded.compose_files:  # a text, as from the dashboard, has neither context nor origin
        require_context(stack, client.connection.context_name, loaded.contexts)
    async with raising_first_error() as group:
        stored = None if request.ignore_stored else group.create_task(_used_stored(client, loaded))
        deployment.revisions = await _revisions(client, stack)
        if loaded.compose_files:
            await _add_origin(deployment, loaded)
    show_file_findings()
    if stored is not None:
        refuse_stored(stack, *stored.result())
    if loaded.inputs is not None:
        request.inputs.CopyFrom(loaded.inputs)
    request.keep_content.extend(ObjectName(kind=kind, name=name) for kind, name in loaded.kept)
    request.bind_sources.extend(loaded.bind_sources)
    request.rollback_on_failure &= loaded.rollback_on_failure
    request.ignore_stored = True  # checked above
    request.reads_outcome = True
    request.kept_images[:] = sorted(loaded.kept_images)
    deployment.check(loaded.findings)
    deployment.report(loaded.local_findings)
    empty = _empty_variables(loaded, request.services)
    deployment.report(merged(emptied_variables(empty, deployment.revisions)))
    return deployment


async def compare_project(client: StackCalls, stack: str, checkout: Checkout) -> list[Finding]:
    """Return `ProjectChanged` if it applies. Unlike a plan, this needs no valid file."""
    running = running_revision(await _revisions(client, stack))
    return await checkout.compare_project(stack, running.origin) if running else []


async def _revisions(client: StackCalls, stack: str) -> list[StackRevision]:
    try:
        return await client.stack_revisions(stack)
    except NotFound, PermissionDenied:
        return []


async def _add_origin(deployment: Deployment, loaded: LoadedStack) -> None:
    """Record where the files come from, and report how that differs from what runs."""
    request = deployment.request
    checkout = await read_checkout(loaded.compose_files, loaded.env_files, loaded.profiles)
    deployment.checkout = checkout
    request.origin.CopyFrom(checkout.origin)
    running = running_revision(deployment.revisions)
    if running is None:
        return
    is_partial = bool(request.services)
    mismatches = await checkout.compare(loaded.spec.name, running, is_partial=is_partial)
    if is_partial:
        _keep_origin_of_others(request.origin, running.origin, mismatches)
    deployment.report(mismatches)


def _keep_origin_of_others(
    recorded: DeploymentOrigin, running: DeploymentOrigin, mismatches: Sequence[Finding]
) -> None:
    """Record what still runs after a deployment of only some services."""
    recorded.ClearField("profiles")
    if running.HasField("profiles"):
        recorded.profiles = running.profiles
    if any(one.code == STALE_CHECKOUT.code for one in mismatches):
        recorded.commit, recorded.has_changes = running.commit, True
        recorded.changes.CopyFrom(running.changes)


def _empty_variables(loaded: LoadedStack, selection: Sequence[str]) -> set[str]:
    """Return the variables without a value, unless only services that are not deployed use them."""
    stack = loaded.spec.name
    deployed = full_names(stack, selection, workloads_of(loaded.spec)) or workloads_of(loaded.spec)
    skipped = tuple(
        f"services.{name}." for name in loaded.service_names if f"{stack}_{name}" not in deployed
    )
    return {name for name, path in loaded.empty_variables if not path.startswith(skipped)}


async def _used_stored(
    client: StackVariableCalls, loaded: LoadedStack
) -> tuple[set[str], list[str]]:
    """Return the stack's stored variables and files that a loaded file would have used."""
    stack = loaded.spec.name
    async with raising_first_error() as group:
        files = group.create_task(stored_files(client, stack, loaded.implicit_paths))
        variables = await listed_variables(client, stack)
    return {one.name for one in variables} & loaded.implicit_variables, files.result()
