"""Passes anonymous volumes from task to task of a slot, and removes them with the slot.

As under Compose, the engine creates such a volume with the first container, and later containers
mount it by its generated name. The agent starts them only after the earlier one has stopped.

A task that is to run beside its predecessor (start-first) gets new volumes. The slot then has
several volumes for one target. The one that was in use last is the slot's, whichever way the update
ended; each of the others is removed with the container that used it last.

Kubernetes pods take no part: their containers' volumes are removed with the containers.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import posixpath
from collections.abc import Awaitable, Callable, Collection, Iterable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TypeAlias

import structlog
from docker import APIClient
from docker.errors import APIError, NotFound

from swarmpy.core.model.slots import SlotId, slot_id
from swarmpy.interfaces import Clock
from swarmpy.pb.objects_pb2 import Task
from swarmpy.runtime.docker.anonymous_volumes.records import (
    GENERATED_NAME,
    INHERITED_LABEL,
    VolumeRecord,
    anonymous_mounts,
    load_records,
    save_records,
)
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import (
    NODE_LABEL,
    SERVICE_ID_LABEL,
    SERVICE_LABEL,
    SLOT_LABEL,
    TASK_LABEL,
    Json,
)
from swarmpy.runtime.docker.exits import parse_time_s
from swarmpy.runtime.docker.pods import CONTAINER_LABEL

log = structlog.get_logger()

Inspect: TypeAlias = Callable[[str, str], Awaitable[Json | None]]
"""Inspects a container, given its task id and name."""


class AnonymousVolumes:
    """The anonymous volumes of one node. Every coroutine can raise EngineUnavailable."""

    def __init__(
        self, engine: Engine, node_id: str, path: Path, clock: Clock, inspect: Inspect
    ) -> None:
        self._engine = engine
        self._node_id = node_id
        self._path = path
        self._clock = clock
        self._inspect = inspect
        self._lock = asyncio.Lock()
        self._records = {record.name: record for record in load_records(path)}
        self._is_scanned = False
        self._unclaimed: list[Json] = []
        """Containers with unrecorded volumes that may be a Kubernetes pod's, or have no service id.
        The next task of their slot claims them."""

    async def slots(self) -> frozenset[SlotId]:
        async with self._lock:
            await self._scan()
            return frozenset(record.slot_id for record in self._records.values())

    async def inherit(
        self, task: Task, container: str, body: Json, concurrent_ids: Collection[str]
    ) -> list[str]:
        """Mount the slot's volumes in a create request, and return warnings for the user.

        `concurrent_ids` are the slot's tasks that keep running beside this one.
        """
        async with self._lock:
            await self._scan()
            await self._add(self._claim(task))
            of_slot = [one for one in self._records.values() if one.slot_id == slot_id(task)]
            if not of_slot:
                return []
            warnings = []
            for target in await self._engine.call("inspect an image", partial(_targets, body=body)):
                found = [one for one in of_slot if one.place[1:] == (container, target)]
                if found and (reason := await self._pass_on(task, body, found, concurrent_ids)):
                    warnings.append(f"the anonymous volume at {target} starts empty: {reason}")
            await self._save()
            return warnings

    async def record(self, task: Task, container: str) -> None:
        """Record the volumes that the engine created with a container."""
        inspected = await self._inspect(task.id, container)
        if inspected is not None and anonymous_mounts(inspected):
            async with self._lock:
                await self._add(_records_of(inspected, task.service_id))

    def rescan(self) -> None:
        """Look for unrecorded volumes again, after a create call whose outcome is unknown."""
        self._is_scanned = False

    async def release(self, inspected: Json) -> bool:
        """Note that a container is about to be removed. Return whether its volumes must stay."""
        if not anonymous_mounts(inspected):
            return False
        async with self._lock:
            await self._scan()
            names = anonymous_mounts(inspected).values()
            kept = [self._records[name] for name in names if name in self._records]
            task_id, now_s = inspected["Config"]["Labels"][TASK_LABEL], self._clock.now()
            for record in kept:
                if record.task_id == task_id:
                    used_at_s = min(_last_use_s(record, inspected), now_s)
                    self._records[record.name] = replace(record, used_at_s=used_at_s)
            if kept:
                await self._save()
            return bool(kept)

    async def remove_superseded(self) -> None:
        """Remove the volumes that a later one has replaced and that no container mounts."""
        async with self._lock:
            by_place: dict[tuple[SlotId, str, str], list[VolumeRecord]] = {}
            for record in self._records.values():
                by_place.setdefault(record.place, []).append(record)
            for found in by_place.values():
                if len(found) > 1:
                    latest = await self._latest(found)
                    await self._remove(record for record in found if record is not latest)

    async def remove_slot(self, slot: SlotId) -> None:
        """Remove a slot's volumes, except those that a container mounts."""
        async with self._lock:
            await self._remove([one for one in self._records.values() if one.slot_id == slot])

    # --- internals; the caller holds the lock

    async def _pass_on(
        self, task: Task, body: Json, found: list[VolumeRecord], concurrent_ids: Collection[str]
    ) -> str:
        """Mount the right one of a target's volumes. Return why there is none, or ""."""
        free = [record for record in found if record.task_id not in concurrent_ids]
        own = [record for record in free if record.task_id in {task.id, task.previous.task_id}]
        if not own and len(free) < len(found):
            return (
                "the previous task still uses its own during a start-first update; "
                "to keep the data, use the order stop-first or a named volume"
            )
        chosen = await self._latest(own or free)
        if not await self._engine.call("inspect a volume", partial(_exists, name=chosen.name)):
            del self._records[chosen.name]
            return f"volume {chosen.name} was removed from the node"
        self._records[chosen.name] = replace(chosen, task_id=task.id, used_at_s=self._clock.now())
        _mount(body, chosen)
        return ""

    async def _latest(self, records: list[VolumeRecord]) -> VolumeRecord:
        last_use_s = {
            record: _last_use_s(record, await self._inspect(record.task_id, record.container))
            for record in records
        }
        return max(records, key=lambda record: (last_use_s[record], record.used_at_s))

    async def _scan(self) -> None:
        """Record the volumes of existing containers, such as those of an earlier release."""
        if self._is_scanned:
            return
        found = await self._engine.call("list containers", partial(_holders, node_id=self._node_id))
        self._is_scanned, self._unclaimed = True, []
        records = []
        for inspected in found:
            labels = inspected["Config"]["Labels"]
            if CONTAINER_LABEL not in labels and SERVICE_ID_LABEL in labels:
                records += _records_of(inspected, labels[SERVICE_ID_LABEL])
            else:
                self._unclaimed.append(inspected)
        await self._add(records)

    def _claim(self, task: Task) -> list[VolumeRecord]:
        claimed = [inspected for inspected in self._unclaimed if _is_of_slot(inspected, task)]
        self._unclaimed = [inspected for inspected in self._unclaimed if inspected not in claimed]
        return [record for one in claimed for record in _records_of(one, task.service_id)]

    async def _add(self, records: Iterable[VolumeRecord]) -> None:
        count = len(self._records)
        for record in records:
            self._records.setdefault(record.name, record)
        if len(self._records) > count:
            await self._save()

    async def _remove(self, records: Iterable[VolumeRecord]) -> None:
        for record in records:
            if await self._engine.call("remove a volume", partial(_remove, name=record.name)):
                log.info("anonymous_volume_removed", volume=record.name, service=record.service_id)
                del self._records[record.name]
                await self._save()

    async def _save(self) -> None:
        await asyncio.to_thread(save_records, self._path, list(self._records.values()))


def _records_of(inspected: Json, service_id: str) -> list[VolumeRecord]:
    labels = inspected["Config"]["Labels"]
    return [
        VolumeRecord(
            name=name,
            service_id=service_id,
            slot=int(labels[SLOT_LABEL]),
            container=labels.get(CONTAINER_LABEL, ""),
            target=target,
            task_id=labels[TASK_LABEL],
            used_at_s=parse_time_s(inspected["Created"]),
        )
        for target, name in anonymous_mounts(inspected).items()
    ]


def _is_of_slot(inspected: Json, task: Task) -> bool:
    labels = inspected["Config"]["Labels"]
    service_id = labels.get(SERVICE_ID_LABEL, task.service_id)
    found = service_id, labels[SERVICE_LABEL], labels[SLOT_LABEL]
    return found == (task.service_id, task.service_name, str(task.slot))


def _last_use_s(record: VolumeRecord, inspected: Json | None) -> float:
    if inspected is None:
        return record.used_at_s
    state = inspected["State"]
    finished_s = math.inf if state["Running"] else parse_time_s(state["FinishedAt"])
    return max(record.used_at_s, finished_s)


def _holders(client: APIClient, node_id: str) -> list[Json]:
    """Inspect the node's containers that may have anonymous volumes, the newest first."""
    found = []
    filters = {"label": [f"{NODE_LABEL}={node_id}", TASK_LABEL, SERVICE_LABEL, SLOT_LABEL]}
    for listed in client.containers(all=True, filters=filters):
        if any(GENERATED_NAME.fullmatch(one.get("Name") or "") for one in listed["Mounts"] or ()):
            with contextlib.suppress(NotFound):
                found.append(client.inspect_container(listed["Id"]))
    return found


def _targets(client: APIClient, body: Json) -> list[str]:
    """Return the paths at which the engine would create anonymous volumes for a request."""
    image: Json = client.inspect_image(body["Image"])  # type: ignore[no-untyped-call]
    targets = set(map(posixpath.normpath, image["Config"].get("Volumes") or ()))
    targets -= {posixpath.normpath(bind.split(":")[1]) for bind in body["HostConfig"]["Binds"]}
    for mount in body["HostConfig"]["Mounts"]:
        if mount["Type"] == "volume" and not mount["Source"]:
            targets.add(posixpath.normpath(mount["Target"]))
        else:
            targets.discard(posixpath.normpath(mount["Target"]))
    return sorted(targets)


def _mount(body: Json, record: VolumeRecord) -> None:
    mounts, labels = body["HostConfig"]["Mounts"], body["Labels"]
    declared = [mount for mount in mounts if posixpath.normpath(mount["Target"]) == record.target]
    if declared:
        declared[0]["Source"] = record.name
    else:
        mounts.append({"Type": "volume", "Source": record.name, "Target": record.target})
    labels[INHERITED_LABEL] = ",".join(filter(None, (labels.get(INHERITED_LABEL), record.name)))


def _exists(client: APIClient, name: str) -> bool:
    try:
        client.inspect_volume(name)
    except NotFound:
        return False
    return True


def _remove(client: APIClient, name: str) -> bool:
    """Return whether the volume is gone. The engine refuses while any container mounts it."""
    try:
        client.remove_volume(name)
    except NotFound:
        return True
    except APIError as error:
        if error.status_code != 409:
            raise
        return False
    return True
