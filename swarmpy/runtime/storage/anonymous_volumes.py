"""Records which slot each anonymous volume of a node belongs to, and mounts it in later tasks.

As under Compose, the engine creates such a volume with the first container, and later containers
mount it by its generated name. The leader names that volume in each task, and removes it
(core/storage/anonymous.py). Where a task names none, as one that 0.3 created, it gets the one that
its slot used last on this node, unless a task that keeps running has that.

The volumes of Kubernetes pods and one-off tasks are removed with their containers.

The Docker runtime and the fake runtime both use this module, each with its own `VolumeEngine` and
`RecordStore`.
"""

import asyncio
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Iterable,
    Mapping,
)
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from typing import Protocol

import structlog

from swarmpy.core.model.pod import all_containers, follows_kubernetes_rules
from swarmpy.core.model.slots import SlotId, slot_id
from swarmpy.errors import TaskRefused
from swarmpy.interfaces import Clock
from swarmpy.pb.binds_pb2 import PATH_STATE_EMPTY, PATH_STATE_MISSING, PATH_STATE_PRESENT
from swarmpy.pb.dispatcher_pb2 import AnonymousVolumeReport
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import DATA_POLICY_DISPOSABLE
from swarmpy.pb.storage_pb2 import DataFacts

log = structlog.get_logger()

OVERLAP = (
    "the previous task still uses its own during a start-first update; "
    "to keep the data, use the order stop-first or a named volume"
)
type FindTargets = Callable[[], Awaitable[Iterable[str]]]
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
    def place(self) -> str:
        """As `AnonymousVolume.target`."""
        return _place(self.container, self.target)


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

    async def survey(self, names: Collection[str]) -> Mapping[str, DataFacts]:
        """Return what the engine has under each name."""

    async def mounted(self) -> Collection[str]:
        """Return the volumes of the containers that run, or have yet to start."""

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

    async def reports(self, names: Collection[str]) -> list[tuple[AnonymousVolumeReport, str]]:
        """Implement `Runtime.anonymous_volumes`. The records of removed volumes are dropped."""
        async with self._lock:
            await self._scan()
            if not (wanted := sorted({*self._records, *names})):
                return []
            mounted = await self._engine.mounted()  # first, so that an empty one stays empty
            facts, found = await self._engine.survey(wanted), []
            gone = {name for name in wanted if facts[name].state == PATH_STATE_MISSING}
            for name in (name for name in wanted if name not in gone):
                is_empty = facts[name].state == PATH_STATE_EMPTY
                report = AnonymousVolumeReport(name=name, empty=is_empty, mounted=name in mounted)
                report.only_directories = facts[name].only_directories
                if (record := self._records.get(name)) is not None:
                    report.service_id, report.slot = record.service_id, record.slot
                    report.target, report.task_id = record.place, record.task_id
                found.append((report, facts[name].identity))
            if not gone.isdisjoint(self._records):
                self._records = {k: one for k, one in self._records.items() if k not in gone}
                await self._save()
            return found

    async def check_required(self, task: Task, container: str, find_targets: FindTargets) -> None:
        """Raise TaskRefused if a container would leave the files of a required volume behind."""
        if not task.required_volumes:
            return
        targets = set(await find_targets())
        async with self._lock:
            await self._scan()
        for name, previous_id in sorted(task.required_volumes.items()):
            record = self._records.get(name)
            if record is None or (record.task_id, record.container) != (previous_id, container):
                continue
            if record.target not in targets and await self._has_files(name):
                raise TaskRefused(
                    f"{record.target} has files, but is no longer a VOLUME of the image; to keep "
                    f"them, add {record.target} to the service's volumes; to give them up, add "
                    f"x-swarmpy: {{data: {{{record.target}: disposable}}}} to the service"
                )

    @asynccontextmanager
    async def creating(
        self, task: Task, container: str, find_targets: FindTargets, concurrent_ids: Collection[str]
    ) -> AsyncIterator[Inheritance]:
        """Yield what a container inherits. The block creates it, and its volumes are recorded.

        `concurrent_ids` are the slot's tasks that keep running beside this one. Raises like
        `check_required`.
        """
        if follows_kubernetes_rules(task.spec) or task.HasField("one_off"):
            yield Inheritance()
            return
        await self.check_required(task, container, find_targets)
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
        yield container is not None and await self._release(container)

    async def remove_all(self) -> None:
        """Remove the empty volumes that no container mounts. Those with data stay in the engine."""
        for report, _ in await self.reports(()):
            if report.empty and await self._engine.remove_volume(report.name):
                log.info("anonymous_volume_removed", volume=report.name)

    async def _inherit(
        self, task: Task, container: str, find_targets: FindTargets, concurrent_ids: Collection[str]
    ) -> Inheritance:
        async with self._lock:
            await self._scan()
            await self._add(self._claim(task))
            inheritance = Inheritance()
            of_slot = [one for one in self._records.values() if one.slot_id == slot_id(task)]
            if not (of_slot or task.anonymous_volumes):
                return inheritance
            targets = list(await find_targets())
            inheritance.warnings.extend(await self._left_behind(task, container, targets))
            for target in targets:
                place, why = _place(container, target), ""
                found = [one for one in of_slot if one.place == place]
                if name := task.anonymous_volumes.get(place):
                    fields = (task.service_id, task.slot, container, target, task.id)
                    self._records[name] = VolumeRecord(name, *fields, self._clock.now())
                    inheritance.volumes[target] = name
                elif place in task.anonymous_volumes:
                    why = OVERLAP if any(one.task_id in concurrent_ids for one in found) else ""
                elif found:
                    why = await self._pass_on(task, inheritance, found, concurrent_ids)
                if why:
                    inheritance.warnings.append(
                        f"the anonymous volume at {target} starts empty: {why}"
                    )
            await self._save()
            return inheritance

    async def _left_behind(self, task: Task, container: str, targets: Collection[str]) -> list[str]:
        """Return a warning for the slot's files that are not required, as after a rollback."""
        spec = next(one for one in all_containers(task.spec) if container in {"", one.name})
        warnings = []
        for place, name in sorted(task.anonymous_volumes.items()):
            target = place[place.find("/") :]
            if not name or place != _place(container, target) or target in targets:
                continue
            if spec.data.get(target) != DATA_POLICY_DISPOSABLE and await self._has_files(name):
                warnings.append(
                    f"{target} starts empty, because it is no longer a volume; its data is kept "
                    f"(swarmpy volume ls); to keep using it, add {target} to the service's volumes"
                )
        return warnings

    async def _has_files(self, name: str) -> bool:
        facts = (await self._engine.survey([name]))[name]
        return facts.state == PATH_STATE_PRESENT and not facts.only_directories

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
            return OVERLAP
        chosen = await self._latest(own or free)
        if not await self._exists(chosen.name):
            del self._records[chosen.name]
            return f"volume {chosen.name} was removed from the node"
        self._records[chosen.name] = replace(chosen, task_id=task.id, used_at_s=self._clock.now())
        inheritance.volumes[chosen.target] = chosen.name
        return ""

    async def _exists(self, name: str) -> bool:
        return (await self._engine.survey([name]))[name].state != PATH_STATE_MISSING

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

    async def _save(self) -> None:
        await self._store.save(list(self._records.values()))


def _place(container: str, target: str) -> str:
    return f"{container}:{target}" if container else target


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
