"""Turns a network policy into addresses: who it is about, and what may come and go.

Nodes are told guards, and know nothing of labels. A task is guarded from the moment that it has
addresses, so before it starts.

The tasks that network policies may be about, in groups that no policy can tell apart.

There are as many groups as services, more or less: so a policy is held against few of them,
however many tasks there are.
"""

from __future__ import annotations

import ipaddress
import itertools
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias

from swarmpy.core.model.labels import labels_of, selects
from swarmpy.core.model.task import is_live
from swarmpy.pb.dispatcher_pb2 import Guard, Opening, OpenPort
from swarmpy.pb.objects_pb2 import NetworkPolicy, Service, Stack, Task
from swarmpy.pb.specs_pb2 import PolicyPeer, PolicyPort, PolicyRule
from swarmpy.pb.types_pb2 import Protocol

STACK_NAME = "kubernetes.io/metadata.name"
"""Every stack has this label, as every namespace has."""

Key: TypeAlias = tuple[str, frozenset[tuple[str, str]]]
"""Stack and labels."""


class Member(NamedTuple):
    """What policies need to know of one task."""

    addresses: tuple[str, ...]
    """On all networks."""
    ports: tuple[tuple[str, Protocol.ValueType, int], ...]
    """Name, protocol and number of those that have a name."""


@dataclass(frozen=True, slots=True, eq=False)
class Group:
    """Tasks of one stack that have the same labels."""

    stack_id: str
    """"" is that of all tasks without any."""
    stack_labels: Mapping[str, str]
    labels: Mapping[str, str]
    networks: set[str] = field(default_factory=set)
    """Ids of those that its tasks are on, or were."""
    members: dict[str, Member] = field(default_factory=dict)
    """By task id."""

    def addresses(self) -> Iterator[str]:
        return (address for member in self.members.values() for address in member.addresses)


class Groups:
    """Every task that `is_guardable`, in its group. Iterates over groups."""

    def __init__(self) -> None:
        self._groups: dict[Key, Group] = {}
        self._of_task: dict[str, Key] = {}

    def __iter__(self) -> Iterator[Group]:
        return iter(self._groups.values())

    def join(self, task: Task, stack: Stack | None) -> Group:
        """Take a task in; return its group."""
        stack_id, labels = "" if stack is None else stack.id, labels_of(task.spec)
        key = stack_id, frozenset(labels.items())
        if key not in self._groups:
            self._groups[key] = Group(stack_id, stack_labels(stack), dict(labels))
        group = self._groups[key]
        group.networks.update(held.network_id for held in task.addresses)
        group.members[task.id] = Member(
            tuple(held.address.partition("/")[0] for held in task.addresses),
            tuple((port.name, port.protocol, port.target) for port in task.ports if port.name),
        )
        self._of_task[task.id] = key
        return group

    def leave(self, task_id: str) -> Group | None:
        """Forget a task; return the group that it was in, if any."""
        key = self._of_task.pop(task_id, None)
        if key is None:
            return None
        group = self._groups[key]
        del group.members[task_id]
        if not group.members:
            del self._groups[key]
        return group


def is_guardable(task: Task) -> bool:
    """Say whether a policy may be about a task: it has addresses, and somebody may be there."""
    return bool(task.addresses) and is_live(task)


def stack_labels(stack: Stack | None) -> Mapping[str, str]:
    """Return what a stack is selected by."""
    return {} if stack is None else {STACK_NAME: stack.name, **stack.labels}


EVERYWHERE = "0.0.0.0/0"
PORT_MAX = 65535


def is_about(policy: NetworkPolicy, group: Group) -> bool:
    """Say whether a policy guards these tasks."""
    return group.stack_id == policy.stack_id and selects(policy.spec.tasks, group.labels)


def looks_at(policy: NetworkPolicy, group: Group) -> bool:
    """Say whether the guard of a policy may be another one when tasks join or leave a group."""
    spec = policy.spec
    return (
        is_about(policy, group)
        or any(_is_peer(rule, policy.stack_id, group) for rule in (*spec.ingress, *spec.egress))
        or any(map(_asks_everybody, spec.egress))
    )


def guard_of(policy: NetworkPolicy, groups: Groups) -> Guard:
    """Return what a policy means now."""
    spec = policy.spec
    own = [group for group in groups if is_about(policy, group)]

    def openings(rules: Iterable[PolicyRule], *, named_by_peers: bool) -> Iterator[Opening]:
        for rule in rules:
            peers = [group for group in groups if _is_peer(rule, policy.stack_id, group)]
            named_by = own
            if named_by_peers:
                named_by = list(groups) if _asks_everybody(rule) else peers
            subnets = _subnets(rule.peers, peers)
            ports = list(_ports(rule.ports, named_by))
            if subnets and (ports or not rule.ports):
                yield Opening(subnets=subnets, ports=ports)

    return Guard(
        id=policy.id,
        addresses=sorted({address for group in own for address in group.addresses()}),
        limits_ingress=spec.limits_ingress,
        limits_egress=spec.limits_egress,
        ingress=openings(spec.ingress, named_by_peers=False),
        egress=openings(spec.egress, named_by_peers=True),
    )


def limited(policies: Iterable[NetworkPolicy], services: Iterable[Service]) -> Iterator[str]:
    """Yield the ids of services whose tasks do not take what anybody sends."""
    shut = [policy for policy in policies if policy.spec.limits_ingress]
    for service in services if shut else ():
        group = Group(service.stack_id, {}, labels_of(service.spec.task))
        if any(is_about(policy, group) for policy in shut):
            yield service.id


def _is_peer(rule: PolicyRule, stack_id: str, group: Group) -> bool:
    """Say whether a rule names these tasks: of the policy's own stack, unless it names others."""
    return any(
        (
            selects(peer.stacks, group.stack_labels)
            if peer.HasField("stacks")
            else group.stack_id == stack_id
        )
        and selects(peer.tasks, group.labels)
        for peer in rule.peers
        if not peer.subnet
    )


def _asks_everybody(rule: PolicyRule) -> bool:
    """Say whether a rule to whomever it be needs to know what number each calls a port."""
    return not rule.peers and any(port.name for port in rule.ports)


def _subnets(peers: Iterable[PolicyPeer], groups: Iterable[Group]) -> list[str]:
    """Return disjoint CIDRs, in order."""
    if not peers:
        return [EVERYWHERE]
    found = list(_blocks(address for group in groups for address in group.addresses()))
    for peer in peers:
        if peer.subnet:
            found += _without(peer.subnet, getattr(peer, "except"))
    return [str(one) for one in ipaddress.collapse_addresses(found)]


def _blocks(addresses: Iterable[str]) -> Iterator[ipaddress.IPv4Network]:
    """Yield subnets that have exactly these addresses: few, as tasks get neighbouring ones."""
    numbers = sorted({int(ipaddress.IPv4Address(address)) for address in addresses})
    for _, run in itertools.groupby(enumerate(numbers), lambda one: one[1] - one[0]):
        whole = [number for _, number in run]
        first, last = (ipaddress.IPv4Address(number) for number in (whole[0], whole[-1]))
        yield from ipaddress.summarize_address_range(first, last)


def _without(subnet: str, exceptions: Iterable[str]) -> list[ipaddress.IPv4Network]:
    left = [ipaddress.IPv4Network(subnet, strict=False)]
    for text in exceptions:
        hole = ipaddress.IPv4Network(text, strict=False)
        pieces = (
            one.address_exclude(hole) if hole.subnet_of(one) else [one]
            for one in left
            if not one.subnet_of(hole)
        )
        left = [piece for some in pieces for piece in some]
    return left


def _ports(ports: Iterable[PolicyPort], named_by: Iterable[Group]) -> Iterator[OpenPort]:
    for port in ports:
        if port.name:
            for number in sorted(_called(port.name, port.protocol, named_by)):
                yield OpenPort(protocol=port.protocol, first=number, last=number)
        else:
            last = port.last_port or port.port or PORT_MAX
            yield OpenPort(protocol=port.protocol, first=port.port, last=last)


def _called(name: str, protocol: Protocol.ValueType, groups: Iterable[Group]) -> set[int]:
    return {
        number
        for group in groups
        for member in group.members.values()
        for port_name, port_protocol, number in member.ports
        if (port_name, port_protocol) == (name, protocol)
    }
