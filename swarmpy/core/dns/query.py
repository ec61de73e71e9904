"""Resolves a DNS name to the services or tasks that it refers to, and parses reverse names.

    web  web.STACK  STACK_web  ALIAS          a service
    STACK-web-1                               the same, by Docker Compose's container name
    tasks.web  (or any form above)            its ready tasks
    db-0  db-0.db  10-128-0-7.web             a single task
    HOSTNAME                                  the tasks in the client's stack that have it
    web.NETWORK  (or any form above)          the same, on one of the client's networks
    web.STACK.svc.DOMAIN  db-0.db.STACK.svc.DOMAIN  10-128-0-7.STACK.pod.DOMAIN

A stack corresponds to a Kubernetes namespace. Service and stack names may contain dots, so every
split is tried, starting with the shortest stack name.

Sources: https://github.com/kubernetes/dns/blob/master/docs/specification.md;
RFC 1035, 3.5 (in-addr.arpa); RFC 3596, 2.5 (ip6.arpa).
"""

import ipaddress
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from swarmpy.core.dns.records import ClientScope
from swarmpy.core.dns.zone import (
    Zone,
    addressable_tasks,
    bare_address,
    is_own_service,
    namespace,
    shared_networks,
    short_name,
    task_names,
)
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints, ServiceMember

V4 = ".in-addr.arpa"
V6 = ".ip6.arpa"


def is_reverse(name: str) -> bool:
    """Return whether a lowercase name is in a reverse zone. The address may be incomplete."""
    return name.endswith((V4, V6))


def parse_reverse_name(name: str) -> str | None:
    """Return the address in a reverse name, or None if it is not a complete address."""
    if name.endswith(V4):
        text = ".".join(reversed(name.removesuffix(V4).split(".")))
    else:
        digits = name.removesuffix(V6).split(".")
        if any(len(digit) != 1 for digit in digits):
            return None
        text = "".join(reversed(digits))
        text = ":".join(text[index : index + 4] for index in range(0, len(text), 4))
    try:
        return str(ipaddress.ip_address(text))
    except ValueError:
        return None


TASKS = "tasks."
LABEL_MAX = 63
SVC = ".svc"
POD = ".pod"


@dataclass(frozen=True, slots=True)
class ResolvedName:
    """What a name refers to. With no services and no tasks, it is an empty non-terminal."""

    services: tuple[ServiceEndpoints, ...] = ()
    all_tasks: bool = False
    """Resolve `services` to all their ready tasks, even if they have a VIP."""
    tasks: tuple[tuple[ServiceEndpoints, ServiceMember], ...] = ()


def resolve_name(zone: Zone, name: str, scope: ClientScope) -> ResolvedName | None:
    """Resolve a lowercase name. Return None if no such name is visible to the client."""
    domain = f".{zone.domain}"
    if f".{name}".endswith(domain):
        return _in_domain(zone, f".{name}".removesuffix(domain).removeprefix("."), scope)
    if name.endswith(SVC):
        return _in_namespaces(zone, name.removesuffix(SVC), scope)
    services = _services(zone, name, scope)
    is_in_stack = any(service.stack == scope.stack for service in services)
    return (
        (None if is_in_stack else _of_tasks(zone.hosts_named(name, scope)))
        or _of_services(services)
        or _of_tasks(zone.tasks_named(name, scope))
        or _all_tasks(
            _services(zone, name.removeprefix(TASKS), scope), has_prefix=name.startswith(TASKS)
        )
        or _task_of_service(zone, name, scope)
        or _of_services(_by_compose_name(zone, name, scope))
    )


def without_network(zone: Zone, name: str, scope: ClientScope) -> Iterator[tuple[str, ClientScope]]:
    """If a name ends with a network of the client, yield the rest and a scope of that network."""
    for short, network in _splits(name):
        network_id = zone.network_ids.get(network, "")
        if network_id in scope.networks:
            yield short, replace(scope, networks=(network_id,))


def for_client(resolved: ResolvedName, scope: ClientScope) -> ResolvedName:
    """Replace the client's own service and its peers with tasks, which need not be ready."""
    services, tasks = [], list(resolved.tasks)
    for service in resolved.services:
        if members := _direct_tasks(service, scope, all_tasks=resolved.all_tasks):
            tasks += ((service, member) for member in members)
        else:
            services.append(service)
    return ResolvedName(tuple(services), resolved.all_tasks, tuple(tasks))


def _direct_tasks(
    service: ServiceEndpoints, scope: ClientScope, *, all_tasks: bool
) -> list[ServiceMember]:
    """Return the tasks that a service's name stands for; none if it resolves as for any client."""
    client = scope.task
    if client is None:
        return []
    if not is_own_service(service, scope):
        is_awaited = client.service_id in service.peer_ids and not service.members and not all_tasks
        return list(service.unready_members) if is_awaited else []
    if not all_tasks and service.resolves_to_self:
        return [client.member]
    itself = [client.member] if client.is_unready else []
    if not all_tasks and _vip(service, scope):
        return itself
    return [*service.members, *service.unready_members, *itself]


def _vip(service: ServiceEndpoints, scope: ClientScope) -> str:
    networks = shared_networks(service, scope)
    return next((network.virtual_address for network in networks if network.virtual_address), "")


def addresses_of(resolved: ResolvedName, scope: ClientScope) -> list[str]:
    """Return the distinct addresses of a resolved name on the client's networks."""
    found: list[str] = []
    for service in resolved.services:
        vip = _vip(service, scope)
        if vip and not resolved.all_tasks:
            found.append(bare_address(vip))
        else:
            found += (a for member in service.members if (a := address_of(member, scope)))
    found += (a for _, member in resolved.tasks if (a := address_of(member, scope)))
    return list(dict.fromkeys(found))


def address_of(member: ServiceMember, scope: ClientScope) -> str:
    """Return a task's address on a network that it shares with the client, or "" if none."""
    by_network = {address.network_id: address.address for address in member.addresses}
    return bare_address(next((by_network[key] for key in scope.networks if key in by_network), ""))


def canonical_name(
    zone: Zone, service: ServiceEndpoints, member: ServiceMember | None, address: str
) -> str:
    """Return the FQDN of a service, or of one of its tasks."""
    own_name = short_name(service)
    label = own_name[:LABEL_MAX].rstrip(".")
    name = f"{label}.{namespace(service)}{SVC}.{zone.domain}"
    if member is None:
        return name
    names = task_names(service, member) if label == own_name else iter(())
    return f"{member.dns_label or next(names, dashed(address))}.{name}"


def dashed(address: str) -> str:
    """Return the label of an unnamed task: its address, with dashes for dots and colons."""
    return address.replace(".", "-").replace(":", "-")


def _in_domain(zone: Zone, name: str, scope: ClientScope) -> ResolvedName | None:
    if name in ("", SVC[1:], POD[1:]):
        return ResolvedName()
    if name.endswith(SVC):
        return _in_namespaces(zone, name.removesuffix(SVC), scope)
    if name.endswith(POD):
        label, _, stack = name.removesuffix(POD).partition(".")
        owner = zone.owner(label.replace("-", "."), scope) or zone.owner(
            label.replace("-", ":"), scope
        )
        if owner and owner.member and namespace(owner.service) == stack:
            return _of_tasks(
                [(owner.service, owner.member)] if shared_networks(owner.service, scope) else []
            )
    return None


def _in_namespaces(zone: Zone, name: str, scope: ClientScope) -> ResolvedName | None:
    """Resolve a name that ends with a stack name."""
    if zone.has_namespace(name, scope):
        return ResolvedName()
    for left, stack in reversed(list(_splits(name))):
        if services := zone.in_namespace(left, stack, scope):
            return _of_services(services)
        for label, rest in _splits(left):
            tasks = _tasks_named(label, zone.in_namespace(rest, stack, scope), scope)
            if tasks:
                return _of_tasks(tasks)
    return None


def _services(zone: Zone, name: str, scope: ClientScope) -> list[ServiceEndpoints]:
    if found := zone.services_named(name, scope):
        return found
    for left, stack in reversed(list(_splits(name))):
        if found := zone.in_namespace(left, stack, scope):
            return found
    return []


def _task_of_service(zone: Zone, name: str, scope: ClientScope) -> ResolvedName | None:
    for label, rest in _splits(name):
        if tasks := _tasks_named(label, _services(zone, rest, scope), scope):
            return _of_tasks(tasks)
    return None


def _by_compose_name(zone: Zone, name: str, scope: ClientScope) -> list[ServiceEndpoints]:
    """Resolve STACK-SERVICE-1, which is Docker Compose's name for a service's first container."""
    if not name.endswith("-1"):
        return []
    splits = _splits(name.removesuffix("-1"), "-")
    return next(filter(None, (zone.in_namespace(rest, stack, scope) for stack, rest in splits)), [])


def _tasks_named(
    label: str, services: Iterable[ServiceEndpoints], scope: ClientScope
) -> list[tuple[ServiceEndpoints, ServiceMember]]:
    return [
        (service, member)
        for service in services
        for member in addressable_tasks(service, scope)
        if (label and label == member.dns_label)
        or label in task_names(service, member)
        or any(label == dashed(bare_address(address.address)) for address in member.addresses)
    ]


def _splits(name: str, separator: str = ".") -> Iterator[tuple[str, str]]:
    """Yield the parts before and after each separator, from left to right."""
    index = name.find(separator)
    while index >= 0:
        yield name[:index], name[index + 1 :]
        index = name.find(separator, index + 1)


def _prefer_balancers(services: Iterable[ServiceEndpoints]) -> tuple[ServiceEndpoints, ...]:
    """Return only the standalone load balancers, if there are any.

    A service may have the same name as the load balancer in front of it.
    """
    found = tuple(services)
    return tuple(service for service in found if service.HasField("balancer")) or found


def _of_services(services: Iterable[ServiceEndpoints]) -> ResolvedName | None:
    found = _prefer_balancers(services)
    return ResolvedName(services=found) if found else None


def _all_tasks(services: Iterable[ServiceEndpoints], *, has_prefix: bool) -> ResolvedName | None:
    found = _prefer_balancers(services)
    return ResolvedName(services=found, all_tasks=True) if found and has_prefix else None


def _of_tasks(tasks: Iterable[tuple[ServiceEndpoints, ServiceMember]]) -> ResolvedName | None:
    found = tuple(tasks)
    return ResolvedName(tasks=found) if found else None
