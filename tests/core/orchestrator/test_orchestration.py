"""All orchestration controllers together on a toy cluster converge on the desired state."""

from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from swarmpy.core.model.node import is_down
from swarmpy.core.model.slots import occupied_slots
from swarmpy.core.model.task import is_live, should_run
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_COMPLETED, Dependency, ServiceSpec
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    AVAILABILITY_DRAIN,
    AVAILABILITY_PAUSE,
    FAILURE_ACTION_CONTINUE,
    NODE_STATE_READY,
    RESTART_CONDITION_NONE,
    UPDATE_ORDER_START_FIRST,
    UPDATE_ORDER_STOP_FIRST,
)
from tests.core.toy_cluster import ToyCluster, exits
from tests.support.builders import service_spec, task_spec
from tests.support.examples import examples


def web(image: str = "web:1", replicas: int | None = 3) -> ServiceSpec:
    return service_spec("web", replicas=replicas, task=task_spec(image))


def assert_converged(cluster: ToyCluster, wanted: int) -> None:
    """Assert that `wanted` slots each have exactly one live task, and that no action is pending.

    Slots of down nodes are ignored: they may keep their task or be empty.
    """
    assert len(cluster.running()) == wanted
    slots = occupied_slots(cluster.tasks())
    held = {key: slots[key] for key in slots if not is_down(cluster.view.nodes.find(key[1]))}
    assert len(held) == wanted
    assert all(len(slot.holders) == 1 for slot in held.values())
    assert not cluster.decide()


def test_a_service_is_created_scaled_and_removed() -> None:
    cluster = ToyCluster()
    cluster.deploy(web(replicas=3))
    cluster.settle()
    assert_converged(cluster, 3)
    assert [task.slot for task in cluster.running()] == [1, 2, 3]

    cluster.deploy(web(replicas=5))
    cluster.settle()
    assert_converged(cluster, 5)

    cluster.deploy(web(replicas=1))
    cluster.settle()
    assert_converged(cluster, 1)
    assert len(cluster.tasks()) == 1, "scaled-down tasks are deleted"

    cluster.remove()
    cluster.settle()
    assert not list(cluster.view.services)
    assert not list(cluster.view.tasks)


def test_a_killed_task_is_replaced_at_once() -> None:
    cluster = ToyCluster()
    cluster.deploy(web())
    cluster.settle()
    killed = cluster.running()[0]
    cluster.kill(killed)
    before_ms = cluster.clock.now_ms
    cluster.settle(1000)
    assert_converged(cluster, 3)
    replacement = max(cluster.running(), key=lambda task: task.created_at_ms)
    assert replacement.slot == killed.slot
    assert replacement.status.started_at_ms == before_ms
    assert cluster.event_reasons() == ["TaskFailed"]


def test_tasks_of_a_dead_node_run_elsewhere_at_once() -> None:
    cluster = ToyCluster(node_count=3)
    cluster.deploy(web(replicas=6))
    cluster.settle()
    cluster.crash("n1")
    cluster.settle(1)
    assert_converged(cluster, 6)
    assert {task.node_id for task in cluster.running()} == {"n2", "n3"}
    assert cluster.event_reasons() == ["TasksMoved"]

    cluster.revive("n1")
    cluster.settle(60_000)
    assert_converged(cluster, 6)
    assert not [task for task in cluster.view.tasks.by("node_id", "n1") if is_live(task)]

    cluster.settle()
    assert_converged(cluster, 6)
    assert sum(task.node_id == "n1" for task in cluster.running()) == 2


def test_tasks_of_a_down_node_are_orphaned_after_a_day() -> None:
    cluster = ToyCluster(node_count=2)
    cluster.deploy(web(replicas=2))
    cluster.settle()
    cluster.crash("n1")
    cluster.settle(24 * 3600 * 1000 - 1)
    assert [task for task in cluster.view.tasks.by("node_id", "n1") if is_live(task)]
    cluster.settle(10)
    assert not [task for task in cluster.view.tasks.by("node_id", "n1") if is_live(task)]


def test_a_removed_service_is_deleted_although_one_of_its_nodes_is_down() -> None:
    cluster = ToyCluster(node_count=2)
    cluster.deploy(web(replicas=4))
    cluster.settle()
    cluster.crash("n1")
    cluster.remove()
    cluster.settle(10_000)
    assert not list(cluster.view.services)
    assert not list(cluster.view.tasks)


def test_a_global_service_runs_once_on_every_eligible_node() -> None:
    cluster = ToyCluster(node_count=3)
    cluster.deploy(web(replicas=None))
    cluster.settle()
    assert sorted(task.node_id for task in cluster.running()) == ["n1", "n2", "n3"]

    with cluster.node("n1") as row:
        row.spec.availability = AVAILABILITY_PAUSE
    with cluster.node("n2") as row:
        row.spec.availability = AVAILABILITY_DRAIN
    cluster.crash("n3")
    cluster.settle()
    assert [task.node_id for task in cluster.running()] == ["n1"], "a paused node keeps its task"

    for node_id in ("n1", "n2", "n3"):
        with cluster.node(node_id) as row:
            row.spec.availability = AVAILABILITY_ACTIVE
    cluster.revive("n3")
    cluster.settle()
    assert_converged(cluster, 3)


def test_a_paused_node_gets_no_new_global_task() -> None:
    cluster = ToyCluster(node_count=2)
    with cluster.node("n1") as row:
        row.spec.availability = AVAILABILITY_PAUSE
    cluster.deploy(web(replicas=None))
    cluster.settle()
    assert [task.node_id for task in cluster.running()] == ["n2"]


def test_a_constraint_that_a_node_stops_meeting_moves_its_tasks() -> None:
    cluster = ToyCluster(node_count=2)
    for node_id in ("n1", "n2"):
        with cluster.node(node_id) as row:
            row.spec.labels["disk"] = "ssd"
    spec = service_spec(
        "db", replicas=2, task=task_spec("db:1", constraints=["node.labels.disk==ssd"])
    )
    cluster.deploy(spec)
    cluster.settle()
    with cluster.node("n1") as row:
        row.spec.labels["disk"] = "hdd"
    cluster.settle()
    assert_converged(cluster, 2)
    assert {task.node_id for task in cluster.running()} == {"n2"}


def test_a_service_waits_for_its_dependencies() -> None:
    cluster = ToyCluster(behaviors={"migrate:1": exits(5000, code=0)})
    app = web()
    app.depends_on.extend([Dependency(service="db"), Dependency(service="migrate")])
    cluster.deploy(app, "s1")
    cluster.settle()
    assert not cluster.tasks("s1"), "db does not exist yet"

    migrate = service_spec("migrate", task=task_spec("migrate:1"))
    migrate.replicated_job.completions = 1
    cluster.deploy(migrate, "s2")
    cluster.deploy(service_spec("db", replicas=1, task=task_spec("db:1")), "s3")
    cluster.settle(4000)
    assert cluster.running("s3")
    assert not cluster.tasks("s1"), "the job has not completed"
    cluster.settle(4000)
    assert len(cluster.running("s1")) == 3

    with cluster.change() as tx, tx.services.edit("s3") as row:
        row.spec.replicated.replicas = 0
        row.removing = True
    app.replicated.replicas = 4
    cluster.deploy(app, "s1")
    cluster.settle(1000)
    assert len(cluster.running("s1")) == 4, "only the first tasks wait"


def test_a_crashing_task_never_loops_without_back_off() -> None:
    cluster = ToyCluster(behaviors={"web:1": exits(10)})
    cluster.deploy(web(replicas=1))
    cluster.settle(3_600_000)
    doubling, every_minute = 9, 1 + (3600 - 64) // 60
    assert cluster.event_reasons().count("TaskFailed") == doubling + every_minute
    assert len(cluster.tasks()) <= 12, "task history is bounded, with the first crash"


EVENTS = st.lists(
    st.one_of(
        st.tuples(st.just("scale"), st.integers(0, 6)),
        st.tuples(st.just("update"), st.sampled_from(["web:1", "web:2", "web:3"])),
        st.tuples(st.just("crash"), st.sampled_from(["n1", "n2"])),
        st.tuples(st.just("revive"), st.sampled_from(["n1", "n2"])),
        st.tuples(st.just("drain"), st.sampled_from(["n1", "n2"])),
        st.tuples(st.just("activate"), st.sampled_from(["n1", "n2"])),
        st.tuples(st.just("kill"), st.integers(0, 9)),
        st.tuples(st.just("set back"), st.sampled_from([1, 30_000])),
        st.tuples(st.just("wait"), st.sampled_from([0, 100, 700, 5000])),
        st.tuples(
            st.just("order"),
            st.sampled_from([UPDATE_ORDER_STOP_FIRST, UPDATE_ORDER_START_FIRST]),
        ),
    ),
    max_size=14,
)


@pytest.mark.slow
@pytest.mark.parametrize("is_global", [False, True], ids=["replicated", "global"])
@given(events=EVENTS)
@settings(max_examples=examples(150), deadline=None, suppress_health_check=[HealthCheck.too_slow])
def test_the_service_converges_after_random_events(
    is_global: bool, events: list[tuple[str, Any]]
) -> None:
    cluster = ToyCluster(node_count=3)
    spec = web(replicas=None if is_global else 3)
    spec.update.failure_action = FAILURE_ACTION_CONTINUE
    cluster.deploy(spec)
    for kind, value in events:
        apply_event(cluster, spec, kind, value)
    cluster.settle()
    hosts = [
        row
        for row in cluster.view.nodes
        if row.status.state == NODE_STATE_READY and row.spec.availability != AVAILABILITY_DRAIN
    ]
    assert_converged(cluster, len(hosts) if is_global else spec.replicated.replicas)
    assert set(cluster.images()) <= {spec.task.containers[0].image}
    assert all(should_run(task) for task in cluster.holders())


def apply_event(cluster: ToyCluster, spec: ServiceSpec, kind: str, value: Any) -> None:
    match kind:
        case "scale":
            if spec.WhichOneof("mode") == "replicated":
                spec.replicated.replicas = value
        case "update":
            spec.task.containers[0].image = value
        case "order":
            spec.update.parallelism = 2
            spec.update.order = value
        case "kill":
            if running := cluster.running():
                cluster.kill(running[value % len(running)])
        case "set back":
            cluster.clock.now_ms -= value
        case "wait":
            cluster.settle(value)
        case _:
            apply_node_event(cluster, value, kind)
    cluster.deploy(spec)


def apply_node_event(cluster: ToyCluster, node_id: str, kind: str) -> None:
    match kind:
        case "crash":
            cluster.crash(node_id)
        case "revive":
            cluster.revive(node_id)
        case "drain":
            with cluster.node(node_id) as row:
                row.spec.availability = AVAILABILITY_DRAIN
        case "activate":
            with cluster.node(node_id) as row:
                row.spec.availability = AVAILABILITY_ACTIVE
        case _:
            raise AssertionError(kind)


def test_a_service_waits_for_a_non_job_dependency_to_complete() -> None:
    cluster = ToyCluster(behaviors={"migrate:1": exits(5000, code=0)})
    app = web()
    app.depends_on.add(service="migrate", condition=DEPENDENCY_CONDITION_COMPLETED)
    migrate = service_spec("migrate", task=task_spec("migrate:1"))
    migrate.task.restart.condition = RESTART_CONDITION_NONE
    cluster.deploy(app, "s1")
    cluster.deploy(migrate, "s2")
    cluster.settle(4000)
    assert not cluster.tasks("s1")
    cluster.settle(4000)
    assert len(cluster.running("s1")) == 3


def test_a_drain_never_takes_more_than_the_budget_allows() -> None:
    cluster = ToyCluster(node_count=3)
    spec = web(replicas=9)
    spec.disruption.max_unavailable.count = 2
    cluster.deploy(spec)
    cluster.settle()
    fewest = []
    cluster.on_commit = lambda cluster: fewest.append(len(cluster.running()))
    with cluster.node("n1") as node:
        node.spec.availability = AVAILABILITY_DRAIN
    cluster.settle()
    assert_converged(cluster, 9)
    assert not [task for task in cluster.running() if task.node_id == "n1"]
    assert min(fewest) == 7


@pytest.mark.parametrize("behind_ms", [0, 30_000])
def test_a_leader_whose_clock_is_behind_replaces_each_task_once(behind_ms: int) -> None:
    cluster = ToyCluster(node_count=2)
    spec = web(replicas=8)
    spec.update.order = UPDATE_ORDER_START_FIRST
    spec.update.parallelism = 8
    cluster.deploy(spec)
    cluster.settle(0)
    cluster.clock.now_ms -= behind_ms
    apply_node_event(cluster, "n1", "drain")
    cluster.settle()
    assert_converged(cluster, 8)
    assert len(cluster.tasks()) == 8 + 4
