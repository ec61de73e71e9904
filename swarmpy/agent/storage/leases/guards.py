"""Keeps the deadline of each container in the fence equal to the end of its volumes' leases."""

import asyncio
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

import structlog

from swarmpy.agent.storage.leases.parts import LeaseParts, no_lease
from swarmpy.core.container.state import Container
from swarmpy.core.model.pod import SANDBOX, follows_kubernetes_rules, needs_sandbox
from swarmpy.core.storage.leases.terms import Obstacle
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces.fence import GuardedContainer
from swarmpy.pb.leases_pb2 import LeaseGrant
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING

log = structlog.get_logger()

START_MARGIN_S: Final = 3.0
"""A container is not started on a lease that ends sooner."""
MIN_EXTENSION_S: Final = 1.0


@dataclass(eq=False, slots=True)
class Lease:
    """A lease that this node holds."""

    grant: LeaseGrant
    until_s: float | None = None
    """None: this daemon has not had a renewal yet."""
    is_enforced: bool = False
    """Containers that start are guarded."""
    is_complete: bool = False
    """Those that already ran are guarded too."""
    is_lost: bool = False
    """The volume is no longer on this node."""
    fence_failure: Obstacle | None = None
    standby_failure: Obstacle | None = None
    standby_seen_s: float = 0.0
    has_standby: bool = False
    """The standby has renewed it at least once."""
    is_suspended: bool = False
    """The standby knows that this daemon stops, and prevents an automatic failover."""
    unused_since_s: float | None = None
    """Since when none of its containers has had a process. Set only while the engine is silent."""


class Guards:
    def __init__(self, parts: LeaseParts, leases: Mapping[str, Lease]) -> None:
        """`leases` are by volume id, and are kept current by the caller."""
        self._parts = parts
        self._leases = leases
        self._fence = parts.create_fence()
        self._guarded: dict[str, GuardedContainer] = {}
        self._is_loaded = False
        self._lock = asyncio.Lock()

    async def load(self) -> set[str]:
        """Adopt the containers that an earlier daemon guarded. Return the ids of their volumes."""
        async with self._lock:
            await self._load()
            return self.volume_ids()

    def volume_ids(self) -> set[str]:
        return {key for one in self._guarded.values() for key in one.volume_ids}

    async def before_start(self, task: Task, containers: Collection[Container]) -> str:
        """Implements `Leases.before_start`."""
        if not self._enforced(task.volumes.values()):
            return ""
        async with self._lock:
            await self._guard_task(task, containers)
            if follows_kubernetes_rules(task.spec):
                await self._release_replaced(task, {one.container_id for one in containers})
        soon_s = self._parts.clock.monotonic() + START_MARGIN_S
        for name, key in sorted(task.volumes.items()):
            for lease in self._enforced([key]):
                if lease.fence_failure is not None:
                    return f"waiting for volume {name}: {lease.fence_failure.error}"
                if lease.is_lost or lease.until_s is None or lease.until_s < soon_s:
                    return no_lease(name)
        return ""

    async def observed(self, task: Task, containers: Collection[Container]) -> None:
        """Implements `Leases.observed`."""
        running = [container for container in containers if container.running]
        if running and self._enforced(task.volumes.values()):
            async with self._lock:
                await self._guard_task(task, running)

    async def guard_existing(self, volume_id: str) -> None:
        """Guard the containers that a volume has, once its lease is enforced.

        Raises:
            EngineUnavailable: the engine does not respond.
        """
        runtime = self._parts.runtime
        assert runtime is not None
        for task in self._parts.tasks():
            if volume_id not in task.volumes.values():
                continue
            if needs_sandbox(task.spec):
                found = list((await runtime.inspect_pod(task.id)).values())
            else:
                found = list(filter(None, [await runtime.inspect(task.id)]))
            may_start = task.status.state <= TASK_STATE_RUNNING
            async with self._lock:
                await self._guard_task(task, [one for one in found if one.running or may_start])

    async def update(self) -> None:
        """Extend the deadlines, and release the containers that need none. Needs no engine."""
        async with self._lock:
            live = {t.id for t in self._parts.tasks() if t.status.state <= TASK_STATE_RUNNING}
            for guarded in list(self._guarded.values()):
                key, leases = guarded.container_id, self._enforced(guarded.volume_ids)
                try:
                    if leases and (guarded.task_id in live or await self._fence.is_running(key)):
                        await self._guard(guarded)
                    else:
                        await self._fence.release(guarded)
                        del self._guarded[key]
                except SwarmPyError as error:
                    self._record_failure(leases, error)

    async def find_unused(self, *, is_engine_silent: bool) -> None:
        """Update `Lease.unused_since_s` from the kernel: containers can outlive their engine."""
        async with self._lock:
            for volume_id, lease in list(self._leases.items()):
                if not (is_engine_silent and lease.is_complete) or await self._may_run(volume_id):
                    lease.unused_since_s = None
                elif lease.unused_since_s is None:
                    lease.unused_since_s = self._parts.clock.monotonic()

    async def _may_run(self, volume_id: str) -> bool:
        try:
            for container_id, guarded in self._guarded.items():
                if volume_id in guarded.volume_ids and await self._fence.is_running(container_id):
                    return True
        except SwarmPyError:
            return True
        return False

    async def _load(self) -> None:
        if not self._is_loaded:
            self._guarded = {one.container_id: one for one in await self._fence.guarded()}
            self._is_loaded = True

    async def _release_replaced(self, task: Task, current_ids: Collection[str]) -> None:
        """Each restart in a Kubernetes pod is a new container. A failure leaves it to the next."""
        for key, guarded in list(self._guarded.items()):
            if guarded.task_id == task.id and key not in current_ids:
                with suppress(SwarmPyError):
                    if not await self._fence.is_running(key):
                        await self._fence.release(guarded)
                        del self._guarded[key]

    async def _guard_task(self, task: Task, containers: Iterable[Container]) -> None:
        leases = self._enforced(task.volumes.values())
        if not leases:
            return
        for lease in leases:
            lease.unused_since_s = None
        volume_ids = tuple(sorted(set(task.volumes.values())))
        try:
            await self._load()
            for container in containers:
                known = self._guarded.get(container.container_id)
                has_network = container.running and container.name in {"", SANDBOX}
                pid = container.pid if has_network else 0 if known is None else known.pid
                until_s = 0.0 if known is None else known.until_s
                await self._guard(
                    GuardedContainer(container.container_id, task.id, volume_ids, until_s, pid)
                )
        except SwarmPyError as error:
            self._record_failure(leases, error)

    async def _guard(self, wanted: GuardedContainer) -> None:
        """Without a renewal of each lease since the daemon started, keep the stored deadline."""
        known = self._guarded.get(wanted.container_id)
        # The next daemon assumes a lease for each listed volume.
        leased = tuple(key for key in wanted.volume_ids if self._enforced([key]))
        wanted = replace(wanted, volume_ids=leased)
        ends = [lease.until_s for lease in self._enforced(wanted.volume_ids)]
        if ends and None not in ends:
            until_s = min(end for end in ends if end is not None)
            if not 0 <= until_s - wanted.until_s < MIN_EXTENSION_S:
                wanted = replace(wanted, until_s=until_s)
        if wanted == known:
            return
        # After a failure, the container must still be found for its release.
        self._guarded[wanted.container_id] = replace(
            wanted, until_s=wanted.until_s - MIN_EXTENSION_S
        )
        await self._fence.guard(wanted)
        self._guarded[wanted.container_id] = wanted

    def _enforced(self, volume_ids: Iterable[str]) -> list[Lease]:
        found = filter(None, map(self._leases.get, volume_ids))
        return [lease for lease in found if lease.is_enforced]

    def _record_failure(self, leases: Iterable[Lease], error: SwarmPyError) -> None:
        log.warning("fence_failed", error=error.message)
        for lease in leases:
            lease.fence_failure = Obstacle(error.message, "see the log of that node")
        self._parts.sync_due.set()
