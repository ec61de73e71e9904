"""Records events about nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from swarmpy.core.model.events import RecordEvent, node_display_name
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.pb.objects_pb2 import EVENT_LEVEL_NORMAL, EVENT_LEVEL_WARNING, Event, Node
from swarmpy.store.transaction import Transaction

if TYPE_CHECKING:
    from swarmpy.manager.context import ManagerContext


def record_node_event(
    ctx: ManagerContext,
    tx: Transaction,
    node: Node,
    reason: str,
    message: str,
    *,
    warning: bool = False,
) -> None:
    """Add a node event to a transaction. `reason` is one CamelCase word."""
    event = Event(
        level=EVENT_LEVEL_WARNING if warning else EVENT_LEVEL_NORMAL,
        kind="node",
        object_id=node.id,
        object_name=node_display_name(node),
        reason=reason,
        message=message,
    )
    apply_actions(tx, [RecordEvent(event)], ctx.ids, ctx.now_ms)
