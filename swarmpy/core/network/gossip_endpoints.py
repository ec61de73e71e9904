"""Corrects the endpoints last received from the managers with endpoints learned by gossip.

Managers know the desired state, and peers know the actual state. While a manager is reachable, the
two converge quickly. Otherwise, only gossip reports that a task has exited or that a node is down.
A node with a leader passes only the tasks that the leader lists (agent/network/endpoint_merger.py).
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from swarmpy.core.model.task import is_serving
from swarmpy.core.network.endpoints import copy_with, with_backends
from swarmpy.core.routes.fallback_port import DEFAULT_PORT
from swarmpy.pb.dispatcher_pb2 import Backend, ServiceEndpoints, ServiceMember
from swarmpy.pb.gossip_pb2 import GOSSIP_HEALTH_HEALTHY, GossipEndpoint
from swarmpy.pb.objects_pb2 import NetworkAddress, Task
from swarmpy.pb.types_pb2 import PortConfig

MESH = "mesh"
"""Network id of the endpoints that listen on their node's own address."""


@dataclass(frozen=True, slots=True)
class GossipedEndpoints:
    """The endpoints that a node has learned by gossip, and the tasks that it has ever seen."""

    endpoints: Mapping[str, Collection[GossipEndpoint]] = field(default_factory=dict)
    """Task id -> its endpoints on its node and on networks. Only ready tasks on live nodes."""
    hosts: Mapping[str, str] = field(default_factory=dict)
    """Node id -> the address to which its task ports are bound."""
    down_nodes: Collection[str] = frozenset()
    """Nodes that are dead or have left."""
    ever_seen: Collection[str] = frozenset()
    """Tasks for which an endpoint was gossiped at any time."""
    listed: Collection[str] = frozenset()
    """Tasks that the managers listed at any time. Once they omit one, gossip cannot add it."""


def endpoint_of(task: Task) -> GossipEndpoint | None:
    """Return the gossip endpoint for a local task's node ports, or None if it serves none."""
    if not is_serving(task) or not task.status.ports:
        return None
    unused = DEFAULT_PORT if task.status.listening.fallback_port else 0
    return GossipEndpoint(
        network_id=MESH,
        task_id=task.id,
        service_id=task.service_id,
        ports=[binding for binding in task.status.ports if binding.target != unused],
        health=GOSSIP_HEALTH_HEALTHY,
    )


def node_announcement(node_id: str, address: str) -> GossipEndpoint:
    """Return the endpoint with which a node announces that it can preserve client addresses."""
    return GossipEndpoint(network_id=MESH, task_id=node_id, vxlan_address=address)


def apply_gossip(
    balancers: Iterable[ServiceEndpoints], gossiped: GossipedEndpoints
) -> list[ServiceEndpoints]:
    """Remove dead endpoints, add those that the managers have not reported yet, and correct the
    ports of those that were restarted in place.

    Gossip never removes all endpoints of a service. In that case the managers' list is kept.
    """
    if not gossiped.endpoints and not gossiped.down_nodes and not gossiped.ever_seen:
        return list(balancers)
    new: dict[str, list[GossipEndpoint]] = defaultdict(list)
    for task_id in sorted(gossiped.endpoints.keys() - gossiped.listed):
        for endpoint in gossiped.endpoints[task_id]:
            new[endpoint.service_id].append(endpoint)
    return [
        balancer
        if balancer.id not in new and _all_alive(balancer, gossiped)
        else _apply_to_service(balancer, new[balancer.id], gossiped)
        for balancer in balancers
    ]


def _apply_to_service(
    balancer: ServiceEndpoints, candidates: Iterable[GossipEndpoint], gossiped: GossipedEndpoints
) -> ServiceEndpoints:
    listed = tasks_of(balancer)
    new = [endpoint for endpoint in candidates if endpoint.task_id not in listed]
    frontends = []
    for frontend in balancer.frontends:
        backends = [
            _rebound(backend, frontend.port, gossiped)
            for backend in frontend.backends
            if _is_alive(backend, gossiped)
        ]
        backends.extend(_backends(frontend.port, new, gossiped))
        frontends.append(with_backends(frontend, backends or frontend.backends))
    members = [member for member in balancer.members if _keeps_member(member, balancer, gossiped)]
    members.extend(_members(new))
    return copy_with(balancer, frontends=frontends, members=members or balancer.members)


def _all_alive(balancer: ServiceEndpoints, gossiped: GossipedEndpoints) -> bool:
    """Return whether every endpoint that the managers reported is alive and unchanged."""
    return all(
        _is_alive(backend, gossiped) and _rebound(backend, frontend.port, gossiped) is backend
        for frontend in balancer.frontends
        for backend in frontend.backends
    ) and all(_keeps_member(member, balancer, gossiped) for member in balancer.members)


def tasks_of(balancer: ServiceEndpoints) -> set[str]:
    """Return the ids of the tasks in a service's endpoints."""
    behind_ports = {
        backend.task_id for frontend in balancer.frontends for backend in frontend.backends
    }
    return behind_ports | {member.task_id for member in balancer.members}


def _keeps_member(
    member: ServiceMember, balancer: ServiceEndpoints, gossiped: GossipedEndpoints
) -> bool:
    """Return whether a member is kept. Gossip covers ready tasks only."""
    if balancer.balancer.unready:
        return member.node_id not in gossiped.down_nodes
    return _is_alive(member, gossiped)


def _is_alive(endpoint: Backend | ServiceMember, gossiped: GossipedEndpoints) -> bool:
    if endpoint.node_id in gossiped.down_nodes:
        return False
    return endpoint.task_id in gossiped.endpoints or endpoint.task_id not in gossiped.ever_seen


def _rebound(backend: Backend, port: PortConfig, gossiped: GossipedEndpoints) -> Backend:
    """Return a backend with the binding that its node announces. Each start gets a new one."""
    for endpoint in gossiped.endpoints.get(backend.task_id, ()):
        for binding in endpoint.ports[:]:
            is_same_port = (binding.protocol, binding.target) == (port.protocol, backend.target)
            has_moved = (binding.host_port, binding.address) != (backend.port, backend.address)
            if is_same_port and has_moved:
                rebound = Backend()
                rebound.CopyFrom(backend)
                rebound.port, rebound.address = binding.host_port, binding.address
                return rebound
    return backend


def _members(endpoints: Iterable[GossipEndpoint]) -> Iterable[ServiceMember]:
    members: dict[str, ServiceMember] = {}
    for endpoint in endpoints:
        if endpoint.address:
            member = members.setdefault(
                endpoint.task_id,
                ServiceMember(
                    task_id=endpoint.task_id, node_id=endpoint.owner_id, name=endpoint.name
                ),
            )
            member.addresses.append(
                NetworkAddress(network_id=endpoint.network_id, address=endpoint.address)
            )
    return members.values()


def _backends(
    port: PortConfig, endpoints: Iterable[GossipEndpoint], gossiped: GossipedEndpoints
) -> Iterator[Backend]:
    for endpoint in endpoints:
        host = gossiped.hosts.get(endpoint.owner_id)
        for binding in endpoint.ports:
            if host and (binding.protocol, binding.target) == (port.protocol, port.target):
                yield Backend(
                    task_id=endpoint.task_id,
                    node_id=endpoint.owner_id,
                    host=host,
                    port=binding.host_port,
                    address=binding.address,
                    target=binding.target,
                )
