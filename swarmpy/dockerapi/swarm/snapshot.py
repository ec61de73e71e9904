"""Reads the objects that a caller may see, and creates objects in stacks.

Unlike the List calls, the first batch of a watch covers several tables at one point in time.
"""

from collections.abc import Mapping
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from swarmpy.client.client import Client
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.validation.errors import NAME
from swarmpy.dockerapi.swarm.exchange import not_found
from swarmpy.dockerapi.swarm.to_native import STACK_LABEL
from swarmpy.errors import InUse, NotFound
from swarmpy.pb.control_pb2 import APPLY_MODE_CREATE, ApplyObjectsRequest, ApplyObjectsResponse
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.specs_pb2 import StackSpec

REMOVAL_WAIT_S = 45.0
"""How long a request waits for the tasks of removed services. Many clients give up after 60 s."""


@dataclass
class Snapshot:
    tables: dict[str, dict[str, Any]] = field(default_factory=dict)
    """Table name -> ID -> object."""

    def rows(self, table: str) -> list[Any]:
        """Return a table's objects, sorted by ID as Docker lists them."""
        rows = self.tables.get(table, {})
        return [rows[row_id] for row_id in sorted(rows)]

    def stack_of(self, row: Any) -> str:
        stack = self.tables["stacks"].get(row.stack_id)
        return "" if stack is None else str(stack.name)

    def labels_of(self, row: Any) -> dict[str, str]:
        """Return an object's labels. Docker's tools find the objects of a stack by a label."""
        stack = self.stack_of(row)
        return dict(sorted({**row.spec.labels, **({STACK_LABEL: stack} if stack else {})}.items()))

    @cached_property
    def network_ids(self) -> dict[str, str]:
        """Name or ID -> ID."""
        networks = self.tables["networks"].values()
        return {key: row.id for row in networks for key in (row.spec.name, row.id)}

    @property
    def network_ids_by_name(self) -> dict[str, str]:
        return {row.spec.name: row.id for row in self.tables["networks"].values()}


async def read(client: Client, *tables: str, service: str = "") -> Snapshot:
    cache = ObjectCache()
    async with aclosing(client.watch(tables, service=service)) as batches:
        cache.take(await anext(batches))
    return Snapshot({table: cache.tables[table] for table in tables})


async def read_service(client: Client, reference: str, *tables: str) -> tuple[Service, Snapshot]:
    """Return a service, and a snapshot of all networks and stacks plus its rows of `tables`.

    For Docker's clients, a service is gone as soon as its removal has started.
    """
    try:
        own = await read(client, "services", *tables, service=reference) if reference else None
    except NotFound:
        own = None
    services = [row for row in own.rows("services") if not row.removing] if own else []
    if own is None or not services:
        raise not_found("service", reference)
    return services[0], Snapshot(own.tables | (await read(client, "networks", "stacks")).tables)


def stack_name(labels: Mapping[str, str]) -> str:
    """Return the stack that an object with these labels is created in, or "" for none."""
    name = labels.get(STACK_LABEL, "")
    return name if NAME.fullmatch(name) else ""


async def create_in_stack(
    client: Client, stack: StackSpec, *, dry_run: bool = False
) -> ApplyObjectsResponse:
    """Create the objects of `stack`, and the stack if needed. Waits for its removal to finish."""
    request = ApplyObjectsRequest(stacks=[stack], mode=APPLY_MODE_CREATE, dry_run=dry_run)
    try:
        return await client.apply_objects(request)
    except InUse:
        rows = (await read(client, "stacks")).rows("stacks")
        if any(row.name == stack.name and not row.removing for row in rows):
            raise
    await client.wait_gone(stacks=[stack.name], timeout_s=REMOVAL_WAIT_S)
    return await client.apply_objects(request)
