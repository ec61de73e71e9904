from collections.abc import Iterable, Sequence
from typing import Any
from zlib import crc32

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from swarmpy.core.model.actions import MAX_ACTIONS_PER_DECISION, AssignTask
from swarmpy.core.scheduler.cache import MAX_ABSENT_NODES, SchedulerCache
from swarmpy.core.scheduler.context import EMPTY_CONTEXT, SchedulingContext
from swarmpy.core.scheduler.node_info import FAILURE_WINDOW_MS, NodeInfo, build_node_infos
from swarmpy.core.scheduler.place import is_pending, place
from swarmpy.pb.objects_pb2 import Node, Task
from swarmpy.pb.specs_pb2 import Placement
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    NODE_STATE_READY,
    TASK_STATE_ASSIGNED,
    TASK_STATE_FAILED,
    TASK_STATE_PENDING,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TaskAffinity,
)
from tests.core.scheduler.placement_builders import node, service, task
from tests.support.examples import examples

NODES = ("a", "b", "c")
STATES = (TASK_STATE_ASSIGNED, TASK_STATE_RUNNING, TASK_STATE_FAILED, TASK_STATE_SHUTDOWN)
CONTEXT = SchedulingContext(services={name: service(name) for name in ("web", "db")})


def decided(cache: SchedulerCache, now_ms: int = 0) -> list[Any]:
    return list(cache.decide(lambda: CONTEXT, now_ms).actions)


def changed(row: Task, **fields: Any) -> Task:
    copy = Task()
    copy.CopyFrom(row)
    for name, value in fields.items():
        if name == "state":
            copy.status.state = value
        else:
            setattr(copy, name, value)
    return copy


def assigned(row: Task, node_id: str) -> Task:
    return changed(row, state=TASK_STATE_ASSIGNED, node_id=node_id)


def sums(on: NodeInfo) -> dict[str, Any]:
    return {name: getattr(on, name) for name in NodeInfo.__slots__}


def as_sums(tallies: dict[str, NodeInfo]) -> dict[str, dict[str, Any]]:
    return {node_id: sums(on) for node_id, on in tallies.items()}


class CachedState:
    """Stored nodes and tasks, with a scheduler cache that receives their changes."""

    def __init__(self, nodes: Iterable[Node], tasks: Iterable[Task] = ()) -> None:
        self.nodes = {row.id: row for row in nodes}
        self.tasks = {row.id: row for row in tasks}
        self.cache = self.new_cache()

    def new_cache(self, now_ms: int = 0) -> SchedulerCache:
        return SchedulerCache(self.nodes.values(), self.tasks.values(), now_ms)

    def put(self, row: Task) -> None:
        self.cache.apply_task_change(self.tasks.get(row.id), row)
        self.tasks[row.id] = row

    def drop(self, task_id: str) -> None:
        self.cache.apply_task_change(self.tasks.pop(task_id), None)

    def put_node(self, row: Node) -> None:
        self.cache.apply_node_change(self.nodes[row.id], row)
        self.nodes[row.id] = row

    def commit(self, actions: Sequence[Any]) -> None:
        for action in actions:
            if isinstance(action, AssignTask):
                self.put(assigned(self.tasks[action.task_id], action.node_id))
            else:
                self.put(changed(self.tasks[action.task_id], pending_reason=action.reason))


def waiting(count: int, **fields: Any) -> list[Task]:
    return [task(f"t{n}", slot=n + 1, **fields) for n in range(count)]


# --- a decision that takes several transactions


def test_a_decision_continues_in_the_next_transaction() -> None:
    rows = CachedState([node("a"), node("b")], waiting(2 * MAX_ACTIONS_PER_DECISION + 1))
    sizes = []
    while actions := decided(rows.cache):
        sizes.append(len(actions))
        rows.commit(actions)
    assert sizes == [MAX_ACTIONS_PER_DECISION, MAX_ACTIONS_PER_DECISION, 1]
    tallies = rows.cache.node_infos
    assert sorted(on.tasks for on in tallies.values()) == [
        MAX_ACTIONS_PER_DECISION,
        MAX_ACTIONS_PER_DECISION + 1,
    ]


def test_tasks_that_arrive_during_a_decision_are_placed_after_it() -> None:
    rows = CachedState([node("a")], waiting(MAX_ACTIONS_PER_DECISION))
    rows.commit(decided(rows.cache))
    rows.put(task("late"))
    decision = rows.cache.decide(lambda: EMPTY_CONTEXT, 0)
    assert (decision.actions, decision.requeue_at_ms) == ((), 0)
    assert decided(rows.cache) == [AssignTask("late", "a")]


def test_a_decision_restarts_when_a_node_changes() -> None:
    rows = CachedState([node("a"), node("b")], waiting(MAX_ACTIONS_PER_DECISION + 10))
    rows.commit(decided(rows.cache))
    away = node("b")
    away.status.state = NODE_STATE_DOWN
    rows.put_node(away)
    assert {action.node_id for action in decided(rows.cache)} == {"a"}


def test_a_stopped_task_is_dropped_from_an_unfinished_decision() -> None:
    rows = CachedState([node("a")], waiting(MAX_ACTIONS_PER_DECISION + 2))
    rows.commit(decided(rows.cache))
    rows.put(changed(rows.tasks[f"t{MAX_ACTIONS_PER_DECISION}"], desired_state=TASK_STATE_SHUTDOWN))
    assert decided(rows.cache) == [AssignTask(f"t{MAX_ACTIONS_PER_DECISION + 1}", "a")]


def test_a_node_is_reserved_while_its_nominated_task_is_pending() -> None:
    rows = CachedState([node("a", cpus=4)], [task("first", cpus=1)])
    rows.commit(decided(rows.cache))
    nominated = task("nominated", service="db", cpus=4)
    nominated.spec.priority, nominated.nominated_node_id = 1, "a"
    rows.put(nominated)
    rows.put(task("second", cpus=1))
    assert not [one for one in decided(rows.cache) if isinstance(one, AssignTask)]
    rows.drop("nominated")
    assert decided(rows.cache) == [AssignTask("second", "a")]


# --- assumed placements


def test_the_placements_of_a_dropped_transaction_are_made_again() -> None:
    rows = CachedState([node("a", cpus=2)], waiting(3, cpus=1))
    first = decided(rows.cache)
    again = decided(rows.cache)
    assert again == first
    rows.commit(again)
    assert as_sums(rows.cache.node_infos) == as_sums(rows.new_cache().node_infos)


def test_capacity_assumed_for_a_deleted_task_is_released() -> None:
    rows = CachedState([node("a", cpus=1)], waiting(2, cpus=1))
    assert AssignTask("t0", "a") in decided(rows.cache)
    rows.drop("t0")
    assert decided(rows.cache) == [AssignTask("t1", "a")]


# --- unschedulable tasks


def test_a_pending_reason_of_a_dropped_transaction_is_set_again() -> None:
    rows = CachedState([node("a", cpus=1)], waiting(1, cpus=2))
    [reason] = decided(rows.cache)
    assert decided(rows.cache) == [reason]
    rows.commit([reason])
    assert decided(rows.cache) == []


def test_a_task_that_waits_for_an_affinity_is_placed_with_its_target() -> None:
    near = Placement(affinity=[TaskAffinity(service="db", topology_key="node.hostname")])
    rows = CachedState([node("a")], [task("web", placement=near)])
    rows.commit(decided(rows.cache))
    rows.put(task("db", service="db"))
    assert decided(rows.cache) == [AssignTask("db", "a"), AssignTask("web", "a")]


def test_freed_capacity_goes_to_the_task_that_has_waited_longest() -> None:
    rows = CachedState([node("a", cpus=1)], [task("first", cpus=1), task("old", cpus=1)])
    rows.commit(decided(rows.cache))
    rows.put(task("new", service="db", cpus=1))
    rows.drop("first")
    assert assignments(decided(rows.cache)) == [AssignTask("old", "a")]


def test_a_new_node_takes_unschedulable_tasks() -> None:
    rows = CachedState([node("a", cpus=1)], waiting(1, cpus=2))
    rows.commit(decided(rows.cache))
    assert rows.cache.add_node(node("b", cpus=2))
    assert decided(rows.cache) == [AssignTask("t0", "b")]


def test_a_new_node_that_already_has_tasks_needs_a_new_cache() -> None:
    rows = CachedState([node("a")], [task("t0", on="b", state=TASK_STATE_RUNNING)])
    rows.put(task("t1", on="c", state=TASK_STATE_RUNNING))
    assert not rows.cache.add_node(node("b"))
    assert not rows.cache.add_node(node("c"))


def test_a_cache_that_has_seen_many_nodes_leave_is_replaced() -> None:
    cache = CachedState([]).cache
    for number in range(MAX_ABSENT_NODES + 1):
        assert cache.add_node(node(f"n{number}"))
        cache.apply_node_change(node(f"n{number}"), None)
    assert not cache.add_node(node("next"))


# --- failures


@pytest.mark.parametrize(
    ("later_ms", "counted"),
    [(FAILURE_WINDOW_MS - 1, {("web", 1): 1}), (FAILURE_WINDOW_MS, {})],
    ids=["within five minutes", "later"],
)
def test_a_failure_counts_for_five_minutes(later_ms: int, counted: dict[Any, int]) -> None:
    rows = CachedState([node("a")], [task("t", on="a", state=TASK_STATE_RUNNING)])
    rows.put(changed(rows.tasks["t"], state=TASK_STATE_FAILED))
    rows.cache.decide(lambda: EMPTY_CONTEXT, later_ms)
    assert rows.cache.node_infos["a"].failures == counted


# --- the invariant


def tasks() -> st.SearchStrategy[Task]:
    apart = Placement(anti_affinity=[TaskAffinity(service="db", topology_key="node.hostname")])
    near = Placement(affinity=[TaskAffinity(service="db", topology_key="node.hostname")])
    pinned = Placement(constraints=["node.id==a"], max_replicas_per_node=1)
    return st.builds(
        task,
        st.sampled_from([f"t{n}" for n in range(8)]),
        service=st.sampled_from(["web", "db"]),
        cpus=st.sampled_from([0, 0.5, 2]),
        generic=st.sampled_from([{}, {"gpu": 1}]),
        placement=st.sampled_from([None, apart, near, pinned]),
    ).map(with_version)


def with_version(row: Task) -> Task:
    """Derive the spec version from the spec, and give "db" tasks a higher priority."""
    row.spec.priority = int(row.service_id == "db")
    row.spec_version = crc32(row.spec.SerializeToString(deterministic=True))
    return row


@st.composite
def events(draw: st.DrawFn) -> list[tuple[str, Any]]:
    names = st.sampled_from([f"t{n}" for n in range(8)])
    event = st.one_of(
        st.tuples(st.just("new"), tasks()),
        st.tuples(st.just("drop"), names),
        st.tuples(st.just("state"), st.tuples(names, st.sampled_from(STATES))),
        st.tuples(st.just("unwanted"), names),
        st.tuples(st.just("decide"), st.booleans()),
        st.tuples(
            st.just("node"),
            st.tuples(
                st.sampled_from(NODES),
                st.integers(0, 4),
                st.sampled_from([NODE_STATE_READY, NODE_STATE_DOWN]),
            ),
        ),
    )
    return draw(st.lists(event, max_size=40))


def apply_event(rows: CachedState, kind: str, argument: Any) -> None:
    match kind:
        case "new" if argument.id not in rows.tasks:
            rows.put(argument)
        case "drop" if argument in rows.tasks:
            rows.drop(argument)
        case "state":
            task_id, state = argument
            row = rows.tasks.get(task_id)
            if row is not None and row.node_id and row.status.state < state:
                rows.put(changed(row, state=state))
        case "unwanted" if argument in rows.tasks:
            rows.put(changed(rows.tasks[argument], desired_state=TASK_STATE_SHUTDOWN))
        case "decide":
            actions = decided(rows.cache)
            if argument:
                rows.commit(actions)
        case "node":
            node_id, cpus, state = argument
            rows.put_node(node(node_id, cpus=cpus, generic={"gpu": 2}, state=state))
        case _:
            pass  # the event refers to a task that does not exist


def assignments(actions: Iterable[Any]) -> list[AssignTask]:
    """The reason of a parked task may omit what later placements have used up."""
    return [action for action in actions if isinstance(action, AssignTask)]


@pytest.mark.slow
@given(events())
@settings(max_examples=examples(300))
def test_an_incrementally_updated_cache_equals_a_rebuilt_one(
    happened: list[tuple[str, Any]],
) -> None:
    rows = CachedState([node(one) for one in NODES])
    for kind, argument in happened:
        apply_event(rows, kind, argument)
    followed = decided(rows.cache)
    rebuilt = decided(rows.new_cache())
    assert assignments(followed) == assignments(rebuilt)
    rows.commit(followed)
    while more := decided(rows.cache):
        rows.commit(more)
    assert all(row.pending_reason for row in rows.tasks.values() if is_pending(row))
    assert as_sums(rows.cache.node_infos) == as_sums(
        build_node_infos(rows.nodes.values(), rows.tasks.values(), 0)
    )


@given(events())
def test_no_node_is_overcommitted_when_transactions_are_dropped(
    happened: list[tuple[str, Any]],
) -> None:
    rows = CachedState([node(one, cpus=2) for one in NODES])
    for kind, argument in happened:
        if kind != "node":
            apply_event(rows, kind, argument)
        for on in build_node_infos(rows.nodes.values(), rows.tasks.values(), 0).values():
            assert on.nano_cpus <= on.total_nano_cpus


def test_pod_security_is_checked_after_a_task_that_differs_only_in_it() -> None:
    host = node("a")
    host.description.engine = "process"
    confined = task("confined", service="db")
    confined.pod_security = "baseline"
    cache = SchedulerCache([host], [task("plain"), confined], 0)
    assert assignments(decided(cache)) == [AssignTask("plain", "a")]


def test_the_cache_decides_the_same_as_place() -> None:
    rows = waiting(20, cpus=0.5)
    nodes = [node(one) for one in NODES]
    expected = list(place([row for row in rows if is_pending(row)], build_node_infos(nodes, (), 0)))
    assert decided(SchedulerCache(nodes, rows, 0)) == expected
    assert all(row.status.state == TASK_STATE_PENDING for row in rows)
