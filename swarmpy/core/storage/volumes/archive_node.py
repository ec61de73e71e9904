"""Decides which node's data a backup reads, and which node a restore writes to."""

from collections.abc import Iterable, Mapping

from swarmpy.core.model.events import down_node_hint, lost_node_hint, node_name
from swarmpy.core.model.node import is_ready, is_schedulable
from swarmpy.core.model.volumes import (
    backup_obstacle,
    data_kind,
    has_plain_name,
    is_bound,
    is_per_node,
)
from swarmpy.errors import Ambiguous, WrongState
from swarmpy.pb.objects_pb2 import Node, Volume

Nodes = Mapping[str, Node]
"""The members of the swarm, by id."""


def backup_node(volume: Volume, nodes: Nodes, requested: Node | None) -> Node:
    """Return the node to back up. Raises WrongState or Ambiguous."""
    _check_volume(volume, "back up")
    if volume.missing:
        raise WrongState(
            f"cannot back up volume {volume.spec.name!r}: {volume.missing}",
            remedy="see swarmpy volume ls; if a node has the data: swarmpy volume reattach",
        )
    node = _holder(volume, nodes, requested)
    if node is None and is_per_node(volume):
        node = requested  # the engine's volume can be older than the declaration
    if node is None:
        raise WrongState(
            f"volume {volume.spec.name!r} has no data: "
            + ("its node was removed" if volume.node_ids else "no task has used it yet"),
            remedy="see swarmpy volume ls; if ALSO ON lists a node: swarmpy volume reattach",
        )
    return _ready(volume, node)


def restore_node(
    volume: Volume, nodes: Nodes, requested: Node | None, *, has_constraints: bool
) -> Node:
    """Return the node to restore to, which is a new one if the volume's node is gone.

    `has_constraints`: a service that mounts the volume cannot run on every node.

    Raises:
        WrongState, Ambiguous: the operator has to repair or choose a node.
    """
    _check_volume(volume, "restore")
    name, node = volume.spec.name, _holder(volume, nodes, requested)
    if node is not None:
        return _ready(volume, node)
    others = [nodes[node_id] for node_id in volume.candidate_node_ids if node_id in nodes]
    # Data under a plain name may be unrelated, so the operator can choose a node without it.
    is_chosen = requested is not None and (
        has_plain_name(volume) or requested.id in volume.candidate_node_ids
    )
    if others and not is_chosen:
        raise WrongState(
            f"volume {name!r} has no node, but its data exists on {_names(others)}",
            remedy=f"use that data (swarmpy volume reattach {name} NODE), or replace all of it: "
            "add --node NODE --force",
        )
    if requested is not None:
        return _ready(volume, requested)
    usable = sorted(
        filter(is_schedulable, nodes.values()), key=lambda item: (len(item.spec.taints), item.id)
    )
    if not usable:
        raise WrongState(f"no node is available for volume {name!r}", remedy="swarmpy node ls")
    if len(usable) > 1 and (has_constraints or is_per_node(volume)):
        raise Ambiguous(
            f"volume {name!r} is on no node, and its tasks may not run where it is restored",
            remedy=f"add --node with the node that they will run on: {_names(usable)}",
        )
    return _ready(volume, usable[0])


def _check_volume(volume: Volume, verb: str) -> None:
    name = volume.spec.name
    if data_kind(volume).is_template:
        raise WrongState(
            f"cannot {verb} volume {name!r}: it is a template, and each task has its own volume",
            remedy=f"deploy the service, then name one, such as {name}-SERVICE-0",
        )
    if reason := backup_obstacle(volume):
        raise WrongState(
            f"cannot {verb} volume {name!r}: {reason}",
            remedy="use the tools of the storage system, or a task that mounts the volume",
        )


def _holder(volume: Volume, nodes: Nodes, requested: Node | None) -> Node | None:
    """Return the member that has the volume and matches the request, if there is one."""
    name = volume.spec.name
    holders = [nodes[node_id] for node_id in volume.node_ids if node_id in nodes]
    if requested is None:
        if len(holders) > 1:
            raise Ambiguous(
                f"volume {name!r} exists on {len(holders)} nodes, each with its own data",
                remedy=f"add --node with one of them: {_names(holders)}",
            )
        return holders[0] if holders else None
    if requested.id in volume.node_ids:
        return requested
    if holders and is_bound(volume):
        raise WrongState(
            f"volume {name!r} is on node {_names(holders)}, not on {_names([requested])}",
            remedy="omit --node, or first take it off its node with swarmpy volume move; "
            + lost_node_hint(holders[0], holders[0].id),
        )
    return None


def _ready(volume: Volume, node: Node) -> Node:
    if not is_ready(node):
        raise WrongState(
            f"cannot reach volume {volume.spec.name!r}: node {_names([node])} is not ready",
            remedy=down_node_hint(node, node.id),
        )
    return node


def _names(nodes: Iterable[Node], limit: int = 10) -> str:
    names = sorted(node_name(node, node.id) for node in nodes)
    return ", ".join(names[:limit]) + (", ..." if len(names) > limit else "")
