"""What the standby jobs share: steps on a node's pools, and edits of `Volume.standby`."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from typing import Final

from swarmpy.core.model.actions import Action
from swarmpy.core.model.events import node_display_name
from swarmpy.core.storage.standby.status import round_key
from swarmpy.core.storage.standby.transfers import STEPS, steps_subject
from swarmpy.errors import Conflict, SwarmPyError, TimedOut, Unavailable
from swarmpy.interfaces.transfer import TransferStream
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.standby_steps_pb2 import (
    STANDBY_ACTION_RECEIVE,
    StandbyAction,
    StandbyStep,
    StandbyStepResult,
)
from swarmpy.store.transaction import Transaction

STEP_LIMIT_S: Final = 300.0
"""For every step except RECEIVE, which the node ends if it stalls."""
NODE_FIELD: Final = "node_id"
"""The field of a step's error that names the node."""

type Edit = Callable[[Volume], Iterable[Action] | None]
"""Changes the volume that it is given, and may return events."""


@dataclass(frozen=True, slots=True)
class NodeSteps:
    """Exclusive use of some volumes' pools on one node."""

    node: Node
    stream: TransferStream

    async def run(
        self, action: StandbyAction.ValueType, *volumes: Volume, id_: str = "", parent_id: str = ""
    ) -> StandbyStepResult:
        """Have the node do one step. Raises its error, after which no step can follow."""
        step = StandbyStep(action=action, volumes=volumes, id=id_, parent_id=parent_id)
        step.without_engine = bool(self.node.status.engine_silence)
        try:
            await self.stream.send(step.SerializeToString())
            limit_s = None if action == STANDBY_ACTION_RECEIVE else STEP_LIMIT_S
            return StandbyStepResult.FromString(await _next_frame(self.stream, limit_s))
        except SwarmPyError as error:
            raise _on_node(self.node, error) from error


@asynccontextmanager
async def node_steps(
    transfers: TransferBroker, node: Node, volumes: Sequence[Volume]
) -> AsyncIterator[NodeSteps]:
    """Enter the block once all earlier steps for these volumes have ended on the node."""
    async with AsyncExitStack() as stack:
        try:
            opening = transfers.open(node.id, STEPS, steps_subject(volumes))
            stream = await stack.enter_async_context(opening)
            await _next_frame(stream, STEP_LIMIT_S)
        except SwarmPyError as error:
            raise _on_node(node, error) from error
        yield NodeSteps(node, stream)


async def _next_frame(stream: TransferStream, limit_s: float | None) -> bytes:
    try:
        async with asyncio.timeout(limit_s):
            frame = await stream.receive()
    except TimeoutError:
        raise TimedOut(f"no answer within {limit_s:g} s", remedy="see the node's log") from None
    if frame is None:
        raise Unavailable("the transfer ended without a result")
    return frame


def _on_node(node: Node, error: SwarmPyError) -> SwarmPyError:
    message = f"on {node_display_name(node)}: {error.message}"
    return type(error)(message, remedy=error.remedy, fields={NODE_FIELD: node.id})


async def edit_volumes(
    ctx: ManagerContext, volumes: Sequence[Volume], edit: Edit, *, any_state: bool = False
) -> list[Volume]:
    """Apply `edit` to the stored volumes in one transaction, and return them as edited.

    Nothing is written if nothing changes.

    Raises:
        Conflict: one of them is gone or, without `any_state`, has another `round_key`.
    """

    def decide(tx: Transaction) -> list[Volume]:
        results = []
        for volume in volumes:
            row, edited = tx.view.volumes.find(volume.id), Volume()
            if row is None or not (any_state or round_key(row) == round_key(volume)):
                raise Conflict(f"volume {volume.spec.name!r} has changed in the meantime")
            edited.CopyFrom(row)
            events = list(edit(edited) or ())
            if edited != row:
                with tx.volumes.edit(row.id) as stored:
                    stored.standby.CopyFrom(edited.standby)
                apply_actions(tx, events, ctx.ids, ctx.now_ms)
            results.append(edited)
        return results

    return await ctx.write(decide)
