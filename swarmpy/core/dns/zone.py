"""The DNS zone of one node: the services and tasks known to it, indexed by name and address."""

from __future__ import annotations

import ipaddress
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property, reduce
from itertools import chain
from operator import attrgetter, ior
from typing import NamedTuple, TypeAlias, TypeVar

from swarmpy.core.dns.records import Asker
from swarmpy.core.model.task import is_ended
from swarmpy.core.network.dual_stack import DualStack
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints, ServiceMember, ServiceNetwork
from swarmpy.pb.objects_pb2 import NetworkAddress, Task

T = TypeVar("T")
Subnet: TypeAlias = ipaddress.IPv4Network | ipaddress.IPv6Network

DOMAIN = "cluster.local"
IPV4_ALONE = DualStack()
NO_STACK = "default"
"""The namespace of services that belong to no stack."""


class Owner(NamedTuple):
    """The service or task that an address belongs to."""

    service: ServiceEndpoints
    network_id: str
    member: ServiceMember | None
    """None if the address is the service's VIP."""


class Page:
    """The records of one service. They are computed lazily and shared between zones."""

    def __init__(self, service: ServiceEndpoints) -> None:
        self.service = service
        self.order = (service.HasField("balancer"), service.id)
        self.whole = service.name.lower()
        self.short = (namespace(service), short_name(service))
        aliases = (alias.lower() for network in service.networks for alias in network.aliases)
        self.others = {self.short[1], *aliases}

    @cached_property
    def askers(self) -> dict[str, Asker]:
        """Client scopes by task address.

        Empty for a load balancer, because its tasks may belong to another stack.
        """
        service = self.service
        members = () if service.HasField("balancer") else service.members
        return {
            at: who for member in members for at, who in _asking(member.addresses, service.stack)
        }

    @cached_property
    def own_names(self) -> list[tuple[str, ServiceMember]]:
        service = self.service
        return [(name, member) for member in service.members for name in own_names(service, member)]

    @cached_property
    def owners(self) -> dict[str, Owner]:
        service = self.service
        return {
            plain(address.address): Owner(service, address.network_id, member)
            for member in service.members
            for address in member.addresses
        } | {
            plain(network.virtual_address): Owner(service, network.network_id, None)
            for network in service.networks
            if network.virtual_address
        }

    @cached_property
    def samples(self) -> dict[str, str]:
        return _samples(address for member in self.service.members for address in member.addresses)


class _Index:
    """Services indexed by full name, by name within their stack, by alias and by stack."""

    def __init__(self, pages: Iterable[Page]) -> None:
        self.whole: dict[str, list[ServiceEndpoints]] = defaultdict(list)
        self.short: dict[tuple[str, str], list[ServiceEndpoints]] = defaultdict(list)
        self.other: dict[str, list[ServiceEndpoints]] = defaultdict(list)
        self.stack: dict[str, list[ServiceEndpoints]] = defaultdict(list)
        for page in pages:
            self.whole[page.whole].append(page.service)
            self.short[page.short].append(page.service)
            self.stack[page.short[0]].append(page.service)
            for name in page.others:
                self.other[name].append(page.service)


class Book:
    """An immutable snapshot; any change creates a new zone. Names are lowercase.

    Indexes are built by the first query that needs them, so creating a zone is cheap.
    """

    def __init__(
        self,
        services: Iterable[ServiceEndpoints | Page] = (),
        tasks: Iterable[Task] = (),
        *,
        domain: str = DOMAIN,
        dual_stack: DualStack = IPV4_ALONE,
    ) -> None:
        """`services` are those that the node has received; `tasks` are its local tasks."""
        self.dual_stack = dual_stack
        self.domain = domain.strip(".").lower()
        self._given = list(services)
        self._tasks = [task for task in tasks if not is_ended(task)]

    @cached_property
    def _pages(self) -> list[Page]:
        pages = (source if isinstance(source, Page) else Page(source) for source in self._given)
        return sorted(pages, key=attrgetter("order"))

    @cached_property
    def services(self) -> list[ServiceEndpoints]:
        return [page.service for page in self._pages]

    @cached_property
    def _index(self) -> _Index:
        return _Index(self._pages)

    # --- client scopes

    def asker(self, network_id: str, address: str) -> Asker | None:
        """Return the scope of the client at `address`, or None if it cannot be on this network."""
        known = self._own_askers.get(address) or self._askers.get(address)
        if known is not None:
            return known
        subnet = self.subnets.get(network_id)
        if subnet is None or ipaddress.ip_address(address) not in subnet:
            return None
        return Asker((network_id,))

    @cached_property
    def _own_askers(self) -> dict[str, Asker]:
        stacks = {service.id: service.stack for service in self.services}
        each = (_asking(task.addresses, stacks.get(task.service_id, "")) for task in self._tasks)
        return dict(chain.from_iterable(each))

    @cached_property
    def _askers(self) -> dict[str, Asker]:
        """Includes other nodes' tasks, because several nodes may share one engine."""
        return _joined(page.askers for page in self._pages)

    @cached_property
    def subnets(self) -> dict[str, Subnet]:
        """Network id -> subnet, for each network in which a task address is known."""
        samples = _samples(address for task in self._tasks for address in task.addresses)
        samples |= _joined(page.samples for page in self._pages)
        return {key: ipaddress.ip_interface(cidr).network for key, cidr in samples.items()}

    def on(self, network_id: str) -> list[ServiceEndpoints]:
        """Return the services attached to a network."""
        return [s for s in self.services if any(n.network_id == network_id for n in s.networks)]

    # --- lookup by name

    def called(self, name: str, asker: Asker) -> list[ServiceEndpoints]:
        """Return the services that match `name` and share a network with the client.

        Services in the client's own stack take precedence, then an exact match of the full name,
        then services in other stacks. Several services can share a name only as an alias.
        """
        others = [
            service for service in self._index.other.get(name, ()) if _goes_by(service, name, asker)
        ]
        for found in (
            self.in_namespace(name, asker.stack.lower() or NO_STACK, asker),
            [service for service in others if service.stack == asker.stack],
            [service for service in self._index.whole.get(name, ()) if shared(service, asker)],
            others,
        ):
            if found:
                return found
        return []

    def in_namespace(self, name: str, stack: str, asker: Asker) -> list[ServiceEndpoints]:
        """Return the service that has this name in the stack's manifest."""
        return [
            service
            for service in self._index.short.get((stack, name), ())
            if shared(service, asker)
        ]

    def has_namespace(self, stack: str, asker: Asker) -> bool:
        return any(shared(service, asker) for service in self._index.stack.get(stack, ()))

    def tasks_called(self, name: str, asker: Asker) -> list[tuple[ServiceEndpoints, ServiceMember]]:
        """Return the tasks with this name, preferring those in the client's stack."""
        found = [
            (service, member)
            for service, member in self._own_names.get(name, ())
            if shared(service, asker)
        ]
        near = [match for match in found if match[0].stack == asker.stack]
        return near or found

    @cached_property
    def _own_names(self) -> dict[str, list[tuple[ServiceEndpoints, ServiceMember]]]:
        names: dict[str, list[tuple[ServiceEndpoints, ServiceMember]]] = defaultdict(list)
        for page in self._pages:
            for name, member in page.own_names:
                names[name].append((page.service, member))
        return names

    def owner(self, address: str) -> Owner | None:
        """Return the service or ready task that has this address."""
        return self._owners.get(address)

    @cached_property
    def _owners(self) -> dict[str, Owner]:
        return _joined(page.owners for page in reversed(self._pages))


def _asking(held: Sequence[NetworkAddress], stack: str) -> Iterator[tuple[str, Asker]]:
    asker = Asker(tuple(entry.network_id for entry in held), stack)
    return ((plain(entry.address), asker) for entry in held)


def _samples(held: Iterable[NetworkAddress]) -> dict[str, str]:
    """Return one address per network, with its prefix length."""
    return {entry.network_id: entry.address for entry in held if "/" in entry.address}


def _joined(parts: Iterable[dict[str, T]]) -> dict[str, T]:
    return reduce(ior, parts, {})


def shared(service: ServiceEndpoints, asker: Asker) -> list[ServiceNetwork]:
    """Return the networks that the service shares with the client, in the client's order."""
    of_service = {network.network_id: network for network in service.networks}
    return [of_service[key] for key in asker.networks if key in of_service]


def namespace(service: ServiceEndpoints) -> str:
    return service.stack.lower() or NO_STACK


def short_name(service: ServiceEndpoints) -> str:
    """Return the service's name in its stack's manifest."""
    return _without_stack(service.name, service)


def own_names(service: ServiceEndpoints, member: ServiceMember) -> Iterator[str]:
    """Yield the names that identify a task within its service, shortest first."""
    common = {alias for network in service.networks for alias in network.aliases}
    names = {
        alias for address in member.addresses for alias in address.aliases if alias not in common
    }
    if member.name:
        names |= {member.name, _without_stack(member.name, service)}
    yield from sorted({name.lower() for name in names}, key=lambda name: (len(name), name))


def plain(address: str) -> str:
    """Return an address in canonical form, without its prefix length."""
    host = address.partition("/")[0]
    return str(ipaddress.ip_address(host)) if ":" in host else host


def _without_stack(name: str, service: ServiceEndpoints) -> str:
    if not service.stack:
        return name.lower()
    return name.removeprefix(f"{service.stack}_").lower()


def _goes_by(service: ServiceEndpoints, name: str, asker: Asker) -> bool:
    """Return whether the service has this name or alias on one of the client's networks."""
    networks = shared(service, asker)
    if short_name(service) == name:
        return bool(networks)
    return any(alias.lower() == name for network in networks for alias in network.aliases)
