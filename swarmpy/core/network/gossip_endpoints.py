"""Corrects the endpoints last received from the managers with endpoints learned by gossip.

Managers know the desired state, and peers know the actual state. While a manager is reachable, the
two converge quickly. Otherwise, only gossip reports that a task has exited or that a node is down.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from swarmpy.core.model.task import counts_for_service
from swarmpy.core.network.endpoints import replaced
from swarmpy.pb.dispatcher_pb2 import Backend, Frontend, ServiceEndpoints, ServiceMember
from swarmpy.pb.gossip_pb2 import GOSSIP_HEALTH_HEALTHY, GossipEndpoint
from swarmpy.pb.objects_pb2 import NetworkAddress, Task
from swarmpy.pb.types_pb2 import PortConfig

MESH = "mesh"
"""Network id of the endpoints that listen on their node's own address."""


@dataclass(frozen=True, slots=True)
class Heard:
    """The endpoints that a node has learned by gossip, and the tasks that it has ever seen."""

    endpoints: Mapping[str, Collection[GossipEndpoint]] = field(default_factory=dict)
    """Task id -> its endpoints on its node and on networks. Only ready tasks on live nodes."""
    hosts: Mapping[str, str] = field(default_factory=dict)
    """Node id -> the address to which its task ports are bound."""
    away: Collection[str] = frozenset()
    """Nodes that are dead or have left."""
    ever: Collection[str] = frozenset()
    """Tasks for which an endpoint was gossiped at any time."""
    listed: Collection[str] = frozenset()
    """Tasks that the managers listed at any time. Once they omit one, gossip cannot add it."""


def endpoint_of(task: Task) -> GossipEndpoint | None:
    """Return the gossip endpoint for a local task's node ports, or None if it serves none."""
    if not counts_for_service(task) or not task.status.ports:
        return None
    return GossipEndpoint(
        network_id=MESH,
        task_id=task.id,
        service_id=task.service_id,
        ports=task.status.ports,
        health=GOSSIP_HEALTH_HEALTHY,
    )


def itself(node_id: str, address: str) -> GossipEndpoint:
    """Return the endpoint with which a node announces that it can preserve client addresses."""
    return GossipEndpoint(network_id=MESH, task_id=node_id, vxlan_address=address)


def corrected(balancers: Iterable[ServiceEndpoints], heard: Heard) -> list[ServiceEndpoints]:
    """Remove dead endpoints, and add those that the managers have not reported yet.

    Gossip never removes all endpoints of a service. In that case the managers' list is kept.
    """
    if not heard.endpoints and not heard.away and not heard.ever:
        return list(balancers)
    new: dict[str, list[GossipEndpoint]] = defaultdict(list)
    for task_id in sorted(heard.endpoints.keys() - heard.listed):
        for endpoint in heard.endpoints[task_id]:
            new[endpoint.service_id].append(endpoint)
    return [
        balancer
        if balancer.id not in new and _is_right(balancer, heard)
        else _corrected(balancer, new[balancer.id], heard)
        for balancer in balancers
    ]


def _corrected(
    balancer: ServiceEndpoints, heard_of: Iterable[GossipEndpoint], heard: Heard
) -> ServiceEndpoints:
    told = tasks_of(balancer)
    new = [endpoint for endpoint in heard_of if endpoint.task_id not in told]
    frontends = []
    for frontend in balancer.frontends:
        backends = [backend for backend in frontend.backends if _is_there(backend, heard)]
        backends.extend(_backends(frontend.port, new, heard))
        frontends.append(Frontend(port=frontend.port, backends=backends or frontend.backends))
    members = [member for member in balancer.members if _stays(member, balancer, heard)]
    members.extend(_members(new))
    return replaced(balancer, frontends=frontends, members=members or balancer.members)


def _is_right(balancer: ServiceEndpoints, heard: Heard) -> bool:
    """Return whether every endpoint that the managers reported is still alive."""
    return all(
        _is_there(backend, heard)
        for frontend in balancer.frontends
        for backend in frontend.backends
    ) and all(_stays(member, balancer, heard) for member in balancer.members)


def tasks_of(balancer: ServiceEndpoints) -> set[str]:
    """Return the ids of the tasks in a service's endpoints."""
    behind_ports = {
        backend.task_id for frontend in balancer.frontends for backend in frontend.backends
    }
    return behind_ports | {member.task_id for member in balancer.members}


def _stays(member: ServiceMember, balancer: ServiceEndpoints, heard: Heard) -> bool:
    """Return whether a member is kept. Gossip covers ready tasks only."""
    if balancer.balancer.unready:
        return member.node_id not in heard.away
    return _is_there(member, heard)


def _is_there(told: Backend | ServiceMember, heard: Heard) -> bool:
    if told.node_id in heard.away:
        return False
    return told.task_id in heard.endpoints or told.task_id not in heard.ever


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
    port: PortConfig, endpoints: Iterable[GossipEndpoint], heard: Heard
) -> Iterator[Backend]:
    for endpoint in endpoints:
        host = heard.hosts.get(endpoint.owner_id)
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
