"""A running task that is not ready gets no traffic and does not count for updates or
dependencies.
"""

import math

import pytest

from swarmpy.client.watch.progress import progress_of
from swarmpy.core.model.task import readiness_since_ms
from swarmpy.core.network.endpoints import service_endpoints
from swarmpy.core.network.gossip_endpoints import endpoint_of
from swarmpy.core.orchestrator.depends_on import unmet_dependencies
from swarmpy.core.status.replicas import Replicas
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_COMPLETED,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    Task,
)
from swarmpy.pb.specs_pb2 import (
    DEPENDENCY_CONDITION_HEALTHY,
    DEPENDENCY_CONDITION_STARTED,
    DependencyCondition,
    ServiceSpec,
)
from swarmpy.pb.types_pb2 import (
    CONTAINER_STATE_ENDED,
    FAILURE_ACTION_ROLLBACK,
    TASK_STATE_RUNNING,
    UPDATE_ORDER_START_FIRST,
    PortBinding,
    PortConfig,
    UpdateConfig,
)
from tests.core.readiness_cluster import ReadinessCluster
from tests.core.toy_cluster import STOP_MS, ToyCluster
from tests.support.builders import node, service, service_spec, task_spec
from tests.support.builders import task as made

MONITOR_MS = 1000


def deployed(
    replicas: int = 3, *, ready_after_ms: float = 0, **update: object
) -> tuple[ReadinessCluster, ServiceSpec]:
    """Return a cluster in which web:1 is ready, and the spec for web:2."""
    cluster = ReadinessCluster(ready_after_ms={"web:2": ready_after_ms})
    spec = service_spec("web", replicas=replicas, task=task_spec("web:1"))
    spec.update.CopyFrom(
        UpdateConfig(**{"parallelism": 1, "monitor_s": MONITOR_MS / 1000, **update})  # type: ignore[arg-type]
    )
    cluster.deploy(spec)
    cluster.settle(10_000)
    spec.task.containers[0].image = "web:2"
    return cluster, spec


class MinReadyTasks:
    """Records the minimum number of serving tasks."""

    def __init__(self) -> None:
        self.ready = 1_000

    def __call__(self, cluster: ToyCluster) -> None:
        assert isinstance(cluster, ReadinessCluster)
        self.ready = min(self.ready, cluster.ready())


@pytest.mark.parametrize("ready_after_ms", [0, 700, 30_000])
def test_a_batch_ends_only_after_its_tasks_stay_ready_for_the_monitor_period(
    ready_after_ms: int,
) -> None:
    cluster, spec = deployed(3, ready_after_ms=ready_after_ms)
    cluster.on_commit = least = MinReadyTasks()
    started_ms = cluster.clock.now_ms
    cluster.deploy(spec)
    cluster.settle()
    rollout = cluster.service().rollout
    assert rollout.state == ROLLOUT_STATE_COMPLETED
    assert rollout.completed_at_ms - started_ms == 3 * (STOP_MS + ready_after_ms + MONITOR_MS)
    assert least.ready == 2, "one at a time, and none while the one before it is not ready"


def test_start_first_keeps_the_old_task_until_the_new_one_is_ready() -> None:
    cluster, spec = deployed(2, ready_after_ms=5000, order=UPDATE_ORDER_START_FIRST)
    cluster.on_commit = least = MinReadyTasks()
    cluster.deploy(spec)
    cluster.settle()
    assert cluster.images() == ["web:2", "web:2"]
    assert least.ready == 2


def test_a_version_that_is_never_ready_costs_one_task_and_is_rolled_back() -> None:
    cluster, spec = deployed(
        3,
        ready_after_ms=math.inf,
        failure_action=FAILURE_ACTION_ROLLBACK,
        progress_deadline_s=60,
    )
    cluster.on_commit = least = MinReadyTasks()
    cluster.deploy(spec)
    cluster.settle()
    assert cluster.service().rollout.state == ROLLOUT_STATE_ROLLED_BACK
    assert cluster.images() == ["web:1"] * 3
    assert least.ready == 2


def test_losing_readiness_restarts_the_monitor_period() -> None:
    cluster, spec = deployed(1, ready_after_ms=0)
    cluster.deploy(spec)
    cluster.settle(STOP_MS + MONITOR_MS // 2)
    (new,) = cluster.running()
    cluster.report_ready(new, ready=False)
    cluster.ready_after_ms["web:2"] = math.inf
    cluster.settle(10 * MONITOR_MS)
    assert not cluster.service().rollout.completed_at_ms
    cluster.report_ready(new)
    again_ms = cluster.clock.now_ms
    cluster.settle()
    assert cluster.service().rollout.completed_at_ms == again_ms + MONITOR_MS


def test_a_crash_looping_pod_fails_its_update_before_the_deadline() -> None:
    cluster, spec = deployed(3, ready_after_ms=math.inf)
    cluster.deploy(spec)
    cluster.settle(1000)
    (new,) = [task for task in cluster.running() if task.status.unready]
    with cluster.change() as tx, tx.tasks.edit(new.id) as row:
        row.status.containers.add(
            name="web",
            state=CONTAINER_STATE_ENDED,
            failures=3,
            back_off_until_ms=1,
            message="back-off 20 s",
        )
    cluster.settle(1000)
    assert cluster.service().rollout.state == ROLLOUT_STATE_PAUSED
    service = cluster.service()
    replicas = Replicas(service, cluster.tasks(), {})
    progress = progress_of(replicas, since_version=0, asked_spec_version=service.spec_version)
    assert progress.failing == f"web.{new.slot}: back-off 20 s"


# --- routes and dependencies


def listening_task(*, unready: bool = False) -> Task:
    task = made("t1", on="n1", state=TASK_STATE_RUNNING)
    task.status.ports.append(PortBinding(target=80, host_port=5000))
    task.status.unready = unready
    return task


@pytest.mark.parametrize("unready", [False, True])
def test_only_a_ready_task_is_routed_to_and_gossiped(unready: bool) -> None:
    row = service("s1", service_spec("web", replicas=1))
    row.ports.append(PortConfig(target=80, published=8080))
    task = listening_task(unready=unready)
    (frontend,) = service_endpoints(row, [task], {"n1": node("n1")}).frontends
    assert len(frontend.backends) == (0 if unready else 1)
    assert (endpoint_of(task) is None) is unready


@pytest.mark.parametrize(
    ("condition", "waits"),
    [(DEPENDENCY_CONDITION_STARTED, False), (DEPENDENCY_CONDITION_HEALTHY, True)],
)
def test_a_healthy_dependency_must_be_ready(
    condition: DependencyCondition.ValueType, waits: bool
) -> None:
    spec = service_spec("web", replicas=1)
    spec.depends_on.add(service="db", condition=condition)
    db = service("s2", service_spec("db", replicas=1))

    def is_met(task: Task) -> bool:
        return not unmet_dependencies(
            service("s1", spec), lambda _: db, lambda _: [task], lambda _: node()
        )

    assert is_met(listening_task(unready=True)) is not waits
    assert is_met(listening_task())


def test_the_reported_readiness_time_is_clamped() -> None:
    task = Task(created_at_ms=100, updated_at_ms=900)
    task.status.state = TASK_STATE_RUNNING
    task.status.since_ms = 200
    assert readiness_since_ms(task) == 200
    for reported_ms, expected in ((500, 500), (50, 200), (5000, 900)):
        task.status.readiness_since_ms = reported_ms
        assert readiness_since_ms(task) == expected
