"""Leaves out of what a node was told the addresses that its containers do not reach.

A bridge is one for each engine, though its network has the same addresses everywhere. Nodes on
loopback addresses are on one machine, and share its engine.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterable, Iterator, Mapping

from swarmpy.core.network.told import replaced
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints, ServiceMember, ServiceNetwork


def same_engine(node_id: str, address: str, hosts: Mapping[str, str]) -> set[str]:
    """Return the nodes whose containers are on this node's bridges. `hosts`: id -> address."""
    if not _is_loopback(address):
        return {node_id}
    return {node_id, *(key for key, host in hosts.items() if _is_loopback(host))}


def leads_to_other_ports(service: ServiceEndpoints) -> bool:
    """Say whether who asks a load balancer's tasks in its place would ask at a wrong port."""
    return any(to != one.port for one in service.balancer.ports for to in one.targets.values())


def within_reach(
    services: Iterable[ServiceEndpoints],
    spanning: Collection[str],
    here: Collection[str],
    *,
    with_virtual: bool,
) -> Iterator[ServiceEndpoints]:
    """Yield the services as the containers of a node see them.

    Networks in `spanning` reach over nodes; on others only tasks of the nodes `here` are there.
    Without `with_virtual` nobody here answers on services' own addresses.
    """
    for service in services:
        local = {one.network_id for one in service.networks} - set(spanning)
        if not local and with_virtual:
            yield service
            continue
        yield replaced(
            service,
            networks=[_network(one, with_virtual=with_virtual) for one in service.networks],
            members=[
                member if member.node_id in here else _far(member, local)
                for member in service.members
            ],
        )


def _network(network: ServiceNetwork, *, with_virtual: bool) -> ServiceNetwork:
    if with_virtual:
        return network
    return ServiceNetwork(network_id=network.network_id, aliases=network.aliases)


def _far(member: ServiceMember, local: Collection[str]) -> ServiceMember:
    return ServiceMember(
        task_id=member.task_id,
        node_id=member.node_id,
        name=member.name,
        addresses=[one for one in member.addresses if one.network_id not in local],
    )


def _is_loopback(address: str) -> bool:
    try:
        return ipaddress.ip_address(address).is_loopback
    except ValueError:
        return False
