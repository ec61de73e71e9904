"""Assigns distinct GPUs to containers.

The engine serves every request for N GPUs with the first N, so containers would share them. This
module selects specific free GPUs instead and records them in a label. The scheduler ensures that
the node has enough.
"""

import asyncio
from collections.abc import AsyncIterator, Collection, Iterable
from contextlib import asynccontextmanager
from dataclasses import replace
from itertools import count, islice

from docker import APIClient

from swarmpy.core.container.devices import CDI, GPU
from swarmpy.core.model.pod import SANDBOX
from swarmpy.pb.objects_pb2 import Task
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import NODE_LABEL, TASK_LABEL, ContainerPlan, Json
from swarmpy.runtime.docker.listing import STOPPED, confirmed
from swarmpy.runtime.docker.pod.pods import CONTAINER_LABEL

GPUS_LABEL = "swarmpy.gpus"
"""The indexes of a container's GPUs, such as "0,2"."""


class GpuAllocator:
    """Allocates the GPUs of the engine's host."""

    def __init__(self, engine: Engine, node_id: str) -> None:
        self._engine = engine
        self._node_id = node_id
        self._lock = asyncio.Lock()

    @asynccontextmanager
    async def allocate(
        self, task: Task, name: str, plan: ContainerPlan
    ) -> AsyncIterator[ContainerPlan]:
        """Yield the plan with free GPUs assigned. Create the container within the block."""
        if not any(map(_is_for_gpus, plan.body["HostConfig"].get("DeviceRequests", ()))):
            yield plan
            return
        async with self._lock:
            existing = await self._engine.call("list containers", self._holders)
            yield with_gpus(plan, gpus_in_use(existing, task, name))

    def _holders(self, client: APIClient) -> list[Json]:
        """Return the containers of this node's tasks that have been assigned a GPU."""
        listed = client.containers(all=True, filters={"label": [f"{NODE_LABEL}={self._node_id}"]})
        tasks = {one["Labels"].get(TASK_LABEL) for one in listed if GPUS_LABEL in one["Labels"]}
        return [confirmed(client, one) for one in listed if one["Labels"].get(TASK_LABEL) in tasks]


def with_gpus(plan: ContainerPlan, unavailable: Collection[str]) -> ContainerPlan:
    """Return the plan with each GPU count replaced by the first free GPU indexes."""
    free = (number for number in map(str, count()) if number not in unavailable)
    requests = [
        {**request, "Count": 0, "DeviceIDs": list(islice(free, request["Count"]))}
        if _is_counted(request)
        else request
        for request in plan.body["HostConfig"]["DeviceRequests"]
    ]
    assigned = [
        number
        for request in filter(_is_for_gpus, requests)
        for number in request["DeviceIDs"] or ()
    ]
    host = {**plan.body["HostConfig"], "DeviceRequests": requests}
    labels = {**plan.body["Labels"], GPUS_LABEL: ",".join(assigned)}
    return replace(plan, body={**plan.body, "HostConfig": host, "Labels": labels})


def gpus_in_use(existing: Iterable[Json], task: Task, name: str) -> set[str]:
    """Return the GPUs that are unavailable to a new container, given the `existing` ones.

    A task holds its GPUs from the creation of its container or sandbox until none of its containers
    runs, because a container may restart in place. Init containers run before the other containers
    of their pod, so they share GPUs with them.
    """
    inits = {container.name for container in task.spec.init_containers}
    alive = {container["Labels"].get(TASK_LABEL) for container in existing if _is_alive(container)}
    found: set[str] = set()
    for labels in (container["Labels"] for container in existing):
        if labels.get(TASK_LABEL) == task.id:
            conflicts = inits.isdisjoint({name, labels.get(CONTAINER_LABEL)})
        else:
            conflicts = labels.get(TASK_LABEL) in alive
        if conflicts:
            found.update(labels.get(GPUS_LABEL, "").split(","))
    return found


def _is_alive(container: Json) -> bool:
    is_first = container["Labels"].get(CONTAINER_LABEL, "") in {"", SANDBOX}
    return container["State"] not in STOPPED or (container["State"] == "created" and is_first)


def _is_for_gpus(request: Json) -> bool:
    return any(GPU in group for group in request["Capabilities"])


def _is_counted(request: Json) -> bool:
    return _is_for_gpus(request) and request["Count"] > 0 and request["Driver"] != CDI
