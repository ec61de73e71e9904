"""Rolling updates in batches, failure actions and rollbacks."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_COMPLETED,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    ROLLOUT_STATE_UPDATING,
    RolloutState,
)
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    AVAILABILITY_PAUSE,
    FAILURE_ACTION_CONTINUE,
    FAILURE_ACTION_PAUSE,
    FAILURE_ACTION_ROLLBACK,
    MOUNT_TYPE_BIND,
    NODE_STATE_UNKNOWN,
    RESTART_CONDITION_NONE,
    RESTART_CONDITION_ON_FAILURE,
    UPDATE_ORDER_START_FIRST,
    UPDATE_ORDER_STOP_FIRST,
    FailureAction,
    PortConfig,
    RestartCondition,
    UpdateConfig,
    UpdateOrder,
)
from tests.core.toy_cluster import STOP_MS, TaskBehavior, ToyCluster, exits
from tests.support.builders import service_spec, task_spec
from tests.support.examples import examples

MONITOR_MS = 1000
FIRST_BATCH_MS = 4000
"""How much longer the first tasks are monitored without a health check."""


def deployed(
    replicas: int | None = 3, *, behaviors: dict[str, TaskBehavior] | None = None, **update: object
) -> tuple[ToyCluster, ServiceSpec]:
    """Return a cluster in which web:1 is running, and the spec for web:2."""
    cluster = ToyCluster(behaviors=behaviors or {})
    spec = service_spec("web", replicas=replicas, task=task_spec("web:1"))
    spec.update.CopyFrom(UpdateConfig(**{"parallelism": 1, **update}))  # type: ignore[arg-type]
    cluster.deploy(spec)
    cluster.settle(10_000)
    spec.task.containers[0].image = "web:2"
    return cluster, spec


class MinRunningTasks:
    """Records the minimum number of running tasks."""

    def __init__(self) -> None:
        self.running = 1_000

    def __call__(self, cluster: ToyCluster) -> None:
        self.running = min(self.running, len(cluster.running()))


@pytest.mark.parametrize(
    ("replicas", "parallelism", "batches"),
    [(6, 2, 3), (5, 2, 3), (3, 3, 1), (1, 1, 1)],
    ids=["pairs", "an odd one out", "all at once", "one"],
)
def test_a_stop_first_update_takes_only_the_stop_and_monitor_time(
    replicas: int, parallelism: int, batches: int
) -> None:
    cluster, spec = deployed(replicas, parallelism=parallelism)
    cluster.on_commit = lowest = MinRunningTasks()
    cluster.deploy(spec)
    started_ms = cluster.clock.now_ms
    cluster.settle()
    rollout = cluster.service().rollout
    assert cluster.images() == ["web:2"] * replicas
    assert rollout.state == ROLLOUT_STATE_COMPLETED
    assert rollout.completed_at_ms - started_ms == batches * (STOP_MS + MONITOR_MS) + FIRST_BATCH_MS
    assert lowest.running == replicas - parallelism
    assert cluster.event_reasons() == ["RolloutCompleted"]


def update_time_ms(cluster: ToyCluster, spec: ServiceSpec) -> int:
    cluster.deploy(spec)
    cluster.settle()
    rollout = cluster.service().rollout
    assert rollout.state == ROLLOUT_STATE_COMPLETED
    return rollout.completed_at_ms - rollout.started_at_ms


def on_one_node(replicas: int, **update: object) -> tuple[ToyCluster, ServiceSpec]:
    cluster, spec = deployed(replicas, **update)
    spec.task.placement.constraints.append("node.id==n1")
    return cluster, spec


def test_later_batches_do_not_wait_for_a_version_that_is_proven_on_their_node() -> None:
    cluster, spec = on_one_node(10)
    cluster.on_commit = lowest = MinRunningTasks()
    first_ms = STOP_MS + MONITOR_MS + FIRST_BATCH_MS
    # Four of the ten slots may be unproven, so every fourth waits until an earlier one is stable.
    assert update_time_ms(cluster, spec) == first_ms + 3 * (STOP_MS + MONITOR_MS)
    assert lowest.running == 9


@pytest.mark.parametrize("case", ["four replicas", "monitor", "delay", "data", "other nodes"])
def test_batches_wait_if_the_first_task_proves_too_little_or_the_spec_says_so(case: str) -> None:
    replicas = 4 if case == "four replicas" else 10
    update = {"monitor": {"monitor_s": 1}, "delay": {"delay_s": 0.001}}.get(case, {})
    cluster, spec = on_one_node(replicas, **update)
    if case == "data":
        spec.task.containers[0].mounts.add(type=MOUNT_TYPE_BIND, source="/srv", target="/srv")
    if case == "other nodes":
        cluster = ToyCluster(node_count=replicas)
        cluster.deploy(spec := service_spec("web", replicas=replicas, task=task_spec("web:1")))
        cluster.settle(10_000)
        spec.task.containers[0].image = "web:2"
    assert update_time_ms(cluster, spec) >= replicas * (STOP_MS + MONITOR_MS)


@pytest.mark.parametrize("runs_ms", [1, 300, 900])
def test_most_replicas_keep_serving_if_only_the_first_new_task_works(runs_ms: int) -> None:
    cluster, spec = on_one_node(10)
    cluster.on_commit = lowest = MinRunningTasks()
    cluster.deploy(spec)
    cluster.settle(STOP_MS + MONITOR_MS)
    [first] = [task for task in cluster.running() if task.spec.containers[0].image == "web:2"]
    for _ in range(80):
        cluster.settle(100)
        for task in cluster.running():
            is_later = task.spec_version == first.spec_version and task.id != first.id
            if is_later and cluster.clock.now_ms - task.status.started_at_ms >= runs_ms:
                cluster.kill(task)
    assert cluster.service().rollout.state == ROLLOUT_STATE_PAUSED
    assert lowest.running > 5


def test_without_an_update_config_one_slot_is_updated_at_a_time() -> None:
    cluster, spec = deployed(3)
    spec.ClearField("update")
    cluster.on_commit = lowest = MinRunningTasks()
    cluster.deploy(spec)
    cluster.settle()
    assert lowest.running == 2


def test_the_old_task_has_ended_before_the_new_one_starts() -> None:
    cluster, spec = deployed(1)
    old = cluster.running()[0]
    cluster.deploy(spec)
    cluster.settle(STOP_MS - 1)
    assert [task.stop_first for task in cluster.holders()] == [True], "it is prepared meanwhile"
    assert not cluster.running()
    cluster.settle(1)
    new = cluster.running()[0]
    ended = cluster.view.tasks.get(old.id).status.since_ms
    assert new.status.started_at_ms == ended, "and starts at once when the old one has ended"


def test_an_unresponsive_agent_delays_the_start_only_until_the_deadline() -> None:
    cluster, spec = deployed(1)
    with cluster.node(cluster.running()[0].node_id) as row:
        # Its agent has no session, but may still be alive.
        row.status.state = NODE_STATE_UNKNOWN
    cluster.deploy(spec)
    cluster.settle(99_000)
    assert not cluster.running()
    cluster.settle(2_000)
    assert cluster.images() == ["web:2"]


def test_a_start_first_update_stops_nothing_before_the_new_task_is_stable() -> None:
    cluster, spec = deployed(3, order=UPDATE_ORDER_START_FIRST)
    cluster.on_commit = lowest = MinRunningTasks()
    cluster.deploy(spec)
    cluster.settle(MONITOR_MS - 1)
    assert len(cluster.running()) == 4
    cluster.settle()
    assert lowest.running == 3
    assert cluster.images() == ["web:2"] * 3
    assert cluster.service().rollout.state == ROLLOUT_STATE_COMPLETED


@pytest.mark.parametrize(
    ("has_check", "monitor_s", "batch_ms"),
    [(True, 0, MONITOR_MS), (True, 3, 3000), (False, 3, 3000)],
)
def test_a_health_check_or_an_explicit_monitor_treats_all_batches_alike(
    has_check: bool, monitor_s: float, batch_ms: int
) -> None:
    cluster, spec = deployed(3, monitor_s=monitor_s)
    if has_check:
        spec.task.containers[0].health_check.test.extend(["CMD", "true"])
    cluster.deploy(spec)
    started_ms = cluster.clock.now_ms
    cluster.settle()
    assert cluster.service().rollout.completed_at_ms - started_ms == 3 * (STOP_MS + batch_ms)


def test_the_delay_applies_between_batches() -> None:
    cluster, spec = deployed(2, delay_s=30)
    cluster.deploy(spec)
    cluster.settle(STOP_MS + MONITOR_MS + FIRST_BATCH_MS + 29_999)
    assert cluster.images() == ["web:2", "web:1"]
    cluster.settle(STOP_MS + 1)
    assert cluster.images() == ["web:2", "web:2"]


FAILING = [
    (2, 0, exits(0), 1, "crash at start"),
    (8, 5, exits(2000), 0, "crash under traffic, so that the slot gets the previous version"),
]


@pytest.mark.parametrize(
    ("replicas", "monitor_s", "behavior", "lost"),
    [f[:4] for f in FAILING],
    ids=[f[4] for f in FAILING],
)
def test_a_bad_version_takes_no_more_than_one_batch_before_the_pause(
    replicas: int, monitor_s: float, behavior: TaskBehavior, lost: int
) -> None:
    cluster, spec = deployed(replicas, monitor_s=monitor_s, behaviors={"web:2": behavior})
    cluster.deploy(spec)
    cluster.settle(60_000)
    rollout = cluster.service().rollout
    assert rollout.state == ROLLOUT_STATE_PAUSED
    assert f"1 of {replicas} tasks" in rollout.message
    assert "web.1: terminated with exit code 1" in rollout.message
    assert cluster.images().count("web:1") == replicas - lost
    assert cluster.event_reasons().count("RolloutPaused") == 1


def test_a_pause_ends_with_the_next_version() -> None:
    cluster, spec = deployed(2, behaviors={"web:2": exits(0)})
    cluster.deploy(spec)
    cluster.settle(20_000)
    assert cluster.service().rollout.state == ROLLOUT_STATE_PAUSED
    spec.task.containers[0].image = "web:3"
    cluster.deploy(spec)
    cluster.settle()
    assert cluster.images() == ["web:3", "web:3"]
    assert cluster.service().rollout.state == ROLLOUT_STATE_COMPLETED


def test_while_paused_a_crashed_old_task_comes_back_as_it_was() -> None:
    cluster, spec = deployed(3, behaviors={"web:2": exits(0)})
    cluster.deploy(spec)
    cluster.settle(20_000)
    cluster.kill(cluster.running()[0])
    cluster.settle(1000)
    assert cluster.images() == ["web:1", "web:1"]


@pytest.mark.parametrize("order", [UPDATE_ORDER_STOP_FIRST, UPDATE_ORDER_START_FIRST])
@pytest.mark.parametrize("replicas", [1, 4])
def test_a_rollback_leaves_the_healthy_tasks_alone(
    order: UpdateOrder.ValueType, replicas: int
) -> None:
    cluster, spec = deployed(
        replicas, behaviors={"web:2": exits(0)}, failure_action=FAILURE_ACTION_ROLLBACK, order=order
    )
    before = {task.id for task in cluster.running()}
    cluster.on_commit = lowest = MinRunningTasks()
    cluster.deploy(spec)
    cluster.settle()
    stop_first = order == UPDATE_ORDER_STOP_FIRST
    after = {task.id for task in cluster.running()}
    assert len(before - after) == (1 if stop_first else 0)
    assert lowest.running == replicas - (1 if stop_first else 0)
    assert cluster.images() == ["web:1"] * replicas
    service = cluster.service()
    assert service.rollout.state == ROLLOUT_STATE_ROLLED_BACK
    assert service.spec.task.containers[0].image == "web:1"
    assert {task.spec_version for task in cluster.running()} == {service.spec_version}
    assert cluster.event_reasons()[-1] == "RolledBack"
    assert "RollingBack" in cluster.event_reasons()


def test_a_rollback_that_fails_pauses() -> None:
    cluster, spec = deployed(
        2, failure_action=FAILURE_ACTION_ROLLBACK, behaviors={"web:2": exits(0)}, parallelism=2
    )
    cluster.deploy(spec)
    cluster.behaviors["web:1"] = exits(0)
    cluster.settle(30_000)
    assert cluster.service().rollout.state == ROLLOUT_STATE_PAUSED
    assert cluster.service().spec.task.containers[0].image == "web:1"


def test_without_a_known_good_revision_the_update_pauses() -> None:
    cluster, spec = deployed(
        2, failure_action=FAILURE_ACTION_ROLLBACK, behaviors={"web:2": exits(0)}
    )
    cluster.deploy(spec)
    with cluster.change() as tx, tx.services.edit("s1") as row:
        row.ClearField("proven_revision")
    cluster.settle(20_000)
    assert cluster.service().rollout.state == ROLLOUT_STATE_PAUSED


@pytest.mark.parametrize(
    ("update", "state"),
    [
        ({"failure_action": FAILURE_ACTION_CONTINUE}, ROLLOUT_STATE_COMPLETED),
        ({"max_failure_ratio": 1.0}, ROLLOUT_STATE_COMPLETED),
        ({"max_failure_ratio": 0.3}, ROLLOUT_STATE_PAUSED),
    ],
    ids=["continue", "all may fail", "more fail than may"],
)
def test_tolerated_failures_do_not_stop_an_update(
    update: dict[str, object], state: RolloutState.ValueType
) -> None:
    cluster, spec = deployed(4, behaviors={"web:2": exits(0)}, **update)
    cluster.deploy(spec)
    cluster.settle(60_000)
    assert cluster.service().rollout.state == state
    paused_after = 2
    old = cluster.images().count("web:1")
    assert old == (0 if state == ROLLOUT_STATE_COMPLETED else 4 - paused_after)


def test_an_unschedulable_task_fails_the_update_after_ten_minutes() -> None:
    cluster, spec = deployed(2)
    cluster.never_placed.add("web:2")
    cluster.deploy(spec)
    cluster.settle(9 * 60_000)
    assert cluster.service().rollout.state == ROLLOUT_STATE_UPDATING
    cluster.settle(3 * 60_000)
    assert cluster.service().rollout.state == ROLLOUT_STATE_PAUSED
    assert cluster.images() == ["web:1"]


def test_unavailable_slots_are_updated_first() -> None:
    cluster, spec = deployed(3)
    for _ in range(2):  # the first time it is replaced at once, then it has to wait
        cluster.kill(cluster.running()[2])
        cluster.settle(0)
    cluster.deploy(spec)
    cluster.settle(0)
    assert [task.slot for task in cluster.holders() if task.spec_version == 2] == [3]
    cluster.settle(STOP_MS)
    assert cluster.images() == ["web:1", "web:1", "web:2"]


@pytest.mark.parametrize(
    ("condition", "state"),
    [
        (RESTART_CONDITION_ON_FAILURE, ROLLOUT_STATE_COMPLETED),
        (RESTART_CONDITION_NONE, ROLLOUT_STATE_COMPLETED),
    ],
    ids=["on-failure", "none"],
)
def test_exit_code_0_is_no_failure_where_tasks_may_end(
    condition: RestartCondition.ValueType, state: RolloutState.ValueType
) -> None:
    cluster, spec = deployed(2, behaviors={"web:2": exits(100, code=0)})
    spec.task.restart.condition = condition
    cluster.deploy(spec)
    cluster.settle()
    assert cluster.service().rollout.state == state


def test_a_task_that_exits_with_0_and_should_run_on_fails_the_update() -> None:
    cluster, spec = deployed(2, behaviors={"web:2": exits(100, code=0)})
    cluster.deploy(spec)
    cluster.settle(20_000)
    assert cluster.service().rollout.state == ROLLOUT_STATE_PAUSED


def test_a_spec_that_changes_back_and_forth_replaces_nothing() -> None:
    cluster, spec = deployed(3, delay_s=3600)
    before = {task.id for task in cluster.running()}
    cluster.deploy(spec)
    spec.task.containers[0].image = "web:1"
    cluster.deploy(spec)
    cluster.settle(10_000)
    assert {task.id for task in cluster.running()} == before
    assert {task.spec_version for task in cluster.running()} == {3}


def test_other_container_ports_replace_the_tasks_other_published_ports_do_not() -> None:
    cluster, spec = deployed(1)
    spec.task.containers[0].image = "web:1"
    spec.endpoint.ports.add(target=80, published=8080)
    cluster.deploy(spec)
    cluster.settle(10_000)
    assert cluster.running()[0].ports == [PortConfig(target=80, published=8080)]
    before = cluster.running()[0].id
    spec.endpoint.ports[0].published = 9090
    cluster.deploy(spec)
    cluster.settle(10_000)
    assert cluster.running()[0].id == before


def test_a_global_task_on_a_paused_node_is_updated_when_the_node_is_active_again() -> None:
    cluster, spec = deployed(None)
    with cluster.node("n2") as row:
        row.spec.availability = AVAILABILITY_PAUSE
    cluster.deploy(spec)
    cluster.settle(20_000)
    assert cluster.images() == ["web:2", "web:1", "web:2"]
    with cluster.node("n2") as row:
        row.spec.availability = AVAILABILITY_ACTIVE
    cluster.settle(20_000)
    assert cluster.images() == ["web:2"] * 3


def test_a_node_that_dies_in_the_middle_is_no_failure_of_the_update() -> None:
    cluster, spec = deployed(4)
    cluster.deploy(spec)
    cluster.settle(700)
    cluster.crash("n1")
    cluster.settle()
    assert cluster.service().rollout.state == ROLLOUT_STATE_COMPLETED
    assert cluster.images() == ["web:2"] * 4


@pytest.mark.slow
@given(
    replicas=st.integers(1, 7),
    parallelism=st.integers(1, 4),
    order=st.sampled_from([UPDATE_ORDER_STOP_FIRST, UPDATE_ORDER_START_FIRST]),
    action=st.sampled_from(
        [FAILURE_ACTION_PAUSE, FAILURE_ACTION_ROLLBACK, FAILURE_ACTION_CONTINUE]
    ),
    behavior=st.sampled_from([None, exits(0), exits(400), exits(30_000)]),
)
@settings(max_examples=examples(60), deadline=None)
def test_no_update_makes_more_than_one_batch_unavailable(
    replicas: int,
    parallelism: int,
    order: UpdateOrder.ValueType,
    action: FailureAction.ValueType,
    behavior: TaskBehavior | None,
) -> None:
    fates = {} if behavior is None else {"web:2": behavior}
    cluster, spec = deployed(
        replicas, behaviors=fates, parallelism=parallelism, order=order, failure_action=action
    )
    batch = min(replicas, parallelism)
    least = replicas if order == UPDATE_ORDER_START_FIRST else replicas - batch
    cluster.on_commit = lowest = MinRunningTasks()
    cluster.deploy(spec)
    cluster.settle(20_000)
    if behavior is None or (action != FAILURE_ACTION_CONTINUE and behavior.runs_ms < 30_000):
        assert lowest.running >= least
    assert cluster.service().rollout.state in {
        ROLLOUT_STATE_PAUSED,
        ROLLOUT_STATE_ROLLED_BACK,
        ROLLOUT_STATE_COMPLETED,
    }


def test_a_new_task_that_is_stable_after_a_retry_replaces_the_old_one() -> None:
    cluster, spec = deployed(
        2, order=UPDATE_ORDER_START_FIRST, failure_action=FAILURE_ACTION_CONTINUE
    )
    cluster.behaviors["web:2"] = exits(100)
    cluster.deploy(spec)
    cluster.settle(5000)
    assert cluster.images().count("web:1") == 2, "until then nothing is taken away"
    cluster.behaviors = {}
    cluster.settle(60_000)
    assert cluster.images() == ["web:2", "web:2"]


def test_a_new_task_that_is_not_restarted_leaves_the_old_one_running() -> None:
    cluster, spec = deployed(2, order=UPDATE_ORDER_START_FIRST, behaviors={"web:2": exits(100)})
    spec.task.restart.condition = RESTART_CONDITION_NONE
    cluster.deploy(spec)
    cluster.settle(60_000)
    assert cluster.images() == ["web:1", "web:1"]
    assert cluster.service().rollout.state == ROLLOUT_STATE_PAUSED
