"""Turns a loaded Compose file into a deployment that lacks only its images."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from swarmpy.client.api.stack_variables import StackVariableCalls
from swarmpy.client.api.stacks import StackCalls
from swarmpy.client.deploy.checkout import Checkout, read_checkout
from swarmpy.client.deploy.deployment import Deployment, require_context
from swarmpy.client.deploy.stored_inputs import listed_variables, stored_files
from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.stack.origin import running_revision
from swarmpy.core.stack.stored_inputs import refuse_stored
from swarmpy.errors import NotFound, PermissionDenied
from swarmpy.pb.control_pb2 import DeployStackRequest, ObjectName
from swarmpy.pb.findings_pb2 import Finding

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
        if loaded.compose_files:
            checkout = await read_checkout(loaded.compose_files, loaded.env_files, loaded.profiles)
            deployment.checkout = checkout
            request.origin.CopyFrom(checkout.origin)
            if on_finding:
                deployment.report(await compare_project(client, stack, checkout))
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
    deployment.check(loaded.findings)
    deployment.report(loaded.local_findings)
    return deployment


async def compare_project(client: StackCalls, stack: str, checkout: Checkout) -> list[Finding]:
    """Return `ProjectChanged` if it applies. Unlike a plan, this needs no valid file."""
    try:
        running = running_revision(await client.stack_revisions(stack))
    except NotFound, PermissionDenied:
        return []
    return await checkout.compare_project(stack, running.origin) if running else []


async def _used_stored(
    client: StackVariableCalls, loaded: LoadedStack
) -> tuple[set[str], list[str]]:
    """Return the stack's stored variables and files that a loaded file would have used."""
    stack = loaded.spec.name
    async with raising_first_error() as group:
        files = group.create_task(stored_files(client, stack, loaded.implicit_paths))
        variables = await listed_variables(client, stack)
    return {one.name for one in variables} & loaded.implicit_variables, files.result()
