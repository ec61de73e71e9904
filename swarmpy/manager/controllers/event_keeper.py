"""Deletes surplus events on the leader, and completes those that a leader of 0.6 has stored."""

from copy import deepcopy
from functools import partial
from typing import Final

import structlog

from swarmpy.core.status.event_retention import TRIM_ABOVE, surplus_events
from swarmpy.errors import SwarmPyError
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.queries.event_owners import set_owners
from swarmpy.pb.objects_pb2 import Event
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()

RETRY_S: Final = 5.0
EVENTS_PER_WRITE: Final = 100


async def keep_events(ctx: ManagerContext) -> None:
    """Run until cancelled."""
    while True:
        try:
            await _complete_old_events(ctx)
            await _delete_surplus_events(ctx)
        except SwarmPyError as error:
            log.warning("events_not_maintained", error=error.message)
            await ctx.clock.sleep(RETRY_S)


async def _complete_old_events(ctx: ManagerContext) -> None:
    def complete(event_ids: list[str], tx: Transaction) -> None:
        for event_id in filter(tx.events.find, event_ids):
            with tx.events.edit(event_id) as event:
                set_owners(tx.view, event)

    view = ctx.store.view
    ids = [event.id for event in view.events if _lacks_owners(view, event)]
    for start in range(0, len(ids), EVENTS_PER_WRITE):
        await ctx.write(partial(complete, ids[start : start + EVENTS_PER_WRITE]))


def _lacks_owners(view: View, event: Event) -> bool:
    if event.stack_name or event.service_id:
        return False
    completed = deepcopy(event)
    set_owners(view, completed)
    return completed != event


async def _delete_surplus_events(ctx: ManagerContext) -> None:
    def delete(events: list[Event], tx: Transaction) -> None:
        for event in events:
            if tx.events.find(event.id):
                tx.events.delete(event.id)

    with ctx.store.watching(("events",), limit=1) as writes:
        while True:
            writes.take()
            view = ctx.store.view
            if len(view.events) > TRIM_ABOVE:
                surplus = surplus_events(list(view.events), view.stacks.by_id())
                await ctx.write(partial(delete, surplus))
            await writes.ready()
