"""Plans a node's connectivity checks: DNS, VIPs and published ports.

The checks take the same paths as containers and clients. Their number is capped, so that a busy
node reports as quickly as any other.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import islice
from typing import Final

from swarmpy.core.dns.answer import answer
from swarmpy.core.dns.query import canonical
from swarmpy.core.dns.records import AddressRecord
from swarmpy.core.dns.zone import Book, plain
from swarmpy.core.model.protocol import TCP, protocol_word
from swarmpy.core.network.gossip_endpoints import tasks_of
from swarmpy.core.network.overlay import gateway_of
from swarmpy.core.network.routing import Endpoint, Listener
from swarmpy.pb.dispatcher_pb2 import Guard, ServiceEndpoints
from swarmpy.pb.objects_pb2 import Network, Task
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING

NAMES: Final = "names"
VIRTUAL: Final = "virtual"
PUBLISHED: Final = "published"
NAMES_PORT: Final = 53
ANY_PORT: Final = 9
"""The discard port, which is normally closed: a refusal proves that the task is reachable.

Source: RFC 863.
"""
NETWORKS_MAX: Final = 8
CALLS_MAX: Final = 32
"""Maximum number of VIP checks, and likewise of published port checks."""


@dataclass(frozen=True, slots=True, order=True)
class End:
    """A task's address on a network, from which a check can be sent."""

    task_id: str
    address: str


@dataclass(frozen=True, slots=True)
class Trial:
    """One check: its target and its source."""

    purpose: str
    host: str
    port: int
    end: End | None = None
    """None if the check is sent from the node itself."""
    about: str = ""
    """The network's name for a DNS check, or the service's name for a VIP check."""
    name: str = ""
    """The name to look up."""
    means: frozenset[str] = frozenset()
    """The addresses of that name. The response must contain one of them."""


@dataclass(frozen=True)
class Traffic:
    """The network state of a node, from which its checks are planned."""

    book: Book = field(default_factory=Book)
    tasks: Sequence[Task] = ()
    """The node's own tasks."""
    networks: Mapping[str, Network] = field(default_factory=dict)
    unnamed: Collection[str] = ()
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
            for service in self.book.services
            if service.id in self.limited_ids or service.balancer.unready
        ]
        return set[str]().union(*map(tasks_of, limited))

    @cached_property
    def limited_addresses(self) -> set[str]:
        """Addresses of local tasks whose egress is restricted."""
        return {
            address for guard in self.guards if guard.limits_egress for address in guard.addresses
        }


def trials_of(traffic: Traffic) -> tuple[list[Trial], list[str]]:
    """Return the checks to run, and descriptions of what was skipped."""
    ends = _ends(traffic)
    few = dict(islice(ends.items(), NETWORKS_MAX))
    virtual, published = list(_virtual(traffic, few)), list(_published(traffic))
    left = {
        "networks": len(ends) - len(few),
        "VIPs": len(virtual) - CALLS_MAX,
        "published ports": len(published) - CALLS_MAX,
    }
    trials = [*_names(traffic, few), *virtual[:CALLS_MAX], *published[:CALLS_MAX]]
    return trials, [f"{count} more {what}" for what, count in left.items() if count > 0]


def _ends(traffic: Traffic) -> dict[str, End]:
    """Return a source for each network id, preferring tasks with unrestricted egress."""
    found = sorted(
        (held.network_id, plain(held.address) in traffic.limited_addresses,
         End(task.id, plain(held.address)))
        for task in traffic.tasks
        if task.status.state == TASK_STATE_RUNNING
        for held in task.addresses
        if held.network_id in traffic.networks
    )  # fmt: skip
    ends = {network_id: end for network_id, _, end in reversed(found)}
    return dict(sorted(ends.items()))


def _names(traffic: Traffic, ends: Mapping[str, End]) -> Iterator[Trial]:
    """Yield a DNS check for each network."""
    for network_id, end in ends.items():
        network = traffic.networks[network_id]
        if network.subnet and network_id not in traffic.unnamed:
            name, means = _known_name(traffic.book, network_id, end.address)
            gateway = gateway_of(network.subnet)
            yield Trial(NAMES, gateway, NAMES_PORT, end, network.spec.name, name, means)


def _known_name(book: Book, network_id: str, address: str) -> tuple[str, frozenset[str]]:
    """Return a service name and its addresses on the network, or else the cluster domain."""
    asker = book.asker(network_id, address)
    for service in book.on(network_id) if asker else ():
        assert asker is not None
        name = canonical(book, service, None, "")
        said = answer(book, asker, name, "A")
        records = said.records if said else ()
        if means := {record.address for record in records if isinstance(record, AddressRecord)}:
            return name, frozenset(means)
    return book.domain, frozenset()


def _virtual(traffic: Traffic, ends: Mapping[str, End]) -> Iterator[Trial]:
    """Yield a check for each service that has a VIP and ready tasks."""
    for network_id, end in ends.items():
        if end.address in traffic.limited_addresses:
            continue
        for service in traffic.book.on(network_id):
            held = {network.network_id: network.virtual_address for network in service.networks}[
                network_id
            ]
            tasks = {
                member.task_id
                for member in service.members
                if any(address.network_id == network_id for address in member.addresses)
            }
            port = _port_of(service)
            if held and port and tasks and tasks.isdisjoint(traffic.limited_tasks):
                yield Trial(VIRTUAL, plain(held), port, end, service.name)


def _port_of(service: ServiceEndpoints) -> int:
    """Return a TCP port to check at a service's VIP, preferably a declared one; 0 if none."""
    if service.balancer.ports:
        own = (port for port in service.balancer.ports if port.targets)
        return next((port.port for port in own if protocol_word(port.protocol) == TCP), 0)
    ports = (frontend.port for frontend in service.frontends)
    return next((port.target for port in ports if protocol_word(port.protocol) == TCP), ANY_PORT)


def _published(traffic: Traffic) -> Iterator[Trial]:
    """Yield a check for each published TCP port that has ready tasks."""
    for listener, endpoints in sorted(traffic.published.items()):
        tasks = {endpoint.task_id for endpoint in endpoints}
        is_everywhere = listener.protocol == TCP and not listener.address
        if is_everywhere and tasks and tasks.isdisjoint(traffic.limited_tasks):
            yield Trial(PUBLISHED, traffic.host, listener.port)
