"""The tasks that network policies may be about, in groups that no policy can tell apart.

There are as many groups as services, more or less: so a policy is held against few of them,
however many tasks there are.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias

from swarmpy.core.model.labels import labels_of
from swarmpy.core.model.task import is_live
from swarmpy.pb.objects_pb2 import Stack, Task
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
