from collections import Counter
from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.orchestrator.rebalance import Move, first_moves, plan_rebalance
from swarmpy.core.scheduler.context import SchedulingContext
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_UPDATING, Eviction, Node, Service, Task
from swarmpy.pb.specs_pb2 import Placement
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_PAUSE,
    PLACEMENT_STRATEGY_BINPACK,
    TASK_STATE_RUNNING,
    TaskAffinity,
)
from tests.core.scheduler.placement_builders import node, service, task

NODES = [node("a"), node("b"), node("c")]


def running(
    task_id: str, on: str, *, service: str = "web", placement: Placement | None = None
) -> Task:
    return task(task_id, on=on, service=service, state=TASK_STATE_RUNNING, placement=placement)


def scheduling_context(*rows: Service, names: Sequence[str] = ("web", "db")) -> SchedulingContext:
    services = {name: service(name) for name in names}
    return SchedulingContext(services=services | {row.id: row for row in rows})


def planned(
    nodes: Sequence[Node], tasks: Sequence[Task], context: SchedulingContext | None = None
) -> list[Move]:
    return list(plan_rebalance(nodes, tasks, context or scheduling_context(), 0))


def as_moved(tasks: Sequence[Task], moves: Sequence[Move]) -> list[Task]:
    to = {move.task.id: move.to_node_id for move in moves}
    rows = []
    for one in tasks:
        copy = Task()
        copy.CopyFrom(one)
        copy.node_id = to.get(one.id, one.node_id)
        rows.append(copy)
    return rows


def counts(tasks: Sequence[Task], service: str = "web") -> list[int]:
    on = Counter(one.node_id for one in tasks if one.service_id == service)
    return sorted(on[row.id] for row in NODES)


def test_a_new_node_gets_its_share() -> None:
    tasks = [running(f"t{i}", "ab"[i % 2]) for i in range(6)]
    moves = planned(NODES, tasks)
    assert {move.to_node_id for move in moves} == {"c"}
    assert counts(as_moved(tasks, moves)) == [2, 2, 2]


def test_services_of_one_task_are_spread_by_all_the_tasks_of_a_node() -> None:
    names = [f"s{i}" for i in range(6)]
    tasks = [running(name, "a", service=name) for name in names]
    moved = as_moved(tasks, planned(NODES, tasks, scheduling_context(names=names)))
    assert sorted(Counter(one.node_id for one in moved).values()) == [2, 2, 2]


def test_spread_keys_take_precedence() -> None:
    zones = [node("a", labels={"zone": "x"}), node("b", labels={"zone": "x"})]
    zones.append(node("c", labels={"zone": "y"}))
    spread = Placement(spread=["node.labels.zone"])
    tasks = [running(f"t{i}", on, placement=spread) for i, on in enumerate("aabb")]
    moved = as_moved(tasks, planned(zones, tasks))
    assert Counter(one.node_id for one in moved) == {"a": 1, "b": 1, "c": 2}


@pytest.mark.parametrize(
    "tasks",
    [
        [running("t1", "a"), running("t2", "b")],
        [running("t1", "a"), running("t2", "a", service="db")],
        [],
    ],
    ids=["balanced", "single node", "no tasks"],
)
def test_balanced_tasks_do_not_move(tasks: list[Task]) -> None:
    assert not planned(NODES[:2] if len(tasks) < 2 or tasks[1].node_id == "b" else NODES[:1], tasks)


def test_tied_binpacked_and_updating_tasks_do_not_move() -> None:
    tied = Placement(constraints=["node.hostname == host-a"])
    near = Placement(affinity=[TaskAffinity(service="db", topology_key="node.hostname")])
    packed = Placement(strategy=PLACEMENT_STRATEGY_BINPACK)
    packs, updates = service("web"), service("web")
    packs.spec.task.placement.CopyFrom(packed)
    updates.rollout.state = ROLLOUT_STATE_UPDATING
    crowd = {
        one: [running(f"t{i}", "a", placement=placement) for i in range(4)]
        for one, placement in (("tied", tied), ("near", near), ("any", None))
    }
    assert not planned(NODES, crowd["tied"])
    with_data = [running(f"t{i}", "a") for i in range(4)]
    for one in with_data:
        one.spec.containers[0].mounts.add(source="data", target="/data")
    assert not planned(NODES, with_data)
    assert not planned(NODES, crowd["near"])
    assert not planned(NODES, crowd["any"], scheduling_context(packs))
    assert not planned(NODES, crowd["any"], scheduling_context(updates))
    assert planned(NODES, crowd["any"])


def test_a_paused_node_keeps_its_tasks() -> None:
    paused = node("a", availability=AVAILABILITY_PAUSE)
    assert not planned([paused, node("b")], [running(f"t{i}", "a") for i in range(4)])


def test_nothing_is_planned_while_an_eviction_is_in_progress() -> None:
    tasks = [running(f"t{i}", "a") for i in range(4)]
    tasks[0].eviction.CopyFrom(Eviction(reason="is being rebalanced"))
    assert not planned(NODES, tasks)


def test_a_plan_can_be_limited_to_its_first_moves() -> None:
    tasks = [running(f"t{i}", "a") for i in range(30)]
    assert len(first_moves(plan_rebalance(NODES, tasks, scheduling_context(), 0), 3)) == 3


@given(
    st.lists(
        st.tuples(st.sampled_from("abc"), st.sampled_from(["web", "db"])), min_size=1, max_size=20
    )
)
def test_a_plan_balances_every_service_and_converges(
    existing: list[tuple[str, str]],
) -> None:
    tasks = [running(f"t{i}", on, service=name) for i, (on, name) in enumerate(existing)]
    moved = as_moved(tasks, planned(NODES, tasks))
    for name in ("web", "db"):
        after = counts(moved, name)
        assert max(after) - min(after) <= 1
    for _ in range(5):
        moved = as_moved(moved, planned(NODES, moved))
    assert not planned(NODES, moved)
