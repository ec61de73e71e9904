"""Plans a node's connectivity checks: DNS, VIPs and published ports.

The checks take the same paths as containers and clients. Their number is capped, so that a busy
node reports as quickly as any other.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import islice
from typing import Final

from swarmpy.core.dns.answer import answer
from swarmpy.core.dns.query import canonical_name
from swarmpy.core.dns.records import AddressRecord
from swarmpy.core.dns.zone import Zone, bare_address
from swarmpy.core.model.protocol import TCP, format_protocol
from swarmpy.core.network.gossip_endpoints import tasks_of
from swarmpy.core.network.overlay import gateway_of
from swarmpy.core.network.routing import Endpoint, Listener
from swarmpy.pb.dispatcher_pb2 import Guard, ServiceEndpoints
from swarmpy.pb.objects_pb2 import Network, Task
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING

NAMES: Final = "names"
VIRTUAL: Final = "virtual"
PUBLISHED: Final = "published"
VIRTUAL_IP_UNREACHABLE: Final = "VirtualIpUnreachable"
DNS_UNREACHABLE: Final = "DnsUnreachable"
DNS_PORT: Final = 53
DISCARD_PORT: Final = 9
"""The discard port, which is normally closed: a refusal proves that the task is reachable.

Source: RFC 863.
"""
NETWORKS_MAX: Final = 8
CHECKS_MAX: Final = 32
"""Maximum number of VIP checks, and likewise of published port checks."""


@dataclass(frozen=True, slots=True, order=True)
class CheckSource:
    """A task's address on a network, from which a check can be sent."""

    task_id: str
    address: str


@dataclass(frozen=True, slots=True)
class ConnectivityCheck:
    """One check: its target and its source."""

    purpose: str
    host: str
    port: int
    source: CheckSource | None = None
    """None if the check is sent from the node itself."""
    about: str = ""
    """The network's name for a DNS check, or the service's name for a VIP check."""
    name: str = ""
    """The name to look up."""
    expected: frozenset[str] = frozenset()
    """The addresses of that name. The response must contain one of them."""


@dataclass(frozen=True, slots=True)
class VipProbe:
    """A TCP port of a VIP, and the address and port of each ready task behind it."""

    source: CheckSource
    port: int
    local: tuple[tuple[str, int], ...]
    remote: tuple[tuple[str, int], ...]


@dataclass(frozen=True)
class NodeNetworkState:
    """The network state of a node, from which its checks are planned."""

    zone: Zone = field(default_factory=Zone)
    tasks: Sequence[Task] = ()
    """The node's own tasks."""
    networks: Mapping[str, Network] = field(default_factory=dict)
    without_dns: Collection[str] = ()
    """Networks on which the node cannot serve DNS. That is reported separately."""
    published: Mapping[Listener, Sequence[Endpoint]] = field(default_factory=dict)
    host: str = ""
    """The address on which published ports listen."""
    guards: Collection[Guard] = ()
    limited_ids: Collection[str] = ()
    """Services whose ingress is restricted by a network policy, so a timeout proves nothing."""

    @cached_property
    def limited_tasks(self) -> set[str]:
        """Tasks that may not respond: a policy restricts them, or they get traffic while
        unready.
        """
        limited = [
            service
            for service in self.zone.services
            if service.id in self.limited_ids or service.balancer.unready
        ]
        return set[str]().union(*map(tasks_of, limited))

    @cached_property
    def limited_addresses(self) -> set[str]:
        """Addresses of local tasks whose egress is restricted."""
        return {
            address for guard in self.guards if guard.limits_egress for address in guard.addresses
        }


def plan_checks(state: NodeNetworkState) -> tuple[list[ConnectivityCheck], list[str]]:
    """Return the checks to run, and descriptions of what was skipped."""
    sources = _sources(state)
    sampled = dict(islice(sources.items(), NETWORKS_MAX))
    virtual, published = list(_vip_checks(state, sampled)), list(_published_port_checks(state))
    skipped = {
        "networks": len(sources) - len(sampled),
        "VIPs": len(virtual) - CHECKS_MAX,
        "published ports": len(published) - CHECKS_MAX,
    }
    checks = [*_dns_checks(state, sampled), *virtual[:CHECKS_MAX], *published[:CHECKS_MAX]]
    return checks, [f"{count} more {label}" for label, count in skipped.items() if count > 0]


def plan_dns_probe(state: NodeNetworkState) -> ConnectivityCheck | None:
    """Return one DNS check, from a container that no network policy restricts."""
    sources = _sources(state).items()
    free = {key: one for key, one in sources if one.address not in state.limited_addresses}
    return next(_dns_checks(state, free), None)


def plan_vip_probes(state: NodeNetworkState, node_id: str) -> dict[str, VipProbe]:
    """Return a probe for each VIP that leads this node's containers to another node, by VIP."""
    sources = _sources(state)
    probes = {}
    for service in state.zone.services:
        port = _port_of(service)
        if not port or service.external_endpoints:
            continue
        for network in service.networks:
            source = sources.get(network.network_id)
            if source is None or not network.virtual_address:
                continue
            targets = list(_targets(service, network.network_id, port))
            local = tuple(target for owner_id, target in targets if owner_id == node_id)
            remote = tuple(target for owner_id, target in targets if owner_id != node_id)
            if remote:
                vip = bare_address(network.virtual_address)
                probes[vip] = VipProbe(source, port, local, remote)
    return probes


def _targets(
    service: ServiceEndpoints, network_id: str, port: int
) -> Iterator[tuple[str, tuple[str, int]]]:
    """Yield the node id, and the address and port, of each task behind a TCP port of a VIP."""
    ports: Mapping[str, int] = {member.task_id: port for member in service.members}
    for declared in service.balancer.ports:
        if declared.port == port and format_protocol(declared.protocol) == TCP:
            ports = declared.targets
    for member in service.members:
        for address in member.addresses:
            if address.network_id == network_id and member.task_id in ports:
                yield member.node_id, (bare_address(address.address), ports[member.task_id])


def _sources(state: NodeNetworkState) -> dict[str, CheckSource]:
    """Return a source for each network id, preferring tasks with unrestricted egress."""
    found = sorted(
        (address.network_id, bare_address(address.address) in state.limited_addresses,
         CheckSource(task.id, bare_address(address.address)))
        for task in state.tasks
        if task.status.state == TASK_STATE_RUNNING
        for address in task.addresses
        if address.network_id in state.networks
    )  # fmt: skip
    sources = {network_id: source for network_id, _, source in reversed(found)}
    return dict(sorted(sources.items()))


def _dns_checks(
    state: NodeNetworkState, sources: Mapping[str, CheckSource]
) -> Iterator[ConnectivityCheck]:
    """Yield a DNS check for each network."""
    for network_id, source in sources.items():
        network = state.networks[network_id]
        if network.subnet and network_id not in state.without_dns:
            name, expected = _known_name(state.zone, network_id, source.address)
            gateway = gateway_of(network)
            yield ConnectivityCheck(
                NAMES, gateway, DNS_PORT, source, network.spec.name, name, expected
            )


def _known_name(zone: Zone, network_id: str, address: str) -> tuple[str, frozenset[str]]:
    """Return a service name and its addresses on the network, or else the cluster domain."""
    scope = zone.client_scope(network_id, address)
    for service in zone.services_on(network_id) if scope else ():
        assert scope is not None
        name = canonical_name(zone, service, None, "")
        response = answer(zone, scope, name, "A")
        records = response.records if response else ()
        if expected := {record.address for record in records if isinstance(record, AddressRecord)}:
            return name, frozenset(expected)
    return zone.domain, frozenset()


def _vip_checks(
    state: NodeNetworkState, sources: Mapping[str, CheckSource]
) -> Iterator[ConnectivityCheck]:
    """Yield a check for each service that has a VIP and ready tasks."""
    for network_id, source in sources.items():
        if source.address in state.limited_addresses:
            continue
        for service in state.zone.services_on(network_id):
            vip = {network.network_id: network.virtual_address for network in service.networks}[
                network_id
            ]
            tasks = {
                member.task_id
                for member in service.members
                if member.node_id
                and any(address.network_id == network_id for address in member.addresses)
            }
            port = _port_of(service)
            if vip and port and tasks and tasks.isdisjoint(state.limited_tasks):
                yield ConnectivityCheck(VIRTUAL, bare_address(vip), port, source, service.name)


def _port_of(service: ServiceEndpoints) -> int:
    """Return a TCP port to check at a service's VIP, preferably a declared one; 0 if none."""
    if service.balancer.ports:
        own = (port for port in service.balancer.ports if port.targets)
        return next((port.port for port in own if format_protocol(port.protocol) == TCP), 0)
    ports = (frontend.port for frontend in service.frontends)
    return next(
        (port.target for port in ports if format_protocol(port.protocol) == TCP), DISCARD_PORT
    )


def _published_port_checks(state: NodeNetworkState) -> Iterator[ConnectivityCheck]:
    """Yield a check for each published TCP port that has ready tasks."""
    for listener, endpoints in sorted(state.published.items()):
        tasks = {endpoint.task_id for endpoint in endpoints}
        is_tcp_wildcard = listener.protocol == TCP and not listener.address
        if is_tcp_wildcard and tasks and tasks.isdisjoint(state.limited_tasks):
            yield ConnectivityCheck(PUBLISHED, state.host, listener.port)
