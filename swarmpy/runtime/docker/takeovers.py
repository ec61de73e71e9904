"""Records which containers a later task of their slot has taken over.

A container's labels cannot change, and neither can the fact that it has run. The engine's answers
are therefore amended here: the container has the labels of its latest task, and is new until that
task starts it. The rest of the runtime treats it like any other. Its log is divided by time.

If the record is lost, a container belongs to its first task again, and the latest task is replaced.
"""

import asyncio
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple

import structlog

from swarmpy.runtime.docker.config import TASK_LABEL, TASK_NAME_LABEL, Json
from swarmpy.runtime.json_file import read_records, replace_json

log = structlog.get_logger()

FORMAT = 1
TASKS_MAX = 1000
"""How many tasks are recorded for one container. Older ones have long been deleted."""
NEVER = "0001-01-01T00:00:00Z"
"""The engine's time for what has not happened."""


@dataclass(frozen=True, slots=True)
class Takeover:
    """The history of one container. Its fields are a stored format."""

    name: str
    """The container's name in a pod; "" for a plain task."""
    last_start: str
    """The engine's `StartedAt` when the latest task got it."""
    tasks: list[tuple[str, int]]
    """The id of each of its tasks, oldest first, and when that got it, in ms."""

    @property
    def task_id(self) -> str:
        return self.tasks[-1][0]


class Tenure(NamedTuple):
    """The time for which a task has had a container."""

    container_id: str
    since_ms: int
    until_ms: int
    """0 if the task still has it."""


class Takeovers:
    """The records of one node. Threads may read them while the event loop changes them."""

    def __init__(self, path: Path | None = None) -> None:
        """Without a path, there are no records."""
        self._path = path
        self._records = {} if path is None else load_takeovers(path)
        self._saving = asyncio.Lock()

    def tenure(self, task_id: str, name: str) -> Tenure | None:
        """Return None unless the task has had a container that was taken over."""
        for container_id, record in self._records.items():
            ids = [key for key, _ in record.tasks] if record.name == name else []
            if task_id in ids:
                times_ms = [*(at_ms for _, at_ms in record.tasks), 0]
                index = ids.index(task_id)
                return Tenure(container_id, times_ms[index], times_ms[index + 1])
        return None

    def earlier_task_ids(self, task_id: str) -> set[str]:
        """Return the tasks whose logs are in the containers of this one."""
        own = (record for record in self._records.values() if record.task_id == task_id)
        return {key for record in own for key, _ in record.tasks[:-1]}

    async def add(self, inspected: Json, name: str, task_id: str, now_ms: int) -> None:
        """Give an exited container to a task. Raises OSError, and then changes nothing."""
        first = Takeover(name, NEVER, [(inspected["Config"]["Labels"][TASK_LABEL], 0)])
        record = self._records.get(inspected["Id"], first)
        if (started_at := inspected["State"]["StartedAt"]) != NEVER:
            record = replace(record, last_start=started_at)
        record = replace(record, tasks=[*record.tasks, (task_id, now_ms)][-TASKS_MAX:])
        async with self._saving:
            await self._replace({**self._records, inspected["Id"]: record})

    async def forget(self, task_id: str) -> None:
        """Drop the records of a task whose containers are gone."""
        async with self._saving:
            others = {key: one for key, one in self._records.items() if one.task_id != task_id}
            try:
                if others != self._records:
                    await self._replace(others)
            except OSError as error:
                log.warning("takeovers_not_saved", path=str(self._path), error=str(error))

    async def _replace(self, records: dict[str, Takeover]) -> None:
        assert self._path is not None, "only a node's runtime changes the records"
        stored = {key: asdict(record) for key, record in records.items()}
        await asyncio.to_thread(replace_json, self._path, {"format": FORMAT, "containers": stored})
        self._records = records

    def amend_labels(self, container_id: str, labels: dict[str, Any]) -> None:
        """Name the latest task in the labels of a listed container, or of an event."""
        if (record := self._records.get(container_id)) is None:
            return
        if name := labels.get(TASK_NAME_LABEL):
            labels[TASK_NAME_LABEL] = name.replace(labels[TASK_LABEL], record.task_id)
        labels[TASK_LABEL] = record.task_id

    def amend_inspection(self, inspected: Json) -> None:
        if (record := self._records.get(inspected["Id"])) is None:
            return
        self.amend_labels(inspected["Id"], inspected["Config"]["Labels"])
        if inspected["State"]["StartedAt"] == record.last_start:
            inspected["State"] |= {"Status": "created", "StartedAt": NEVER, "FinishedAt": NEVER}
            inspected["State"].pop("Health", None)


def load_takeovers(path: Path) -> dict[str, Takeover]:
    """Return the stored records by container id; none if the file is unreadable."""

    def decode(stored: Json) -> dict[str, Takeover]:
        return {key: Takeover(**fields) for key, fields in stored["containers"].items()}

    return read_records(path, FORMAT, decode) or {}
