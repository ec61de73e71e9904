"""Answers a container's DNS query from the node's zone.

    (zone, client scope, name, type) -> records | NXDOMAIN | None: forward the query upstream

Also filters out of the zone the addresses that the node's containers cannot reach. A bridge network
is local to each engine, although it has the same subnet everywhere. Nodes with loopback addresses
run on one host and share its engine.
"""

import ipaddress
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace

from swarmpy.core.dns.query import (
    POD,
    SVC,
    ResolvedName,
    address_of,
    addresses_of,
    canonical_name,
    for_client,
    is_reverse,
    parse_reverse_name,
    resolve_name,
    without_network,
)
from swarmpy.core.dns.records import (
    NXDOMAIN,
    AddressRecord,
    Answer,
    ClientScope,
    PointerRecord,
    ServiceRecord,
    TextRecord,
)
from swarmpy.core.dns.zone import SEARCH_DOMAIN, Zone, shared_networks
from swarmpy.core.model.protocol import format_protocol
from swarmpy.core.model.service import NO_STACK
from swarmpy.core.network import kubernetes_service
from swarmpy.core.network.endpoints import copy_with
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints, ServiceMember, ServiceNetwork, VirtualPort
from swarmpy.pb.types_pb2 import PortConfig


def same_engine(node_id: str, address: str, hosts: Mapping[str, str]) -> set[str]:
    """Return the nodes whose containers share this node's bridges.

    `hosts` maps node ids to addresses.
    """
    if not _is_loopback(address):
        return {node_id}
    return {node_id, *(key for key, host in hosts.items() if _is_loopback(host))}


def remaps_ports(service: ServiceEndpoints) -> bool:
    """Return whether any port of a load balancer maps to a different target port.

    A client that connected directly to the tasks would then use the wrong port.
    """
    return any(to != port.port for port in service.balancer.ports for to in port.targets.values())


def reachable_services(
    services: Iterable[ServiceEndpoints],
    multi_node: Collection[str],
    local_nodes: Collection[str],
    *,
    with_virtual: bool,
) -> Iterator[ServiceEndpoints]:
    """Yield the services with only the addresses that this node's containers can reach.

    Networks in `multi_node` span nodes. On other networks, only tasks on `local_nodes` are
    reachable. `with_virtual` is False if this node does not serve VIPs.
    """
    for service in services:
        local = {network.network_id for network in service.networks} - set(multi_node)
        if not local and with_virtual:
            yield service
            continue
        yield copy_with(
            service,
            networks=[_network(network, with_virtual=with_virtual) for network in service.networks],
            members=_reachable(service.members, local, local_nodes),
            unready_members=_reachable(service.unready_members, local, local_nodes),
        )


def _network(network: ServiceNetwork, *, with_virtual: bool) -> ServiceNetwork:
    if with_virtual:
        return network
    return ServiceNetwork(network_id=network.network_id, name=network.name, aliases=network.aliases)


def _reachable(
    members: Iterable[ServiceMember], local: Collection[str], local_nodes: Collection[str]
) -> Iterator[ServiceMember]:
    """Yield the members, without the addresses of other nodes' tasks on the `local` networks."""
    for member in members:
        if member.node_id in local_nodes or not member.node_id:  # the latter is external
            yield member
            continue
        copy = ServiceMember()
        copy.CopyFrom(member)
        copy.ClearField("addresses")
        copy.addresses.extend(one for one in member.addresses if one.network_id not in local)
        yield copy


def _is_loopback(address: str) -> bool:
    try:
        return ipaddress.ip_address(address).is_loopback
    except ValueError:
        return False


NAME_MAX = 255
"""Maximum length of a name, in characters. Source: RFC 1035, 2.3.4."""
SCHEMA_VERSION = "1.0.1"
"""The version of the Kubernetes DNS specification that the answers follow."""
KUBE_DNS = "kube-dns.kube-system"
"""By convention, the Service of a cluster's DNS server. Charts configure nginx with it."""


def answer(zone: Zone, scope: ClientScope, name: str, record_type: str) -> Answer | None:
    """Return the answer for a client, or None if the query must be forwarded upstream.

    `name` has no trailing dot. `record_type` is "A", "AAAA", "PTR", "SRV" or any other type.
    """
    name = name.lower()
    if len(name) > NAME_MAX:
        return NXDOMAIN
    label, _, domain = name.partition(".")
    if domain == SEARCH_DOMAIN:
        return answer(zone, scope, label, record_type) or NXDOMAIN
    if is_reverse(name):
        return _ptr_answer(zone, scope, name, record_type)
    found = _srv_answer(zone, scope, name, record_type) if name.startswith("_") else None
    resolved = resolve_name(zone, name, scope) if found is None else None
    if resolved is not None and (
        record_type in {"A", "AAAA"} or not _may_be_public(name, resolved)
    ):
        found = _external_name_answer(zone, scope, resolved, record_type) or _address_answer(
            zone, resolved, scope, record_type
        )
    found = found or _built_in_answer(zone, scope, name, record_type)
    found = found or _answer_on_network(zone, scope, name, record_type)
    if found is None and _is_cluster_name(zone, name):
        return NXDOMAIN
    return found


def _answer_on_network(
    zone: Zone, scope: ClientScope, name: str, record_type: str
) -> Answer | None:
    """Answer for NAME.NETWORK, with addresses on that network. Other records may be public."""
    if record_type not in {"A", "AAAA"}:
        return None
    for short_name, on_network in without_network(zone, name, scope):
        if resolved := resolve_name(zone, short_name, on_network):
            return _address_answer(zone, resolved, on_network, record_type)
    return None


def _built_in_answer(zone: Zone, scope: ClientScope, name: str, record_type: str) -> Answer | None:
    """Answer for the names that every Kubernetes cluster has. They exist on the pod network."""
    services = zone.in_namespace(kubernetes_service.NAME, NO_STACK, scope)
    relays = [one.members[0] for one in services if one.id == kubernetes_service.NAME]
    if not relays:
        return None
    if name == f"dns-version.{zone.domain}":
        return Answer((TextRecord(SCHEMA_VERSION),) if record_type == "TXT" else ())
    address = ""
    if name in (KUBE_DNS, KUBE_DNS + SVC, f"{KUBE_DNS}{SVC}.{zone.domain}"):
        address = address_of(relays[0], scope)  # the gateway, on which DNS is served too
    elif name.endswith(suffix := f"{POD}.{zone.domain}") and "." in name.removesuffix(suffix):
        with suppress(ValueError):
            address = str(ipaddress.IPv4Address(name.partition(".")[0].replace("-", ".")))
    return Answer((AddressRecord(address),) if record_type == "A" else ()) if address else None


def _may_be_public(name: str, resolved: ResolvedName) -> bool:
    """A hostname or container name such as example.com keeps its public MX and TXT records."""
    return "." in name and (
        any(service.container_name == name for service in resolved.services)
        or any(member.hostname == name for _, member in resolved.tasks)
    )


def _is_cluster_name(zone: Zone, name: str) -> bool:
    """Return whether the name is in the cluster domain. Such queries never leave the node."""
    return name == zone.domain or name.endswith((f".{zone.domain}", SVC))


def _external_name_answer(
    zone: Zone, scope: ClientScope, resolved: ResolvedName, record_type: str
) -> Answer | None:
    """Answer for a service with an external name, which may itself be a name in the cluster."""
    name = next(
        (service.external_name for service in resolved.services if service.external_name), ""
    ).strip(".")
    if not name:
        return None
    target = resolve_name(zone, name.lower(), scope)
    if target is not None and not any(service.external_name for service in target.services):
        return _address_answer(zone, target, scope, record_type)
    return Answer(cname=name)


def _address_answer(
    zone: Zone, resolved: ResolvedName, scope: ClientScope, record_type: str
) -> Answer:
    resolved = for_client(resolved, scope)
    balancers = [service for service in resolved.services if service.HasField("balancer")]
    if any(one.balancer.headless for one in balancers) and not addresses_of(resolved, scope):
        return NXDOMAIN
    match record_type:
        case "SRV":  # as in CoreDNS: all ports, or port 0 if there are none
            ports = ((one, n) for one in balancers for n in [*_ports(one, scope)] or [0])
            return _srv_records(zone, scope, ports)
        case "A":
            found = addresses_of(resolved, scope)
        case "AAAA":
            ipv4 = addresses_of(_tasks_only(resolved), scope)
            found = [ipv6 for address in ipv4 if (ipv6 := zone.dual_stack.ipv6(address))]
        case _:
            found = []
    return Answer(tuple(map(AddressRecord, found)))


def _tasks_only(resolved: ResolvedName) -> ResolvedName:
    """Resolve services to their tasks instead of their VIPs, which are IPv4 only.

    Load balancers with their own ports are omitted, because the tasks' ports may differ.
    """
    direct = tuple(
        service
        for service in resolved.services
        if service.balancer.headless or not service.balancer.ports
    )
    return replace(resolved, services=direct, all_tasks=True)


def _srv_answer(zone: Zone, scope: ClientScope, name: str, record_type: str) -> Answer | None:
    """Answer a query for `_port._protocol.SERVICE`. The port is given by name or by number."""
    port, _, rest = name[1:].partition("._")
    protocol, _, service_name = rest.partition(".")
    resolved = resolve_name(zone, service_name, scope) if service_name else None
    if resolved is None or not resolved.services:
        return None
    ports = [(one, n) for one in resolved.services for n in _ports(one, scope, (port, protocol))]
    if not ports:
        return NXDOMAIN
    return _srv_records(zone, scope, ports) if record_type == "SRV" else Answer()


def _srv_records(
    zone: Zone, scope: ClientScope, ports: Iterable[tuple[ServiceEndpoints, int]]
) -> Answer:
    records: list[ServiceRecord] = []
    additional: list[tuple[str, AddressRecord]] = []
    for service, number in ports:
        for target, address in _targets(zone, service, scope):
            records.append(ServiceRecord(number, target))
            additional.append((target, AddressRecord(address)))
    return Answer(tuple(dict.fromkeys(records)), additional=tuple(dict.fromkeys(additional)))


def _ports(
    service: ServiceEndpoints, scope: ClientScope, wanted: tuple[str, str] | None = None
) -> Iterator[int]:
    """Yield port numbers: a load balancer's own if it has a VIP, else the tasks'.

    `wanted` is a port's name or number, and its protocol. None matches all ports.
    """
    if not service.HasField("balancer"):
        for frontend in service.frontends:
            if _matches_port(frontend.port, frontend.port.target, wanted):
                yield frontend.port.target
        return
    has_vip = any(network.virtual_address for network in shared_networks(service, scope))
    for entry in service.balancer.ports:
        if _matches_port(entry, entry.port, wanted):
            yield entry.port if has_vip else min(entry.targets.values(), default=entry.port)


def _matches_port(
    config: PortConfig | VirtualPort, number: int, wanted: tuple[str, str] | None
) -> bool:
    protocol = format_protocol(config.protocol)
    return wanted in (None, (config.name.lower(), protocol), (str(number), protocol))


def _targets(
    zone: Zone, service: ServiceEndpoints, scope: ClientScope
) -> Iterator[tuple[str, str]]:
    """Yield (FQDN, address) for the service's VIP, or for each of its tasks if it has no VIP."""
    members = {address_of(member, scope): member for member in service.members}
    for address in addresses_of(ResolvedName(services=(service,)), scope):
        yield canonical_name(zone, service, members.get(address), address), address


def _ptr_answer(zone: Zone, scope: ClientScope, name: str, record_type: str) -> Answer | None:
    address = parse_reverse_name(name)
    if address is None:
        return None
    if ":" in address:
        address = zone.dual_stack.ipv4(address) or address
    owner = zone.owner(address, scope)
    if owner is None or owner.network_id not in scope.networks:
        subnets = (zone.subnets.get(key) for key in scope.networks)
        parsed = ipaddress.ip_address(address)
        return NXDOMAIN if any(parsed in subnet for subnet in subnets if subnet) else None
    if record_type != "PTR":
        return Answer()
    return Answer((PointerRecord(canonical_name(zone, owner.service, owner.member, address)),))
