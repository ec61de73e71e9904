"""Gives containers the names in `Task.engine_names` while they run.

A container is created under a unique name and renamed later, so a name that is taken fails no task.
"""

import asyncio
from functools import partial

from docker import APIClient
from docker.errors import APIError, NotFound

from swarmpy.pb.objects_pb2 import NodeFault, Task
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import SERVICE_ID_LABEL, SERVICE_LABEL, TASK_NAME_LABEL, Json
from swarmpy.runtime.docker.containers import Containers, inspect
from swarmpy.runtime.docker.pod.pods import CONTAINER_LABEL

REMEDY = "rename or remove the container that has the name on that host, or change container_name"


class ContainerNames:
    """Renames the containers of one node, and retries until each has its name."""

    def __init__(self, engine: Engine, containers: Containers) -> None:
        self.faults: list[NodeFault] = []
        self._engine = engine
        self._containers = containers
        self._pending: dict[str, Task] = {}
        self._renaming = asyncio.Lock()

    async def update(self, task: Task) -> None:
        """Call this when a task's names have changed, or a container has started or stopped."""
        async with self._renaming:
            self._pending[task.id] = task
        await self.rename_pending()

    async def rename_pending(self) -> None:
        async with self._renaming:
            faults: list[NodeFault] = []
            for task in reversed(list(self._pending.values())):  # the latest may free a name
                if await self._rename_containers(task, faults):
                    del self._pending[task.id]
            self.faults = faults

    async def _rename_containers(self, task: Task, faults: list[NodeFault]) -> bool:
        """Return whether all have their names. Append to `faults` what needs an operator."""
        is_complete = True
        for member in await self._containers.names(task.id):
            own = await self._containers.inspect(task.id, member)
            if own is None or not _unique_name(own):
                continue
            name = task.engine_names.get(member or task.spec.containers[0].name)
            if not (name and own["State"]["Running"]):
                name = _unique_name(own)
            if own["Name"] != f"/{name}":
                rename = partial(_rename, own=own, name=name, faults=faults)
                is_complete &= await self._engine.call("rename a container", rename)
        return is_complete


def _rename(client: APIClient, own: Json, name: str, faults: list[NodeFault]) -> bool:
    """Return whether a container has got the name. A stopped task has to give it up."""
    service = _labels(own)[SERVICE_LABEL]
    holder = _holder_of(client, name)
    try:
        if holder and SERVICE_LABEL in _labels(holder):
            if not holder["State"]["Running"]:
                client.rename(holder["Id"], _unique_name(holder))
            elif _labels(holder)[SERVICE_LABEL] == service:
                return False  # its predecessor in a start-first update
        client.rename(own["Id"], name)
    except NotFound:
        return False
    except APIError as error:
        reason = "another container has that name" if holder else error.explanation
        cause = f"the container of {service} cannot be named {name}: {reason}"
        faults.append(
            NodeFault(
                reason="ContainerNameTaken",
                cause=cause,
                remedy=REMEDY,
                service_id=_labels(own)[SERVICE_ID_LABEL],
            )
        )
        return False
    return True


def _holder_of(client: APIClient, name: str) -> Json | None:
    """An inspection by name would also take a name such as "db" for the prefix of an id."""
    for listed in client.containers(all=True, filters={"name": name}):
        if f"/{name}" in listed["Names"]:
            return inspect(client, listed["Id"])
    return None


def _labels(inspected: Json) -> dict[str, str]:
    return inspected["Config"]["Labels"] or {}


def _unique_name(inspected: Json) -> str:
    """Return the name with which a task's container was created, or "" for a sandbox."""
    labels = _labels(inspected)
    task_name, member = labels.get(TASK_NAME_LABEL, ""), labels.get(CONTAINER_LABEL)
    return f"{task_name}.{member}" if task_name and member else task_name
