"""Backends that clients list by address, in Endpoints and EndpointSlices.

Nodes connect to a backend on behalf of any client, so an address must not lead to something that
its namespace does not own (CVE-2021-25740). It is therefore looked up again whenever a task,
network or node changes:

    an address of a task in the same namespace ─▶ that task, as if a selector had matched it
    any other address of the swarm or its nodes ─▶ nothing
    any other IPv4 address ─▶ an external endpoint
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, IPv6Address
from typing import Any, Final

from swarmpy.core.model.protocol import format_protocol
from swarmpy.core.network.endpoints import backends_of, copy_with, member_of
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.objects_pb2 import LoadBalancer, Network, Node, Task

ADDRESSES_MAX: Final = 1000
"""In one object, and of those that one Service uses."""
CONTAINER_BRIDGE: Final = re.compile(r"br-[0-9a-f]{12}|(docker|podman|cni|swb).*")
"""The interfaces behind which a container engine has its containers."""
NOT_IPV4: Final = "not an IPv4 address"
_NOT_UNICAST: Final = tuple(map(IPv4Network, ("0.0.0.0/8", "240.0.0.0/4")))


@dataclass(frozen=True, slots=True)
class ManualEndpoint:
    address: str
    ports: Mapping[tuple[str, str], int]
    """The name and lowercase protocol of a Service's port -> the target port."""
    is_ready: bool = True
    hostname: str = ""


def endpoints_in(obj: Mapping[str, Any]) -> Iterator[ManualEndpoint]:
    """Yield the endpoints of valid Endpoints or of a valid EndpointSlice."""
    for subset in obj.get("subsets") or ():
        for field, is_ready in (("addresses", True), ("notReadyAddresses", False)):
            for one in subset.get(field) or ():
                yield ManualEndpoint(one["ip"], _ports(subset), is_ready, one.get("hostname") or "")
    for one in obj.get("endpoints") or ():
        is_ready = (one.get("conditions") or {}).get("ready") is not False
        yield ManualEndpoint(one["addresses"][0], _ports(obj), is_ready, one.get("hostname") or "")


def _ports(holder: Mapping[str, Any]) -> dict[tuple[str, str], int]:
    return {
        (port.get("name") or "", (port.get("protocol") or "TCP").lower()): int(port["port"])
        for port in holder.get("ports") or ()
        if port and port.get("port")
    }


def is_special(address: IPv4Address | IPv6Address) -> bool:
    """Return whether an address means something else on each host, or no single host."""
    address = getattr(address, "ipv4_mapped", None) or address
    is_local = address.is_loopback or address.is_link_local or address.is_unspecified
    return is_local or address.is_multicast or any(address in one for one in _NOT_UNICAST)


class InternalAddresses:
    """The IPv4 addresses that belong to the swarm or to its nodes."""

    def __init__(
        self, nodes: Iterable[Node], networks: Iterable[Network], balancers: Iterable[LoadBalancer]
    ) -> None:
        self._hosts = {
            address: "an external address of a Service"
            for row in balancers
            for address in row.spec.external_addresses
        }
        subnets = dict.fromkeys(
            (row.subnet for row in networks),
            "in a network of the swarm, and no task of this namespace has it",
        )
        for node in nodes:
            self._hosts.update(dict.fromkeys(addresses_of(node), "an address of a node"))
            for one in node.description.subnets:
                if CONTAINER_BRIDGE.fullmatch(one.interface):
                    subnets.setdefault(one.subnet, "in a network of a node's container engine")
        self._subnets: dict[IPv4Network, str] = {}
        for subnet, reason in subnets.items():
            with suppress(ValueError):  # IPv6, or not allocated yet
                self._subnets[IPv4Network(subnet)] = reason

    def why_not_external(self, address: str) -> str:
        """Return what an address is, such as "an address of a node", or "" if it is external."""
        try:
            parsed = IPv4Address(address)
        except ValueError:
            return NOT_IPV4
        if is_special(parsed):
            return "a loopback, link-local, multicast or reserved address"
        in_subnets = (reason for subnet, reason in self._subnets.items() if parsed in subnet)
        return self._hosts.get(address) or next(in_subnets, "")


def addresses_of(node: Node) -> set[str]:
    """Return the addresses that a node has advertised or reported."""
    found = {address for one in node.description.subnets for address in one.addresses}
    listeners = (node.status.gossip_address, node.manager.api_address, node.manager.raft_address)
    return {*found, node.status.address, *(one.rpartition(":")[0] for one in listeners)} - {""}


@dataclass(frozen=True, slots=True)
class ManualBackend:
    endpoint: ManualEndpoint
    task: Task | None
    """None if the address is external."""


def add_manual_backends(
    service: ServiceEndpoints, backends: Iterable[ManualBackend], nodes: Mapping[str, Node]
) -> None:
    """Add backends to the endpoints of a load balancer, unless it has them already."""
    listed = {member.task_id for member in service.members}
    for backend in backends:
        endpoint, task = backend.endpoint, backend.task
        key = f"external-{endpoint.address}" if task is None else task.id
        for port in service.balancer.ports:
            target = endpoint.ports.get((port.name, format_protocol(port.protocol)))
            if not target or key in port.targets:
                continue
            port.targets[key] = target
            for frontend in service.frontends:
                if task and (frontend.port.protocol, frontend.port.target) == (
                    port.protocol,
                    port.port,
                ):
                    frontend.backends.extend(backends_of(task, port.protocol, target, nodes))
        if key in listed:
            continue
        listed.add(key)
        if task is None:
            service.external_endpoints.add(
                id=key, address=endpoint.address, dns_label=endpoint.hostname
            )
        else:
            service.members.append(member_of(task, nodes.get(task.node_id)))
            service.members[-1].dns_label = endpoint.hostname


def with_external_endpoints(_id: str, service: ServiceEndpoints) -> ServiceEndpoints:
    """Return the endpoints with the external ones as members and backends that have no node."""
    if not service.external_endpoints:
        return service
    result = copy_with(service, members=service.members)
    ports = {(port.protocol, port.port): port.targets for port in service.balancer.ports}
    for one in service.external_endpoints:
        member = result.members.add(task_id=one.id, dns_label=one.dns_label)
        for network in service.networks:
            member.addresses.add(network_id=network.network_id, address=one.address)
        for frontend in result.frontends:
            targets = ports.get((frontend.port.protocol, frontend.port.target))
            if targets is not None and one.id in targets:
                frontend.backends.add(task_id=one.id, host=one.address, port=targets[one.id])
    return result
