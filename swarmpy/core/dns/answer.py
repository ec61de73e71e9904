"""Answers one question of one container, or says that it is for others to answer.

(what the node knows, who asks, name, kind) -> records | no such name | None: not ours

Leaves out of what a node was told the addresses that its containers do not reach.

A bridge is one for each engine, though its network has the same addresses everywhere. Nodes on
loopback addresses are on one machine, and share its engine.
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


NAME_MAX = 255
"""Characters of a name. Source: RFC 1035, 2.3.4."""


def answer(book: Book, asker: Asker, name: str, kind: str) -> Answer | None:
    """Return what to say to `asker`; None when the swarm has nothing to say of the name.

    `name` is without its last dot; `kind` is "A", "AAAA", "PTR", "SRV" or any other.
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
    """Say whether nobody else may answer: no query of the swarm's own domain leaves the node."""
    return name == book.domain or name.endswith((f".{book.domain}", SVC))


def _elsewhere(book: Book, asker: Asker, what: Meaning, kind: str) -> Answer | None:
    """Answer for a name that only stands for another one; that may be the swarm's own."""
    name = next((one.external_name for one in what.services if one.external_name), "").strip(".")
    if not name:
        return None
    known = meaning(book, name.lower(), asker)
    if known is not None and not any(one.external_name for one in known.services):
        return _addresses(book, known, asker, kind)
    return Answer(instead=name)


def _addresses(book: Book, what: Meaning, asker: Asker, kind: str) -> Answer:
    match kind:
        case "A":
            found = addresses_of(what, asker)
        case "AAAA":
            ipv4 = addresses_of(_tasks_alone(what), asker)
            found = [ipv6 for one in ipv4 if (ipv6 := book.dual_stack.ipv6(one))]
        case _:
            found = []
    return Answer(tuple(map(AddressRecord, found)))


def _tasks_alone(what: Meaning) -> Meaning:
    """Let services mean their tasks: their own addresses are of IPv4.

    Services whose ports are not those of their tasks are left out.
    """
    direct = tuple(one for one in what.services if not one.balancer.ports)
    return replace(what, services=direct, each=True)


def _port(book: Book, asker: Asker, name: str, kind: str) -> Answer | None:
    """Answer for `_port._protocol.SERVICE`, where the port is its name or its number."""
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
    """Yield where a port answers: of a load balancer with an address, there; else at the tasks."""
    if not service.HasField("balancer"):
        for frontend in service.frontends:
            if _is_meant(frontend.port, frontend.port.target, port, protocol):
                yield frontend.port.target
        return
    has_address = any(one.virtual_address for one in shared(service, asker))
    for one in service.balancer.ports:
        if _is_meant(one, one.port, port, protocol):
            yield one.port if has_address else min(one.targets.values(), default=one.port)


def _is_meant(one: PortConfig | VirtualPort, number: int, port: str, protocol: str) -> bool:
    return protocol_word(one.protocol) == protocol and port in (one.name.lower(), str(number))


def _targets(book: Book, service: ServiceEndpoints, asker: Asker) -> Iterator[tuple[str, str]]:
    """Yield (full name, address): of the service where it has an address, else of its tasks."""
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
        return NO_SUCH_NAME if any(known in one for one in inside if one) else None
    if kind != "PTR":
        return Answer()
    return Answer((PointerRecord(canonical(book, owner.service, owner.member, address)),))
