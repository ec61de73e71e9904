"""Selects the services of a stack by name, and orders their restarts by their dependencies."""

from collections.abc import Sequence
from graphlib import TopologicalSorter

from swarmpy.client.api.services import ServiceCalls
from swarmpy.client.deploy.loaded_stacks import LoadedStackCalls
from swarmpy.core.model.service import can_restart, restarted_with
from swarmpy.core.stack.selection import full_names
from swarmpy.errors import InvalidInput
from swarmpy.pb.objects_pb2 import Service


async def selected_services(
    client: LoadedStackCalls, stack: str, names: Sequence[str]
) -> list[Service]:
    """Return the named services of a stack, or all. A cron job stands for its runs."""
    if not stack:  # `services` would list those of the whole swarm
        raise InvalidInput("no stack was named", remedy="name one of: swarmpy stack ls")
    found = (await client.services(stack=stack)).services
    has_runs = names and any(row.cron_job_id for row in found)
    cron_jobs = await client.cron_jobs(stack=stack) if has_runs else []
    owners = {one.cron_job.id: one.cron_job.spec.name for one in cron_jobs}
    rows: dict[str, list[Service]] = {}
    for row in found:
        rows.setdefault(owners.get(row.cron_job_id, row.spec.name), []).append(row)
    return [row for name in full_names(stack, names, rows) or rows for row in rows[name]]


async def restart_order(client: ServiceCalls, rows: Sequence[Service]) -> list[Service]:
    """Return what to restart: services of one stack, and those with `restart: true` for them."""
    names = [row.spec.name for row in rows if can_restart(row)]
    if not names:
        return []
    in_stack = (await client.services(stack=rows[0].stack_id)).services
    by_name = {row.spec.name: row for row in (*in_stack, *rows) if can_restart(row)}
    names += restarted_with(names, [row.spec for row in by_name.values()])
    # A restart waits only for the dependencies whose own restart has begun.
    order = TopologicalSorter[str]()
    for name in names:
        order.add(name, *(one.service for one in by_name[name].spec.depends_on if one.restart))
    return [by_name[name] for name in order.static_order() if name in names]
