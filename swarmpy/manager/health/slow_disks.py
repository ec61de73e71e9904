"""Explains with a slow disk why there is no leader, or why a node seems to be down."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.cluster.slow_disk import REMEDY, SLOW_DISK, describe, fault_of
from swarmpy.core.model.events import node_name
from swarmpy.core.model.node import is_down
from swarmpy.core.status.node import node_problems
from swarmpy.core.status.problem import Problem
from swarmpy.errors import NoLeader
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.gossip_pb2 import SlowDisk
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import Node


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


def problems_with_disk(node: Node, disk: SlowDisk | None) -> Iterable[Problem]:
    """Return a node's problems. `disk` is what it announces now, which may not be stored yet."""
    if disk is None:
        return node_problems(node)
    fault = fault_of(disk)
    severity = SEVERITY_CRITICAL if fault.blocks_tasks or is_down(node) else SEVERITY_WARNING
    # Its daemon runs, so its host needs neither a start nor a replacement.
    others = (one for one in node_problems(node) if one.reason not in {SLOW_DISK, "NodeDown"})
    return [Problem(severity, fault.reason, fault.cause, fault.remedy), *others]
