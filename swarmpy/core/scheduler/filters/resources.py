"""Filters on a node's remaining capacity: CPU, memory, disk, generic resources and host ports.

Except for `DiskPressure`, their results can change with every placement.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from swarmpy.core.container.devices import ALL
from swarmpy.core.model.events import port_name
from swarmpy.core.scheduler.filters.base import Filter, Need
from swarmpy.core.scheduler.node_info import NodeTally

NANO = 1_000_000_000


class Reservations(Filter):
    """The node has enough unreserved CPU and memory."""

    name = "resources"

    def asked(self, need: Need) -> bool:
        return bool(need.nano_cpus or need.memory_bytes)

    def passes(self, need: Need, on: NodeTally) -> bool:
        return (on.nano_cpus + need.nano_cpus <= on.total_nano_cpus or not need.nano_cpus) and (
            on.memory_bytes + need.memory_bytes <= on.total_memory_bytes or not need.memory_bytes
        )

    def wish(self, need: Need) -> str:
        wishes = [cpus(need.nano_cpus)] if need.nano_cpus else []
        if need.memory_bytes:
            wishes.append(_of_memory(need.memory_bytes))
        return " and ".join(wishes)

    def sentence(self, need: Need, on: NodeTally) -> str:
        parts = []
        if need.nano_cpus:
            in_all = on.total_nano_cpus / NANO
            free = in_all - on.nano_cpus / NANO
            parts.append(f"needs {cpus(need.nano_cpus)}; {free:.1f} of {in_all:.1f} are free")
        if need.memory_bytes:
            has_bytes = on.total_memory_bytes
            parts.append(
                f"needs {memory(need.memory_bytes)} of memory; "
                f"{memory(has_bytes - on.memory_bytes)} of {memory(has_bytes)} are free"
            )
        return "; ".join(parts)

    def help(self, need: Need, on: NodeTally) -> str:
        return make_room(
            on,
            (need.nano_cpus, on.nano_cpus, on.total_nano_cpus, cpus),
            (need.memory_bytes, on.memory_bytes, on.total_memory_bytes, _of_memory),
        )


class MaxReplicas(Filter):
    """The node runs fewer tasks of the service than `max_replicas_per_node`."""

    name = "max-replicas"

    def asked(self, need: Need) -> bool:
        return need.max_replicas_per_node > 0

    def passes(self, need: Need, on: NodeTally) -> bool:
        return on.by_service.get(need.service_id, 0) < need.max_replicas_per_node

    def wish(self, need: Need) -> str:
        return f"fewer than {need.max_replicas_per_node} tasks of its service on the node"

    def sentence(self, need: Need, on: NodeTally) -> str:
        return (
            f"allows {need.max_replicas_per_node} tasks of the service on one node; "
            f"{on.by_service.get(need.service_id, 0)} are here"
        )

    def help(self, need: Need, on: NodeTally) -> str:
        return "add a node, or raise max_replicas_per_node"


class HostPorts(Filter):
    """The task's host ports are free on the node."""

    name = "host-ports"

    def asked(self, need: Need) -> bool:
        return bool(need.ports)

    def passes(self, need: Need, on: NodeTally) -> bool:
        return not any(port in on.host_ports for port in need.ports)

    def wish(self, need: Need) -> str:
        return f"host port {', '.join(port_name(*port) for port in sorted(need.ports))} free"

    def sentence(self, need: Need, on: NodeTally) -> str:
        found = [
            f"{port_name(*port)} is used by {on.host_ports[port] or 'another task'}"
            for port in sorted(need.ports)
            if port in on.host_ports
        ]
        return f"needs {self.wish(need)}; {'; '.join(found) or 'it is free'}"

    def help(self, need: Need, on: NodeTally) -> str:
        owners = {on.host_ports[port] for port in need.ports if port in on.host_ports}
        return f"move {' and '.join(sorted(owners))} off {on.name}, or publish in mesh mode"


def make_room(on: NodeTally, *kinds: tuple[int, int, int, Callable[[int], str]]) -> str:
    """Return the remedy for a node that lacks capacity.

    Each entry is (amount needed, amount reserved, total capacity, formatter).
    """
    too_much, taken = [], []
    for needed, used, in_all, write in kinds:
        if needed > in_all:
            too_much.append(write(in_all))
        elif needed and needed > in_all - used:
            taken.append(write(needed))
    steps = (
        [f"reserve at most {' and '.join(too_much)}, the capacity of {on.name}"] if too_much else []
    )
    if taken:
        steps.append(f"free up {' and '.join(taken)} on {on.name}, or reserve less")
    return "; ".join(steps)


def cpus(nano_cpus: int) -> str:
    """Format a CPU amount: "2.0 cpus". Use more digits if it is not a whole number of tenths."""
    count = nano_cpus / NANO
    return f"{count:.1f} cpus" if nano_cpus % (NANO // 10) == 0 else f"{count:.3g} cpus"


def memory(size_bytes: int) -> str:
    """Format a size: "1.5 GiB"."""
    size = float(size_bytes)
    for unit in ("B", "KiB", "MiB"):
        if abs(size) < 1024:
            return f"{size:.4g} {unit}"
        size /= 1024
    return f"{size:.4g} GiB"


def _of_memory(size_bytes: int) -> str:
    return f"{memory(size_bytes)} of memory"


class GenericResources(Filter):
    """The node has enough unreserved generic resources, such as GPUs."""

    name = "generic-resources"

    def asked(self, need: Need) -> bool:
        return bool(need.generic)

    def passes(self, need: Need, on: NodeTally) -> bool:
        return all(_is_free(kind, count, on) for kind, count in need.generic)

    def wish(self, need: Need) -> str:
        return _counted(need.generic)

    def sentence(self, need: Need, on: NodeTally) -> str:
        return "; ".join(
            f"needs {_counted([(kind, count)])}; {_stock(kind, on)}" for kind, count in need.generic
        )

    def help(self, need: Need, on: NodeTally) -> str:
        missing = [(kind, count) for kind, count in need.generic if not _is_free(kind, count, on)]
        if all(_is_there(kind, count, on) for kind, count in missing):
            return f"free up {_counted(missing)} on {on.name}, or reserve less"
        wanted = " ".join(
            f"--generic-resource {kind}={1 if count >= ALL else count}"
            for kind, count in need.generic
        )
        return f"add a node with swarmpy join {wanted}, or reserve less"


def _is_free(kind: str, count: int, on: NodeTally) -> bool:
    if count >= ALL:
        return kind in on.total_generic and kind not in on.generic
    return on.generic.get(kind, 0) + count <= on.total_generic.get(kind, 0)


def _is_there(kind: str, count: int, on: NodeTally) -> bool:
    """Return whether the node would have enough if nothing were reserved."""
    return kind in on.total_generic if count >= ALL else count <= on.total_generic.get(kind, 0)


def _stock(kind: str, on: NodeTally) -> str:
    if kind not in on.total_generic:
        return "the node has none"
    in_all = on.total_generic[kind]
    return f"{max(0, in_all - on.generic.get(kind, 0))} of {in_all} are free"


def _counted(generic: Iterable[tuple[str, int]]) -> str:
    return " and ".join(f"{'all' if count >= ALL else count} {kind}" for kind, count in generic)


class DiskRoom(Filter):
    """The node is not under disk pressure."""

    name = "disk"

    def asked(self, need: Need) -> bool:
        return True

    def passes(self, need: Need, on: NodeTally) -> bool:
        return not on.node.status.disk_pressure

    def wish(self, need: Need) -> str:
        return "a node with free disk space"

    def sentence(self, need: Need, on: NodeTally) -> str:
        pressure = on.node.status.disk_pressure
        return f"its disk is full: {pressure}" if pressure else "has free disk space"

    def help(self, need: Need, on: NodeTally) -> str:
        return f"free up disk space on {on.name}: docker system prune"


class DiskReservations(Filter):
    """The node has enough unreserved disk space, regardless of actual usage."""

    name = "disk-reservations"

    def asked(self, need: Need) -> bool:
        return bool(need.disk_bytes)

    def passes(self, need: Need, on: NodeTally) -> bool:
        return on.disk_bytes + need.disk_bytes <= on.total_disk_bytes

    def wish(self, need: Need) -> str:
        return _of_disk(need.disk_bytes)

    def sentence(self, need: Need, on: NodeTally) -> str:
        free = on.total_disk_bytes - on.disk_bytes
        return f"needs {self.wish(need)}; {memory(free)} of {memory(on.total_disk_bytes)} are free"

    def help(self, need: Need, on: NodeTally) -> str:
        return make_room(on, (need.disk_bytes, on.disk_bytes, on.total_disk_bytes, _of_disk))


def _of_disk(size_bytes: int) -> str:
    return f"{memory(size_bytes)} of disk"
