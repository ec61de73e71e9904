"""Decides which tasks get the loopback ports of a node.

The node's daemon listens on such a port and relays to the ready tasks of one service on that node.
The engine does not publish it, so a conflict never keeps a task from starting, replicas can share
it, and no NAT rule exists that a packet from another host could match.

A port that is published in any other way comes first. Of several services, the one that claimed the
port on that node first gets it.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from ipaddress import ip_address
from typing import Final

from swarmpy.core.container.state import Container
from swarmpy.core.model.protocol import format_protocol
from swarmpy.core.model.task import (
    has_node,
    is_live,
    is_serving,
    is_terminated,
    serves_while_draining,
    since_ms,
)
from swarmpy.core.network.ports import port_runs, protocol_suffix
from swarmpy.core.network.routing import Endpoint, Listener
from swarmpy.pb.objects_pb2 import Node, Task
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, TASK_STATE_REMOVE, PortBinding, PortConfig

CLAIM_KEPT_MS: Final = 10_000
"""How long a task that has ended keeps other services from taking its replacement's port."""
UNREACHABLE: Final = "its task has no network, or is a process that an older version started"
INGRESS: Final = "the ingress uses this port"
_OTHER_NODE: Final = "constrain the service to another node, or publish the port without an address"
REMOTE_ENGINE: Final = f"the containers run on another host; {_OTHER_NODE}"
ROOTLESS_ENGINE: Final = f"the node cannot reach the containers of a rootless engine; {_OTHER_NODE}"


def loopback_address(text: str) -> str:
    """Return the canonical form of a loopback address, or "" for any other text."""
    try:
        address = ip_address(text.partition("%")[0])
    except ValueError:
        return ""
    address = getattr(address, "ipv4_mapped", None) or address
    return str(address) if address.is_loopback else ""


def listener_of(port: PortConfig) -> Listener:
    return Listener(format_protocol(port.protocol), port.published, port.address)


def loopback_targets(task: Task, container: Container) -> tuple[PortBinding, ...]:
    """Return where the node reaches the targets of a task's loopback ports in a container."""
    if not (task.loopback_ports and container.address):
        return container.loopback_targets
    keys = dict.fromkeys((one.port.protocol, one.port.target) for one in task.loopback_ports)
    return tuple(
        PortBinding(protocol=protocol, target=target, address=container.address)
        for protocol, target in keys
    )


def stamp_claims(task: Task, siblings: Iterable[Task], now_ms: int) -> None:
    """Date the claims of a task that was just assigned. `siblings` are its service's tasks."""
    local = [other for other in siblings if other.node_id == task.node_id]
    for claim in task.loopback_ports:
        earlier = (
            old.since_ms
            for other in local
            for old in other.loopback_ports
            if old.since_ms and listener_of(old.port) == listener_of(claim.port)
        )
        claim.since_ms = min(earlier, default=now_ms)


@dataclass(frozen=True, slots=True)
class Grant:
    """The answer to one service's claim of one port."""

    service_id: str
    listener: Listener
    endpoints: tuple[Endpoint, ...]
    conflict: str
    """Why the service does not get the port; "" if it does."""


def grants(tasks: Iterable[Task], reserved: Callable[[Listener], str], now_ms: int) -> list[Grant]:
    """Answer the claims of one node's tasks.

    `reserved` returns why a port is not available regardless of these tasks, or "".
    """
    tasks = [task for task in tasks if _has_claim(task, now_ms)]
    on_host = publishers(
        (task.service_name, port)
        for task in tasks
        for port in task.ports
        if port.mode == PUBLISH_MODE_HOST
    )
    claims = sorted(
        ((claim, task) for task in tasks for claim in task.loopback_ports),
        key=lambda pair: (pair[0].since_ms, pair[1].service_name, pair[1].id),
    )
    answering = _answering_ids(tasks)
    owners: dict[Listener, Task] = {}
    endpoints: dict[tuple[str, Listener], list[Endpoint]] = {}
    for claim, task in claims:
        listener = listener_of(claim.port)
        owners.setdefault(listener, task)
        if not is_terminated(task):
            found = endpoints.setdefault((task.service_id, listener), [])
            found.extend(_endpoints(task, claim.port) if task.id in answering else ())

    serving = {(task.service_id, listener_of(one.port)) for one, task in claims if is_serving(task)}

    def conflict(service_id: str, listener: Listener) -> str:
        owner = owners[listener]
        taken = "" if owner.service_id == service_id else _published_by(owner.service_name)
        is_unreachable = (service_id, listener) in serving and not endpoints[service_id, listener]
        return (
            reserved(listener)
            or conflict_with(listener, on_host)
            or taken
            or (UNREACHABLE if is_unreachable else "")
        )

    return [Grant(*key, tuple(sorted(found)), conflict(*key)) for key, found in endpoints.items()]


def publishers(ports: Iterable[tuple[str, PortConfig]], default: str = "") -> dict[Listener, str]:
    """Return the conflict that each pair of a service name and its port causes.

    Ports without an address listen on `default`, or on all addresses if that is empty.
    """
    return {
        replace(listener_of(port), address=port.address or default): _published_by(name)
        for name, port in ports
    }


def conflict_with(listener: Listener, conflicts: Mapping[Listener, str]) -> str:
    """Return the entry for a loopback listener's own address or for all addresses, or ""."""
    return conflicts.get(listener) or conflicts.get(replace(listener, address=""), "")


def _published_by(service_name: str) -> str:
    return f"service {service_name} publishes this port"


def _has_claim(task: Task, now_ms: int) -> bool:
    if not is_terminated(task):
        return True
    return task.desired_state != TASK_STATE_REMOVE and now_ms < since_ms(task) + CLAIM_KEPT_MS


def _answering_ids(tasks: Collection[Task]) -> set[str]:
    """Return the serving tasks, and for a service without any, those that serve while draining."""
    served = {task.service_id for task in tasks if is_serving(task)}
    return {
        task.id
        for task in tasks
        if is_serving(task) or (serves_while_draining(task) and task.service_id not in served)
    }


def _endpoints(task: Task, port: PortConfig) -> Iterator[Endpoint]:
    for one in task.status.loopback_targets:
        if (one.protocol, one.target) == (port.protocol, port.target):
            yield Endpoint(one.address, one.host_port or one.target, task.id, is_local=True)


# --- messages


def port_note(ports: Iterable[PortConfig], node_names: Iterable[str], conflict: str = "") -> str:
    """Return where loopback ports are published, or why they are not."""
    runs = port_runs(ports)
    names = ", ".join(run.listen_address + protocol_suffix(run.first.protocol) for run in runs)
    subject, where = f"{names} {'is' if len(runs) == 1 else 'are'}", ", ".join(sorted(node_names))
    if conflict:
        return f"{subject} not published on {where}: {conflict}"
    return f"{subject} published only on {where}"


def nodes_of(tasks: Iterable[Task], nodes: Iterable[Node]) -> list[Node]:
    """Return the nodes on which these tasks run or are about to."""
    used = {task.node_id for task in tasks if has_node(task) and is_live(task)}
    return [node for node in nodes if node.id in used]


def node_conflict(node: Node) -> str:
    """Return why a node opens no loopback ports, or "" if it does."""
    return ROOTLESS_ENGINE if node.description.rootless_engine else ""
