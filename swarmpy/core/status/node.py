"""The problems of one node. Those between nodes are in core/network/paths/broken.py."""

from collections.abc import Iterable, Iterator

from swarmpy.core.model.events import format_utc_time, lost_node_hint, node_name, start_hint
from swarmpy.core.model.node import (
    COPY_OF_SWARM,
    ENGINE_REMEDY,
    has_lost_engine,
    is_down,
    is_drained,
    is_incompatible,
)
from swarmpy.core.network.connectivity import DNS_UNREACHABLE, VIRTUAL_IP_UNREACHABLE
from swarmpy.core.network.node_problems import address_problems, closed_port_problems
from swarmpy.core.status.problem import Problem
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import Node


def node_problems(node: Node) -> Iterator[Problem]:
    """Yield a node's problems. A drained node may be down, because that is planned maintenance."""
    status, name = node.status, node_name(node, node.id)
    if node.reboot.is_overdue:
        began = format_utc_time(node.reboot.began_at_ms)
        cause = f"its planned reboot of {began} was interrupted, or has not finished in time"
        remedy = (
            "once the host is up, repeat the swarmpy machine reboot command to continue; "
            f"to cancel it: swarmpy node maintenance --clear {name}"
        )
        yield Problem(SEVERITY_WARNING, "RebootOverdue", cause, remedy)
    if is_incompatible(node):
        remedy = "upgrade it; see docs/operations/upgrades.md"
        yield Problem(SEVERITY_CRITICAL, "NodeIncompatible", status.incompatibility, remedy)
    elif is_down(node) and not is_drained(node):
        cause = f"down since {format_utc_time(status.since_ms)}"
        check = f", and check that {status.address} is reachable" if status.address else ""
        first = f"start that host, or run swarmpy status on it{check}"
        if has_lost_engine(node):
            first = start_hint(node, node.id)
        remedy = f"{first}; {lost_node_hint(node, node.id)}"
        detail = f": {status.message}" if status.message else ""
        yield Problem(SEVERITY_CRITICAL, "NodeDown", cause + detail, remedy)
    if not is_down(node):  # otherwise its reports are outdated
        yield from _reported_problems(node)


def copy_problems(nodes: Iterable[Node]) -> list[Problem]:
    """Return one problem for each copy of the swarm, however many nodes report it."""
    problems = {
        Problem(SEVERITY_WARNING, fault.reason, fault.cause, fault.remedy): None
        for node in nodes
        if not is_down(node)
        for fault in node.status.faults
        if fault.reason == COPY_OF_SWARM
    }
    return list(problems)


def _reported_problems(node: Node) -> Iterator[Problem]:
    status, name = node.status, node_name(node, node.id)
    if status.engine_silence:
        yield Problem(SEVERITY_CRITICAL, "EngineUnavailable", status.engine_silence, ENGINE_REMEDY)
    for fault in status.faults:
        if fault.peer or fault.reason == COPY_OF_SWARM:  # not problems of this node alone
            continue
        is_critical = fault.blocks_tasks or fault.reason in {
            VIRTUAL_IP_UNREACHABLE,
            DNS_UNREACHABLE,
            "CompetingRecoveries",
        }
        severity = SEVERITY_CRITICAL if is_critical else SEVERITY_WARNING
        yield Problem(severity, fault.reason, fault.cause, fault.remedy)
    if status.disk_pressure:
        remedy = (
            "free disk space on that host; it gets no new tasks until then; see what uses it: "
            f"swarmpy system df {name}, swarmpy volume ls --size --node {name}"
        )
        yield Problem(SEVERITY_WARNING, "DiskPressure", status.disk_pressure, remedy)
    if status.memory_pressure:
        remedy = (
            "set memory limits and reservations for its services, move some, or add memory; "
            "the kernel may kill processes on that host"
        )
        yield Problem(SEVERITY_WARNING, "MemoryPressure", status.memory_pressure, remedy)
    for reason, problems in (
        ("AddressMissing", list(address_problems(node))),
        ("PortUnavailable", list(closed_port_problems(node))),
    ):
        if problems:
            cause = "; ".join(item.description.removeprefix(f"{name}: ") for item in problems)
            remedy = "; ".join(dict.fromkeys(item.remedy for item in problems))
            yield Problem(SEVERITY_WARNING, reason, cause, remedy)
