"""Refuses operations that a node of the first release would not take part in."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.protocol_versions import DISPATCHER, from_wire
from swarmpy.errors import WrongState
from swarmpy.manager.events import name_of
from swarmpy.pb.objects_pb2 import Node


def require_upgraded(nodes: Iterable[Node], operation: str) -> None:
    """Raise WrongState unless all of `nodes` have reported dispatcher version 2 or later."""
    old = sorted(
        name_of(node)
        for node in nodes
        if from_wire(node.description.protocols)[DISPATCHER].newest < 2
    )
    if old:
        raise WrongState(
            f"cannot {operation}: these nodes run an older version or have never connected: "
            + ", ".join(old),
            remedy="upgrade and start them (docs/upgrades.md), or remove them: swarmpy node rm",
        )
