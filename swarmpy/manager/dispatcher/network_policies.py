"""Compiles network policies to addresses, and caches the result for all sessions."""

from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple

from swarmpy.core.network.policy import (
    LabelGroup,
    PolicyIndex,
    applies_to,
    compile_policy,
    depends_on,
    is_policy_subject,
    stack_labels,
)
from swarmpy.pb.dispatcher_pb2 import Guard
from swarmpy.pb.objects_pb2 import Task
from swarmpy.store.view import View
from swarmpy.store.watch import Commit, RowChange, changes_of


class CompiledPolicy(NamedTuple):
    """A compiled policy, with the addresses and networks of the tasks that it selects."""

    guard: Guard
    addresses: frozenset[str]
    networks: frozenset[str]


EMPTY_POLICY: Final = CompiledPolicy(Guard(), frozenset(), frozenset())


class NetworkPolicyCache:
    """Recomputes only the policies that match added, removed or relabeled tasks.

    An unchanged policy stays the same object, and a swarm without policies does no work.
    """

    def __init__(self) -> None:
        self._compiled: dict[str, CompiledPolicy] = {}
        """By policy id."""
        self._groups: PolicyIndex | None = None
        """None while there are no policies."""

    def selecting(self, addresses: Collection[str]) -> Iterator[Guard]:
        """Yield the policies that select a task with one of these addresses."""
        return (
            policy.guard
            for policy in self._compiled.values()
            if not policy.addresses.isdisjoint(addresses)
        )

    def update(self, view: View, commits: Iterable[Commit]) -> set[str]:
        """Update the cache from commits, and return the networks on which a policy changed."""
        changes = changes_of(commits, "tasks", "stacks", "network_policies")
        if not len(view.network_policies):
            self._groups, changed_ids = None, set(self._compiled)
        elif (
            self._groups is None
            or any(commit.resync for commit in commits)
            or any(map(_stack_labels_changed, changes))
        ):
            self._groups = _all_groups(view)
            changed_ids = {*self._compiled, *(policy.id for policy in view.network_policies)}
        else:
            groups = _update_groups(view, self._groups, changes)
            changed_ids = {change.id for change in changes if change.table == "network_policies"}
            changed_ids.update(
                policy.id
                for policy in view.network_policies
                if any(depends_on(policy, group) for group in groups)
            )
        return {network for policy_id in changed_ids for network in self._refresh(view, policy_id)}

    def _refresh(self, view: View, policy_id: str) -> frozenset[str]:
        """Recompile one policy, and return the networks that a change in it affects."""
        before, policy = (
            self._compiled.pop(policy_id, EMPTY_POLICY),
            view.network_policies.find(policy_id),
        )
        if policy is None or self._groups is None:
            return before.networks
        guard = compile_policy(policy, self._groups)
        if guard == before.guard:
            self._compiled[policy_id] = before
            return frozenset()
        networks = (group.networks for group in self._groups if applies_to(policy, group))
        after = CompiledPolicy(guard, frozenset(guard.addresses), frozenset().union(*networks))
        self._compiled[policy_id] = after
        return before.networks | after.networks


def _all_groups(view: View) -> PolicyIndex:
    groups = PolicyIndex()
    for task in filter(is_policy_subject, view.tasks):
        _join(view, groups, task)
    return groups


def _update_groups(
    view: View, groups: PolicyIndex, changes: Iterable[RowChange]
) -> set[LabelGroup]:
    """Add tasks to their groups or remove them, and return the groups that changed."""
    changed: set[LabelGroup | None] = set()
    for change in changes:
        if change.table == "tasks" and _changes_group(change.old, change.new):
            changed.add(groups.remove(change.id))
            if _is_member(change.new):
                changed.add(_join(view, groups, change.new))
    return {group for group in changed if group is not None}


def _join(view: View, groups: PolicyIndex, task: Task) -> LabelGroup:
    service = view.services.find(task.service_id)
    return groups.add(task, view.stacks.find(service.stack_id) if service is not None else None)


def _changes_group(old: Task | None, new: Task | None) -> bool:
    if old is None or new is None or not (_is_member(old) and _is_member(new)):
        return _is_member(old) != _is_member(new)
    return old.metadata.labels != new.metadata.labels


def _is_member(task: Task | None) -> bool:
    return task is not None and is_policy_subject(task)


def _stack_labels_changed(change: RowChange) -> bool:
    """Return whether an existing stack's labels changed, or it was deleted."""
    if change.table != "stacks" or change.old is None:
        return False
    return stack_labels(change.old) != stack_labels(change.new)
