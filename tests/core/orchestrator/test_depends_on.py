"""A service waits for the services that it depends on."""

import pytest

from swarmpy.core.orchestrator.depends_on import unmet_dependencies
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_COMPLETE,
    JOB_STATE_FAILED,
    JOB_STATE_RUNNING,
    JobState,
    JobStatus,
    Service,
    Task,
)
from swarmpy.pb.specs_pb2 import (
    DEPENDENCY_CONDITION_COMPLETED,
    DEPENDENCY_CONDITION_HEALTHY,
    DEPENDENCY_CONDITION_STARTED,
    Dependency,
    DependencyCondition,
)
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
    TaskState,
)
from tests.support.builders import node, service, service_spec, task


def db(*, replicas: int = 1, removing: bool = False) -> Service:
    row = service("s2", service_spec("db", replicas=replicas))
    row.removing = removing
    return row


def job(state: JobState.ValueType, *, of_version: int = 1) -> Service:
    row = service("s2", service_spec("db"))
    row.spec.replicated_job.completions = 1
    row.job.CopyFrom(JobStatus(state=state, spec_version=of_version))
    return row


STARTED, HEALTHY = DEPENDENCY_CONDITION_STARTED, DEPENDENCY_CONDITION_HEALTHY
COMPLETED = DEPENDENCY_CONDITION_COMPLETED
EVERY = {STARTED, HEALTHY, COMPLETED}
RUNNING, WANTED = TASK_STATE_RUNNING, TASK_STATE_RUNNING

COMPLETED_TASK = (TASK_STATE_COMPLETE, TASK_STATE_COMPLETE)

CASES = [
    ("running", db(), [(RUNNING, WANTED)], {STARTED, HEALTHY}),
    ("starting", db(), [(TASK_STATE_STARTING, WANTED)], {STARTED}),
    ("stopping", db(), [(RUNNING, TASK_STATE_SHUTDOWN)], set()),
    ("one of two", db(), [(TASK_STATE_FAILED, WANTED), (RUNNING, WANTED)], {STARTED, HEALTHY}),
    ("completed", db(), [COMPLETED_TASK], {STARTED, COMPLETED}),
    ("failed", db(), [(TASK_STATE_FAILED, TASK_STATE_COMPLETE)], set()),
    ("one of two ended", db(replicas=2), [COMPLETED_TASK], {STARTED}),
    ("no task", db(), [], set()),
    ("zero replicas", db(replicas=0), [], EVERY),
    ("being removed", db(removing=True), [(RUNNING, WANTED)], set()),
    ("unknown", None, [], set()),
    ("job runs", job(JOB_STATE_RUNNING), [(RUNNING, WANTED)], set()),
    ("job completed", job(JOB_STATE_COMPLETE), [], EVERY),
    ("job of an older version", job(JOB_STATE_COMPLETE, of_version=0), [], set()),
    ("job failed", job(JOB_STATE_FAILED), [], set()),
]


@pytest.mark.parametrize("condition", sorted(EVERY), ids=["started", "healthy", "completed"])
@pytest.mark.parametrize(
    ("other", "states", "holding"), [case[1:] for case in CASES], ids=[case[0] for case in CASES]
)
def test_which_conditions_a_dependency_meets(
    other: Service | None,
    states: list[tuple[TaskState.ValueType, TaskState.ValueType]],
    holding: set[DependencyCondition.ValueType],
    condition: DependencyCondition.ValueType,
) -> None:
    spec = service_spec("web")
    spec.depends_on.add(service="db", condition=condition)
    tasks = [
        task(f"t{i}", of=other, state=state, desired=desired)
        for i, (state, desired) in enumerate(states)
    ]
    missing = unmet_dependencies(
        service("s1", spec), {"db": other}.get, lambda _: tasks, lambda _: node("w1")
    )
    assert [wait.service for wait in missing] == ([] if condition in holding else ["db"])


def test_a_task_on_a_node_that_is_down_is_not_up_but_may_have_completed() -> None:
    spec = service_spec("web")
    spec.depends_on.add(service="db", condition=STARTED)

    def waits_for(*tasks: Task) -> tuple[Dependency, ...]:
        return unmet_dependencies(
            service("s1", spec),
            {"db": db()}.get,
            lambda _: tasks,
            {"w1": node("w1", state=NODE_STATE_DOWN), "w2": node("w2")}.get,
        )

    lost = task("t1", of=db(), on="w1", state=RUNNING)
    assert waits_for(lost) == tuple(spec.depends_on)
    assert not waits_for(lost, task("t2", of=db(), on="w2", state=RUNNING))
    assert not waits_for(
        task("t1", of=db(), on="w1", state=TASK_STATE_COMPLETE, desired=TASK_STATE_COMPLETE)
    )
