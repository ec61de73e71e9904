"""Rejects operations that nodes running the first release do not support."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.cluster.protocol_versions import DISPATCHER, from_wire
from swarmpy.core.model.kubernetes_object import FORMAT
from swarmpy.core.model.volumes import is_moving
from swarmpy.errors import WrongState
from swarmpy.manager.events import node_display_name
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, ProtocolVersions
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

STORE_KUBERNETES_OBJECTS = "write Kubernetes objects"


def is_upgraded(protocols: Iterable[ProtocolVersions]) -> bool:
    """Return whether a node with these protocol versions is newer than the first release."""
    return from_wire(protocols)[DISPATCHER].newest >= 2


def require_upgraded(nodes: Iterable[Node], operation: str) -> None:
    """Raise WrongState unless all of `nodes` have reported dispatcher version 2 or later."""
    old = sorted(
        node_display_name(node) for node in nodes if not is_upgraded(node.description.protocols)
    )
    if old:
        raise WrongState(
            f"cannot {operation}: these nodes run an older version or have never connected: "
            + ", ".join(old),
            remedy="upgrade and start them (docs/operations/upgrades.md), "
            "or remove them: swarmpy node rm",
        )


def require_upgraded_managers(view: View, leader_id: str, operation: str) -> None:
    """Raise WrongState if a node that receives the Raft log runs the first release."""
    require_upgraded(_other_managers(view, leader_id), operation)


def can_store_kubernetes_objects(view: View, leader_id: str) -> bool:
    """Return whether every manager knows their table. One that does not would fail on a row."""
    return bool(view.cluster.kubernetes_format) or all(
        is_upgraded(node.description.protocols) for node in _other_managers(view, leader_id)
    )


def enable_kubernetes_objects(tx: Transaction, leader_id: str) -> None:
    """Record that the swarm stores Kubernetes objects. Raises WrongState if it cannot yet."""
    if not tx.view.cluster.kubernetes_format:
        require_upgraded(_other_managers(tx.view, leader_id), STORE_KUBERNETES_OBJECTS)
        with tx.clusters.edit(tx.view.cluster.id) as cluster:
            cluster.kubernetes_format = FORMAT


def require_can_manage(view: View, name: str, protocols: Iterable[ProtocolVersions]) -> None:
    """Raise WrongState if a node that is to become a manager could not read the swarm's state."""
    if view.cluster.pushed_images_format and not is_upgraded(protocols):
        raise WrongState(
            f"{name} cannot become a manager: it runs an older version or has never connected, "
            "and this swarm stores pushed images",
            remedy="upgrade and start it first (docs/operations/upgrades.md)",
        )
    is_busy = any(volume.HasField("hold") or is_moving(volume) for volume in view.volumes)
    if is_busy and not is_upgraded(protocols):
        raise WrongState(
            f"{name} cannot become a manager: it runs an older version or has never connected, "
            "and a volume is being moved, backed up or restored",
            remedy="upgrade and start it first (docs/operations/upgrades.md)",
        )
    has_new_state = view.cluster.kubernetes_format or view.cluster.HasField("acme_external_account")
    if has_new_state and not is_upgraded(protocols):
        what = "Kubernetes objects" if view.cluster.kubernetes_format else "its ACME account"
        raise WrongState(
            f"{name} cannot become a manager: it runs an older version or has never connected, "
            f"and this swarm stores {what} in a newer format",
            remedy="upgrade and start it first (docs/operations/upgrades.md)",
        )


def _other_managers(view: View, leader_id: str) -> list[Node]:
    """Return the nodes that receive the Raft log or are about to."""
    return [
        node
        for node in view.nodes
        if node.id != leader_id
        and (NODE_ROLE_MANAGER in {node.spec.role, node.role} or node.HasField("manager"))
    ]
