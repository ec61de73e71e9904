"""Predicts the ports that services will get, and on which nodes their loopback ports will open."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from swarmpy.core.allocator.ports import allocate_ports, holders_of, set_ports
from swarmpy.core.findings.catalogue.traffic import LOOPBACK_PORT_PUBLISHED, LOOPBACK_PORT_TAKEN
from swarmpy.core.findings.finding import demoted
from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.protocol import PROTOCOLS, TCP
from swarmpy.core.model.service import phase
from swarmpy.core.network.loopback import (
    INGRESS,
    conflict_with,
    grants,
    listener_of,
    node_conflict,
    port_note,
    publishers,
)
from swarmpy.core.network.port_remedies import reserved_reason
from swarmpy.core.network.reserved_ports import ALWAYS_RESERVED, ReservedPorts, listeners_of
from swarmpy.core.network.routing import Listener
from swarmpy.core.routes.role import is_ingress_node
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import LoadBalancer, Node, Service, Task
from swarmpy.pb.types_pb2 import PUBLISH_MODE_MESH, PortConfig


@dataclass(frozen=True, slots=True)
class PortState:
    """What holds ports before a change."""

    services: Sequence[Service] = ()
    balancers: Sequence[LoadBalancer] = ()
    reserved: ReservedPorts = ALWAYS_RESERVED
    has_routes: bool = False
    """Whether the ingress will run after the change."""


def with_ports(services: Iterable[Service], state: PortState) -> list[Service]:
    """Return the services as the allocator will leave them."""
    rows = {row.id: row for row in services}
    holders = holders_of([*state.services, *rows.values()], state.balancers)
    for allocated in allocate_ports(rows.values(), holders, state.reserved):
        copy = Service()
        copy.CopyFrom(rows[allocated.service_id])
        set_ports(copy, allocated)
        rows[copy.id] = copy
    return list(rows.values())


def loopback_notes(  # noqa: PLR0913  one keyword option
    created: Sequence[Task],
    staying: Sequence[Task],
    changed: Sequence[Service],
    nodes: Collection[Node],
    state: PortState,
    now_ms: int,
    *,
    report: Callable[[Finding], None],
) -> dict[str, list[str]]:
    """Return, by service name, where the loopback ports of the `created` tasks will open.

    Each note is also passed to `report`, as a finding.
    The tasks have their node ids. Other programs on the nodes are not known.
    """
    claiming = {(task.node_id, task.service_id): task for task in created if task.loopback_ports}
    if not claiming:
        return {}
    mesh = publishers(
        (row.spec.name, port)
        for row in {row.id: row for row in (*state.services, *changed)}.values()
        for port in row.ports
        if port.mode == PUBLISH_MODE_MESH and not phase(row).is_leaving
    )
    used = {node_id for node_id, _ in claiming}
    found: dict[tuple[str, str, tuple[Listener, ...]], tuple[list[PortConfig], list[str]]] = {}
    for node in (node for node in nodes if node.id in used):
        local = [task for task in (*staying, *created) if task.node_id == node.id]
        reserved = _reserved(node, mesh, has_routes=state.has_routes)
        answers = {(one.service_id, one.listener): one for one in grants(local, reserved, now_ms)}
        for task in (task for key, task in claiming.items() if key[0] == node.id):
            by_conflict: dict[str, list[PortConfig]] = {}
            for claim in task.loopback_ports:
                conflict = answers[task.service_id, listener_of(claim.port)].conflict
                by_conflict.setdefault(conflict, []).append(claim.port)
            for conflict, ports in by_conflict.items():
                key = (task.service_name, conflict, tuple(map(listener_of, ports)))
                found.setdefault(key, (ports, []))[1].append(node_display_name(node))
    notes: dict[str, list[str]] = {}
    for (name, conflict, _), (ports, node_names) in found.items():
        kind = LOOPBACK_PORT_TAKEN if conflict else LOOPBACK_PORT_PUBLISHED
        text, where = port_note(ports, node_names, conflict), ", ".join(sorted(node_names))
        notes.setdefault(name, []).append(text)
        numbers = ",".join(str(port.published) for port in ports)
        finding = kind(name, ports=numbers, nodes=where, ports_text=text)
        report(demoted(finding, unless=bool(conflict) or len(nodes) > 1))
    return notes


def _reserved(
    node: Node, mesh: Mapping[Listener, str], *, has_routes: bool
) -> Callable[[Listener], str]:
    """Return the conflicts that the node's agent will find apart from its tasks."""
    own = listeners_of(node)
    ingress = node.description.ingress_ports if has_routes and is_ingress_node(node) else ()
    conflicts = {Listener(TCP, port): INGRESS for port in ingress} | dict(mesh)

    def reserved(listener: Listener) -> str:
        purpose = own.get((PROTOCOLS[listener.protocol], listener.port))
        return (
            node_conflict(node)
            or conflict_with(listener, conflicts)
            or (reserved_reason(purpose) if purpose else "")
        )

    return reserved
