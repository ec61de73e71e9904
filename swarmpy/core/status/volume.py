"""The problems of a volume whose data is on one node."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from swarmpy.core.model.events import node_name, removal_commands
from swarmpy.core.model.node import is_down
from swarmpy.core.model.volumes import is_per_node
from swarmpy.core.status.problem import Problem
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import Node, Volume


def volume_problems(
    volume: Volume, users: Sequence[str], nodes: Mapping[str, Node]
) -> Iterator[Problem]:
    """Yield a volume's problems. `users` names the services that need it now."""
    if volume.removing or is_per_node(volume):
        return
    name, owner_id = volume.spec.name, next(iter(volume.node_ids), "")
    owner = nodes.get(owner_id)
    where = node_name(owner, owner_id)
    waiting = f"; waiting for it: {', '.join(users)}" if users else ""
    restore = f"swarmpy volume restore {name} FILE"
    start_empty = f"or start empty and lose its data: swarmpy volume rm --force {name}"
    others = [node_name(nodes[key], key) for key in volume.candidate_node_ids if key in nodes]
    reattach = f"use a copy on {', '.join(others)}: swarmpy volume reattach {name} NODE; "
    reattach = reattach if others else ""
    if volume.missing and owner is not None and not is_down(owner):
        severity = SEVERITY_CRITICAL if users else SEVERITY_WARNING
        remedy = f"{reattach}restore a backup: {restore}; {start_empty}"
        yield Problem(severity, "VolumeMissing", volume.missing + waiting, remedy)
    elif not users:
        return
    elif owner is not None and is_down(owner):
        remedy = (
            f"start {where} and wait; if it is lost, run {removal_commands(owner)}, and "
            f"restore a backup: {restore}; {start_empty}"
        )
        cause = f"its data is on {where}, which is down{waiting}"
        yield Problem(SEVERITY_CRITICAL, "VolumeUnreachable", cause, remedy)
    elif owner is None and (owner_id or volume.candidate_node_ids):
        cause = "its node was removed" if owner_id else "it is not known which copy is current"
        remedy = f"{reattach or 'join its host again; '}restore a backup: {restore}; {start_empty}"
        yield Problem(SEVERITY_CRITICAL, "VolumeUnreachable", cause + waiting, remedy)
