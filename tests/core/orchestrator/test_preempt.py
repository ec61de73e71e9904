from collections.abc import Iterable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.model.actions import Evict, Nominate, SetPendingReason
from swarmpy.core.orchestrator.preempt import may_preempt, reconcile
from swarmpy.core.scheduler.node_info import build_node_infos
from swarmpy.core.scheduler.place import place
from swarmpy.pb.objects_pb2 import Eviction, Node, Task
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN
from tests.core.pick import pick
from tests.core.scheduler.placement_builders import node, service, task

UNSCHEDULABLE = (
    "no suitable node; needs 1.0 cpus (missing on 1 of 1); "
    "closest match is host-a: free up 1.0 cpus on host-a, or reserve less"
)
SERVICES = {name: service(name) for name in ("web", "db", "batch", "agent")}
SERVICES["agent"].spec.ClearField("replicated")
getattr(SERVICES["agent"].spec, "global").SetInParent()


def with_priority(row: Task, priority: int) -> Task:
    row.spec.priority = priority
    return row


def pending_task(task_id: str, *, cpus: float = 1, priority: int = 10, service: str = "db") -> Task:
    row = with_priority(task(task_id, cpus=cpus, service=service), priority)
    row.pending_reason = UNSCHEDULABLE
    return row


def running_task(
    task_id: str, *, on: str = "a", cpus: float = 1, priority: int = 0, service: str = "web"
) -> Task:
    row = task(task_id, on=on, cpus=cpus, service=service, state=TASK_STATE_RUNNING)
    return with_priority(row, priority)


def with_volume(row: Task) -> Task:
    row.spec.containers[0].mounts.add(source="data", target="/data")
    return row


def evicted(nodes: Iterable[Node], *tasks: Task) -> tuple[list[str], list[str]]:
    """Return the ids of the evicted tasks, and the nominated nodes."""
    decision = reconcile(nodes, SERVICES, tasks, 0)
    assert all(one.at_once for one in pick(decision, Evict))
    leaving = sorted(one.task_id for one in pick(decision, Evict))
    return leaving, [one.node_id for one in pick(decision, Nominate)]


def test_a_lower_priority_task_is_preempted() -> None:
    assert evicted([node("a", cpus=1)], running_task("w"), pending_task("d")) == (["w"], ["a"])


@pytest.mark.parametrize(
    ("running", "waiting"),
    [
        (running_task("w", priority=10), pending_task("d")),
        (running_task("w", priority=11), pending_task("d")),
        (running_task("g", service="agent"), pending_task("d")),
        (running_task("w"), pending_task("d", cpus=2)),
        (with_volume(running_task("w")), pending_task("d")),
    ],
    ids=[
        "the same priority",
        "a higher one",
        "bound to its node",
        "more than the node has",
        "its data is there",
    ],
)
def test_nothing_is_preempted_if_it_is_not_allowed_or_would_not_help(
    running: Task, waiting: Task
) -> None:
    assert evicted([node("a", cpus=1)], running, waiting) == ([], [])


def test_nothing_is_preempted_for_a_task_that_never_preempts() -> None:
    waiting = pending_task("d")
    waiting.spec.never_preempts = True
    assert evicted([node("a", cpus=1)], running_task("w"), waiting) == ([], [])


def test_nothing_is_preempted_before_the_scheduler_has_tried() -> None:
    waiting = pending_task("d")
    waiting.pending_reason = ""
    assert evicted([node("a", cpus=1)], running_task("w"), waiting) == ([], [])


def test_the_lowest_priorities_are_preferred_then_the_fewest_victims() -> None:
    nodes = [node("a", cpus=2), node("b", cpus=2), node("c", cpus=2)]
    rows = [
        running_task("a1", on="a", cpus=2, priority=5),
        running_task("b1", on="b", priority=1),
        running_task("b2", on="b", priority=1),
        running_task("c1", on="c", cpus=2, priority=1),
    ]
    assert evicted(nodes, *rows, pending_task("d", cpus=2)) == (["c1"], ["c"])


def test_the_set_of_victims_is_minimal() -> None:
    rows = [running_task("small", cpus=0.5), running_task("large", cpus=2, priority=1)]
    assert evicted([node("a", cpus=3)], *rows, pending_task("d", cpus=2)) == (["large"], ["a"])


def test_nothing_is_preempted_if_departing_tasks_free_enough() -> None:
    leaving = running_task("w")
    leaving.eviction.CopyFrom(Eviction(reason="was preempted by db", at_once=True))
    assert evicted([node("a", cpus=1)], leaving, pending_task("d")) == ([], ["a"])


def test_capacity_freed_for_one_task_is_not_counted_for_another() -> None:
    rows = [running_task("w1"), running_task("w2")]
    assert evicted([node("a", cpus=2)], *rows, pending_task("d1"), pending_task("d2")) == (
        ["w1", "w2"],
        ["a", "a"],
    )


def test_the_highest_priority_is_served_first() -> None:
    rows = [
        running_task("w"),
        pending_task("low", priority=1, service="batch"),
        pending_task("high", priority=2),
    ]
    decision = reconcile([node("a", cpus=1)], SERVICES, rows, 0)
    assert pick(decision, Nominate) == [Nominate("high", "a")]


def test_a_node_is_reserved_for_its_nominated_task() -> None:
    nominated = pending_task("d")
    nominated.nominated_node_id = "a"
    stopping = running_task("w", cpus=0.5)
    stopping.desired_state = TASK_STATE_SHUTDOWN
    low = task("low", cpus=0.5, service="batch")
    rows = [nominated, stopping, low]
    [left] = place(rows, build_node_infos([node("a", cpus=1)], rows, 0))
    assert left == SetPendingReason(
        "low",
        "no suitable node; needs a node that is not reserved for higher-priority tasks "
        "(missing on 1 of 1); "
        "closest match is host-a: wait until db is scheduled, or raise the priority",
    )


def test_priorities_matter_only_where_there_are_several() -> None:
    high = service("high")
    high.spec.task.priority = 1
    assert not may_preempt([service("a"), service("b")])
    assert may_preempt([service("a"), high])


@given(
    st.lists(st.tuples(st.integers(0, 3), st.sampled_from([0.5, 1, 2])), max_size=6),
    st.lists(st.tuples(st.integers(0, 3), st.sampled_from([0.5, 1, 2])), max_size=4),
)
def test_victims_have_a_lower_priority_and_free_enough_capacity(
    existing: list[tuple[int, float]], waiting: list[tuple[int, float]]
) -> None:
    rows = [
        running_task(f"r{i}", on="ab"[i % 2], cpus=cpus, priority=priority)
        for i, (priority, cpus) in enumerate(existing)
    ]
    pending = [
        pending_task(f"w{i}", cpus=cpus, priority=priority, service=f"s{i}")
        for i, (priority, cpus) in enumerate(waiting)
    ]
    nodes = [node("a", cpus=8), node("b", cpus=8)]
    for row in nodes:
        row.description.resources.nano_cpus = int(2e9)
    decision = reconcile(
        nodes,
        {**SERVICES, **{a.service_id: service(a.service_id) for a in pending}},
        [*rows, *pending],
        0,
    )
    leaving = {one.task_id for one in pick(decision, Evict)}
    nominated = {one.task_id: one.node_id for one in pick(decision, Nominate)}
    lowest = min((one.spec.priority for one in rows if one.id in leaving), default=0)
    assert not leaving or max(one.spec.priority for one in pending if one.id in nominated) > lowest
    staying = [one for one in rows if one.id not in leaving]
    tallies = build_node_infos(nodes, staying, 0)
    before = {node_id: on.nano_cpus for node_id, on in tallies.items()}
    for one in pending:
        if one.id in nominated:
            tallies[nominated[one.id]].add(one)
    for node_id, on in tallies.items():
        grown = on.nano_cpus > before[node_id]
        assert not grown or on.nano_cpus <= on.total_nano_cpus
