"""The DNS zone of one node: the services and tasks known to it, indexed by name and address."""

import ipaddress
from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import cached_property, reduce
from itertools import chain
from operator import attrgetter, ior
from typing import NamedTuple

from swarmpy.core.dns.records import ClientScope, ClientTask
from swarmpy.core.model.service import NO_STACK
from swarmpy.core.model.task import is_terminated
from swarmpy.core.network.attachments import connected_container, owner_of
from swarmpy.core.network.dual_stack import DualStack
from swarmpy.core.network.endpoints import member_of
from swarmpy.core.network.task_names import is_unready
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints, ServiceMember, ServiceNetwork
from swarmpy.pb.objects_pb2 import NetworkAddress, Task

type Subnet = ipaddress.IPv4Network | ipaddress.IPv6Network

DOMAIN = "cluster.local"
SEARCH_DOMAIN = "search.cluster.local"
"""NAME in this domain resolves like NAME alone. It is first in the search list of pods, so that the
engine does not answer for a container whose hostname is also the name of a service.
"""
IPV4_ONLY = DualStack()


class Owner(NamedTuple):
    """The service or task that an address belongs to."""

    service: ServiceEndpoints
    network_id: str
    member: ServiceMember | None
    """None if the address is the service's VIP."""
    is_unready: bool = False


class ServiceEntry:
    """The records of one service. They are computed lazily and shared between zones."""

    def __init__(self, service: ServiceEndpoints) -> None:
        self.service = service
        self.order = (service.HasField("balancer"), service.id)
        self.full_name = service.name.lower()
        self.short = (namespace(service), short_name(service))
        aliases = (alias.lower() for network in service.networks for alias in network.aliases)
        self.aliases = {self.short[1], *aliases}

    @cached_property
    def scopes(self) -> dict[str, ClientScope]:
        """Client scopes by task address.

        Empty for a load balancer, because its tasks may belong to another stack.
        """
        service = self.service
        return {
            address: scope
            for task in self._tasks()
            for address, scope in _scopes_by_address(task, service.stack)
        }

    @cached_property
    def hosts(self) -> dict[str, list[ClientTask]]:
        """Its tasks, ready or not, by their hostnames and task names."""
        found: dict[str, list[ClientTask]] = {}
        for task in self._tasks():
            for name in {task.member.hostname, *task_names(self.service, task.member)} - {""}:
                found.setdefault(name, []).append(task)
        return found

    def _tasks(self) -> Iterator[ClientTask]:
        """Yield the ready tasks last: gossip may report one before the managers do."""
        service = self.service
        if not service.HasField("balancer"):
            yield from (ClientTask(service.id, one, True) for one in service.unready_members)
            yield from (ClientTask(service.id, one) for one in service.members)

    @cached_property
    def task_names(self) -> list[tuple[str, ServiceMember]]:
        service = self.service
        return [
            (name, member) for member in service.members for name in task_names(service, member)
        ]

    @cached_property
    def owners(self) -> dict[str, Owner]:
        service = self.service
        return {
            bare_address(address.address): Owner(service, address.network_id, member, unready)
            for members, unready in ((service.unready_members, True), (service.members, False))
            for member in members
            for address in member.addresses
        } | {
            bare_address(network.virtual_address): Owner(service, network.network_id, None)
            for network in service.networks
            if network.virtual_address
        }

    @cached_property
    def sample_addresses(self) -> dict[str, str]:
        return _sample_addresses(
            address for member in self.service.members for address in member.addresses
        )


class _Index:
    """Services indexed by full name, by name within their stack, by alias and by stack."""

    def __init__(self, entries: Iterable[ServiceEntry]) -> None:
        self.full_name: dict[str, list[ServiceEndpoints]] = defaultdict(list)
        self.short: dict[tuple[str, str], list[ServiceEndpoints]] = defaultdict(list)
        self.alias: dict[str, list[ServiceEndpoints]] = defaultdict(list)
        self.stack: dict[str, list[ServiceEntry]] = defaultdict(list)
        for entry in entries:
            self.full_name[entry.full_name].append(entry.service)
            self.short[entry.short].append(entry.service)
            self.stack[entry.short[0]].append(entry)
            for name in entry.aliases:
                self.alias[name].append(entry.service)


class Zone:
    """An immutable snapshot; any change creates a new zone. Names are lowercase.

    Indexes are built by the first query that needs them, so creating a zone is cheap.
    """

    def __init__(
        self,
        services: Iterable[ServiceEndpoints | ServiceEntry] = (),
        tasks: Iterable[Task] = (),
        *,
        domain: str = DOMAIN,
        dual_stack: DualStack = IPV4_ONLY,
    ) -> None:
        """`services` are those that the node has received; `tasks` are its local tasks."""
        self.dual_stack = dual_stack
        self.domain = domain.strip(".").lower()
        self._sources = list(services)
        self.tasks = [task for task in tasks if not is_terminated(task)]

    @cached_property
    def _entries(self) -> list[ServiceEntry]:
        entries = (
            source if isinstance(source, ServiceEntry) else ServiceEntry(source)
            for source in self._sources
        )
        return sorted(entries, key=attrgetter("order"))

    @cached_property
    def services(self) -> list[ServiceEndpoints]:
        return [entry.service for entry in self._entries]

    @cached_property
    def _index(self) -> _Index:
        return _Index(self._entries)

    # --- client scopes

    def client_scope(self, network_id: str, address: str) -> ClientScope | None:
        """Return the scope of the client at `address`, or None if it cannot be on this network."""
        known = self._local_scopes.get(address) or self._scopes.get(address)
        if known is not None:
            return known
        subnet = self.subnets.get(network_id)
        if subnet is None or ipaddress.ip_address(address) not in subnet:
            return None
        return ClientScope((network_id,))

    @cached_property
    def _local_scopes(self) -> dict[str, ClientScope]:
        stacks = {service.id: service.stack for service in self.services}
        per_task = (
            _scopes_by_address(
                ClientTask(task.service_id, member_of(task), is_unready(task)),
                stacks.get(task.service_id, ""),
            )
            for task in self.tasks
        )
        return dict(chain(*per_task, _standalone_scopes(self.tasks)))

    @cached_property
    def _scopes(self) -> dict[str, ClientScope]:
        """Includes other nodes' tasks, because several nodes may share one engine."""
        return _merge(entry.scopes for entry in self._entries)

    @cached_property
    def subnets(self) -> dict[str, Subnet]:
        """Network id -> subnet, for each network in which a task address is known."""
        samples = _sample_addresses(address for task in self.tasks for address in task.addresses)
        samples |= _merge(entry.sample_addresses for entry in self._entries)
        return {key: ipaddress.ip_interface(cidr).network for key, cidr in samples.items()}

    @cached_property
    def network_ids(self) -> dict[str, str]:
        """Network name -> id."""
        networks = (network for service in self.services for network in service.networks)
        return {network.name: network.network_id for network in networks if network.name}

    def services_on(self, network_id: str) -> list[ServiceEndpoints]:
        """Return the services attached to a network."""
        return [s for s in self.services if any(n.network_id == network_id for n in s.networks)]

    # --- lookup by name

    def services_named(self, name: str, scope: ClientScope) -> list[ServiceEndpoints]:
        """Return the services that match `name` and share a network with the client.

        Services in the client's own stack take precedence, then an exact match of the full name,
        then services in other stacks, and last their container names. Several services can share a
        name only as an alias.
        """
        is_own = self._is_own_name(name, scope)
        others = [
            service
            for service in self._index.alias.get(name, ())
            if _has_name(service, name, scope) and (_is_in_stack(service, scope) or not is_own)
        ]
        for found in (
            self.in_namespace(name, scope.stack.lower() or NO_STACK, scope),
            [service for service in others if service.stack == scope.stack],
            [
                service
                for service in self._index.full_name.get(name, ())
                # The full name of a service outside any stack is a short one.
                if shared_networks(service, scope) and (service.stack or not is_own)
            ],
            [service for service in others if service.container_name != name],
            others,
        ):
            if found:
                return found
        return []

    def _is_own_name(self, name: str, scope: ClientScope) -> bool:
        """Return whether the client must not resolve a name to another stack's service."""
        client = self._by_id.get(scope.task.service_id) if scope.task else None
        if client is None:
            return False
        return "." not in name if client.has_only_own_names else name in client.own_names

    @cached_property
    def _by_id(self) -> dict[str, ServiceEndpoints]:
        return {service.id: service for service in self.services}

    def in_namespace(self, name: str, stack: str, scope: ClientScope) -> list[ServiceEndpoints]:
        """Return the service that has this name in the stack's manifest."""
        return [
            service
            for service in self._index.short.get((stack, name), ())
            if shared_networks(service, scope)
        ]

    def has_namespace(self, stack: str, scope: ClientScope) -> bool:
        entries = self._index.stack.get(stack, ())
        return any(shared_networks(entry.service, scope) for entry in entries)

    def hosts_named(
        self, name: str, scope: ClientScope
    ) -> list[tuple[ServiceEndpoints, ServiceMember]]:
        """Return the tasks in the client's stack that have this hostname or task name.

        Unready tasks count if no ready one has the name, or if they are of the client's service.
        """
        found = [
            (entry.service, task)
            for entry in self._index.stack.get(scope.stack.lower() or NO_STACK, ())
            for task in entry.hosts.get(name, ())
            if shared_networks(entry.service, scope)
        ]
        has_ready = not all(task.is_unready for _, task in found)
        return [
            (service, task.member)
            for service, task in found
            if not (has_ready and task.is_unready) or is_own_service(service, scope)
        ]

    def tasks_named(
        self, name: str, scope: ClientScope
    ) -> list[tuple[ServiceEndpoints, ServiceMember]]:
        """Return the tasks with this name, preferring those in the client's stack."""
        found = [
            (service, member)
            for service, member in self._task_names.get(name, ())
            if shared_networks(service, scope)
        ]
        same_stack = [match for match in found if match[0].stack == scope.stack]
        if same_stack or not self._is_own_name(name, scope):
            return same_stack or found
        return [match for match in found if match[0].stack and match[1].name.lower() == name]

    @cached_property
    def _task_names(self) -> dict[str, list[tuple[ServiceEndpoints, ServiceMember]]]:
        names: dict[str, list[tuple[ServiceEndpoints, ServiceMember]]] = defaultdict(list)
        for entry in self._entries:
            for name, member in entry.task_names:
                names[name].append((entry.service, member))
        return names

    def owner(self, address: str, scope: ClientScope) -> Owner | None:
        """Return the service or task with this address. An unready task must be in the stack."""
        found = self._owners.get(address)
        if found is not None and found.is_unready and found.service.stack != scope.stack:
            return None
        return found

    @cached_property
    def _owners(self) -> dict[str, Owner]:
        """A pod's reverse name is below a headless Service, by preference that of its subdomain."""
        headless = [entry.owners for entry in self._entries if entry.service.balancer.headless]
        named = {
            address: owner
            for owners in headless
            for address, owner in owners.items()
            if owner.member is not None and owner.member.dns_label
        }
        return _merge([*(entry.owners for entry in reversed(self._entries)), *headless, named])


def _scopes_by_address(task: ClientTask, stack: str) -> Iterator[tuple[str, ClientScope]]:
    addresses = task.member.addresses
    scope = ClientScope(tuple(entry.network_id for entry in addresses), stack, task=task)
    return ((bare_address(entry.address), scope) for entry in addresses)


def _standalone_scopes(tasks: Iterable[Task]) -> Iterator[tuple[str, ClientScope]]:
    """Yield the scopes of attachments. Each has all the networks of its container."""
    by_owner: dict[str, list[Task]] = defaultdict(list)
    for task in tasks:
        if owner := owner_of(task.spec):
            by_owner[owner].append(task)
    for attachments in by_owner.values():
        networks = tuple(entry.network_id for task in attachments for entry in task.addresses)
        for task in attachments:
            scope = ClientScope(networks, forwards=not connected_container(task.spec))
            yield from ((bare_address(entry.address), scope) for entry in task.addresses)


def _sample_addresses(addresses: Iterable[NetworkAddress]) -> dict[str, str]:
    """Return one address per network, with its prefix length."""
    return {entry.network_id: entry.address for entry in addresses if "/" in entry.address}


def _merge[T](parts: Iterable[dict[str, T]]) -> dict[str, T]:
    return reduce(ior, parts, {})


def shared_networks(service: ServiceEndpoints, scope: ClientScope) -> list[ServiceNetwork]:
    """Return the networks that the service shares with the client, in the client's order."""
    of_service = {network.network_id: network for network in service.networks}
    return [of_service[key] for key in scope.networks if key in of_service]


def _is_in_stack(service: ServiceEndpoints, scope: ClientScope) -> bool:
    return namespace(service) == (scope.stack.lower() or NO_STACK)


def is_own_service(service: ServiceEndpoints, scope: ClientScope) -> bool:
    """Return whether the client is a task of the service."""
    return scope.task is not None and scope.task.service_id == service.id


def addressable_tasks(service: ServiceEndpoints, scope: ClientScope) -> list[ServiceMember]:
    """Return the tasks that the client can resolve one by one: in its stack, also unready ones."""
    return [*service.members, *(service.unready_members if service.stack == scope.stack else ())]


def namespace(service: ServiceEndpoints) -> str:
    return service.stack.lower() or NO_STACK


def short_name(service: ServiceEndpoints) -> str:
    """Return the service's name in its stack's manifest."""
    return _without_stack(service.name, service)


def task_names(service: ServiceEndpoints, member: ServiceMember) -> Iterator[str]:
    """Yield the names that identify a task within its service, shortest first."""
    common = {alias for network in service.networks for alias in network.aliases}
    names = {
        alias for address in member.addresses for alias in address.aliases if alias not in common
    }
    if member.name:
        names |= {member.name, _without_stack(member.name, service)}
    yield from sorted({name.lower() for name in names}, key=lambda name: (len(name), name))


def bare_address(address: str) -> str:
    """Return an address in canonical form, without its prefix length."""
    host = address.partition("/")[0]
    return str(ipaddress.ip_address(host)) if ":" in host else host


def _without_stack(name: str, service: ServiceEndpoints) -> str:
    if not service.stack:
        return name.lower()
    return name.removeprefix(f"{service.stack}_").lower()


def _has_name(service: ServiceEndpoints, name: str, scope: ClientScope) -> bool:
    """Return whether the service has this name or alias on one of the client's networks."""
    networks = shared_networks(service, scope)
    if short_name(service) == name:
        return bool(networks)
    return any(alias.lower() == name for network in networks for alias in network.aliases)
