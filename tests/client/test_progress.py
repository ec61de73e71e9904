"""Table-driven tests of how a service's progress is computed from watched state."""

from dataclasses import dataclass, field

import pytest

from swarmpy.client.progress import Progress, ServiceProgress
from swarmpy.client.streams import Changes
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.client.watch.progress import progress_of
from swarmpy.core.status.replicas import Replicas
from swarmpy.pb.control_pb2 import RemovedRow
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_COMPLETED,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    ROLLOUT_STATE_UPDATING,
    RolloutState,
    RolloutStatus,
    Service,
    Task,
    TaskStatus,
)
from swarmpy.pb.specs_pb2 import (
    EndpointSpec,
    GlobalMode,
    ReplicatedJobMode,
    ReplicatedMode,
    ServiceSpec,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    RESTART_CONDITION_ANY,
    RESTART_CONDITION_NONE,
    RESTART_CONDITION_ON_FAILURE,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_NEW,
    TASK_STATE_PENDING,
    TASK_STATE_PREPARING,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    PortConfig,
    RestartCondition,
    RestartPolicy,
    TaskState,
)
from tests.support import builders

REQUEST_VERSION = 50
NEW, PENDING, PREPARING = TASK_STATE_NEW, TASK_STATE_PENDING, TASK_STATE_PREPARING
RUNNING, COMPLETE = TASK_STATE_RUNNING, TASK_STATE_COMPLETE
FAILED, REJECTED, SHUTDOWN = TASK_STATE_FAILED, TASK_STATE_REJECTED, TASK_STATE_SHUTDOWN


@dataclass(frozen=True)
class TaskCase:
    """A task in a test case."""

    slot: int
    state: TaskState.ValueType
    spec: int = 2
    desired: TaskState.ValueType = RUNNING
    pending_reason: str = ""
    error: str = ""
    version: int = REQUEST_VERSION + 1
    node: str = "n1"


@dataclass(frozen=True)
class Case:
    """A service's state and the expected progress."""

    mode: ServiceSpec
    tasks: list[TaskCase]
    done: bool = False
    running: int = 0
    failing: str = ""
    unplaced: str = ""
    rollout: RolloutState.ValueType = ROLLOUT_STATE_COMPLETED
    rolled_out: int = 1
    """The spec version of the rollout."""
    restart: RestartCondition.ValueType = RESTART_CONDITION_ANY
    fields: dict[str, object] = field(default_factory=dict)


def replicas(number: int) -> ServiceSpec:
    return ServiceSpec(replicated=ReplicatedMode(replicas=number))


def job(completions: int) -> ServiceSpec:
    return ServiceSpec(replicated_job=ReplicatedJobMode(completions=completions))


GLOBAL_MODE = ServiceSpec(**{"global": GlobalMode()})  # type: ignore[arg-type]  # a keyword
PORT = EndpointSpec(ports=[PortConfig(target=80)])

CASES = {
    "all run": Case(
        replicas(2), [TaskCase(1, RUNNING), TaskCase(2, RUNNING)], done=True, running=2
    ),
    "one is missing": Case(replicas(2), [TaskCase(1, RUNNING)], running=1),
    "one starts": Case(replicas(2), [TaskCase(1, RUNNING), TaskCase(2, PREPARING)], running=1),
    "none are wanted": Case(replicas(0), [], done=True),
    "one too many, not yet shutting down": Case(
        replicas(1), [TaskCase(1, RUNNING), TaskCase(2, RUNNING)], running=2
    ),
    "one too many, shutting down": Case(
        replicas(1),
        [TaskCase(1, RUNNING), TaskCase(2, RUNNING, desired=SHUTDOWN)],
        done=True,
        running=1,
    ),
    "an old one still runs": Case(replicas(1), [TaskCase(1, RUNNING, spec=1)]),
    "the old one stops": Case(
        replicas(1),
        [TaskCase(1, RUNNING, spec=1, desired=SHUTDOWN), TaskCase(1, RUNNING)],
        done=True,
        running=1,
    ),
    "new ones run, but the rollout continues": Case(
        replicas(1), [TaskCase(1, RUNNING)], running=1, rollout=ROLLOUT_STATE_UPDATING
    ),
    "the rollout has stopped": Case(
        replicas(1), [TaskCase(1, RUNNING)], running=1, rollout=ROLLOUT_STATE_PAUSED
    ),
    "ports are not allocated yet": Case(
        replicas(1), [TaskCase(1, RUNNING)], running=1, fields={"ports_allocated": False}
    ),
    "a port is taken": Case(
        replicas(1),
        [TaskCase(1, NEW)],
        unplaced="web: port 80 is taken",
        fields={"ports_allocated": False, "allocation_error": "port 80 is taken"},
    ),
    "all unschedulable": Case(
        replicas(2),
        [
            TaskCase(1, PENDING, pending_reason="needs 2 cpus"),
            TaskCase(2, PENDING, pending_reason="needs 2 cpus"),
        ],
        unplaced="web.1: needs 2 cpus",
    ),
    "one is unschedulable, another is starting": Case(
        replicas(2), [TaskCase(1, PENDING, pending_reason="needs 2 cpus"), TaskCase(2, PREPARING)]
    ),
    "one is unschedulable, the others run": Case(
        replicas(2),
        [TaskCase(1, RUNNING), TaskCase(2, PENDING, pending_reason="needs 2 cpus")],
        running=1,
        unplaced="web.2: needs 2 cpus",
    ),
    "two failures are not yet unhealthy": Case(
        replicas(1),
        [
            TaskCase(1, FAILED, desired=SHUTDOWN),
            TaskCase(1, FAILED, desired=SHUTDOWN),
            TaskCase(1, PENDING),
        ],
    ),
    "three failures are unhealthy": Case(
        replicas(1),
        [
            *(TaskCase(1, FAILED, desired=SHUTDOWN, error="exit code 1") for _ in range(3)),
            TaskCase(1, PENDING),
        ],
        failing="web.1 failed 3 times: exit code 1",
    ),
    "three failures before the wait are ignored": Case(
        replicas(1),
        [*(TaskCase(1, FAILED, desired=SHUTDOWN, version=9) for _ in range(3)), TaskCase(1, NEW)],
    ),
    "failures of an old spec are ignored": Case(
        replicas(1),
        [*(TaskCase(1, FAILED, spec=1, desired=SHUTDOWN) for _ in range(3)), TaskCase(1, NEW)],
    ),
    "failures during a rollout are left to the rollout": Case(
        replicas(1),
        [*(TaskCase(1, FAILED, desired=SHUTDOWN) for _ in range(3)), TaskCase(1, NEW)],
        rollout=ROLLOUT_STATE_UPDATING,
    ),
    "it failed, and runs again": Case(
        replicas(1),
        [*(TaskCase(1, FAILED, desired=SHUTDOWN) for _ in range(3)), TaskCase(1, RUNNING)],
        done=True,
        running=1,
    ),
    "it is not to be replaced yet": Case(replicas(1), [TaskCase(1, FAILED)]),
    "without restarts one failure is enough": Case(
        replicas(1),
        [TaskCase(1, REJECTED, desired=COMPLETE, error="no such image")],
        failing="web.1 failed: no such image",
        restart=RESTART_CONDITION_NONE,
    ),
    "a one-shot that ended well is done": Case(
        replicas(1),
        [TaskCase(1, COMPLETE, desired=COMPLETE)],
        done=True,
        restart=RESTART_CONDITION_ON_FAILURE,
    ),
    "a service that keeps ending with code 0 is unhealthy": Case(
        replicas(1),
        [*(TaskCase(1, COMPLETE, desired=SHUTDOWN) for _ in range(3)), TaskCase(1, NEW)],
        failing="web.1 failed 3 times: terminated",
    ),
    "a job runs": Case(
        job(2), [TaskCase(1, COMPLETE), TaskCase(2, RUNNING, desired=COMPLETE)], running=1
    ),
    "a job has completed": Case(
        job(2), [TaskCase(1, COMPLETE), TaskCase(2, COMPLETE)], done=True, running=2
    ),
    "one on every node": Case(
        GLOBAL_MODE,
        [TaskCase(0, RUNNING, node="n1"), TaskCase(0, RUNNING, node="n2")],
        done=True,
        running=2,
    ),
    "one on every node, one starts": Case(
        GLOBAL_MODE, [TaskCase(0, RUNNING, node="n1"), TaskCase(0, PREPARING, node="n2")], running=1
    ),
    "one on every node, one waits for its node to come back": Case(
        GLOBAL_MODE,
        [TaskCase(0, RUNNING, node="n1"), TaskCase(0, RUNNING, spec=1, node="down")],
        done=True,
        running=1,
        rolled_out=2,
    ),
    "one on every node, one is not updated yet": Case(
        GLOBAL_MODE,
        [TaskCase(0, RUNNING, node="n1"), TaskCase(0, RUNNING, spec=1, node="n2")],
        running=1,
    ),
    "global, and no node matches": Case(GLOBAL_MODE, [], unplaced="web: no suitable node"),
}


def row_progress(row: Case, asked_spec_version: int = 2) -> ServiceProgress:
    service = Service(
        id="s1",
        spec_version=2,
        version=REQUEST_VERSION,
        ports_allocated=True,
        rollout=RolloutStatus(state=row.rollout, spec_version=row.rolled_out),
        spec=ServiceSpec(
            name="web",
            endpoint=PORT,
            task=TaskSpec(restart=RestartPolicy(condition=row.restart)),
        ),
    )
    service.spec.MergeFrom(row.mode)
    for name, value in row.fields.items():
        setattr(service, name, value)
    cache, down = ObjectCache(), builders.node("down", state=NODE_STATE_DOWN)
    tasks = [
        Task(
            id=f"t{number}",
            version=task.version,
            created_at_ms=number,
            service_id="s1",
            service_name="web",
            slot=task.slot,
            node_id=task.node,
            spec_version=task.spec,
            spec=service.spec.task,
            desired_state=task.desired,
            pending_reason=task.pending_reason,
            status=TaskStatus(state=task.state, error=task.error),
        )
        for number, task in enumerate(row.tasks)
    ]
    cache.take(Changes(REQUEST_VERSION, True, (service, down, *tasks), ()))
    return progress_of(
        Replicas(service, cache.tasks_of(service.id), cache.tables["nodes"]),
        since_version=REQUEST_VERSION,
        asked_spec_version=asked_spec_version,
    )


@pytest.mark.parametrize("row", CASES.values(), ids=CASES)
def test_service_progress(row: Case) -> None:
    progress = row_progress(row)
    assert (progress.running, progress.failing, progress.unplaced, progress.done) == (
        row.running,
        row.failing,
        row.unplaced,
        row.done,
    )


def test_a_rollback_is_a_failure_only_if_another_spec_was_requested() -> None:
    row = Case(replicas(1), [TaskCase(1, RUNNING)], rollout=ROLLOUT_STATE_ROLLED_BACK)
    requested, unrequested = row_progress(row), row_progress(row, asked_spec_version=1)
    assert (requested.done, requested.undone) == (True, False)
    assert (unrequested.done, unrequested.undone) == (False, True)


def test_overall_progress_is_done_or_stuck_only_when_every_service_is() -> None:
    done, stuck, moving = (
        row_progress(CASES[name]) for name in ("all run", "all unschedulable", "one starts")
    )
    assert Progress((done, done)).done
    assert not Progress((done, stuck)).done
    assert Progress((done, stuck)).unplaced == "web.1: needs 2 cpus"
    assert Progress((moving, stuck)).unplaced == ""


def test_a_resync_clears_the_cache_and_a_removal_deletes_one_object() -> None:
    cache = ObjectCache()
    cache.take(Changes(5, True, (Service(id="a"), Service(id="b"), Task(id="t")), ()))
    cache.take(Changes(6, False, (), (RemovedRow(table="services", id="a"),)))
    assert list(cache.services) == ["b"]
    cache.take(Changes(6, True, (Service(id="c"),), ()))
    assert (list(cache.services), cache.tasks, cache.index) == (["c"], {}, 6)
