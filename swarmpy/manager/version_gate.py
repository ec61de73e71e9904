"""Rejects operations that nodes running the first release do not support."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.cluster.protocol_versions import DISPATCHER, from_wire
from swarmpy.errors import WrongState
from swarmpy.manager.events import node_display_name
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import ProtocolVersions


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
