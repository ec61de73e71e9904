"""Whether a node takes tasks, keeps them, or gives them away."""

from __future__ import annotations

from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_DRAIN,
    AVAILABILITY_PAUSE,
    NODE_STATE_DOWN,
    NODE_STATE_READY,
)


def is_ready(node: Node) -> bool:
    """Its agent holds a session."""
    return node.status.state == NODE_STATE_READY


def is_down(node: Node | None) -> bool:
    """Nothing is heard from it any more. What ran there may run on."""
    return node is not None and node.status.state == NODE_STATE_DOWN


def is_incompatible(node: Node) -> bool:
    """Return whether the node is down because its protocol versions were refused.

    A leader of the first release admits a node without clearing the reason, so the state counts.
    """
    return is_down(node) and bool(node.status.incompatibility)


def is_drained(node: Node) -> bool:
    """It gives its tasks away: somebody asked for it, or its maintenance window is open."""
    return node.spec.availability == AVAILABILITY_DRAIN or node.in_maintenance


def takes_new_tasks(node: Node) -> bool:
    """It is ready with an engine that answers, and neither paused nor drained."""
    is_paused = node.spec.availability == AVAILABILITY_PAUSE
    is_able = is_ready(node) and not node.status.engine_silence
    return is_able and not is_paused and not is_drained(node)
