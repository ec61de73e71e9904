"""A local cache of watched objects, like a Kubernetes informer cache."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from typing import Any

from swarmpy.client.streams import Changes
from swarmpy.core.model.slots import oldest_first
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.store.tables import SCHEMAS

TABLE_OF: dict[type[Any], str] = {schema.row: schema.name for schema in SCHEMAS}


@dataclass(slots=True)
class Picture:
    """The state that a watch has delivered so far."""

    index: int = 0
    """The cache includes every commit up to this index."""
    tables: defaultdict[str, dict[str, Any]] = field(default_factory=lambda: defaultdict(dict))
    """Table name -> object ID -> object."""

    @property
    def services(self) -> dict[str, Service]:
        return self.tables["services"]

    @property
    def tasks(self) -> dict[str, Task]:
        return self.tables["tasks"]

    def take(self, changes: Changes) -> None:
        """Apply a batch of changes from the watch."""
        if changes.resync:
            self.tables.clear()
        self.index = max(self.index, changes.index)
        for row in changes.rows:
            self.tables[TABLE_OF[type(row)]][row.id] = row
        for removed in changes.removed:
            self.tables[removed.table].pop(removed.id, None)

    def tasks_of(self, service_id: str) -> list[Task]:
        """Return a service's tasks, sorted by slot, then node, then oldest first."""
        tasks = [task for task in self.tasks.values() if task.service_id == service_id]
        return sorted(tasks, key=lambda task: (task.slot, task.node_id, oldest_first(task)))
