"""Per-node accounting: reserved resources, host ports, tasks by service and recent failures."""

from collections.abc import Hashable, Iterable
from dataclasses import dataclass

from swarmpy.core.model.node import allocatable
from swarmpy.core.model.requests import reservations_of
from swarmpy.core.model.task import has_failed, has_node, is_terminated, occupies_slot, since_ms
from swarmpy.core.network.reserved_ports import PortKey, listeners_of
from swarmpy.core.scheduler.affinity import AffinityTerm, required_anti_terms
from swarmpy.pb.objects_pb2 import Node, Task
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, PortConfig

type HostPort = tuple[int, int]
"""Protocol and port."""


@dataclass(frozen=True, slots=True)
class TaskFootprint:
    """What a task takes up on its node. It is the same for all tasks of a scheduling group.

    It is read from the task once, so that counting it only costs a few additions.
    """

    service_id: str
    service_name: str
    nano_cpus: int
    memory_bytes: int
    disk_bytes: int
    generic: tuple[tuple[str, int], ...]
    host_ports: frozenset[HostPort]
    occupies_slot: bool
    """Whether the task occupies its slot, and so also counts for spreading."""
    anti_affinities: tuple[AffinityTerm, ...]
    """The task's required anti-affinity terms."""


def footprint_of(task: Task) -> TaskFootprint:
    reserved = reservations_of(task.spec)
    return TaskFootprint(
        service_id=task.service_id,
        service_name=task.service_name,
        nano_cpus=reserved.nano_cpus,
        memory_bytes=reserved.memory_bytes,
        disk_bytes=reserved.disk_bytes,
        generic=tuple(reserved.generic.items()),
        host_ports=host_ports(task.ports),
        occupies_slot=occupies_slot(task),
        anti_affinities=tuple(required_anti_terms(task.spec.placement)),
    )


def host_ports(ports: Iterable[PortConfig]) -> frozenset[HostPort]:
    """Return the ports that a task opens on its own node."""
    return frozenset(
        (port.protocol, port.published)
        for port in ports
        if port.mode == PUBLISH_MODE_HOST and port.published
    )


FAILURE_WINDOW_MS = 5 * 60 * 1000

type Version = tuple[str, int]
"""Service id and spec version."""


class NodeInfo:
    """A node and what its tasks use. Entries that drop to zero are removed.

    A task uses resources and host ports from its assignment until it is observed to have
    terminated,
    whatever its desired state. It counts for spreading only while it occupies its slot.
    """

    __slots__ = (
        "_listeners",
        "anti_affinities",
        "by_service",
        "disk_bytes",
        "failures",
        "generic",
        "host_ports",
        "id",
        "is_tainted",
        "memory_bytes",
        "nano_cpus",
        "node",
        "nominated",
        "stopping",
        "tasks",
        "total_disk_bytes",
        "total_generic",
        "total_memory_bytes",
        "total_nano_cpus",
    )

    def __init__(self, node: Node) -> None:
        self.set_node(node)
        self.disk_bytes = 0
        self.nano_cpus = 0
        self.memory_bytes = 0
        self.generic: dict[str, int] = {}
        """Resource kind -> reserved count."""
        self.host_ports: dict[HostPort, str] = {}
        """Host port -> name of the service that uses it."""
        self.tasks = 0
        self.by_service: dict[str, int] = {}
        self.stopping: dict[str, int] = {}
        """Service id -> its tasks that have released their slot, but not yet their resources."""
        self.failures: dict[Version, int] = {}
        """Tasks that failed within the last five minutes."""
        self.anti_affinities: dict[AffinityTerm, dict[str, int]] = {}
        """Required anti-affinity term -> service name -> number of tasks here that have
        the term.
        """

        self.nominated: dict[str, tuple[int, str]] = {}
        """Task id -> (priority, service name) of the pending tasks nominated for this node."""

    def set_node(self, node: Node) -> None:
        """Update the node's attributes and capacity, keeping its task counts."""
        self.node = node
        self.id = node.id
        self.is_tainted = bool(node.spec.taints)
        available = allocatable(node)
        self.total_nano_cpus = available.nano_cpus
        self.total_memory_bytes = available.memory_bytes
        self.total_disk_bytes = available.disk_bytes
        self.total_generic = dict(available.generic)
        self._listeners: dict[PortKey, str] | None = None

    @property
    def listeners(self) -> dict[PortKey, str]:
        """The ports of the node's daemon, and what each is for."""
        if self._listeners is None:
            self._listeners = listeners_of(self.node)
        return self._listeners

    @property
    def name(self) -> str:
        """The node's hostname, or else its id."""
        return self.node.description.hostname or self.node.id

    def add(self, task: Task) -> None:
        """Count a live task that is, or is about to be, assigned to this node."""
        self.add_footprint(footprint_of(task))

    def add_footprint(self, footprint: TaskFootprint) -> None:
        """Count a task from its precomputed footprint."""
        for key in footprint.host_ports:
            self.host_ports[key] = footprint.service_name
        self._count(footprint, 1)

    def remove(self, task: Task) -> None:
        """Stop counting a task. Pass it in the state in which it was added."""
        footprint = footprint_of(task)
        for key in footprint.host_ports:
            self.host_ports.pop(key, None)
        self._count(footprint, -1)

    def nominate(self, task: Task) -> None:
        """Record a task's nomination, which keeps lower-priority tasks off this node."""
        self.nominated[task.id] = (task.spec.priority, task.service_name)

    def count_failure(self, version: Version, delta: int = 1) -> None:
        """Count a recent task failure on this node. Pass -1 to remove one."""
        _adjust(self.failures, version, delta)

    def _count(self, footprint: TaskFootprint, delta: int) -> None:
        self.nano_cpus += delta * footprint.nano_cpus
        self.memory_bytes += delta * footprint.memory_bytes
        self.disk_bytes += delta * footprint.disk_bytes
        for kind, count in footprint.generic:
            _adjust(self.generic, kind, delta * count)
        if footprint.occupies_slot:
            self.tasks += delta
            _adjust(self.by_service, footprint.service_id, delta)
            for term in footprint.anti_affinities:
                _adjust(self.anti_affinities.setdefault(term, {}), footprint.service_name, delta)
                if not self.anti_affinities[term]:
                    del self.anti_affinities[term]
        else:
            _adjust(self.stopping, footprint.service_id, delta)


def _adjust[K: Hashable](counts: dict[K, int], key: K, delta: int) -> None:
    count = counts.get(key, 0) + delta
    if count:
        counts[key] = count
    else:
        counts.pop(key, None)


def failed_recently(task: Task, now_ms: int) -> bool:
    """Return whether a task's failure still counts against its node."""
    return has_failed(task) and since_ms(task) > now_ms - FAILURE_WINDOW_MS


def build_node_infos(
    nodes: Iterable[Node], tasks: Iterable[Task], now_ms: int
) -> dict[str, NodeInfo]:
    """Return a `NodeInfo` for each node, keyed by id and in the order of `nodes`."""
    node_infos = {node.id: NodeInfo(node) for node in nodes}
    footprints: dict[tuple[str, bytes, bool], TaskFootprint] = {}

    def shared_footprint(task: Task) -> TaskFootprint:
        key = (task.service_id, task.spec.SerializeToString(), occupies_slot(task))
        if key not in footprints:
            footprints[key] = footprint_of(task)
        return footprints[key]

    for task in tasks:
        if task.nominated_node_id in node_infos and occupies_slot(task) and not has_node(task):
            node_infos[task.nominated_node_id].nominate(task)
        info = node_infos.get(task.node_id)
        if info is None or not has_node(task):
            continue
        if not is_terminated(task):
            is_shared = task.service_id and not task.ports
            info.add_footprint(shared_footprint(task) if is_shared else footprint_of(task))
        elif failed_recently(task, now_ms):
            info.count_failure((task.service_id, task.spec_version))
    return node_infos
