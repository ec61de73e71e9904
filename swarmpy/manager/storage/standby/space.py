"""Limits the growth of pools by their namespace's quota, and checks the nodes' room for them."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from swarmpy.core.findings.catalogue.protection import NO_ROOM_FOR_POOL
from swarmpy.core.model.kubernetes.kubernetes_index import kind_term
from swarmpy.core.storage.standby.quota import PoolLimit
from swarmpy.core.storage.standby.sizing import host_room_bytes, initial_bytes
from swarmpy.errors import SwarmPyError
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

CHECK_S: Final = 5.0
NO_LIMIT: Final = PoolLimit()


def pool_limits(ctx: ManagerContext, view: View) -> dict[str, PoolLimit]:
    """Return by volume id what a quota means for its pools."""
    volumes, limits = view.volumes.by("has_standby_work", "yes"), {}
    for namespace in sorted(set(map(Namespaces(view).of_object, volumes))):
        quotas = view.kubernetes_objects.by("term", kind_term("", "ResourceQuota", namespace))
        if quotas and ctx.kubernetes is not None:
            limits.update(ctx.kubernetes.pool_limits(view, namespace))
    return limits


async def keep_pool_limits(ctx: ManagerContext) -> None:
    """Store the limits until cancelled. Nodes get them with the next step on their pools."""

    def outdated(view: View) -> Iterator[tuple[str, PoolLimit]]:
        limits = pool_limits(ctx, view)
        for row in view.volumes.by("has_standby_work", "yes"):
            limit, status = limits.get(row.id, NO_LIMIT), row.standby
            if limit != (status.pool_limit_bytes, status.pool_quota, status.exceeds_quota):
                yield row.id, limit

    def decide(tx: Transaction) -> None:
        for volume_id, limit in outdated(tx.view):
            with tx.volumes.edit(volume_id) as volume:
                status = volume.standby
                status.pool_limit_bytes, status.pool_quota, status.exceeds_quota = limit

    while True:
        if any(outdated(ctx.store.view)):
            with suppress(SwarmPyError):
                await ctx.write(decide)
        await ctx.clock.sleep(CHECK_S)


async def warn_of_missing_room(view: View, broker: StorageBroker, stack: StackSpec) -> None:
    """Warn of each new or larger pool that fewer than two nodes have room for."""
    find, wanted = volume_finder(view), []
    for spec in (spec for spec in stack.volumes if spec.HasField("standby")):
        row, size_bytes = find(spec.name) or Volume(), initial_bytes(spec.standby.pool_bytes)
        if row.standby.source_pool.total_bytes < size_bytes:
            wanted.append((spec.name, row, size_bytes))
    disks = await broker.engine_disks(list(view.nodes)) if wanted else {}
    for name, row, size_bytes in wanted if disks else ():
        rooms = {
            key: host_room_bytes(one.free_bytes, one.total_bytes) for key, one in disks.items()
        }
        for key in rooms.keys() & row.standby.pool_node_ids:
            rooms[key] += row.standby.source_pool.total_bytes
        fitting = {key for key, room in rooms.items() if room >= size_bytes}
        if not fitting:
            cause = f"no node has room for it; the most is {max(rooms.values()) >> 20} MiB"
        elif (rooms.keys() - fitting).intersection(row.node_ids):
            cause = "its own node has no room for it"
        elif len(fitting) == 1 < len(rooms):
            cause = "no second node has room for it"
        else:
            continue
        warn(NO_ROOM_FOR_POOL(name, size_mib=size_bytes >> 20, reason_text=cause))
