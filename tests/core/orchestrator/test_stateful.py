"""A stateful service fills its slots in order, with at most one running task each."""

from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from swarmpy.core.model.service import ORDINAL, TASK_NAME, desired_slots
from swarmpy.core.model.task import is_live, occupies_slot, should_run
from swarmpy.core.validation.stack import validate_service
from swarmpy.errors import InvalidInput
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    AVAILABILITY_DRAIN,
    FAILURE_ACTION_CONTINUE,
    FAILURE_ACTION_ROLLBACK,
    NODE_STATE_READY,
    RESTART_CONDITION_NONE,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
    UPDATE_ORDER_START_FIRST,
    UpdateConfig,
)
from tests.core.toy_cluster import ToyCluster, exits
from tests.support.builders import stateful_spec, task_spec
from tests.support.examples import examples

DAY_MS = 24 * 3600 * 1000


def assert_at_most_one_per_name(cluster: ToyCluster) -> None:
    """Assert that no two tasks of one name are running, including on down nodes."""
    names = [
        task.name
        for task in cluster.view.tasks
        if TASK_STATE_STARTING <= task.status.state <= TASK_STATE_RUNNING
    ]
    assert len(names) == len(set(names)), sorted(names)


def assert_lowest_slots_run(cluster: ToyCluster) -> None:
    """Assert that the running slots are the lowest ones, without gaps."""
    up = sorted(t.slot for t in cluster.view.tasks if t.status.state == TASK_STATE_RUNNING)
    assert up == list(range(1, len(up) + 1))


def db(image: str = "db:1", **mode: Any) -> ServiceSpec:
    spec = stateful_spec("db", task=task_spec(image), **mode)
    spec.update.CopyFrom(UpdateConfig(parallelism=1, monitor_s=1.0))
    return spec


def names(cluster: ToyCluster) -> list[str]:
    return sorted(task.name for task in cluster.running())


def creation_order(tasks: list[Task], image: str) -> list[str]:
    of_image = [task for task in tasks if task.spec.containers[0].image == image]
    return [task.name for task in sorted(of_image, key=lambda task: task.created_at_ms)]


def test_tasks_have_stable_names_hostnames_and_identity_variables() -> None:
    cluster = ToyCluster(on_commit=assert_at_most_one_per_name)
    spec = db(replicas=2, first_ordinal=5)
    spec.stateful.hostname = "store"
    cluster.deploy(spec)
    cluster.settle()
    assert names(cluster) == ["db-5", "db-6"]
    first = next(task for task in cluster.running() if task.name == "db-5")
    assert first.hostname == "store-5"
    assert first.environment[ORDINAL] == "5"
    assert first.environment[TASK_NAME] == "db-5"


def test_slots_are_filled_one_after_the_other_once_those_before_are_ready() -> None:
    cluster = ToyCluster(on_commit=assert_lowest_slots_run)
    cluster.deploy(db(replicas=4))
    cluster.settle()
    assert names(cluster) == ["db-0", "db-1", "db-2", "db-3"]


def test_a_first_task_that_never_gets_ready_holds_up_all_others() -> None:
    cluster = ToyCluster(never_placed={"db:1"})
    cluster.deploy(db(replicas=3))
    cluster.settle(60_000)
    assert [task.name for task in cluster.holders()] == ["db-0"]


def test_a_parallel_service_fills_all_slots_at_once() -> None:
    cluster = ToyCluster(never_placed={"db:1"})
    cluster.deploy(db(replicas=3, parallel=True))
    cluster.settle(60_000)
    assert [task.name for task in cluster.holders()] == ["db-0", "db-1", "db-2"]


def test_scaling_down_takes_the_highest_and_only_one_at_a_time() -> None:
    stopping: list[int] = []

    def watch(cluster: ToyCluster) -> None:
        assert_at_most_one_per_name(cluster)
        leaving = [t.slot for t in cluster.view.tasks if is_live(t) and not occupies_slot(t)]
        assert len(leaving) <= 1
        stopping.extend(slot for slot in leaving if slot not in stopping)

    cluster = ToyCluster(on_commit=watch)
    cluster.deploy(db(replicas=5))
    cluster.settle()
    cluster.deploy(db(replicas=2))
    cluster.settle()
    assert names(cluster) == ["db-0", "db-1"]
    assert stopping == [5, 4, 3]
    assert len(cluster.tasks()) == 2, "scaled-down tasks are deleted"


@pytest.mark.parametrize(
    ("is_pod", "unready", "replicas", "parallel", "left"),
    [
        (False, {1}, 1, False, 3),
        (True, {1}, 1, False, 3),
        (True, {1}, 1, True, 1),
        (True, {2}, 1, False, 1),
        (True, {1, 2, 3}, 0, False, 3),
        (False, {1, 2, 3}, 0, False, 0),
    ],
)
def test_scaling_down_waits_for_the_lower_slots_to_be_ready(
    is_pod, unready, replicas, parallel, left
):
    def deploy(count):
        spec = db(replicas=count, parallel=parallel)
        if is_pod:
            spec.task.pod.SetInParent()
        cluster.deploy(spec)
        cluster.settle()

    def set_unready(slots):
        with cluster.change() as tx:
            for stored in cluster.tasks():
                with tx.tasks.edit(stored.id) as task:
                    task.status.unready = task.slot in slots

    cluster = ToyCluster()
    deploy(3)
    set_unready(unready)
    deploy(replicas)
    assert len(cluster.holders()) == left
    set_unready(())
    cluster.settle()
    assert len(cluster.tasks()) == replicas


def test_another_first_ordinal_moves_the_range() -> None:
    cluster = ToyCluster(on_commit=assert_at_most_one_per_name)
    cluster.deploy(db(replicas=2))
    cluster.settle()
    cluster.deploy(db(replicas=2, first_ordinal=1))
    cluster.settle()
    assert names(cluster) == ["db-1", "db-2"]


def test_a_killed_task_comes_back_under_its_name() -> None:
    cluster = ToyCluster(on_commit=assert_at_most_one_per_name)
    cluster.deploy(db(replicas=3))
    cluster.settle()
    killed = next(task for task in cluster.running() if task.name == "db-1")
    cluster.kill(killed)
    cluster.settle(1000)
    assert names(cluster) == ["db-0", "db-1", "db-2"]
    again = next(task for task in cluster.running() if task.name == "db-1")
    assert (again.id != killed.id, again.hostname) == (True, "db-1")


def test_a_task_on_a_down_node_is_not_replaced_until_it_is_known_to_have_terminated() -> None:
    cluster = ToyCluster(node_count=3, on_commit=assert_at_most_one_per_name)
    cluster.deploy(db(replicas=3))
    cluster.settle()
    away = next(task for task in cluster.running() if task.name == "db-1")
    cluster.crash(away.node_id)
    cluster.settle(3_600_000)
    assert "db-1" not in names(cluster)
    cluster.revive(away.node_id)
    cluster.settle()
    assert names(cluster) == ["db-0", "db-1", "db-2"]


def test_the_wait_ends_when_the_node_is_removed_or_down_for_a_day() -> None:
    for removes in (True, False):
        cluster = ToyCluster(node_count=3)
        cluster.deploy(db(replicas=3))
        cluster.settle()
        away = next(task for task in cluster.running() if task.name == "db-1")
        cluster.crash(away.node_id)
        cluster.settle(1000)
        assert "db-1" not in names(cluster)
        if removes:
            with cluster.change() as tx:
                tx.nodes.delete(away.node_id)
        cluster.settle(1000 if removes else DAY_MS + 1000)
        assert names(cluster) == ["db-0", "db-1", "db-2"]


def test_the_replacement_of_a_failed_replacement_also_waits() -> None:
    cluster = ToyCluster(node_count=3, on_commit=assert_at_most_one_per_name)
    cluster.deploy(db(replicas=2))
    cluster.settle()
    away = next(task for task in cluster.running() if task.name == "db-0")
    cluster.crash(away.node_id)
    cluster.settle(1000)
    waiting = next(task for task in cluster.holders() if task.name == "db-0")
    assert waiting.node_id != away.node_id
    cluster.kill(waiting)
    cluster.settle(60_000)
    assert names(cluster) == ["db-1"]
    cluster.crash(next(task for task in cluster.holders() if task.name == "db-0").node_id)
    cluster.revive(away.node_id)
    cluster.settle()
    assert "db-0" in names(cluster)


def test_scaling_down_and_up_during_a_node_outage_keeps_at_most_one_task_per_name() -> None:
    cluster = ToyCluster(node_count=3, on_commit=assert_at_most_one_per_name)
    cluster.deploy(db(replicas=3))
    cluster.settle()
    away = next(task for task in cluster.running() if task.name == "db-2")
    cluster.crash(away.node_id)
    cluster.deploy(db(replicas=2))
    cluster.settle(60_000)
    cluster.deploy(db(replicas=3))
    cluster.settle(60_000)
    assert names(cluster) == ["db-0", "db-1"]
    cluster.revive(away.node_id)
    cluster.settle()
    assert names(cluster) == ["db-0", "db-1", "db-2"]


def test_a_removed_service_waits_for_a_down_node_so_that_its_name_is_not_reused() -> None:
    cluster = ToyCluster(node_count=2)
    cluster.deploy(db(replicas=2))
    cluster.settle()
    cluster.crash("n1")
    cluster.remove()
    cluster.settle(60_000)
    assert [task.node_id for task in cluster.tasks()] == ["n1"]
    cluster.revive("n1")
    cluster.settle()
    assert not list(cluster.view.services)


def test_updates_go_from_the_highest_ordinal_down_one_at_a_time() -> None:
    cluster = ToyCluster(on_commit=assert_at_most_one_per_name)
    cluster.deploy(db(replicas=3))
    cluster.settle()
    cluster.deploy(db("db:2", replicas=3))
    cluster.settle()
    assert creation_order(cluster.tasks(), "db:2") == ["db-2", "db-1", "db-0"]
    assert cluster.images() == ["db:2"] * 3
    assert cluster.event_reasons() == ["RolloutCompleted"]


def test_budgeted_updates_keep_the_order_and_at_most_one_task_per_name() -> None:
    cluster = ToyCluster(on_commit=assert_at_most_one_per_name)
    first, second = db(replicas=4), db("db:2", replicas=4)
    second.update.max_unavailable.count = 2
    cluster.deploy(first)
    cluster.settle()
    cluster.deploy(second)
    cluster.settle()
    made = creation_order(cluster.tasks(), "db:2")
    assert [sorted(made[:2]), sorted(made[2:])] == [["db-2", "db-3"], ["db-0", "db-1"]]


def test_a_broken_slot_does_not_block_the_update_that_would_repair_it() -> None:
    cluster = ToyCluster(on_commit=assert_at_most_one_per_name)
    first, second = db(replicas=3), db("db:2", replicas=3)
    first.task.restart.condition = second.task.restart.condition = RESTART_CONDITION_NONE
    second.update.max_unavailable.count = 1
    cluster.deploy(first)
    cluster.settle()
    cluster.kill(next(task for task in cluster.running() if task.name == "db-0"))
    cluster.settle(1000)
    cluster.deploy(second)
    cluster.settle()
    assert cluster.images() == ["db:2"] * 3


def test_a_partition_keeps_updates_from_lower_ordinals_until_it_is_lowered() -> None:
    cluster = ToyCluster(on_commit=assert_at_most_one_per_name)
    cluster.deploy(db(replicas=4))
    cluster.settle()
    cluster.deploy(db("db:2", replicas=4, partition=2))
    cluster.settle()
    assert cluster.images() == ["db:1", "db:1", "db:2", "db:2"]
    cluster.kill(next(task for task in cluster.running() if task.name == "db-0"))
    cluster.settle()
    assert cluster.images() == ["db:1", "db:1", "db:2", "db:2"], "nor replacements"
    cluster.deploy(db("db:2", replicas=4))
    cluster.settle()
    assert cluster.images() == ["db:2"] * 4


def test_a_failed_update_rolls_back_with_at_most_one_slot_unavailable() -> None:
    def watch(cluster: ToyCluster) -> None:
        assert_at_most_one_per_name(cluster)
        away = [t.name for t in cluster.view.tasks if is_live(t) and not occupies_slot(t)]
        assert len(away) <= 1

    cluster = ToyCluster(behaviors={"db:bad": exits(100)})
    spec, bad = db(replicas=3), db("db:bad", replicas=3)
    bad.update.failure_action = FAILURE_ACTION_ROLLBACK
    cluster.deploy(spec)
    cluster.settle()
    cluster.on_commit = watch
    cluster.deploy(bad)
    cluster.settle()
    assert cluster.images() == ["db:1"] * 3
    assert {"RollingBack", "RolledBack"} <= set(cluster.event_reasons())


@pytest.mark.parametrize(
    ("change", "field"),
    [
        (lambda spec: setattr(spec.update, "order", UPDATE_ORDER_START_FIRST), "update.order"),
        (lambda spec: setattr(spec.rollback, "order", UPDATE_ORDER_START_FIRST), "rollback.order"),
        (lambda spec: setattr(spec.update.max_surge, "count", 1), "update.max_surge"),
        (lambda spec: setattr(spec.stateful, "replicas", 10_001), "stateful.replicas"),
        (lambda spec: setattr(spec.stateful, "first_ordinal", 99_999), "stateful.first_ordinal"),
        (lambda spec: setattr(spec.stateful, "hostname", "a b"), "stateful.hostname"),
        (lambda spec: setattr(spec, "name", "d" * 60), "stateful.hostname"),
        (lambda spec: setattr(spec.autoscale, "max_replicas", 3), "autoscale"),
    ],
    ids=["start-first", "back start-first", "surge", "size", "first", "host", "long", "autoscale"],
)
def test_a_spec_that_would_break_a_guarantee_is_rejected_with_its_field(
    change: Any, field: str
) -> None:
    spec = db()
    change(spec)
    with pytest.raises(InvalidInput, match=field):
        validate_service(spec)


ACTS = st.lists(
    st.one_of(
        st.tuples(st.just("scale"), st.integers(0, 4)),
        st.tuples(st.just("update"), st.integers(1, 3)),
        st.tuples(st.just("first"), st.integers(0, 2)),
        st.tuples(st.just("crash"), st.integers(1, 3)),
        st.tuples(st.just("revive"), st.integers(1, 3)),
        st.tuples(st.just("drain"), st.integers(1, 3)),
        st.tuples(st.just("kill"), st.integers(0, 3)),
        st.tuples(st.just("wait"), st.sampled_from([1, 100, 300, 2000])),
    ),
    max_size=12,
)


@pytest.mark.slow
@given(acts=ACTS, parallel=st.booleans(), partition=st.integers(0, 2))
@settings(max_examples=examples(120), deadline=None, suppress_health_check=list(HealthCheck))
def test_each_name_runs_at_most_once_and_all_converge_after_random_events(
    acts: list[tuple[str, int]], parallel: bool, partition: int
) -> None:
    cluster = ToyCluster(node_count=3, on_commit=assert_at_most_one_per_name)
    spec = db(replicas=3, parallel=parallel, partition=partition)
    spec.update.failure_action = FAILURE_ACTION_CONTINUE
    cluster.deploy(spec)
    cluster.settle(5000)
    for act, value in acts:
        _apply_event(cluster, spec, act, value)
    for node_id in ("n1", "n2", "n3"):
        with cluster.node(node_id) as row:
            row.status.state = NODE_STATE_READY
            row.spec.availability = AVAILABILITY_ACTIVE
    cluster.settle()
    assert [task.slot for task in sorted(cluster.running(), key=lambda t: t.slot)] == list(
        desired_slots(cluster.service())
    )
    assert all(should_run(task) for task in cluster.holders())
    assert not cluster.decide()
    above = [t for t in cluster.running() if t.slot - 1 >= partition]
    assert {t.spec.containers[0].image for t in above} <= {spec.task.containers[0].image}


def _apply_event(cluster: ToyCluster, spec: ServiceSpec, act: str, value: int) -> None:
    match act:
        case "scale":
            spec.stateful.replicas = value
            cluster.deploy(spec)
        case "first":
            spec.stateful.first_ordinal = value
            cluster.deploy(spec)
        case "update":
            spec.task.containers[0].image = f"db:{value}"
            cluster.deploy(spec)
        case "crash":
            cluster.crash(f"n{value}")
        case "revive":
            cluster.revive(f"n{value}")
        case "drain":
            with cluster.node(f"n{value}") as row:
                row.spec.availability = AVAILABILITY_DRAIN
        case "kill":
            running = cluster.running()
            if running:
                cluster.kill(running[value % len(running)])
        case _:
            cluster.settle(value)
