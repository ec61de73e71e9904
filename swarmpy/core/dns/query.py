"""Reads a name: which services, or which of their tasks, it speaks of.

    web  web.STACK  STACK_web  ALIAS          a service
    tasks.web  (and each of the above)        its ready tasks
    db-0  db-0.db  10-128-0-7.web             one of them
    web.STACK.svc.DOMAIN  db-0.db.STACK.svc.DOMAIN  10-128-0-7.STACK.pod.DOMAIN

A stack is what Kubernetes calls a namespace. Names and stacks may hold dots, so every way to read
one is tried, the shortest stack first.
Source: https://github.com/kubernetes/dns/blob/master/docs/specification.md

Reads the names that ask what an address is called.

Source: RFC 1035, 3.5 (in-addr.arpa) and RFC 3596, 2.5 (ip6.arpa).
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
    """Say whether a name in lower case asks for an address, whole or not."""
    return name.endswith((V4, V6))


def address_in(name: str) -> str | None:
    """Return the address that a name asks for; None when it does not hold a whole one."""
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
    """Return the name that asks what an address is called."""
    return ipaddress.ip_address(address).reverse_pointer


TASKS = "tasks."
SVC = ".svc"
POD = ".pod"


@dataclass(frozen=True, slots=True)
class Meaning:
    """What a name stands for. None of the lists: it only has names below it."""

    services: tuple[ServiceEndpoints, ...] = ()
    each: bool = False
    """Of `services` every ready task is meant, whatever the service's own address."""
    tasks: tuple[tuple[ServiceEndpoints, ServiceMember], ...] = ()


def meaning(book: Book, name: str, asker: Asker) -> Meaning | None:
    """Return what a name in lower case means; None when it is no name that the asker can see."""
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
    """Return the addresses that a meaning stands for, none twice, on networks of the asker's."""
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
    """Return where the asker reaches a task; "" when they share no network."""
    on = {one.network_id: one.address for one in member.addresses}
    return plain(next((on[key] for key in asker.networks if key in on), ""))


def canonical(
    book: Book, service: ServiceEndpoints, member: ServiceMember | None, address: str
) -> str:
    """Return the full name of a service, or of one of its tasks."""
    name = f"{short_name(service)}.{namespace(service)}{SVC}.{book.domain}"
    if member is None:
        return name
    return f"{next(own_names(service, member), dashed(address))}.{name}"


def dashed(address: str) -> str:
    """Return the label of a task without a name: its address, without dots and colons."""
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
    """Return the meaning of a name whose end is a stack."""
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
        or any(label == dashed(plain(one.address)) for one in member.addresses)
    ]


def _splits(name: str) -> Iterator[tuple[str, str]]:
    """Yield what is before and after each dot, the first dot first."""
    at = name.find(".")
    while at >= 0:
        yield name[:at], name[at + 1 :]
        at = name.find(".", at + 1)


def _nearest(services: Iterable[ServiceEndpoints]) -> tuple[ServiceEndpoints, ...]:
    """Return the load balancers that stand apart, if there are any: a service may be called as
    the one that leads to it.
    """
    found = tuple(services)
    return tuple(one for one in found if one.HasField("balancer")) or found


def _of_services(services: Iterable[ServiceEndpoints]) -> Meaning | None:
    found = _nearest(services)
    return Meaning(services=found) if found else None


def _each(services: Iterable[ServiceEndpoints], *, is_asked: bool) -> Meaning | None:
    found = _nearest(services)
    return Meaning(services=found, each=True) if found and is_asked else None


def _of_tasks(tasks: Iterable[tuple[ServiceEndpoints, ServiceMember]]) -> Meaning | None:
    found = tuple(tasks)
    return Meaning(tasks=found) if found else None
