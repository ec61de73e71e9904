"""Keeps the project's files in a bind directory at the version of the task that started last.

When that task ends, the directory returns to the version of the newest task that still uses it. A
failed migration or start-first update therefore leaves no files behind for the previous version.
"""

import asyncio
from collections.abc import Collection, Iterable, Iterator

import structlog

from swarmpy.agent.storage.start_gate import StartGate
from swarmpy.agent.tasks.dependencies import DependencyCache
from swarmpy.core.model.binds import DIRECTORY_KEY, bind_mounts, delivered_mounts, stack_of
from swarmpy.core.model.slots import oldest_first
from swarmpy.core.storage.binds.tree import parse_directory
from swarmpy.errors import SwarmPyError, TaskRefused
from swarmpy.interfaces import Runtime
from swarmpy.pb.binds_pb2 import Delivery
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_STARTING, Mount

log = structlog.get_logger()


def own_mounts(task: Task) -> Iterator[Mount]:
    """Yield the mounts in the directory of a task's own stack."""
    return (x for x in bind_mounts(task.spec) if stack_of(x.source) == task.stack_name != "")


class Deliveries:
    """Shared by the task runners of a node."""

    def __init__(self, runtime: Runtime, cache: DependencyCache, gate: StartGate) -> None:
        self._runtime, self._cache, self._gate = runtime, cache, gate
        self._lock = asyncio.Lock()
        self._starting: set[str] = set()
        """The tasks that have got their files. Their status can still be READY."""

    def lacks_files(self, task: Task) -> bool:
        ids = {mount.project.secret.id for mount in own_mounts(task)} - {""}
        return not ids <= self._cache.secrets.keys()

    async def before_start(self, task: Task) -> list[str]:
        """Return warnings. Raises TaskRefused if the files of an update cannot be written."""
        known = (one.assigned for one in self._gate.tasks.values())
        others = [one for one in known if one.service_id == task.service_id]
        async with self._lock:
            self._starting.add(task.id)
            is_update = task.HasField("data_watch")
            found = [await self._deliver(x, others, must=is_update) for x in own_mounts(task)]
        return list(filter(None, found))

    async def after_end(self, task: Task) -> None:
        self._starting.discard(task.id)
        for path in sorted({mount.source for mount in delivered_mounts(task.spec)}):
            async with self._lock:
                wanted = (one for one in self._gate.tasks.values() if one.is_wanted)
                live = (
                    one.assigned
                    for one in wanted
                    if one.status.state >= TASK_STATE_STARTING or one.assigned.id in self._starting
                )
                for mount in _mounts_of(live, path)[-1:]:
                    await self._deliver(mount, [task], must=False)

    async def _deliver(self, mount: Mount, others: Collection[Task], *, must: bool) -> str:
        """A mount from before the first edit names no files, so it undoes those of `others`."""
        edits = [x.project for x in _mounts_of(others, mount.source) if x.project.secret.id]
        is_original = bool(edits) and not mount.HasField("project")
        secret = self._cache.secrets.get(mount.project.secret.id)
        if not (secret or is_original):
            return ""
        request = Delivery(path=mount.source, restores_original=is_original)
        request.deletes_ignored = mount.project.has_cache
        # The update that is being undone may have added these settings.
        request.has_cache = any(one.has_cache for one in (mount.project, *edits))
        request.excluded.extend(
            sorted({x for one in (mount.project, *edits) for x in one.excluded})
        )
        try:
            if secret is not None:
                data = secret.spec.entries.get(DIRECTORY_KEY, b"")
                request.content.CopyFrom(parse_directory(data))
            if not (blocked := (await self._runtime.deliver(request)).blocked):
                return ""
            reason = f"something else has written to it, which affects {', '.join(blocked)}"
        except (SwarmPyError, OSError) as error:
            reason = getattr(error, "strerror", None) or str(error)
            if must:
                raise TaskRefused(f"cannot update the files in {mount.source}: {reason}") from error
        log.warning("files_not_delivered", path=mount.source, reason=reason)
        return f"the project's edits did not reach {mount.source}: {reason}"


def _mounts_of(tasks: Iterable[Task], path: str) -> list[Mount]:
    ordered = sorted(tasks, key=oldest_first)
    return [mount for task in ordered for mount in own_mounts(task) if mount.source == path]
