"""Safety invariants that a simulated swarm must satisfy at all times, under any fault.

They are checked on every manager after each applied entry. A violation is recorded in the trace
instead of being raised inside the code under test; the simulation then stops the run.
"""

import hashlib
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping

from swarmpy.core.container.devices import ALL
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.requests import reservations_of
from swarmpy.core.model.task import has_node, is_terminated
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_BIND,
    MOUNT_TYPE_VOLUME,
    UPDATE_ORDER_START_FIRST,
    TaskState,
)
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import Commit
from tests.support.simulator.story import Story
from tests.support.simulator.swarm.one_at_a_time import away_from_volumes, twice_by_name
from tests.support.simulator.swarm.ticks import Ticks

RunningOn = Callable[[], Mapping[str, frozenset[str]]]
"""Returns node id -> ids of the tasks that are actually running on that node."""
COMPARED_EVERY = 5
"""Entries between comparisons of manager state. A divergence persists, so it is found later."""


class Invariants:
    """Checks the invariants of one swarm."""

    def __init__(self, story: Story, running_on: RunningOn) -> None:
        self._story = story
        self._running_on = running_on
        self._leader_of_term: dict[int, str] = {}
        self._entries: dict[int, str] = {}
        self._states: dict[int, str] = {}
        self._ticks = Ticks()
        self._checked_index = 0
        self._start_first: set[str] = set()
        """Ids of the services for which the user has ever chosen start-first."""
        self.acknowledged_index = 0
        self.observers: list[Callable[[Commit], None]] = []
        """Each is called once for every commit, when the first manager applies it."""

    @property
    def applied_index(self) -> int:
        """The index of the latest transaction that any manager has applied."""
        return self._checked_index

    def led(self, node_id: str, term: int) -> None:
        """Record that a manager is the leader in a term."""
        other = self._leader_of_term.setdefault(term, node_id)
        if other != node_id:
            self._story.blame(f"{other} and {node_id} were both leader in term {term}")

    def acknowledged(self, node_id: str, index: int, entry: bytes) -> None:
        """Record an acknowledged write, which must never be lost."""
        self.acknowledged_index = max(self.acknowledged_index, index)
        if self._entries.get(index) != _digest(entry):
            self._story.blame(f"{node_id} acknowledged a write that is not entry {index}")

    def starting(self, node_id: str, task: Task, running: Iterable[Task]) -> None:
        """Check a container start against the tasks that run on the node: a slot's data has one
        writer, unless the user chose start-first.
        """
        for other in running:
            same_slot = (other.service_name, other.slot) == (task.service_name, task.slot)
            allowed = other.service_id == task.service_id and task.service_id in self._start_first
            shared = _data_sources(task) & _data_sources(other)
            if other.id != task.id and same_slot and shared and not allowed:
                self._story.blame(
                    f"task {task.id} started on {node_id} while task {other.id} of the same slot "
                    f"of {task.service_name} still used {min(shared)}"
                )

    def watched(self, node_id: str, store: Store) -> WatchedStore:
        """Wrap `store` in a state machine that checks the invariants after every entry."""
        store.observers.append(lambda commit: self._check_commit(node_id, store.view, commit))
        return WatchedStore(node_id, store, self)

    def applied(self, node_id: str, store: Store, index: int, entry: bytes) -> None:
        """Check an applied entry, and periodically the resulting state, against other managers."""
        digest = _digest(entry)
        if self._entries.setdefault(index, digest) != digest:
            self._story.blame(f"{node_id} applied a different entry at index {index}")
        if index % COMPARED_EVERY == 0:
            self.holds(node_id, store, index)

    def holds(self, node_id: str, store: Store, index: int) -> None:
        """Check that a manager's state at an index equals that of the other managers."""
        digest = _digest(*store.as_bytes())
        self._story.tell("applied", node=node_id, index=index, state=digest)
        if self._states.setdefault(index, digest) != digest:
            self._story.blame(f"{node_id} has divergent state at index {index}")

    def _check_commit(self, node_id: str, view: View, commit: Commit) -> None:
        """Check the state after a commit.

        Only the first manager to reach an index is checked. The others will have identical state,
        and the containers will have changed by the time they apply it.
        """
        if commit.index <= self._checked_index:
            return
        self._checked_index = commit.index
        for observe in self.observers:
            observe(commit)
        self._check_state(node_id, view, commit)

    def _check_state(self, node_id: str, view: View, commit: Commit) -> None:
        for change in commit.changes:
            for violation in self._ticks.twice(change):
                self._story.blame(f"{violation} (index {commit.index})")
            if isinstance(change.new, Service) and _starts_first(change.new):
                self._start_first.add(change.id)
            if change.table == "tasks" and change.old is not None and change.new is not None:
                for violation in what_went_back(change.old, change.new):
                    self._story.blame(f"task {change.id} {violation} (index {commit.index})")
        for violation in overfull(view):
            self._story.blame(f"{violation} (index {commit.index})")
        running_on = self._running_on()
        for violation in (*twice_by_name(view, running_on), *away_from_volumes(view)):
            self._story.blame(f"{violation} (seen by {node_id} at index {commit.index})")
        for violation in misplaced(view, running_on):
            self._story.blame(f"{violation} (seen by {node_id} at index {commit.index})")


class WatchedStore:
    """Implements `interfaces.StateMachine` by wrapping a store with invariant checks."""

    def __init__(self, node_id: str, store: Store, invariants: Invariants) -> None:
        self._node_id = node_id
        self._store = store
        self._invariants = invariants

    def apply(self, index: int, entry: bytes) -> None:
        self._store.apply(index, entry)
        self._invariants.applied(self._node_id, self._store, index, entry)

    async def snapshot(self) -> Iterator[bytes]:
        return self._store.as_bytes()

    def as_bytes(self) -> Iterator[bytes]:
        return self._store.as_bytes()

    def restore(self, pieces: Iterable[bytes]) -> None:
        self._store.restore(pieces)
        self._invariants.holds(self._node_id, self._store, self._store.index)

    def proposing(self, propose: Callable[[bytes], Awaitable[int]]) -> _Propose:
        """Wrap `propose` so that each acknowledgement is checked."""

        async def checked_propose(entry: bytes) -> int:
            index = await propose(entry)
            self._invariants.acknowledged(self._node_id, index, entry)
            return index

        return checked_propose


_Propose = Callable[[bytes], Awaitable[int]]


def what_went_back(old: Task, new: Task) -> list[str]:
    """Return the illegal transitions between two versions of a task."""
    violations = []
    if new.status.state < old.status.state:
        violations.append(
            f"was {_state_name(old.status.state)} and became {_state_name(new.status.state)}"
        )
    if new.desired_state < old.desired_state:
        before, after = _state_name(old.desired_state), _state_name(new.desired_state)
        violations.append(f"changed its desired state from {before} back to {after}")
    if old.node_id and new.node_id != old.node_id:
        violations.append(f"moved from {old.node_id} to {new.node_id}")
    return violations


def overfull(view: View) -> list[str]:
    """Return a violation for each node whose reservations exceed its resources."""
    cpus: defaultdict[str, int] = defaultdict(int)
    memory: defaultdict[str, int] = defaultdict(int)
    generic: defaultdict[tuple[str, str], int] = defaultdict(int)
    for task in view.tasks:
        if has_node(task) and not is_terminated(task):
            reserved = reservations_of(task.spec)
            for kind, count in reserved.generic.items():
                generic[task.node_id, kind] += count
            cpus[task.node_id] += reserved.nano_cpus
            memory[task.node_id] += reserved.memory_bytes
    return [
        f"node {node.id} is overcommitted"
        for node in view.nodes
        if cpus[node.id] > node.description.resources.nano_cpus
        or memory[node.id] > node.description.resources.memory_bytes
        or any(
            count > (capacity := node.description.resources.generic.get(kind, 0))
            and not (capacity and count == ALL)
            for (node_id, kind), count in generic.items()
            if node_id == node.id
        )
    ]


def misplaced(view: View, running_on: Mapping[str, frozenset[str]]) -> list[str]:
    """Return a violation for each task that runs on a node it is not assigned to."""
    return [
        f"task {task_id} of node {task.node_id or '(unassigned)'} runs on {node_id}"
        for node_id, task_ids in running_on.items()
        for task_id in sorted(task_ids)
        if (task := view.tasks.find(task_id)) is not None and task.node_id != node_id
    ]


def _starts_first(service: Service) -> bool:
    return any(
        config.order == UPDATE_ORDER_START_FIRST or config.max_surge.count or config.max_surge.ratio
        for config in (service.spec.update, service.spec.rollback)
    )


def _data_sources(task: Task) -> set[str]:
    """Return a task's volumes and host paths, independently of the code that is being checked."""
    mounts = (mount for container in all_containers(task.spec) for mount in container.mounts)
    return {one.source for one in mounts if one.type in {MOUNT_TYPE_VOLUME, MOUNT_TYPE_BIND}} - {""}


def _state_name(state: TaskState.ValueType) -> str:
    return TaskState.Name(state).removeprefix("TASK_STATE_")


def _digest(*pieces: bytes) -> str:
    digest = hashlib.sha256()
    for piece in pieces:
        digest.update(piece)
    return digest.hexdigest()[:12]
