"""All that one node knows of services, by the names that they and their tasks go by."""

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
    """Whose an address is."""

    service: ServiceEndpoints
    network_id: str
    member: ServiceMember | None
    """None: it is the service's own."""


class Page:
    """One service. What is found out about it serves every book that it is in."""

    def __init__(self, service: ServiceEndpoints) -> None:
        self.service = service
        self.order = (service.HasField("balancer"), service.id)
        self.whole = service.name.lower()
        self.short = (namespace(service), short_name(service))
        aliases = (alias.lower() for one in service.networks for alias in one.aliases)
        self.others = {self.short[1], *aliases}

    @cached_property
    def askers(self) -> dict[str, Asker]:
        """By address. Whoever stands behind a load balancer may be of another stack."""
        service = self.service
        members = () if service.HasField("balancer") else service.members
        return {at: who for one in members for at, who in _asking(one.addresses, service.stack)}

    @cached_property
    def own_names(self) -> list[tuple[str, ServiceMember]]:
        service = self.service
        return [(name, member) for member in service.members for name in own_names(service, member)]

    @cached_property
    def owners(self) -> dict[str, Owner]:
        service = self.service
        return {
            plain(one.address): Owner(service, one.network_id, member)
            for member in service.members
            for one in member.addresses
        } | {
            plain(one.virtual_address): Owner(service, one.network_id, None)
            for one in service.networks
            if one.virtual_address
        }

    @cached_property
    def samples(self) -> dict[str, str]:
        return _samples(one for member in self.service.members for one in member.addresses)


class _Index:
    """Services by what they are called: in full, in their stack, and otherwise."""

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
    """Never changes; a change of what is known makes another one. Names are in lower case.

    Nothing is found out before a question needs it: whoever makes a book has other things to do.
    """

    def __init__(
        self,
        services: Iterable[ServiceEndpoints | Page] = (),
        tasks: Iterable[Task] = (),
        *,
        domain: str = DOMAIN,
        dual_stack: DualStack = IPV4_ALONE,
    ) -> None:
        """`services` are what the node was told of, `tasks` what runs on it."""
        self.dual_stack = dual_stack
        self.domain = domain.strip(".").lower()
        self._given = list(services)
        self._tasks = [task for task in tasks if not is_ended(task)]

    @cached_property
    def _pages(self) -> list[Page]:
        pages = (one if isinstance(one, Page) else Page(one) for one in self._given)
        return sorted(pages, key=attrgetter("order"))

    @cached_property
    def services(self) -> list[ServiceEndpoints]:
        return [page.service for page in self._pages]

    @cached_property
    def _index(self) -> _Index:
        return _Index(self._pages)

    # --- who asks

    def asker(self, network_id: str, address: str) -> Asker | None:
        """Return who asks from `address` on a network; None when nobody there can have it."""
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
        """Tasks of other nodes, too: one engine may run the tasks of several nodes."""
        return _joined(page.askers for page in self._pages)

    @cached_property
    def subnets(self) -> dict[str, Subnet]:
        """Network id -> the addresses that containers have there, as far as any is known."""
        samples = _samples(one for task in self._tasks for one in task.addresses)
        samples |= _joined(page.samples for page in self._pages)
        return {key: ipaddress.ip_interface(one).network for key, one in samples.items()}

    def on(self, network_id: str) -> list[ServiceEndpoints]:
        """Return the services that are on a network."""
        return [s for s in self.services if any(n.network_id == network_id for n in s.networks)]

    # --- what is called so

    def called(self, name: str, asker: Asker) -> list[ServiceEndpoints]:
        """Return the services that the asker shares a network with and `name` means to it.

        The nearest win: those of its own stack, then the one with just this name, then what is
        called so in other stacks. Several share a name only as an alias.
        """
        others = [one for one in self._index.other.get(name, ()) if _goes_by(one, name, asker)]
        for found in (
            self.in_namespace(name, asker.stack.lower() or NO_STACK, asker),
            [one for one in others if one.stack == asker.stack],
            [one for one in self._index.whole.get(name, ()) if shared(one, asker)],
            others,
        ):
            if found:
                return found
        return []

    def in_namespace(self, name: str, stack: str, asker: Asker) -> list[ServiceEndpoints]:
        """Return the service of a stack that is called so in its manifest."""
        return [one for one in self._index.short.get((stack, name), ()) if shared(one, asker)]

    def has_namespace(self, stack: str, asker: Asker) -> bool:
        return any(shared(one, asker) for one in self._index.stack.get(stack, ()))

    def tasks_called(self, name: str, asker: Asker) -> list[tuple[ServiceEndpoints, ServiceMember]]:
        """Return the tasks with a name of their own, those of the asker's stack before others."""
        found = [
            (service, member)
            for service, member in self._own_names.get(name, ())
            if shared(service, asker)
        ]
        near = [one for one in found if one[0].stack == asker.stack]
        return near or found

    @cached_property
    def _own_names(self) -> dict[str, list[tuple[ServiceEndpoints, ServiceMember]]]:
        names: dict[str, list[tuple[ServiceEndpoints, ServiceMember]]] = defaultdict(list)
        for page in self._pages:
            for name, member in page.own_names:
                names[name].append((page.service, member))
        return names

    def owner(self, address: str) -> Owner | None:
        """Return whose an address is, of services' and of their ready tasks'."""
        return self._owners.get(address)

    @cached_property
    def _owners(self) -> dict[str, Owner]:
        return _joined(page.owners for page in reversed(self._pages))


def _asking(held: Sequence[NetworkAddress], stack: str) -> Iterator[tuple[str, Asker]]:
    asker = Asker(tuple(one.network_id for one in held), stack)
    return ((plain(one.address), asker) for one in held)


def _samples(held: Iterable[NetworkAddress]) -> dict[str, str]:
    """Return an address of each network, with its prefix length."""
    return {one.network_id: one.address for one in held if "/" in one.address}


def _joined(parts: Iterable[dict[str, T]]) -> dict[str, T]:
    return reduce(ior, parts, {})


def shared(service: ServiceEndpoints, asker: Asker) -> list[ServiceNetwork]:
    """Return the networks that both are on, in the asker's order."""
    of_service = {one.network_id: one for one in service.networks}
    return [of_service[key] for key in asker.networks if key in of_service]


def namespace(service: ServiceEndpoints) -> str:
    return service.stack.lower() or NO_STACK


def short_name(service: ServiceEndpoints) -> str:
    """Return what the service is called in its stack's manifest."""
    return _without_stack(service.name, service)


def own_names(service: ServiceEndpoints, member: ServiceMember) -> Iterator[str]:
    """Yield what a task is called that no other task of its service is, the shortest first."""
    common = {alias for one in service.networks for alias in one.aliases}
    names = {alias for one in member.addresses for alias in one.aliases if alias not in common}
    if member.name:
        names |= {member.name, _without_stack(member.name, service)}
    yield from sorted({name.lower() for name in names}, key=lambda name: (len(name), name))


def plain(address: str) -> str:
    """Return an address without its prefix length, written as everybody writes it."""
    host = address.partition("/")[0]
    return str(ipaddress.ip_address(host)) if ":" in host else host


def _without_stack(name: str, service: ServiceEndpoints) -> str:
    if not service.stack:
        return name.lower()
    return name.removeprefix(f"{service.stack}_").lower()


def _goes_by(service: ServiceEndpoints, name: str, asker: Asker) -> bool:
    """Say whether the service is called so on a network of the asker's."""
    networks = shared(service, asker)
    if short_name(service) == name:
        return bool(networks)
    return any(alias.lower() == name for one in networks for alias in one.aliases)
