"""Answers a container's DNS query from the node's zone.

    (zone, client scope, name, type) -> records | NXDOMAIN | None: forward the query upstream

Also filters out of the zone the addresses that the node's containers cannot reach. A bridge network
is local to each engine, although it has the same subnet everywhere. Nodes with loopback addresses
run on one host and share its engine.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace

from swarmpy.core.dns.query import (
    SVC,
    Meaning,
    address_in,
    address_of,
    addresses_of,
    canonical,
    is_reverse,
    meaning,
)
from swarmpy.core.dns.records import (
    NO_SUCH_NAME,
    AddressRecord,
    Answer,
    Asker,
    PointerRecord,
    ServiceRecord,
)
from swarmpy.core.dns.zone import Book, shared
from swarmpy.core.model.protocol import protocol_word
from swarmpy.core.network.endpoints import replaced
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints, ServiceMember, ServiceNetwork, VirtualPort
from swarmpy.pb.types_pb2 import PortConfig


def same_engine(node_id: str, address: str, hosts: Mapping[str, str]) -> set[str]:
    """Return the nodes whose containers share this node's bridges.

    `hosts` maps node ids to addresses.
    """
    if not _is_loopback(address):
        return {node_id}
    return {node_id, *(key for key, host in hosts.items() if _is_loopback(host))}


def leads_to_other_ports(service: ServiceEndpoints) -> bool:
    """Return whether any port of a load balancer maps to a different target port.

    A client that connected directly to the tasks would then use the wrong port.
    """
    return any(to != port.port for port in service.balancer.ports for to in port.targets.values())


def within_reach(
    services: Iterable[ServiceEndpoints],
    spanning: Collection[str],
    here: Collection[str],
    *,
    with_virtual: bool,
) -> Iterator[ServiceEndpoints]:
    """Yield the services with only the addresses that this node's containers can reach.

    Networks in `multi_node` span nodes. On other networks, only tasks on `local_nodes` are
    reachable. `with_virtual` is False if this node does not serve VIPs.
    """
    for service in services:
        local = {network.network_id for network in service.networks} - set(spanning)
        if not local and with_virtual:
            yield service
            continue
        yield replaced(
            service,
            networks=[_network(network, with_virtual=with_virtual) for network in service.networks],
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
        addresses=[address for address in member.addresses if address.network_id not in local],
    )


def _is_loopback(address: str) -> bool:
    try:
        return ipaddress.ip_address(address).is_loopback
    except ValueError:
        return False


NAME_MAX = 255
"""Maximum length of a name, in characters. Source: RFC 1035, 2.3.4."""


def answer(book: Book, asker: Asker, name: str, kind: str) -> Answer | None:
    """Return the answer for a client, or None if the query must be forwarded upstream.

    `name` has no trailing dot. `record_type` is "A", "AAAA", "PTR", "SRV" or any other type.
    """
    name = name.lower()
    if len(name) > NAME_MAX:
        return NO_SUCH_NAME
    if is_reverse(name):
        return _reverse(book, asker, name, kind)
    found = _port(book, asker, name, kind) if name.startswith("_") else None
    if found is None and (what := meaning(book, name, asker)) is not None:
        found = _elsewhere(book, asker, what, kind) or _addresses(book, what, asker, kind)
    if found is None and _is_ours(book, name):
        return NO_SUCH_NAME
    return found


def _is_ours(book: Book, name: str) -> bool:
    """Return whether the name is in the cluster domain. Such queries never leave the node."""
    return name == book.domain or name.endswith((f".{book.domain}", SVC))


def _elsewhere(book: Book, asker: Asker, what: Meaning, kind: str) -> Answer | None:
    """Answer for a service with an external name, which may itself be a name in the cluster."""
    name = next(
        (service.external_name for service in what.services if service.external_name), ""
    ).strip(".")
    if not name:
        return None
    known = meaning(book, name.lower(), asker)
    if known is not None and not any(service.external_name for service in known.services):
        return _addresses(book, known, asker, kind)
    return Answer(instead=name)


def _addresses(book: Book, what: Meaning, asker: Asker, kind: str) -> Answer:
    match kind:
        case "A":
            found = addresses_of(what, asker)
        case "AAAA":
            ipv4 = addresses_of(_tasks_alone(what), asker)
            found = [ipv6 for address in ipv4 if (ipv6 := book.dual_stack.ipv6(address))]
        case _:
            found = []
    return Answer(tuple(map(AddressRecord, found)))


def _tasks_alone(what: Meaning) -> Meaning:
    """Resolve services to their tasks instead of their VIPs, which are IPv4 only.

    Load balancers with their own ports are omitted, because the tasks' ports may differ.
    """
    direct = tuple(service for service in what.services if not service.balancer.ports)
    return replace(what, services=direct, each=True)


def _port(book: Book, asker: Asker, name: str, kind: str) -> Answer | None:
    """Answer a query for `_port._protocol.SERVICE`. The port is given by name or by number."""
    port, _, rest = name[1:].partition("._")
    protocol, _, service_name = rest.partition(".")
    what = meaning(book, service_name, asker) if service_name else None
    if what is None or not what.services:
        return None
    records: list[ServiceRecord] = []
    further: list[tuple[str, AddressRecord]] = []
    exists = False
    for service in what.services:
        for number in _ports(service, port, protocol, asker):
            exists = True
            for target, address in _targets(book, service, asker):
                records.append(ServiceRecord(number, target))
                further.append((target, AddressRecord(address)))
    if not exists:
        return NO_SUCH_NAME
    if kind != "SRV":
        return Answer()
    return Answer(tuple(dict.fromkeys(records)), further=tuple(dict.fromkeys(further)))


def _ports(service: ServiceEndpoints, port: str, protocol: str, asker: Asker) -> Iterator[int]:
    """Yield the matching port numbers: a load balancer's own if it has a VIP, else the tasks'."""
    if not service.HasField("balancer"):
        for frontend in service.frontends:
            if _is_meant(frontend.port, frontend.port.target, port, protocol):
                yield frontend.port.target
        return
    has_address = any(network.virtual_address for network in shared(service, asker))
    for entry in service.balancer.ports:
        if _is_meant(entry, entry.port, port, protocol):
            yield entry.port if has_address else min(entry.targets.values(), default=entry.port)


def _is_meant(one: PortConfig | VirtualPort, number: int, port: str, protocol: str) -> bool:
    return protocol_word(one.protocol) == protocol and port in (one.name.lower(), str(number))


def _targets(book: Book, service: ServiceEndpoints, asker: Asker) -> Iterator[tuple[str, str]]:
    """Yield (FQDN, address) for the service's VIP, or for each of its tasks if it has no VIP."""
    members = {address_of(member, asker): member for member in service.members}
    for address in addresses_of(Meaning(services=(service,)), asker):
        yield canonical(book, service, members.get(address), address), address


def _reverse(book: Book, asker: Asker, name: str, kind: str) -> Answer | None:
    address = address_in(name)
    if address is None:
        return None
    if ":" in address:
        address = book.dual_stack.ipv4(address) or address
    owner = book.owner(address)
    if owner is None or owner.network_id not in asker.networks:
        inside = (book.subnets.get(key) for key in asker.networks)
        known = ipaddress.ip_address(address)
        return NO_SUCH_NAME if any(known in subnet for subnet in inside if subnet) else None
    if kind != "PTR":
        return Answer()
    return Answer((PointerRecord(canonical(book, owner.service, owner.member, address)),))
