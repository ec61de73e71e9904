"""Keeps a deliberate stop or restart of the daemon from causing a failover that loses writes.

stop      hand over ── moved to the standby
└─ impossible, or too slow ─┐
restart ──────────────────────────────── release ── no fence, and no automatic failover
└─ no leader ── fenced; the standby is asked to
prevent an automatic failover
"""

import asyncio
from collections.abc import Collection
from contextlib import suppress
from typing import Final

from swarmpy.agent.storage.leases.node import NodeLeases
from swarmpy.agent.storage.leases.parts import LeaseParts, StopNote, stays_note
from swarmpy.core.model.task import is_running, should_run
from swarmpy.pb.leases_pb2 import Handover, PlannedStop

HANDOVER_S: Final = 45.0
RELEASE_S: Final = 6.0
"""Also how long a handover waits for a leader. It outlasts an election."""
RESUME_S: Final = 10.0
"""How long tasks may take to start again after a handover has stopped them and failed."""
POLL_S: Final = 0.25


class Stop:
    """One stop or restart. With these limits, it fits into `processes.STOP_TIMEOUT_S`."""

    def __init__(self, parts: LeaseParts, node: NodeLeases) -> None:
        self._parts = parts
        self._node = node
        self._handovers: dict[str, Handover] = {}

    async def restart(self) -> None:
        await self._release(PlannedStop(releases=True))

    async def stop(self, volume_ids: Collection[str]) -> list[StopNote]:
        """Hand these volumes over, give up all leases, and return what became of the volumes."""
        witness, in_use = self._node.witness, self._in_use()
        witness.is_closing = True
        names = {key: volume.spec.name for key, volume in self._parts.volumes.items()}
        self._handovers = {
            key: Handover(volume_name=names.get(key, key), error="no leader responds")
            for key in sorted(volume_ids)
        }
        with suppress(TimeoutError):
            async with asyncio.timeout(HANDOVER_S):
                await self._hand_over()
        witness.suspend()
        unfinished = [key for key, one in self._handovers.items() if one.is_moving]
        for key in unfinished:
            self._handovers[key].error = "the failover did not finish in time"
            self._handovers[key].is_moving = False  # unless the leader cannot cancel it
        request = PlannedStop(volume_ids=unfinished, releases=True, stops_renewing=True)
        fenced = await self._release(request)
        suspended = {key for key, one in self._node.source.leases.items() if one.is_suspended}
        in_use &= {key for key, one in self._handovers.items() if not one.new_node} - fenced
        with suppress(TimeoutError):
            async with asyncio.timeout(RESUME_S):
                while not in_use <= self._in_use():
                    await self._parts.clock.sleep(POLL_S)
        stopped = in_use - self._in_use()
        return [
            _fenced_note(one, is_suspended=key in suspended)
            if key in fenced and not (one.new_node or one.is_moving)
            else _note(one, is_stopped=key in stopped)
            for key, one in self._handovers.items()
        ]

    async def _hand_over(self) -> None:
        """Return once each volume's tasks are healthy on its standby, or its failover has failed.

        Without this node, the swarm may lack the quorum to start them.
        """
        clock, pending, to_begin = self._parts.clock, list(self._handovers), list(self._handovers)
        answered_s = clock.monotonic()
        while pending and clock.monotonic() < answered_s + RELEASE_S:
            request = PlannedStop(volume_ids=pending, begin_volume_ids=to_begin)
            if (response := await self._node.exchange(request)) is not None:
                answered_s = clock.monotonic()
                for key in pending:  # the leader omits such volumes from its response
                    self._handovers[key].error = "it was removed or belongs to another node"
                self._handovers.update((one.volume_id, one) for one in response.handovers)
                pending = [x.volume_id for x in response.handovers if x.is_moving or x.may_retry]
                to_begin = [x.volume_id for x in response.handovers if x.may_retry]
            await clock.sleep(POLL_S)

    async def _release(self, request: PlannedStop) -> set[str]:
        """Give up the leases, and return the ids of the volumes that stay fenced."""
        node, source, must_ask = self._node, self._node.source, bool(request.volume_ids)
        node.stop, source.is_stopping = request, True
        with suppress(TimeoutError):
            async with asyncio.timeout(RELEASE_S):
                while must_ask or source.fenced_ids() or self._is_witness(request):
                    if (response := await node.exchange()) is not None:
                        must_ask = False
                        for one in response.handovers:
                            known = self._handovers[one.volume_id]
                            known.new_node, known.is_moving = one.new_node, one.is_moving
                    await self._parts.clock.sleep(POLL_S)
        node.store()
        await source.guards.load()
        await source.guards.update()
        await source.ask_standbys()
        return source.fenced_ids() | source.guards.volume_ids()

    def _is_witness(self, request: PlannedStop) -> bool:
        """The leader ends these leases, so that a later loss of quorum does not fence a source."""
        return request.stops_renewing and bool(self._node.witness.leases)

    def _in_use(self) -> set[str]:
        tasks = (task for task in self._parts.tasks() if is_running(task) and should_run(task))
        return {key for task in tasks for key in task.volumes.values()}


def _note(handover: Handover, *, is_stopped: bool) -> StopNote:
    name, where = handover.volume_name, handover.new_node
    if where and not (handover.is_moving or handover.error):
        return StopNote(f"volume {name} and its tasks have moved to {where}; nothing was lost")
    if where:
        what = f"has moved to {where} without loss, but its tasks are not healthy yet"
    elif handover.is_moving:
        what = "is still being moved"
    else:
        tasks = "have stopped until this node starts" if is_stopped else "stay on this node"
        text = f"volume {name} was not handed over: {handover.error}"
        return StopNote(text, f"Its tasks {tasks}. {stays_note(name)}", is_warning=True)
    return StopNote(f"volume {name} {what}; see swarmpy status on a manager", is_warning=True)


def _fenced_note(handover: Handover, *, is_suspended: bool) -> StopNote:
    name = handover.volume_name
    failover = (
        stays_note(name)
        if is_suspended
        else "Its standby does not respond either, and may take over without the writes since "
        "the last copy. To prevent that, start this node before the other nodes, or now: "
        "swarmpy start"
    )
    return StopNote(
        f"volume {name} was not handed over: {handover.error}",
        f"Its lease was not released, so its containers are killed when that ends. {failover}",
        is_warning=True,
    )
