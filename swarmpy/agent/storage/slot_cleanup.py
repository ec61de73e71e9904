"""Removes the anonymous volumes of slots that no longer exist.

A node cannot tell that from its assignments: a slot has no task on it either after the slot has
moved and its task history has been trimmed. The node therefore asks the leader.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import TYPE_CHECKING

import structlog

from swarmpy.core.model.slots import SlotId
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.dispatcher_pb2 import ListRemovedSlotsRequest, ServiceSlot
from swarmpy.rpc.grpc_errors import convert_grpc_errors

if TYPE_CHECKING:
    from swarmpy.pb.dispatcher_pb2_grpc import DispatcherAsyncStub

log = structlog.get_logger()

CHECK_S = 10.0
ASK_AGAIN_S = 60.0
"""The interval for asking about the same slots again."""
CALL_TIMEOUT_S = 10.0


async def clean_up_slots(
    stub: DispatcherAsyncStub,
    runtime: Runtime,
    clock: Clock,
    local_slots: Callable[[], Collection[SlotId]],
) -> None:
    """Run for the length of a session. `local_slots` returns the slots of this node's tasks."""
    asked: frozenset[SlotId] = frozenset()
    again_at_s = 0.0
    while True:
        await clock.sleep(CHECK_S)
        try:
            held = await runtime.anonymous_volume_slots()
            vacant = held.difference(local_slots()) if held else held
            if vacant - asked or (vacant and clock.monotonic() >= again_at_s):
                again_at_s = clock.monotonic() + ASK_AGAIN_S
                asked = vacant
                for slot in await _removed_slots(stub, vacant):
                    if slot not in local_slots():  # it may have been filled again meanwhile
                        await runtime.remove_anonymous_volumes(slot)
            asked = vacant
        except SwarmPyError as error:
            log.info("slot_cleanup_postponed", error=error.message)


async def _removed_slots(stub: DispatcherAsyncStub, slots: Collection[SlotId]) -> list[SlotId]:
    request = ListRemovedSlotsRequest(
        slots=[ServiceSlot(service_id=slot.service_id, slot=slot.number) for slot in sorted(slots)]
    )
    with convert_grpc_errors():
        response = await stub.ListRemovedSlots(request, timeout=CALL_TIMEOUT_S)
    return [SlotId(slot.service_id, slot.slot) for slot in response.slots]
