"""Keeps the Events that clients write within their limits of number, size and age."""

from contextlib import suppress
from typing import Final

from swarmpy.core.model.kubernetes.kubernetes_events import (
    AGE_MAX_S,
    EVENT,
    excess_events,
    is_event,
)
from swarmpy.core.model.kubernetes.kubernetes_object import TABLE
from swarmpy.errors import Conflict, StorageFull, Unavailable
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

EXPIRY_INTERVAL_S: Final = 60


def _stored_events(view: View) -> list[KubernetesObject]:
    return view.kubernetes_objects.by("kind", "/".join(EVENT))


def drop_excess_events(tx: Transaction) -> None:
    """If a transaction writes Events, make room for them. Finalizers do not keep an Event."""
    table = tx.kubernetes_objects
    written = {row.id: row for _, row in table.written() if is_event(row)}
    if not written:
        return
    gone = {*written, *(row.id for row in table.removed())}
    others = [row for row in _stored_events(tx.view) if row.id not in gone]
    others.sort(key=lambda row: row.version)
    for row in excess_events([*others, *written.values()]):
        table.delete(row.id)


async def expire_events(ctx: ManagerContext) -> None:
    """Delete old Events until cancelled."""

    def decide(tx: Transaction) -> None:
        for row in _stored_events(tx.view):
            if row.updated_at_ms + AGE_MAX_S * 1000 <= ctx.now_ms:
                tx.kubernetes_objects.delete(row.id)

    while True:
        await ctx.store.until(lambda view: bool(_stored_events(view)), (TABLE,))
        await ctx.clock.sleep(EXPIRY_INTERVAL_S)
        with suppress(Conflict, StorageFull, Unavailable):  # the next round tries again
            await ctx.write(decide)
