"""Explains with a slow disk why a manager serves no calls, or why a node seems to be down."""

import asyncio
from collections.abc import Awaitable, Iterable
from typing import Any, Final

from swarmpy.core.cluster.slow_disk import REMEDY, SLOW_DISK, describe, fault_of
from swarmpy.core.model.events import node_name
from swarmpy.core.model.node import is_down
from swarmpy.core.status.node import node_problems
from swarmpy.core.status.problem import Problem
from swarmpy.errors import NoLeader
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.server import Behaviour, Context, Method
from swarmpy.pb.gossip_pb2 import SlowDisk
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import Node

CHECK_S: Final = 1.0
STATUS_CALLS: Final = frozenset({"GetHealth", "GetCluster"})
"""`swarmpy status` needs these to end even if the disk stalls while they run."""


def slow_disk_error(ctx: ManagerContext) -> NoLeader | None:
    """Return why this manager cannot serve calls, if the cause is the disk of a manager."""
    leadership, disks = ctx.consensus.leadership, ctx.slow_disks
    if leadership.is_self and ctx.is_consensus_blocked() and (own := disks().get(ctx.node_id)):
        return NoLeader(f"this manager cannot lead, because {describe(own)}", remedy=REMEDY)
    if leadership.leader_id is not None:
        return None
    members, nodes = ctx.consensus.members(), ctx.store.view.nodes
    causes = sorted(
        f"on {node_name(nodes.find(node_id), node_id)}, {describe(disk)}"
        for node_id, disk in disks().items()
        if node_id in members
    )
    responding = ctx.consensus.reachable() | (disks().keys() & members.keys())
    if not causes or len(responding) <= len(members) // 2:
        return None  # faster disks would not bring a quorum back
    return NoLeader(f"the swarm has no leader: {'; '.join(causes)}", remedy=REMEDY)


def refused_during_stall(ctx: ManagerContext, method: Method, behaviour: Behaviour) -> Behaviour:
    """Wrap a control API method so that a leader that waits for its disk refuses it.

    The refusal comes before the audit log, whose write would block the event loop.
    """

    async def checked(request: Any, context: Context) -> Any:
        _require_working_disk(ctx)
        if method.name in STATUS_CALLS:
            return await unless_disk_stalls(ctx, behaviour(request, context))
        return await behaviour(request, context)

    return checked


def _require_working_disk(ctx: ManagerContext) -> None:
    if ctx.is_leader and (error := slow_disk_error(ctx)):
        raise error


async def unless_disk_stalls[T](ctx: ManagerContext, read: Awaitable[T]) -> T:
    """Return the result of a call that changes nothing, or raise the disk's error meanwhile.

    The call is cancelled but not awaited, because its cancellation waits for Raft's thread.
    """
    reading = asyncio.ensure_future(read)  # noqa: TID251  a group would wait for it
    try:
        while True:
            await asyncio.wait([reading], timeout=CHECK_S)
            if reading.done():
                return reading.result()
            _require_working_disk(ctx)
    finally:
        reading.cancel()


def problems_with_disk(node: Node, disk: SlowDisk | None) -> Iterable[Problem]:
    """Return a node's problems. `disk` is what it announces now, which may not be stored yet."""
    if disk is None:
        return node_problems(node)
    fault = fault_of(disk)
    severity = SEVERITY_CRITICAL if fault.blocks_tasks or is_down(node) else SEVERITY_WARNING
    # Its daemon runs, so its host needs neither a start nor a replacement.
    others = (one for one in node_problems(node) if one.reason not in {SLOW_DISK, "NodeDown"})
    return [Problem(severity, fault.reason, fault.cause, fault.remedy), *others]
