"""Records the events that handlers cause: those of nodes, and who changed or removed what."""

from typing import TYPE_CHECKING, Literal

from swarmpy.core.model.events import RecordEvent, node_display_name
from swarmpy.core.stack.deployment_events import service_updated
from swarmpy.manager.auth.admission import ACTOR
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.deploy.history.service_revisions import record_revision
from swarmpy.pb.objects_pb2 import (
    EVENT_LEVEL_NORMAL,
    EVENT_LEVEL_WARNING,
    CronJob,
    Event,
    Node,
    Service,
    Stack,
    Volume,
)
from swarmpy.store.transaction import Transaction

if TYPE_CHECKING:
    from swarmpy.manager.context import ManagerContext

_KINDS = {Stack: "stack", Service: "service", CronJob: "cron job", Volume: "volume"}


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


def record_user_action(
    ctx: ManagerContext,
    tx: Transaction,
    row: Stack | Service | CronJob | Volume,
    reason: Literal["Stopped", "Started", "Removed"],
    *,
    with_data: bool = False,
) -> None:
    """Add an event that names the caller. What a controller does has no caller, and no event."""
    if not (user := ACTOR.get()):
        return
    action = f"{reason.lower()} with its data" if with_data else reason.lower()
    event = Event(
        level=EVENT_LEVEL_NORMAL,
        kind=_KINDS[type(row)],
        object_id=row.id,
        object_name=row.name if isinstance(row, Stack) else row.spec.name,
        stack_id=row.id if isinstance(row, Stack) else row.stack_id,
        reason=reason,
        message=f"{action} by {user}",
    )
    apply_actions(tx, [RecordEvent(event)], ctx.ids, ctx.now_ms)


def record_service_update(
    ctx: ManagerContext, tx: Transaction, service: Service, reason: str
) -> None:
    """Add a revision for the caller's change of a single service, and an event that names them."""
    record_revision(tx, service, reason, ctx.ids)
    apply_actions(tx, [service_updated(service, ACTOR.get(), reason)], ctx.ids, ctx.now_ms)
