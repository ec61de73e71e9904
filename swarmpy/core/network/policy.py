"""Compiles a network policy to addresses: the tasks it applies to, and the traffic it allows.

Nodes receive compiled policies (`Guard`) and know nothing about labels. A policy applies to a task
as soon as the task has addresses, which is before it starts.

Tasks are indexed in groups that no policy can distinguish. There is roughly one group per service,
so the number of selector matches does not depend on the number of tasks.
"""

import ipaddress
import itertools
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from swarmpy.core.model.labels import labels_of, selects, task_labels
from swarmpy.core.model.task import is_live
from swarmpy.pb.dispatcher_pb2 import Guard, Opening, OpenPort
from swarmpy.pb.objects_pb2 import NetworkPolicy, Service, Stack, Task
from swarmpy.pb.specs_pb2 import PolicyPeer, PolicyPort, PolicyRule
from swarmpy.pb.types_pb2 import PROTOCOL_TCP, Protocol

STACK_NAME = "kubernetes.io/metadata.name"
"""The label that every stack has, like every Kubernetes namespace."""

type Key = tuple[str, frozenset[tuple[str, str]]]
"""Stack id and task labels."""


class PolicyTask(NamedTuple):
    """The fields of a task that network policies use."""

    addresses: tuple[str, ...]
    """On all networks."""
    ports: tuple[tuple[str, Protocol.ValueType, int], ...]
    """Name, protocol and number of each named port."""


@dataclass(frozen=True, slots=True, eq=False)
class LabelGroup:
    """Tasks of one stack that have the same labels."""

    stack_id: str
    """Empty for tasks that belong to no stack."""
    stack_labels: Mapping[str, str]
    labels: Mapping[str, str]
    networks: set[str] = field(default_factory=set)
    """Ids of the networks that its tasks are or were attached to."""
    members: dict[str, PolicyTask] = field(default_factory=dict)
    """By task id."""

    def addresses(self) -> Iterator[str]:
        return (address for member in self.members.values() for address in member.addresses)


class PolicyIndex:
    """An index of all tasks that network policies can apply to. Iterates over groups."""

    def __init__(self) -> None:
        self._groups: dict[Key, LabelGroup] = {}
        self._of_task: dict[str, Key] = {}

    def __iter__(self) -> Iterator[LabelGroup]:
        return iter(self._groups.values())

    def add(self, task: Task, stack: Stack | None) -> LabelGroup:
        """Add a task and return its group."""
        stack_id, labels = "" if stack is None else stack.id, task_labels(task)
        key = stack_id, frozenset(labels.items())
        if key not in self._groups:
            self._groups[key] = LabelGroup(stack_id, stack_labels(stack), dict(labels))
        group = self._groups[key]
        group.networks.update(address.network_id for address in task.addresses)
        group.members[task.id] = PolicyTask(
            tuple(address.address.partition("/")[0] for address in task.addresses),
            tuple((port.name, port.protocol, port.target) for port in task.ports if port.name),
        )
        self._of_task[task.id] = key
        return group

    def remove(self, task_id: str) -> LabelGroup | None:
        """Remove a task and return the group it was in, if any."""
        key = self._of_task.pop(task_id, None)
        if key is None:
            return None
        group = self._groups[key]
        del group.members[task_id]
        if not group.members:
            del self._groups[key]
        return group


def is_policy_subject(task: Task) -> bool:
    """Return whether a policy can apply to a task: it has addresses and is live."""
    return bool(task.addresses) and is_live(task)


def stack_labels(stack: Stack | None) -> Mapping[str, str]:
    """Return the labels by which a stack is selected."""
    return {} if stack is None else {STACK_NAME: stack.name, **stack.labels}


ANY_ADDRESS = "0.0.0.0/0"
PORT_MAX = 65535


def applies_to(policy: NetworkPolicy, group: LabelGroup) -> bool:
    """Return whether a policy applies to the tasks in a group."""
    return group.stack_id == policy.stack_id and selects(policy.spec.tasks, group.labels)


def depends_on(policy: NetworkPolicy, group: LabelGroup) -> bool:
    """Return whether the compiled policy can change when tasks join or leave a group."""
    spec = policy.spec
    return (
        applies_to(policy, group)
        or any(_is_peer(rule, policy.stack_id, group) for rule in (*spec.ingress, *spec.egress))
        or any(map(_needs_all_named_ports, spec.egress))
    )


def compile_policy(policy: NetworkPolicy, groups: PolicyIndex) -> Guard:
    """Compile a policy against the current tasks."""
    spec = policy.spec
    own = [group for group in groups if applies_to(policy, group)]

    def openings(rules: Iterable[PolicyRule], *, named_by_peers: bool) -> Iterator[Opening]:
        for rule in rules:
            peers = [group for group in groups if _is_peer(rule, policy.stack_id, group)]
            named_by = own
            if named_by_peers:
                named_by = list(groups) if _needs_all_named_ports(rule) else peers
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


def restricted_services(
    policies: Iterable[NetworkPolicy], services: Iterable[Service]
) -> Iterator[str]:
    """Yield the ids of services whose ingress is restricted by a policy."""
    restricting = [policy for policy in policies if policy.spec.limits_ingress]
    for service in services if restricting else ():
        if is_selected(restricting, service):
            yield service.id


def is_selected(policies: Iterable[NetworkPolicy], service: Service) -> bool:
    """Return whether one of these policies applies to a service's new tasks."""
    group = LabelGroup(service.stack_id, {}, labels_of(service.spec.task))
    return any(applies_to(policy, group) for policy in policies)


def admits_address(policy: NetworkPolicy, address: str, service: Service, port: int | str) -> bool:
    """Return whether a host may connect to a TCP port, by number or name. "" means every host."""
    named = {one.name: one.target for one in service.spec.endpoint.ports if one.name}
    number = named.get(port, 0) if isinstance(port, str) else port
    try:
        host = ipaddress.IPv4Network(address)
    except ValueError:
        host = ipaddress.IPv4Network(ANY_ADDRESS)

    def has_port(one: PolicyPort) -> bool:
        if one.name:
            return one.name == port or named.get(one.name) == number
        return one.port <= number <= (one.last_port or one.port or PORT_MAX)

    return any(
        host.subnet_of(ipaddress.IPv4Network(subnet))
        for rule in policy.spec.ingress
        if not rule.ports or any(x.protocol == PROTOCOL_TCP and has_port(x) for x in rule.ports)
        for subnet in _subnets(rule.peers, ())
    )


def _is_peer(rule: PolicyRule, stack_id: str, group: LabelGroup) -> bool:
    """Return whether a rule selects a group as a peer. By default only in the policy's stack."""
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


def _needs_all_named_ports(rule: PolicyRule) -> bool:
    """Return whether a rule has named ports but no peers, and so depends on every task's ports."""
    return not rule.peers and any(port.name for port in rule.ports)


def _subnets(peers: Iterable[PolicyPeer], groups: Iterable[LabelGroup]) -> list[str]:
    """Return disjoint CIDRs, in order."""
    if not peers:
        return [ANY_ADDRESS]
    found = list(_blocks(address for group in groups for address in group.addresses()))
    for peer in peers:
        if peer.subnet:
            found += _without(peer.subnet, getattr(peer, "except"))
    return [str(subnet) for subnet in ipaddress.collapse_addresses(found)]


def _blocks(addresses: Iterable[str]) -> Iterator[ipaddress.IPv4Network]:
    """Yield subnets that cover exactly these addresses.

    There are few, because tasks get consecutive addresses.
    """
    numbers = sorted({int(ipaddress.IPv4Address(address)) for address in addresses})
    for _, run in itertools.groupby(enumerate(numbers), lambda pair: pair[1] - pair[0]):
        consecutive = [number for _, number in run]
        first, last = (
            ipaddress.IPv4Address(number) for number in (consecutive[0], consecutive[-1])
        )
        yield from ipaddress.summarize_address_range(first, last)


def _without(subnet: str, exceptions: Iterable[str]) -> list[ipaddress.IPv4Network]:
    remaining = [ipaddress.IPv4Network(subnet, strict=False)]
    for text in exceptions:
        hole = ipaddress.IPv4Network(text, strict=False)
        pieces = (
            block.address_exclude(hole) if hole.subnet_of(block) else [block]
            for block in remaining
            if not block.subnet_of(hole)
        )
        remaining = [piece for parts in pieces for piece in parts]
    return remaining


def _ports(ports: Iterable[PolicyPort], named_by: Iterable[LabelGroup]) -> Iterator[OpenPort]:
    for port in ports:
        if port.name:
            for number in sorted(_named_port_numbers(port.name, port.protocol, named_by)):
                yield OpenPort(protocol=port.protocol, first=number, last=number)
        else:
            last = port.last_port or port.port or PORT_MAX
            yield OpenPort(protocol=port.protocol, first=port.port, last=last)


def _named_port_numbers(
    name: str, protocol: Protocol.ValueType, groups: Iterable[LabelGroup]
) -> set[int]:
    return {
        number
        for group in groups
        for member in group.members.values()
        for port_name, port_protocol, number in member.ports
        if (port_name, port_protocol) == (name, protocol)
    }
