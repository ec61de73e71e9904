"""Filters on a node's remaining capacity: CPU, memory, disk, generic resources and host ports.

Except for `DiskPressure`, their results can change with every placement.
"""

from collections.abc import Callable, Iterable

from swarmpy.core.container.devices import ALL
from swarmpy.core.model.events import port_name
from swarmpy.core.network.port_remedies import reserved_remedy
from swarmpy.core.scheduler.filters.base import Filter, TaskRequirements
from swarmpy.core.scheduler.node_info import NodeInfo

NANO = 1_000_000_000


class Reservations(Filter):
    """The node has enough unreserved CPU and memory."""

    name = "resources"

    def applies(self, requirements: TaskRequirements) -> bool:
        return bool(requirements.nano_cpus or requirements.memory_bytes)

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        return (
            info.nano_cpus + requirements.nano_cpus <= info.total_nano_cpus
            or not requirements.nano_cpus
        ) and (
            info.memory_bytes + requirements.memory_bytes <= info.total_memory_bytes
            or not requirements.memory_bytes
        )

    def describe(self, requirements: TaskRequirements) -> str:
        parts = [format_cpu_amount(requirements.nano_cpus)] if requirements.nano_cpus else []
        if requirements.memory_bytes:
            parts.append(_format_memory(requirements.memory_bytes))
        return " and ".join(parts)

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        parts = []
        if requirements.nano_cpus:
            total = info.total_nano_cpus / NANO
            free = total - info.nano_cpus / NANO
            parts.append(
                f"needs {format_cpu_amount(requirements.nano_cpus)}; "
                f"{free:.1f} of {total:.1f} are free"
            )
        if requirements.memory_bytes:
            has_bytes, reserve = info.total_memory_bytes, _system_reserve(info)
            parts.append(
                f"needs {format_binary_size(requirements.memory_bytes)} of memory; "
                f"{format_binary_size(max(0, has_bytes - info.memory_bytes))} of "
                f"{format_binary_size(has_bytes)} are free"
                + (f", and {reserve} are reserved for the system" if reserve else "")
            )
        return "; ".join(parts)

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        text = capacity_remedy(
            info,
            (requirements.nano_cpus, info.nano_cpus, info.total_nano_cpus, format_cpu_amount),
            (requirements.memory_bytes, info.memory_bytes, info.total_memory_bytes, _format_memory),
        )
        needed_bytes = info.memory_bytes + requirements.memory_bytes
        physical_bytes = info.node.description.resources.memory_bytes
        if requirements.memory_bytes and info.total_memory_bytes < needed_bytes <= physical_bytes:
            text += (
                f", or lower its system reserve of {_system_reserve(info)} "
                "(system_reserved_memory_bytes in its config.yaml)"
            )
        return text


def _system_reserve(info: NodeInfo) -> str:
    size_bytes = info.node.description.system_reserved.memory_bytes
    return format_binary_size(size_bytes) if size_bytes else ""


class MaxReplicas(Filter):
    """The node runs fewer tasks of the service than `max_replicas_per_node`."""

    name = "max-replicas"

    def applies(self, requirements: TaskRequirements) -> bool:
        return requirements.max_replicas_per_node > 0

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        return info.by_service.get(requirements.service_id, 0) < requirements.max_replicas_per_node

    def describe(self, requirements: TaskRequirements) -> str:
        return f"fewer than {requirements.max_replicas_per_node} tasks of its service on the node"

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        return (
            f"allows {requirements.max_replicas_per_node} tasks of the service on one node; "
            f"{info.by_service.get(requirements.service_id, 0)} are here"
        )

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        return "add a node, or raise max_replicas_per_node"


class HostPorts(Filter):
    """The task's host ports are free on the node, and are not those of the node's daemon."""

    name = "host-ports"

    def applies(self, requirements: TaskRequirements) -> bool:
        return bool(requirements.ports)

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        if any(port in info.host_ports for port in requirements.ports):
            return False
        return info.listeners.keys().isdisjoint(requirements.ports)

    def describe(self, requirements: TaskRequirements) -> str:
        return (
            f"host port {', '.join(port_name(*port) for port in sorted(requirements.ports))} free"
        )

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        found = [
            f"{port_name(*port)} is used by {info.host_ports[port] or 'another task'}"
            for port in sorted(requirements.ports)
            if port in info.host_ports
        ]
        found += [
            f"{port_name(*port)} is reserved for {info.listeners[port]}"
            for port in sorted(requirements.ports)
            if port in info.listeners
        ]
        return f"needs {self.describe(requirements)}; {'; '.join(found) or 'it is free'}"

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        if reserved := info.listeners.keys() & requirements.ports:
            return reserved_remedy(info.listeners[min(reserved)])
        owners = {info.host_ports[port] for port in requirements.ports if port in info.host_ports}
        return f"move {' and '.join(sorted(owners))} off {info.name}, or publish in mesh mode"


def capacity_remedy(info: NodeInfo, *kinds: tuple[int, int, int, Callable[[int], str]]) -> str:
    """Return the remedy for a node that lacks capacity.

    Each entry is (amount needed, amount reserved, total capacity, formatter).
    """
    too_much, taken = [], []
    for needed, used, total, format_amount in kinds:
        if needed > total:
            too_much.append(format_amount(total))
        elif needed and needed > total - used:
            taken.append(format_amount(needed))
    steps = (
        [f"reserve at most {' and '.join(too_much)}, the capacity of {info.name}"]
        if too_much
        else []
    )
    if taken:
        steps.append(f"free up {' and '.join(taken)} on {info.name}, or reserve less")
    return "; ".join(steps)


def format_cpu_amount(nano_cpus: int) -> str:
    """Format a CPU amount: "2.0 cpus". Use more digits if it is not a whole number of tenths."""
    count = nano_cpus / NANO
    return f"{count:.1f} cpus" if nano_cpus % (NANO // 10) == 0 else f"{count:.3g} cpus"


def format_binary_size(size_bytes: int) -> str:
    """Format a size: "1.5 GiB"."""
    size = float(size_bytes)
    for unit in ("B", "KiB", "MiB"):
        if abs(size) < 1024:
            return f"{size:.4g} {unit}"
        size /= 1024
    return f"{size:.4g} GiB"


def _format_memory(size_bytes: int) -> str:
    return f"{format_binary_size(size_bytes)} of memory"


class GenericResources(Filter):
    """The node has enough unreserved generic resources, such as GPUs."""

    name = "generic-resources"

    def applies(self, requirements: TaskRequirements) -> bool:
        return bool(requirements.generic)

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        return all(_is_free(kind, count, info) for kind, count in requirements.generic)

    def describe(self, requirements: TaskRequirements) -> str:
        return _format_generic(requirements.generic)

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        return "; ".join(
            f"needs {_format_generic([(kind, count)])}; {_availability(kind, info)}"
            for kind, count in requirements.generic
        )

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        missing = [
            (kind, count) for kind, count in requirements.generic if not _is_free(kind, count, info)
        ]
        if all(_has_capacity(kind, count, info) for kind, count in missing):
            return f"free up {_format_generic(missing)} on {info.name}, or reserve less"
        wanted = " ".join(
            f"--generic-resource {kind}={1 if count >= ALL else count}"
            for kind, count in requirements.generic
        )
        return f"add a node with swarmpy join {wanted}, or reserve less"


def _is_free(kind: str, count: int, info: NodeInfo) -> bool:
    if count >= ALL:
        return kind in info.total_generic and kind not in info.generic
    return info.generic.get(kind, 0) + count <= info.total_generic.get(kind, 0)


def _has_capacity(kind: str, count: int, info: NodeInfo) -> bool:
    """Return whether the node would have enough if nothing were reserved."""
    return kind in info.total_generic if count >= ALL else count <= info.total_generic.get(kind, 0)


def _availability(kind: str, info: NodeInfo) -> str:
    if kind not in info.total_generic:
        return "the node has none"
    total = info.total_generic[kind]
    return f"{max(0, total - info.generic.get(kind, 0))} of {total} are free"


def _format_generic(generic: Iterable[tuple[str, int]]) -> str:
    return " and ".join(f"{'all' if count >= ALL else count} {kind}" for kind, count in generic)


class DiskPressure(Filter):
    """The node is not under disk pressure."""

    name = "disk"

    def applies(self, requirements: TaskRequirements) -> bool:
        return True

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        return not info.node.status.disk_pressure

    def describe(self, requirements: TaskRequirements) -> str:
        return "a node with free disk space"

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        pressure = info.node.status.disk_pressure
        return f"its disk is full: {pressure}" if pressure else "has free disk space"

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        return (
            f"free up disk space on {info.name}; swarmpy system prune {info.name} removes unused "
            "images and the logs of old tasks"
        )


class DiskReservations(Filter):
    """The node has enough unreserved disk space, regardless of actual usage."""

    name = "disk-reservations"

    def applies(self, requirements: TaskRequirements) -> bool:
        return bool(requirements.disk_bytes)

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        return info.disk_bytes + requirements.disk_bytes <= info.total_disk_bytes

    def describe(self, requirements: TaskRequirements) -> str:
        return _format_disk(requirements.disk_bytes)

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        free = info.total_disk_bytes - info.disk_bytes
        return (
            f"needs {self.describe(requirements)}; {format_binary_size(free)} of "
            f"{format_binary_size(info.total_disk_bytes)} are free"
        )

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        return capacity_remedy(
            info, (requirements.disk_bytes, info.disk_bytes, info.total_disk_bytes, _format_disk)
        )


def _format_disk(size_bytes: int) -> str:
    return f"{format_binary_size(size_bytes)} of disk"
