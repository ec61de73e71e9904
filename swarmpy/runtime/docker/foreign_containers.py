"""Reports running containers that are not tasks, but write to a task's data or copy its labels.

The node never stops such a container.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial

from swarmpy.core.model.binds import is_within
from swarmpy.core.model.pod import mount_path
from swarmpy.core.model.volumes import GENERATED_NAME
from swarmpy.core.storage.model import Location, data_of, exclusive_targets
from swarmpy.pb.objects_pb2 import NodeFault, Task
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import (
    NODE_LABEL,
    SERVICE_ID_LABEL,
    SERVICE_LABEL,
    TASK_LABEL,
    Json,
)
from swarmpy.runtime.docker.containers import Containers
from swarmpy.runtime.docker.listing import is_running

FOREIGN_WRITER = "ForeignWriter"
CONTAINER_COPY = "ContainerCopy"


class ForeignContainers:
    """Reports a container that two checks in a row have found, so a brief `docker run` is quiet."""

    def __init__(self, engine: Engine, node_id: str, containers: Containers) -> None:
        self.faults: list[NodeFault] = []
        self._engine = engine
        self._node_id = node_id
        self._containers = containers
        self._found_before: set[str] = set()

    async def check(self, tasks: Callable[[], Iterable[Task]]) -> None:
        listed = await self._engine.call("list containers", lambda client: client.containers())
        own_ids: set[str] = set()
        for task_id in await self._containers.task_ids():
            own_ids.update((await self._containers.ids(task_id)).values())
        found = list(find_foreign(listed, self._node_id, own_ids, tasks))
        faults = []
        for container, fault in found:
            if container["Id"] not in self._found_before:
                continue
            if await self._engine.call(
                "inspect a container", partial(is_running, listed=container)
            ):
                faults.append(fault)
                if fault.reason == CONTAINER_COPY:
                    self._containers.mark_as_copy(container["Id"])
        self.faults = faults
        self._found_before = {container["Id"] for container, _ in found}


def find_foreign(
    listed: Sequence[Json],
    node_id: str,
    own_ids: Collection[str],
    tasks: Callable[[], Iterable[Task]],
) -> Iterator[tuple[Json, NodeFault]]:
    """Yield each such container with its fault. `own_ids` are those that this node has created."""
    others = [one for one in listed if one["Id"] not in own_ids]
    if not others:
        return
    writers = _writers((one for one in listed if one["Id"] in own_ids), tasks())
    for container in others:
        labels = container["Labels"] or {}
        if TASK_LABEL not in labels:
            if fault := _writer_fault(container, writers):
                yield container, fault
        elif labels.get(NODE_LABEL) == node_id:  # several nodes can share an engine
            yield container, _copy_fault(container)


def _writers(containers: Iterable[Json], tasks: Iterable[Task]) -> dict[str, Task]:
    """Return each volume and host path with data that is not shared -> a task that writes it."""
    by_id = {task.id: task for task in tasks}
    writers = {}
    for container in containers:
        if (task := by_id.get(container["Labels"][TASK_LABEL])) is None:
            continue
        sources = _writable_sources(container)
        anonymous = (path for path, source in sources.items() if GENERATED_NAME.fullmatch(source))
        shared = (one.mount.target for one in data_of(task.spec) if one.location is Location.SHARED)
        targets = exclusive_targets(task.spec, anonymous).difference(map(mount_path, shared))
        for target in sorted(targets & sources.keys()):
            writers[sources[target]] = task
    return writers


def _writable_sources(container: Json) -> dict[str, str]:
    """Return mount path -> volume name or host path."""
    return {
        mount_path(mount["Destination"]): mount.get("Name") or mount["Source"]
        for mount in container["Mounts"] or ()
        if mount["RW"] and mount["Type"] in {"volume", "bind"}
    }


def _writer_fault(container: Json, writers: Mapping[str, Task]) -> NodeFault | None:
    """A mount of a parent directory does not count: that is usually a file manager or a backup."""
    name, sources = _name(container), _writable_sources(container).values()
    for data, task in sorted(writers.items()):
        if any(is_within(source, data) for source in sources):
            return NodeFault(
                reason=FOREIGN_WRITER,
                service_id=task.service_id,
                cause=f"container {name} is not a task, and can write to {data} while "
                f"{task.service_name} does; two writers can corrupt the data",
                remedy=f"on that host, run docker stop {name}, or make its mount read-only",
            )
    return None


def _copy_fault(container: Json) -> NodeFault:
    name, service = _name(container), container["Labels"].get(SERVICE_LABEL, "a service")
    return NodeFault(
        reason=CONTAINER_COPY,
        service_id=container["Labels"].get(SERVICE_ID_LABEL, ""),
        cause=f"container {name} is not a task, but a copy that another tool has made of a "
        f"container of {service}; a new task with the same data waits for it",
        remedy=f"on that host, run docker stop {name}, and exclude the swarm's containers from "
        "that tool",
    )


def _name(container: Json) -> str:
    """A linked container also has names of the form /OTHER/ALIAS."""
    names: list[str] = container["Names"] or [container["Id"]]
    return min(names, key=lambda name: name.count("/")).lstrip("/")
