"""The objects that one browser tab may read, kept current by a watch and indexed for its views."""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Collection, Hashable
from contextlib import aclosing
from typing import Any

from swarmpy.client.client import Client
from swarmpy.client.streams import Changes
from swarmpy.client.watch.cache import TABLE_OF
from swarmpy.core.model.node import is_schedulable
from swarmpy.errors import NotFound, PermissionDenied, SwarmPyError
from swarmpy.pb.objects_pb2 import Node, Service, Stack, Task, Verdict

TABLES = ("nodes", "stacks", "services", "tasks", "routes", "load_balancers", "cron_jobs",
          "volumes", "networks", "events", "revisions")  # fmt: skip
ROWS_PER_STEP = 500
"""Rows that are processed before the event loop gets a turn."""
RETRY_S = 1.0


def _eligibility(node: Node) -> object:
    """Return what replica counts depend on: whether a node is down, and which tasks it accepts."""
    return node.status.state, is_schedulable(node), node.spec


class SwarmState:
    """Objects by table and ID. Copy a collection before iterating over it across an `await`."""

    def __init__(self) -> None:
        self.tables: defaultdict[str, dict[str, Any]] = defaultdict(dict)
        self.nodes: dict[str, Node] = self.tables["nodes"]
        self.stacks: dict[str, Stack] = self.tables["stacks"]
        self.services: dict[str, Service] = self.tables["services"]
        self.tasks: dict[str, Task] = self.tables["tasks"]
        self._tasks_by_owner: dict[str, dict[str, Task]] = {}
        """Service or node ID -> its tasks by ID."""
        self._derived: dict[str, dict[Hashable, Any]] = {}
        self._revision_ids: dict[tuple[str, int], str] = {}
        """A service's ID and a revision's number -> the revision's ID."""
        self._service_ids: dict[str, str] | None = None
        """Name -> ID. It is built on demand and dropped when a name appears or disappears."""

    def put(self, table: str, row: Any) -> None:
        if table == "tasks":
            self._unlink(row.id)
            for owner in {row.service_id, row.node_id}:
                self._tasks_by_owner.setdefault(owner, {})[row.id] = row
                self._derived.pop(owner, None)
        elif table == "nodes":
            old = self.nodes.get(row.id)
            if old is None or _eligibility(old) != _eligibility(row):
                self._derived.clear()
        elif table == "services":
            known = self.services.get(row.id)
            if known is None or known.spec.name != row.spec.name:
                self._service_ids = None
        elif table == "revisions":
            self._revision_ids[row.service_id, row.number] = row.id
        self._derived.pop(row.id, None)
        self.tables[table][row.id] = row

    def remove(self, table: str, row_id: str) -> None:
        if table == "tasks":
            self._unlink(row_id)
        elif table == "nodes":
            self._derived.clear()
        elif table == "services":
            self._service_ids = None
        elif table == "revisions" and (row := self.tables[table].get(row_id)):
            self._revision_ids.pop((row.service_id, row.number), None)
        self._derived.pop(row_id, None)
        self.tables[table].pop(row_id, None)

    def _unlink(self, task_id: str) -> None:
        if (task := self.tasks.get(task_id)) is None:
            return
        for owner in {task.service_id, task.node_id}:
            self._derived.pop(owner, None)
            del self._tasks_by_owner[owner][task_id]
            if not self._tasks_by_owner[owner]:
                del self._tasks_by_owner[owner]

    def tasks_of(self, owner: Service | Node) -> list[Task]:
        """Return the tasks of a service or node, including terminated ones."""
        return list(self._tasks_by_owner.get(owner.id, {}).values())

    def verdict_of(self, service: Service) -> Verdict:
        """Return the verdict of a service's current version. It is empty if none is stored."""
        row = self.tables["revisions"].get(
            self._revision_ids.get((service.id, service.revision), "")
        )
        return Verdict() if row is None else row.verdict

    def derived[T](self, owner: Any, compute: Callable[[SwarmState, Any], T]) -> T:
        """Return `compute(self, owner)`, cached until that service or node or its tasks change."""
        key = owner.id
        if owner is not (self.services.get(key) or self.nodes.get(key)):
            return compute(self, owner)  # the caller holds an outdated version
        values = self._derived.setdefault(key, {})
        if compute not in values:
            values[compute] = compute(self, owner)
        result: T = values[compute]
        return result

    def stack_name(self, row: Any) -> str:
        """Return the stack (namespace) of an object that has a `stack_id`, or ""."""
        stack = self.stacks.get(row.stack_id)
        return stack.name if stack else ""

    def hostname(self, node_id: str) -> str:
        node = self.nodes.get(node_id)
        return (node.description.hostname if node else "") or node_id

    def service_named(self, name: str) -> Service | None:
        if self._service_ids is None:
            self._service_ids = {row.spec.name: row.id for row in self.services.values()}
        return self.services.get(self._service_ids.get(name, ""))

    def service(self, ref: str) -> Service:
        """Return the service with this ID or name. Raises NotFound."""
        return self._find("service", self.services, ref, lambda row: row.spec.name)

    def node(self, ref: str) -> Node:
        """Return the node with this ID or hostname. Raises NotFound."""
        return self._find("node", self.nodes, ref, lambda row: row.description.hostname)

    def stack(self, ref: str) -> Stack:
        """Return the stack with this ID or name. Raises NotFound."""
        return self._find("stack", self.stacks, ref, lambda row: row.name)

    def task(self, task_id: str) -> Task:
        """Return the task with this ID. Raises NotFound."""
        return self._find("task", self.tasks, task_id, lambda _: "")

    @staticmethod
    def _find[T](kind: str, rows: dict[str, T], ref: str, name_of: Callable[[T], str]) -> T:
        found = rows.get(ref) or next((row for row in rows.values() if name_of(row) == ref), None)
        if found is None or not ref:
            raise NotFound(f"{kind} {ref!r} does not exist, or you may not read it")
        return found


class WatchCache:
    """Feeds a `SwarmState` from a watch, and wakes the views that depend on what has changed."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self.state = SwarmState()
        self.error: SwarmPyError | None = None
        """Why the state is outdated. None while the watch works."""
        self._is_loaded = False
        self._versions = dict.fromkeys(TABLES, 0)
        self._changed = asyncio.Event()

    async def run(self) -> None:
        """Watch until the user is denied, and then drop the state. Other failures are retried."""
        while True:
            try:
                async with aclosing(self._client.watch(TABLES)) as batches:
                    async for changes in batches:
                        await self._apply(changes)
            except PermissionDenied as error:
                self.state, self.error, self._is_loaded = SwarmState(), error, False
                self._notify(TABLES)
                return
            except SwarmPyError as error:
                self.error = error
                self._notify(())
            await asyncio.sleep(RETRY_S)

    async def _apply(self, changes: Changes) -> None:
        state = SwarmState() if changes.resync else self.state
        tables = set(TABLES) if changes.resync else set()
        for count, row in enumerate(changes.rows, 1):
            tables.add(table := TABLE_OF[type(row)])
            state.put(table, row)
            if count % ROWS_PER_STEP == 0:
                await asyncio.sleep(0)
        for removed in changes.removed:
            tables.add(removed.table)
            state.remove(removed.table, removed.id)
        self.state, self.error, self._is_loaded = state, None, True
        self._notify(tables)

    def _notify(self, tables: Collection[str]) -> None:
        for table in tables:
            self._versions[table] += 1
        self._changed.set()
        self._changed = asyncio.Event()

    async def until_loaded(self) -> None:
        """Wait for the first snapshot. Raises the watch's error if there is none."""
        while not self._is_loaded:
            if self.error is not None:
                raise self.error
            await self._changed.wait()

    def version(self, tables: Collection[str]) -> int:
        """Return a number that grows whenever one of the tables changes."""
        return sum(self._versions[table] for table in tables)

    async def until_changed(self, tables: Collection[str], version: int) -> None:
        while self.version(tables) == version:
            await self._changed.wait()
