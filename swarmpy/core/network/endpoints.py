"""Builds the service endpoints that managers send to nodes: ports, networks and ready tasks."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping

from swarmpy.core.model.canary import has_active_canary
from swarmpy.core.model.service import phase
from swarmpy.core.model.task import is_serving, reachable_tasks
from swarmpy.core.network.overlay import needs_subnet
from swarmpy.core.network.task_names import (
    dns_servers_of,
    has_started_unready,
    hostname_of,
    resolves_to_self,
)
from swarmpy.core.routes.fallback_port import served_target
from swarmpy.pb.dispatcher_pb2 import (
    Backend,
    CanarySplit,
    Frontend,
    ServiceEndpoints,
    ServiceMember,
    ServiceNetwork,
)
from swarmpy.pb.objects_pb2 import Network, Node, Service, Task
from swarmpy.pb.types_pb2 import (
    PUBLISH_MODE_MESH,
    PUBLISH_MODE_ROUTED,
    TASK_STATE_ORPHANED,
    PortConfig,
    Protocol,
)


def copy_with(
    original: ServiceEndpoints,
    *,
    members: Iterable[ServiceMember],
    frontends: Iterable[Frontend] | None = None,
    networks: Iterable[ServiceNetwork] | None = None,
    unready_members: Iterable[ServiceMember] | None = None,
) -> ServiceEndpoints:
    """Return a copy of the endpoints with the given fields replaced."""
    copy = ServiceEndpoints()
    copy.CopyFrom(original)
    copy.ClearField("members")
    copy.members.extend(members)
    if frontends is not None:
        copy.ClearField("frontends")
        copy.frontends.extend(frontends)
    if networks is not None:
        copy.ClearField("networks")
        copy.networks.extend(networks)
    if unready_members is not None:
        copy.ClearField("unready_members")
        copy.unready_members.extend(unready_members)
    return copy


def with_backends(frontend: Frontend, backends: Iterable[Backend]) -> Frontend:
    """Return a copy of a frontend with other backends."""
    return Frontend(port=frontend.port, backends=backends, retiring=frontend.retiring)


def service_endpoints(
    service: Service,
    tasks: Collection[Task],
    nodes: Mapping[str, Node],
    find_network: Callable[[str], Network | None] = lambda _reference: None,
    stack: str = "",
) -> ServiceEndpoints:
    """Return what a node needs in order to serve or reach `service`.

    `find_network` resolves a network reference in a spec, and `stack` is the name of the service's
    stack. A task is included while it is ready and desired to run, so it leaves the routes in the
    same commit that requests its shutdown.
    """
    live = reachable_tasks(filter(is_serving, tasks), nodes)
    unready = reachable_tasks(filter(has_started_unready, tasks), nodes)
    return ServiceEndpoints(
        id=service.id,
        name=service.spec.name,
        frontends=_frontends(service, live, nodes),
        stack=stack,
        networks=_networks(service, live, find_network, stack),
        members=members_of(live, nodes),
        canary=_canary_split(service, live),
        unready_members=members_of(unready, nodes),
        resolves_to_self=resolves_to_self(service, stack),
        container_name=_container_name(service, stack),
        orphaned_task_ids=sorted(
            task.id for task in tasks if task.status.state == TASK_STATE_ORPHANED and task.volumes
        ),
    )


def _frontends(
    service: Service, live: Collection[Task], nodes: Mapping[str, Node]
) -> Iterator[Frontend]:
    """Yield the current ports, the retiring ones, and for routes those of other versions."""
    targets = _targets(service.ports)
    outdated = {task.id: task for task in live if task.ports and _targets(task.ports) != targets}
    is_leaving = phase(service).is_leaving
    for ports, is_retiring in ((service.ports, is_leaving), (service.retiring_ports, True)):
        for port in filter(is_cluster_wide, ports):
            frontend = Frontend(port=port, retiring=is_retiring)
            for task in live:
                target = served_target(port, task)
                if port.published and task.id in outdated:
                    target = _own_target(port, task, service)
                frontend.backends.extend(backends_of(task, port.protocol, target, nodes))
            yield frontend
    routed: dict[tuple[str, Protocol.ValueType, int], list[Backend]] = {}
    for task in outdated.values():
        for port in filter(is_cluster_wide, task.ports):
            backends = routed.setdefault((port.name, port.protocol, port.target), [])
            backends += backends_of(task, port.protocol, served_target(port, task), nodes)
    for (name, protocol, target), backends in routed.items():
        port = PortConfig(name=name, protocol=protocol, target=target, mode=PUBLISH_MODE_ROUTED)
        yield Frontend(port=port, backends=backends, retiring=True)


def _targets(ports: Iterable[PortConfig]) -> set[tuple[int, int]]:
    return {(port.protocol, port.target) for port in ports}


def _own_target(port: PortConfig, task: Task, service: Service) -> int:
    """Return the container port to which a published port leads in a task's own version.

    A task is not replaced when only a published number changes, so it may not know that number.
    """
    own = _targets(task.ports)
    found = (
        other.target
        for other in (*task.ports, *service.retiring_ports)
        if (other.protocol, other.published) == (port.protocol, port.published)
        and (other.protocol, other.target) in own
    )
    return next(found, port.target)


def _canary_split(service: Service, live: Iterable[Task]) -> CanarySplit | None:
    if not has_active_canary(service):
        return None
    from swarmpy.core.orchestrator.task_factory import is_current  # noqa: PLC0415  slow to import

    old = (task.id for task in live if not is_current(service, task))
    return CanarySplit(percent=service.rollout.canary.percent, old_task_ids=old)


def without_canary_tasks(endpoints: ServiceEndpoints) -> ServiceEndpoints:
    """Return the endpoints for traffic that bypasses the ingress, and so cannot be counted.

    During a canary those are the old tasks, unless none of them is ready.
    """
    if not endpoints.canary.old_task_ids:
        return endpoints
    old = set(endpoints.canary.old_task_ids)
    members = [member for member in endpoints.members if member.task_id in old]
    frontends = [
        with_backends(frontend, (one for one in frontend.backends if one.task_id in old))
        for frontend in endpoints.frontends
    ]
    if not members and not any(frontend.backends for frontend in frontends):
        return endpoints
    return copy_with(endpoints, members=members, frontends=frontends)


def members_of(tasks: Iterable[Task], nodes: Mapping[str, Node]) -> Iterator[ServiceMember]:
    """Yield the names and network addresses of each task that has an address."""
    return (member_of(task, nodes.get(task.node_id)) for task in tasks if task.addresses)


def member_of(task: Task, node: Node | None = None) -> ServiceMember:
    """Return a task's names and addresses. A hostname that is a template needs its `node`."""
    return ServiceMember(
        task_id=task.id,
        node_id=task.node_id,
        name=task.name,
        addresses=task.addresses,
        hostname=hostname_of(task, node),
        dns_servers=dns_servers_of(task),
    )


def is_sent_to_all_nodes(service: Service) -> bool:
    """Return whether every node serves a port of the service or may have a route to it."""
    return bool(service.retiring_ports) or any(map(is_cluster_wide, service.ports))


def is_cluster_wide(port: PortConfig) -> bool:
    """Return whether a port belongs to the routing mesh or is open to routes."""
    is_published = port.mode == PUBLISH_MODE_MESH and bool(port.published)
    return is_published or port.mode == PUBLISH_MODE_ROUTED


def _container_name(service: Service, stack: str) -> str:
    """Return the container name in lowercase, or "" if the service has that name anyway."""
    spec, name = service.spec, service.spec.container_name.lower()
    aliases = (alias for network in spec.task.networks for alias in network.aliases)
    others = (spec.name, spec.name.removeprefix(f"{stack}_"), *aliases)
    return "" if name in map(str.lower, others) else name


def _networks(
    service: Service,
    live: Iterable[Task],
    find_network: Callable[[str], Network | None],
    stack: str,
) -> Iterator[ServiceNetwork]:
    """Yield the spec's networks, then those used only by tasks from before an update."""
    virtual = {vip.network_id: vip.address for vip in service.virtual_addresses}
    container_name = _container_name(service, stack)
    seen: set[str] = set()
    for attachment in service.spec.task.networks:
        network = find_network(attachment.network)
        if network is not None and needs_subnet(network) and network.id not in seen:
            seen.add(network.id)
            yield ServiceNetwork(
                network_id=network.id,
                name=network.spec.name.lower(),
                virtual_address=virtual.get(network.id, ""),
                aliases=filter(None, (*attachment.aliases, container_name)),
            )
    remaining = {address.network_id for task in live for address in task.addresses} - seen
    yield from (ServiceNetwork(network_id=network_id) for network_id in sorted(remaining))


def backends_of(
    task: Task, protocol: Protocol.ValueType, target: int, nodes: Mapping[str, Node]
) -> Iterator[Backend]:
    """Yield the node address and port to which a task's target port is bound, if any."""
    for binding in task.status.ports:
        if (binding.protocol, binding.target) == (protocol, target):
            yield Backend(
                task_id=task.id,
                node_id=task.node_id,
                host=nodes[task.node_id].status.address,
                port=binding.host_port,
                address=binding.address,
                target=target,
            )
