"""Compiles network policies to addresses, and caches the result for all sessions."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple

from swarmpy.core.network.policy import (
    Group,
    Groups,
    guard_of,
    is_about,
    is_guardable,
    looks_at,
    stack_labels,
)
from swarmpy.pb.dispatcher_pb2 import Guard
from swarmpy.pb.objects_pb2 import Task
from swarmpy.store.view import View
from swarmpy.store.watch import Commit, RowChange, changes_of


class Told(NamedTuple):
    """A compiled policy, with the addresses and networks of the tasks that it selects."""

    guard: Guard
    addresses: frozenset[str]
    networks: frozenset[str]


NOBODY: Final = Told(Guard(), frozenset(), frozenset())


class Guards:
    """Recomputes only the policies that match added or removed tasks.

    An unchanged policy stays the same object, and a swarm without policies does no work.
    """

    def __init__(self) -> None:
        self._told: dict[str, Told] = {}
        """By policy id."""
        self._groups: Groups | None = None
        """None while there are no policies."""

    def about(self, addresses: Collection[str]) -> Iterator[Guard]:
        """Yield the policies that select a task with one of these addresses."""
        return (one.guard for one in self._told.values() if not one.addresses.isdisjoint(addresses))

    def follow(self, view: View, commits: Iterable[Commit]) -> set[str]:
        """Update the cache from commits, and return the networks on which a policy changed."""
        changes = changes_of(commits, "tasks", "stacks", "network_policies")
        if not len(view.network_policies):
            self._groups, touched = None, set(self._told)
        elif (
            self._groups is None
            or any(commit.resync for commit in commits)
            or any(map(_renames_stack, changes))
        ):
            self._groups = _all_groups(view)
            touched = {*self._told, *(policy.id for policy in view.network_policies)}
        else:
            groups = _moved(view, self._groups, changes)
            touched = {change.id for change in changes if change.table == "network_policies"}
            touched.update(
                policy.id
                for policy in view.network_policies
                if any(looks_at(policy, group) for group in groups)
            )
        return {network for one in touched for network in self._refresh(view, one)}

    def _refresh(self, view: View, policy_id: str) -> frozenset[str]:
        """Recompile one policy, and return the networks that a change in it affects."""
        before, policy = self._told.pop(policy_id, NOBODY), view.network_policies.find(policy_id)
        if policy is None or self._groups is None:
            return before.networks
        guard = guard_of(policy, self._groups)
        if guard == before.guard:
            self._told[policy_id] = before
            return frozenset()
        networks = (group.networks for group in self._groups if is_about(policy, group))
        after = Told(guard, frozenset(guard.addresses), frozenset().union(*networks))
        self._told[policy_id] = after
        return before.networks | after.networks


def _all_groups(view: View) -> Groups:
    groups = Groups()
    for task in filter(is_guardable, view.tasks):
        _join(view, groups, task)
    return groups


def _moved(view: View, groups: Groups, changes: Iterable[RowChange]) -> set[Group]:
    """Add tasks to their groups or remove them, and return the groups that changed."""
    moved: set[Group | None] = set()
    for change in changes:
        if change.table == "tasks" and _is_there(change.old) != _is_there(change.new):
            moved.add(groups.leave(change.id))
            if _is_there(change.new):
                moved.add(_join(view, groups, change.new))
    return {group for group in moved if group is not None}


def _join(view: View, groups: Groups, task: Task) -> Group:
    service = view.services.find(task.service_id)
    return groups.join(task, view.stacks.find(service.stack_id) if service is not None else None)


def _is_there(task: Task | None) -> bool:
    return task is not None and is_guardable(task)


def _renames_stack(change: RowChange) -> bool:
    """Return whether an existing stack's labels changed, or it was deleted."""
    if change.table != "stacks" or change.old is None:
        return False
    return stack_labels(change.old) != stack_labels(change.new)
