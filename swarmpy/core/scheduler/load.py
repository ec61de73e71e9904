"""What a task takes up on its node: the same for all tasks that are placed as one group."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import TypeAlias

from swarmpy.core.model.requests import reservations_of
from swarmpy.core.model.task import keeps_slot
from swarmpy.core.scheduler.affinity import Term, required_anti_terms
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, PortConfig

HostPort: TypeAlias = tuple[int, int]
"""Protocol and port."""


@dataclass(frozen=True, slots=True)
class Load:
    """Read from a task once; counting it then costs a few additions."""

    service_id: str
    service_name: str
    nano_cpus: int
    memory_bytes: int
    disk_bytes: int
    generic: tuple[tuple[str, int], ...]
    host_ports: frozenset[HostPort]
    is_wanted: bool
    """It counts for spreading, too."""
    repels: tuple[Term, ...]
    """Whom it keeps away."""


def load_of(task: Task) -> Load:
    reserved = reservations_of(task.spec)
    return Load(
        service_id=task.service_id,
        service_name=task.service_name,
        nano_cpus=reserved.nano_cpus,
        memory_bytes=reserved.memory_bytes,
        disk_bytes=reserved.disk_bytes,
        generic=tuple(reserved.generic.items()),
        host_ports=host_ports(task.ports),
        is_wanted=keeps_slot(task),
        repels=tuple(required_anti_terms(task.spec.placement)),
    )


def host_ports(ports: Iterable[PortConfig]) -> frozenset[HostPort]:
    """Return the ports that a task opens on its own node."""
    return frozenset(
        (port.protocol, port.published)
        for port in ports
        if port.mode == PUBLISH_MODE_HOST and port.published
    )
