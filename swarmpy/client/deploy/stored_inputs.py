"""Reads what a swarm contributes to a Compose file: stored variables and files, and labels."""

from collections.abc import Collection
from contextlib import suppress

from swarmpy.client.api.git_sources import GitSourceCalls
from swarmpy.client.api.stack_variables import StackVariableCalls
from swarmpy.errors import NotFound, PermissionDenied, SwarmPyError
from swarmpy.pb.stack_variables_pb2 import StackVariable


async def listed_variables(client: StackVariableCalls, stack: str) -> list[StackVariable]:
    """Like `stack_variables`, but also for a new stack."""
    try:
        return await client.stack_variables(stack)
    except NotFound, PermissionDenied:  # any deployer of a stack may list its variables
        return []


async def stored_values(client: StackVariableCalls, stack: str) -> dict[str, str | None]:
    """Return the stored variables for `load_stack`, with None for each unreadable value."""
    variables = await listed_variables(client, stack)
    values: dict[str, str | None] = {one.name: None for one in variables}
    if any(one.readable for one in variables):  # each read is in the audit log
        with suppress(PermissionDenied):
            values.update(await client.read_stack_variables(stack))
    return values


async def stored_files(client: GitSourceCalls, stack: str, paths: Collection[str]) -> list[str]:
    """Return the files that a followed stack stores for these paths of its project."""
    from swarmpy.core.stack.stored_inputs import used_stored_files  # noqa: PLC0415  not for listings

    for source in await client.git_sources():
        if source.name == stack:
            return list(used_stored_files(source, paths))
    return []


async def labels_in_swarm(client: GitSourceCalls) -> list[dict[str, str]]:
    """Return the merged service and container labels in the swarm; [] if they are unknown."""
    from swarmpy.manifest.traefik.routers import deployed_labels  # noqa: PLC0415  slow to import

    try:
        services, stacks = await client.services(), await client.stacks()
    except SwarmPyError:
        return []
    return deployed_labels(services.services, (row.stack for row in stacks))
