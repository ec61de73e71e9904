"""Passes anonymous volumes from task to task of a slot, and removes them with the slot.

As under Compose, the engine creates such a volume with the first container, and later containers
mount it by its generated name. The agent starts them only after the earlier one has stopped.

A task that is to run beside its predecessor (start-first) gets new volumes. The slot then has
several volumes for one target. The one that was in use last is the slot's, whichever way the update
ended; each of the others is removed with the container that used it last.

Kubernetes pods take no part: their containers' volumes are removed with the containers.

The Docker runtime and the fake runtime both use this module, each with its own `VolumeEngine` and
`RecordStore`.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from typing import Protocol, TypeAlias

import structlog

from swarmpy.core.model.slots import SlotId, slot_id
from swarmpy.interfaces import Clock
from swarmpy.pb.objects_pb2 import Task

log = structlog.get_logger()

FindTargets: TypeAlias = Callable[[], Awaitable[Iterable[str]]]
"""Returns the paths at which the engine would create anonymous volumes for a new container."""


@dataclass(frozen=True, slots=True)
class VolumeRecord:
    """The slot that an anonymous volume belongs to. Its fields are a stored format."""

    name: str
    service_id: str
    slot: int
    container: str
    """The container's name in a pod; "" for a plain task."""
    target: str
    task_id: str
    """The last task that was given the volume."""
    used_at_s: float
    """When that task got it; once its container is removed, when that last ran."""

    @property
    def slot_id(self) -> SlotId:
        return SlotId(self.service_id, self.slot)

    @property
    def place(self) -> tuple[SlotId, str, str]:
        """Where it is mounted. Start-first updates leave several volumes with the same place."""
        return self.slot_id, self.container, self.target


@dataclass(frozen=True, slots=True)
class ContainerVolumes:
    """An existing container that has anonymous volumes."""

    task_id: str
    name: str
    """Its name in a pod; "" for a plain task."""
    service_id: str | None
    """None if release 0.1 created it."""
    service_name: str
    slot: int
    volumes: Mapping[str, str]
    """Volume names by target."""
    created_at_s: float
    finished_at_s: float
    """Infinite while it runs, and before `created_at_s` if it has never run."""


@dataclass(frozen=True, slots=True)
class Inheritance:
    """What a new container gets from its slot."""

    volumes: dict[str, str] = field(default_factory=dict)
    """The names of the volumes to mount, by target. The engine creates the others."""
    warnings: list[str] = field(default_factory=list)
    """For the user: which volumes start empty although the slot had data, and why."""


class VolumeEngine(Protocol):
    """The containers and volumes of one node. Every method can raise EngineUnavailable."""

    async def containers(self) -> list[ContainerVolumes]:
        """Return the containers that have anonymous volumes, the newest first."""

    async def inspect(self, task_id: str, name: str) -> ContainerVolumes | None:
        """Return None if the container does not exist or has no anonymous volumes."""

    async def has_volume(self, name: str) -> bool: ...

    async def remove_volume(self, name: str) -> bool:
        """Return whether the volume is gone. It stays while any container mounts it."""


class RecordStore(Protocol):
    """Keeps the records across daemon restarts."""

    def load(self) -> list[VolumeRecord]: ...

    async def save(self, records: list[VolumeRecord]) -> None:
        """Replace all records."""


class AnonymousVolumes:
    """The anonymous volumes of one node. Every coroutine can raise EngineUnavailable."""

    def __init__(self, engine: VolumeEngine, store: RecordStore, clock: Clock) -> None:
        self._engine = engine
        self._store = store
        self._clock = clock
        self._lock = asyncio.Lock()
        self._records = {record.name: record for record in store.load()}
        self._is_scanned = False
        self._unclaimed: list[ContainerVolumes] = []
        """Containers with unrecorded volumes that may be a Kubernetes pod's, or have no service id.
        The next task of their slot claims them."""

    async def slots(self) -> frozenset[SlotId]:
        async with self._lock:
            await self._scan()
            return frozenset(record.slot_id for record in self._records.values())

    @asynccontextmanager
    async def creating(
        self, task: Task, container: str, find_targets: FindTargets, concurrent_ids: Collection[str]
    ) -> AsyncIterator[Inheritance]:
        """Yield what a container inherits. The block creates it, and its volumes are recorded.

        `concurrent_ids` are the slot's tasks that keep running beside this one.
        """
        if task.spec.HasField("pod"):
            yield Inheritance()
            return
        inheritance = await self._inherit(task, container, find_targets, concurrent_ids)
        try:
            yield inheritance
            if created := await self._engine.inspect(task.id, container):
                async with self._lock:
                    await self._add(_records_of(created, task.service_id))
        except BaseException:  # the container may exist, with unrecorded volumes
            self._is_scanned = False
            raise

    @asynccontextmanager
    async def removing(self, container: ContainerVolumes | None) -> AsyncIterator[bool]:
        """Yield whether a container's volumes must stay. The block removes the container."""
        keep_volumes = container is not None and await self._release(container)
        yield keep_volumes
        if keep_volumes:
            await self._remove_superseded()

    async def remove_slot(self, slot: SlotId) -> None:
        """Remove a slot's volumes, except those that a container mounts."""
        async with self._lock:
            await self._remove([one for one in self._records.values() if one.slot_id == slot])

    async def remove_all(self) -> None:
        """Remove the volumes of every slot, except those that a container mounts."""
        for slot in sorted(await self.slots()):
            await self.remove_slot(slot)

    async def _inherit(
        self, task: Task, container: str, find_targets: FindTargets, concurrent_ids: Collection[str]
    ) -> Inheritance:
        async with self._lock:
            await self._scan()
            await self._add(self._claim(task))
            inheritance = Inheritance()
            of_slot = [one for one in self._records.values() if one.slot_id == slot_id(task)]
            if not of_slot:
                return inheritance
            for target in await find_targets():
                found = [one for one in of_slot if one.place[1:] == (container, target)]
                if found and (why := await self._pass_on(task, inheritance, found, concurrent_ids)):
                    warning = f"the anonymous volume at {target} starts empty: {why}"
                    inheritance.warnings.append(warning)
            await self._save()
            return inheritance

    async def _release(self, container: ContainerVolumes) -> bool:
        """Note that a container is about to be removed. Return whether its volumes must stay."""
        async with self._lock:
            await self._scan()
            names = container.volumes.values()
            kept = [self._records[name] for name in names if name in self._records]
            now_s = self._clock.now()
            for record in kept:
                if record.task_id == container.task_id:
                    used_at_s = min(_last_use_s(record, container), now_s)
                    self._records[record.name] = replace(record, used_at_s=used_at_s)
            if kept:
                await self._save()
            return bool(kept)

    async def _remove_superseded(self) -> None:
        """Remove the volumes that a later one has replaced and that no container mounts."""
        async with self._lock:
            by_place: dict[tuple[SlotId, str, str], list[VolumeRecord]] = {}
            for record in self._records.values():
                by_place.setdefault(record.place, []).append(record)
            for found in by_place.values():
                if len(found) > 1:
                    latest = await self._latest(found)
                    await self._remove(record for record in found if record is not latest)

    # --- the caller holds the lock

    async def _pass_on(
        self,
        task: Task,
        inheritance: Inheritance,
        found: list[VolumeRecord],
        concurrent_ids: Collection[str],
    ) -> str:
        """Add the right one of a target's volumes. Return why there is none, or ""."""
        free = [record for record in found if record.task_id not in concurrent_ids]
        own = [record for record in free if record.task_id in {task.id, task.previous.task_id}]
        if not own and len(free) < len(found):
            return (
                "the previous task still uses its own during a start-first update; "
                "to keep the data, use the order stop-first or a named volume"
            )
        chosen = await self._latest(own or free)
        if not await self._engine.has_volume(chosen.name):
            del self._records[chosen.name]
            return f"volume {chosen.name} was removed from the node"
        self._records[chosen.name] = replace(chosen, task_id=task.id, used_at_s=self._clock.now())
        inheritance.volumes[chosen.target] = chosen.name
        return ""

    async def _latest(self, records: list[VolumeRecord]) -> VolumeRecord:
        last_use_s = {
            one: _last_use_s(one, await self._engine.inspect(one.task_id, one.container))
            for one in records
        }
        return max(records, key=lambda record: (last_use_s[record], record.used_at_s))

    async def _scan(self) -> None:
        """Record the volumes of existing containers, such as those of an earlier release."""
        if self._is_scanned:
            return
        found = await self._engine.containers()
        self._is_scanned, self._unclaimed = True, []
        records = []
        for container in found:
            if not container.name and container.service_id is not None:
                records += _records_of(container, container.service_id)
            else:
                self._unclaimed.append(container)
        await self._add(records)

    def _claim(self, task: Task) -> list[VolumeRecord]:
        claimed = [container for container in self._unclaimed if _is_of_slot(container, task)]
        self._unclaimed = [container for container in self._unclaimed if container not in claimed]
        return [record for one in claimed for record in _records_of(one, task.service_id)]

    async def _add(self, records: Iterable[VolumeRecord]) -> None:
        count = len(self._records)
        for record in records:
            self._records.setdefault(record.name, record)
        if len(self._records) > count:
            await self._save()

    async def _remove(self, records: Iterable[VolumeRecord]) -> None:
        for record in records:
            if await self._engine.remove_volume(record.name):
                log.info("anonymous_volume_removed", volume=record.name, service=record.service_id)
                del self._records[record.name]
                await self._save()

    async def _save(self) -> None:
        await self._store.save(list(self._records.values()))


def _records_of(container: ContainerVolumes, service_id: str) -> list[VolumeRecord]:
    return [
        VolumeRecord(
            name=name,
            service_id=service_id,
            slot=container.slot,
            container=container.name,
            target=target,
            task_id=container.task_id,
            used_at_s=container.created_at_s,
        )
        for target, name in container.volumes.items()
    ]


def _is_of_slot(container: ContainerVolumes, task: Task) -> bool:
    is_same_slot = (container.service_name, container.slot) == (task.service_name, task.slot)
    return is_same_slot and container.service_id in {None, task.service_id}


def _last_use_s(record: VolumeRecord, container: ContainerVolumes | None) -> float:
    return record.used_at_s if container is None else max(record.used_at_s, container.finished_at_s)
