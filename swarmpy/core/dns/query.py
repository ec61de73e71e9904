"""Resolves a DNS name to the services or tasks that it refers to, and parses reverse names.

    web  web.STACK  STACK_web  ALIAS          a service
    tasks.web  (or any form above)            its ready tasks
    db-0  db-0.db  10-128-0-7.web             a single task
    web.STACK.svc.DOMAIN  db-0.db.STACK.svc.DOMAIN  10-128-0-7.STACK.pod.DOMAIN

A stack corresponds to a Kubernetes namespace. Service and stack names may contain dots, so every
split is tried, starting with the shortest stack name.

Sources: https://github.com/kubernetes/dns/blob/master/docs/specification.md;
RFC 1035, 3.5 (in-addr.arpa); RFC 3596, 2.5 (ip6.arpa).
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from swarmpy.core.dns.records import Asker
from swarmpy.core.dns.zone import Book, namespace, own_names, plain, shared, short_name
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints, ServiceMember

V4 = ".in-addr.arpa"
V6 = ".ip6.arpa"


def is_reverse(name: str) -> bool:
    """Return whether a lowercase name is in a reverse zone. The address may be incomplete."""
    return name.endswith((V4, V6))


def address_in(name: str) -> str | None:
    """Return the address in a reverse name, or None if it is not a complete address."""
    if name.endswith(V4):
        text = ".".join(reversed(name.removesuffix(V4).split(".")))
    else:
        digits = name.removesuffix(V6).split(".")
        if any(len(digit) != 1 for digit in digits):
            return None
        text = "".join(reversed(digits))
        text = ":".join(text[at : at + 4] for at in range(0, len(text), 4))
    try:
        return str(ipaddress.ip_address(text))
    except ValueError:
        return None


def reverse_name(address: str) -> str:
    """Return the name for a reverse (PTR) lookup of an address."""
    return ipaddress.ip_address(address).reverse_pointer


TASKS = "tasks."
SVC = ".svc"
POD = ".pod"


@dataclass(frozen=True, slots=True)
class Meaning:
    """What a name refers to. With no services and no tasks, it is an empty non-terminal."""

    services: tuple[ServiceEndpoints, ...] = ()
    each: bool = False
    """Resolve `services` to all their ready tasks, even if they have a VIP."""
    tasks: tuple[tuple[ServiceEndpoints, ServiceMember], ...] = ()


def meaning(book: Book, name: str, asker: Asker) -> Meaning | None:
    """Resolve a lowercase name. Return None if no such name is visible to the client."""
    domain = f".{book.domain}"
    if f".{name}".endswith(domain):
        return _in_domain(book, f".{name}".removesuffix(domain).removeprefix("."), asker)
    if name.endswith(SVC):
        return _in_namespaces(book, name.removesuffix(SVC), asker)
    return (
        _of_services(_services(book, name, asker))
        or _of_tasks(book.tasks_called(name, asker))
        or _each(_services(book, name.removeprefix(TASKS), asker), is_asked=name.startswith(TASKS))
        or _one_of(book, name, asker)
    )


def addresses_of(what: Meaning, asker: Asker) -> list[str]:
    """Return the distinct addresses of a resolved name on the client's networks."""
    found: list[str] = []
    for service in what.services:
        own = next((n.virtual_address for n in shared(service, asker) if n.virtual_address), "")
        if own and not what.each:
            found.append(plain(own))
        else:
            found += (a for member in service.members if (a := address_of(member, asker)))
    found += (a for _, member in what.tasks if (a := address_of(member, asker)))
    return list(dict.fromkeys(found))


def address_of(member: ServiceMember, asker: Asker) -> str:
    """Return a task's address on a network that it shares with the client, or "" if none."""
    on = {address.network_id: address.address for address in member.addresses}
    return plain(next((on[key] for key in asker.networks if key in on), ""))


def canonical(
    book: Book, service: ServiceEndpoints, member: ServiceMember | None, address: str
) -> str:
    """Return the FQDN of a service, or of one of its tasks."""
    name = f"{short_name(service)}.{namespace(service)}{SVC}.{book.domain}"
    if member is None:
        return name
    return f"{next(own_names(service, member), dashed(address))}.{name}"


def dashed(address: str) -> str:
    """Return the label of an unnamed task: its address, with dashes for dots and colons."""
    return address.replace(".", "-").replace(":", "-")


def _in_domain(book: Book, name: str, asker: Asker) -> Meaning | None:
    if name in ("", SVC[1:], POD[1:]):
        return Meaning()
    if name.endswith(SVC):
        return _in_namespaces(book, name.removesuffix(SVC), asker)
    if name.endswith(POD):
        label, _, stack = name.removesuffix(POD).partition(".")
        owner = book.owner(label.replace("-", ".")) or book.owner(label.replace("-", ":"))
        if owner and owner.member and namespace(owner.service) == stack:
            return _of_tasks(
                [(owner.service, owner.member)] if shared(owner.service, asker) else []
            )
    return None


def _in_namespaces(book: Book, name: str, asker: Asker) -> Meaning | None:
    """Resolve a name that ends with a stack name."""
    if book.has_namespace(name, asker):
        return Meaning()
    for left, stack in reversed(list(_splits(name))):
        if services := book.in_namespace(left, stack, asker):
            return _of_services(services)
        for label, rest in _splits(left):
            tasks = _tasks_named(label, book.in_namespace(rest, stack, asker))
            if tasks:
                return _of_tasks(tasks)
    return None


def _services(book: Book, name: str, asker: Asker) -> list[ServiceEndpoints]:
    if found := book.called(name, asker):
        return found
    for left, stack in reversed(list(_splits(name))):
        if found := book.in_namespace(left, stack, asker):
            return found
    return []


def _one_of(book: Book, name: str, asker: Asker) -> Meaning | None:
    for label, rest in _splits(name):
        if tasks := _tasks_named(label, _services(book, rest, asker)):
            return _of_tasks(tasks)
    return None


def _tasks_named(
    label: str, services: Iterable[ServiceEndpoints]
) -> list[tuple[ServiceEndpoints, ServiceMember]]:
    return [
        (service, member)
        for service in services
        for member in service.members
        if label in own_names(service, member)
        or any(label == dashed(plain(address.address)) for address in member.addresses)
    ]


def _splits(name: str) -> Iterator[tuple[str, str]]:
    """Yield the parts before and after each dot, from left to right."""
    at = name.find(".")
    while at >= 0:
        yield name[:at], name[at + 1 :]
        at = name.find(".", at + 1)


def _nearest(services: Iterable[ServiceEndpoints]) -> tuple[ServiceEndpoints, ...]:
    """Return only the standalone load balancers, if there are any.

    A service may have the same name as the load balancer in front of it.
    """
    found = tuple(services)
    return tuple(service for service in found if service.HasField("balancer")) or found


def _of_services(services: Iterable[ServiceEndpoints]) -> Meaning | None:
    found = _nearest(services)
    return Meaning(services=found) if found else None


def _each(services: Iterable[ServiceEndpoints], *, is_asked: bool) -> Meaning | None:
    found = _nearest(services)
    return Meaning(services=found, each=True) if found and is_asked else None


def _of_tasks(tasks: Iterable[tuple[ServiceEndpoints, ServiceMember]]) -> Meaning | None:
    found = tuple(tasks)
    return Meaning(tasks=found) if found else None
