"""Keeps the stored assignments current, and applies them when the daemon starts.

    start ── gossip has the peers ── OFFLINE_AFTER_MS with a working engine ── a leader
             serve running tasks     start stopped tasks (gate.py)             it decides

A change that forbids a start, or the storing of secrets, is on disk before the agent acts on it.
If it cannot be written, the record is erased. Other changes are written within about a second.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from copy import deepcopy
from functools import partial
from typing import Final

import structlog

from swarmpy.agent.disk_writer import Write
from swarmpy.agent.offline import peers
from swarmpy.agent.offline.files import FILE_NAME, AssignmentFiles
from swarmpy.agent.tasks.task_runner import RunnerContext
from swarmpy.agent.tasks.worker import Worker
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.container.restarts.offline_restart import OFFLINE_AFTER_MS
from swarmpy.core.container.restarts.offline_start import MAX_ABSENCE_DAYS, Hold, volume_hold
from swarmpy.core.model.task import should_run
from swarmpy.interfaces import GossipMembership, GossipSnapshot
from swarmpy.pb.dispatcher_pb2 import Guard
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_ALIVE, GossipEndpoint
from swarmpy.pb.objects_pb2 import Volume

log = structlog.get_logger()

WRITE_DELAY_S: Final = 0.5
RETRY_S: Final = 10.0
REFRESH_S: Final = 3600.0
"""How often the record's time is updated, from which the next daemon computes its absence."""
PEERS_WAIT_S: Final = 3.0
POLL_S: Final = 0.2
ABSENT: Final = Hold(f"this node was off for more than {MAX_ABSENCE_DAYS} days", may_force=True)
MOVED: Final = Hold("this host has a new address, so it may be a copy of the node", may_force=True)


class AssignmentKeeper:
    def __init__(
        self, node_id: str, files: AssignmentFiles, context: RunnerContext, worker: Worker,
        membership: GossipMembership,
    ) -> None:  # fmt: skip
        self._node_id = node_id
        self._files = files
        self._context = context
        self._gate = context.offline
        self._worker = worker
        self._membership = membership
        self._due = asyncio.Event()
        self._has_assignments = False
        self._stored_limits: object = None
        self._answers: list[GossipEndpoint] = []
        worker.on_assignments, worker.on_denied = self._on_assignments, self._erase

    async def run(self) -> None:
        async with TaskGroup() as group:
            group.create_task(self._keep_writing())
            group.create_task(self._apply_stored())
            while self._context.dependencies.node is None:  # a session needs the engine too
                await self._context.clock.sleep(POLL_S)
            await self._context.clock.sleep(OFFLINE_AFTER_MS / 1000)
            self._gate.is_due = True

    def announcements(self) -> list[GossipEndpoint]:
        gate = self._gate
        tasks = () if gate.had_leader else self._worker.tasks()
        stopped = (one for one in tasks if gate.is_cold(one.id) and should_run(one))
        return [*peers.questions(stopped), *self._answers]

    def apply_gossip(self, snapshot: GossipSnapshot) -> None:
        record, endpoints = self._gate.record, snapshot.endpoints.values()
        if (answers := peers.answers(self._node_id, record.policy, endpoints)) != self._answers:
            self._answers = answers
            self._context.changed.set()
        if record.has_peers != self._has_peers():
            self._due.set()
        if not self._gate.had_leader:
            own = peers.replaced_ids(endpoints).intersection(record.task_ids)
            if new := own.difference(record.replaced_task_ids):
                record.replaced_task_ids.extend(sorted(new))
                self._save()

    async def _apply_stored(self) -> None:
        gate, clock = self._gate, self._context.clock
        if (stored := self._files.load()) is None:
            return
        gate.record.MergeFrom(stored)
        del gate.record.items[:]
        self._stored_limits = self._limits(
            (item.volume for item in stored.items if item.HasField("volume")),
            (item.guard for item in stored.items if item.HasField("guard")),
        )
        if stored.address != self._context.dependencies.address:
            gate.node_hold = MOVED
        elif clock.now() - stored.running_at_ms / 1000 > MAX_ABSENCE_DAYS * 86400:
            gate.node_hold = ABSENT
        # Without what gossip knows, the routes would be worse than those of the previous daemon.
        for _ in range(round(PEERS_WAIT_S / POLL_S)):
            await clock.sleep(POLL_S)
            if gate.had_leader or gate.lost_at_ms is None:
                return
            if not stored.has_peers or self._has_peers():
                break
        while gate.may_be_clone():  # its packets could draw the original's traffic to it
            await clock.sleep(POLL_S)
            if gate.had_leader or gate.lost_at_ms is None:
                return
        log.info("stored_assignments_applied", tasks=len(stored.task_ids))
        self._worker.apply_stored(stored.items)
        self._has_assignments = True
        self._due.set()

    def _on_assignments(self) -> None:
        self._has_assignments, self._gate.node_hold = True, None
        self._due.set()
        if self._current_limits() != self._stored_limits:
            self._save()

    def _erase(self) -> None:
        self._has_assignments, self._stored_limits = False, None
        self._context.writer.write_blocking(self._files.erase)

    async def _keep_writing(self) -> None:
        try:
            while True:
                with suppress(TimeoutError):
                    async with asyncio.timeout(REFRESH_S):
                        await self._due.wait()
                await self._context.clock.sleep(WRITE_DELAY_S)
                if not await self._save_in_background():
                    await self._context.clock.sleep(RETRY_S)
        finally:
            if self._due.is_set():
                self._save()

    async def _save_in_background(self) -> bool:
        """Store a change for which the agent need not wait. Return whether that has succeeded."""
        if not self._has_assignments or self._current_limits() != self._stored_limits:
            self._save()
            return not self._due.is_set()
        self._due.clear()
        try:
            await self._context.writer.write(FILE_NAME, self._prepare_write())
        except OSError as error:
            self._retry_after(error)
            return False
        return True

    def _save(self) -> None:
        """Store the assignments before the agent does anything else."""
        self._due.clear()
        if not self._has_assignments:
            return
        limits = self._current_limits()
        try:
            self._context.writer.write_blocking(self._prepare_write())
        except OSError as error:
            self._retry_after(error)
            if limits != self._stored_limits and not self._files.erase():
                return
        self._stored_limits = limits

    def _prepare_write(self) -> Write:
        """Update the record, and return a write of its current state."""
        gate, record = self._gate, self._gate.record
        if gate.had_leader:
            record.task_ids[:] = self._worker.wanted_ids()
            del record.replaced_task_ids[:]
        if gate.node_hold is None or gate.is_forced:
            record.address = self._context.dependencies.address
            record.running_at_ms = int(self._context.clock.now() * 1000)
        record.has_peers = self._has_peers()
        tables = {name: dict(rows) for name, rows in self._worker.tables.items()}
        return partial(self._files.save, deepcopy(record), tables)

    def _retry_after(self, error: OSError) -> None:
        log.warning("assignments_not_stored", error=str(error))
        self._due.set()

    def _has_peers(self) -> bool:
        members = self._membership.picture.members.items()
        return any(one.state == GOSSIP_STATE_ALIVE for key, one in members if key != self._node_id)

    def _current_limits(self) -> object:
        tables = self._worker.tables
        return self._limits(tables["volumes"].values(), tables["guards"].values())

    def _limits(self, volumes: Iterable[Volume], guards: Iterable[Guard]) -> object:
        """Return the part of the assignments that must never be outdated on disk."""
        holds = {one.id: hold for one in volumes if (hold := volume_hold(one, self._node_id))}
        rules, policy = {one.id: one for one in guards}, self._gate.record.policy
        return holds, rules, policy.stores_secrets, policy.is_needed_for_quorum
