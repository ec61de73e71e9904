"""Records events about nodes."""

from __future__ import annotations

from swarmpy.core.model.events import Tell
from swarmpy.manager.context import Seat
from swarmpy.manager.controllers.apply_actions import perform
from swarmpy.pb.objects_pb2 import EVENT_LEVEL_NORMAL, EVENT_LEVEL_WARNING, Event, Node
from swarmpy.store.transaction import Editor


def tell_of_node(
    seat: Seat, tx: Editor, node: Node, reason: str, message: str, *, warning: bool = False
) -> None:
    """Add a node event to a transaction. `reason` is one CamelCase word."""
    event = Event(
        level=EVENT_LEVEL_WARNING if warning else EVENT_LEVEL_NORMAL,
        kind="node",
        object_id=node.id,
        object_name=name_of(node),
        reason=reason,
        message=message,
    )
    perform(tx, [Tell(event)], seat.ids, seat.now_ms)


def name_of(node: Node) -> str:
    """Return a node's hostname, or its id if it has not reported one yet."""
    return node.description.hostname or node.id
