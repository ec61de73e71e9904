"""Jobs run to completion, and failing jobs stop retrying."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from swarmpy.core.model.job_status import DEFAULT_BACKOFF_LIMIT
from swarmpy.core.model.service import resize
from swarmpy.core.model.task import has_failed, is_live
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_COMPLETE,
    JOB_STATE_FAILED,
    JOB_STATE_RUNNING,
    JobState,
)
from swarmpy.pb.specs_pb2 import JobLimits, ServiceSpec
from swarmpy.pb.types_pb2 import (
    RESTART_CONDITION_NONE,
    TASK_STATE_COMPLETE,
    RestartPolicy,
)
from tests.core.toy_cluster import TaskBehavior, ToyCluster, exits
from tests.support.builders import service_spec, task_spec


def job(
    completions: int | None,
    parallelism: int = 0,
    restart: RestartPolicy | None = None,
    limits: JobLimits | None = None,
) -> ServiceSpec:
    """Return a replicated job, or with `completions=None` a global one."""
    spec = service_spec("job", task=task_spec("job:1"))
    spec.task.restart.CopyFrom(restart or RestartPolicy())
    spec.job.CopyFrom(limits or JobLimits())
    if completions is None:
        spec.global_job.SetInParent()
    else:
        spec.replicated_job.completions = completions
        spec.replicated_job.parallelism = parallelism
    return spec


def state_of(cluster: ToyCluster) -> JobState.ValueType:
    return cluster.service().job.state


class PeakLiveTasks:
    """Records the peak number of live tasks."""

    def __init__(self) -> None:
        self.live = 0

    def __call__(self, cluster: ToyCluster) -> None:
        self.live = max(self.live, sum(is_live(task) for task in cluster.tasks()))


@given(completions=st.integers(0, 9), parallelism=st.integers(0, 4))
@settings(max_examples=25, deadline=None)
def test_each_completion_happens_once_within_the_parallelism_limit(
    completions: int, parallelism: int
) -> None:
    cluster = ToyCluster(behaviors={"job:1": exits(1000, code=0)})
    cluster.on_commit = peak = PeakLiveTasks()
    cluster.deploy(job(completions, parallelism))
    cluster.settle()
    done = [task.slot for task in cluster.tasks() if task.status.state == TASK_STATE_COMPLETE]
    assert sorted(done) == list(range(1, completions + 1))
    assert peak.live <= (parallelism or completions)
    assert state_of(cluster) == JOB_STATE_COMPLETE
    assert not cluster.decide()


def test_retries_keep_the_completion_index() -> None:
    cluster = ToyCluster(behaviors={"job:1": exits(10)})
    cluster.deploy(job(3, 1))
    cluster.settle(5000)
    assert len(cluster.tasks()) > 3
    for task in cluster.tasks():
        assert task.environment == {"JOB_COMPLETION_INDEX": str(task.slot - 1)}


def test_scaling_up_runs_only_the_missing_completions() -> None:
    cluster = ToyCluster(behaviors={"job:1": exits(1000, code=0)})
    cluster.deploy(job(2))
    cluster.settle()
    first = {task.id for task in cluster.tasks()}
    with cluster.change() as tx, tx.services.edit("s1") as service:
        resize(service.spec, 5)
    cluster.settle()
    assert state_of(cluster) == JOB_STATE_COMPLETE
    assert {task.slot for task in cluster.tasks() if task.id not in first} == {3, 4, 5}


def test_a_job_is_running_until_its_last_completion() -> None:
    cluster = ToyCluster(behaviors={"job:1": exits(1000, code=0)})
    cluster.deploy(job(2, 1))
    cluster.settle(1500)
    assert state_of(cluster) == JOB_STATE_RUNNING


@pytest.mark.parametrize(
    ("restart", "tasks_made"),
    [
        (RestartPolicy(condition=RESTART_CONDITION_NONE), 2),
        (RestartPolicy(max_attempts=2, delay_s=1), 2 * 3),
    ],
    ids=["no second try", "two more tries"],
)
def test_a_failed_job_stays_failed_and_starts_nothing_more(
    restart: RestartPolicy, tasks_made: int
) -> None:
    cluster = ToyCluster(behaviors={"job:1": exits(10)})
    cluster.deploy(job(5, 2, restart))
    cluster.settle()
    assert len(cluster.tasks()) == tasks_made
    assert state_of(cluster) == JOB_STATE_FAILED
    assert cluster.event_reasons().count("JobFailed") == 1
    assert not [task for task in cluster.tasks() if is_live(task)]
    assert not cluster.decide()
    cluster.remove()
    cluster.settle()
    assert not list(cluster.view.tasks)
    assert not list(cluster.view.services)


@pytest.mark.parametrize(
    ("limits", "failures"),
    [(JobLimits(), DEFAULT_BACKOFF_LIMIT + 1), (JobLimits(backoff_limit=0), 1)],
    ids=["six by default", "none"],
)
def test_a_run_fails_with_the_first_failure_beyond_its_limit(
    limits: JobLimits, failures: int
) -> None:
    cluster = ToyCluster(behaviors={"job:1": exits(10)})
    cluster.deploy(job(3, 1, limits=limits))
    cluster.settle()
    assert sum(has_failed(task) for task in cluster.tasks()) == failures
    assert state_of(cluster) == JOB_STATE_FAILED
    assert f"backoff limit exceeded (failed tasks: {failures})" in cluster.service().job.message


def test_retries_back_off() -> None:
    cluster = ToyCluster(behaviors={"job:1": exits(10)})
    cluster.deploy(job(1, limits=JobLimits(backoff_limit=100)))
    cluster.settle(60_000)
    assert cluster.event_reasons().count("TaskFailed") == 9
    assert state_of(cluster) == JOB_STATE_RUNNING


def test_a_run_that_exceeds_its_deadline_fails_and_is_stopped() -> None:
    cluster = ToyCluster()
    cluster.deploy(job(3, limits=JobLimits(active_deadline_s=30)))
    cluster.settle(29_000)
    assert state_of(cluster) == JOB_STATE_RUNNING
    cluster.settle(5_000)
    assert state_of(cluster) == JOB_STATE_FAILED
    assert cluster.service().job.message == "job exceeded its deadline of 30 s"
    assert not [task for task in cluster.tasks() if is_live(task)]


@pytest.mark.parametrize("code", [0, 1], ids=["completed", "failed"])
def test_a_finished_job_is_removed_after_its_ttl(code: int) -> None:
    cluster = ToyCluster(behaviors={"job:1": exits(10, code=code)})
    cluster.deploy(job(1, limits=JobLimits(backoff_limit=0, ttl_after_finish_s=60)))
    cluster.settle(50_000)
    assert list(cluster.view.services)
    cluster.settle(15_000)
    assert not list(cluster.view.services)
    assert not list(cluster.view.tasks)


def test_a_successful_retry_completes_the_job() -> None:
    cluster = ToyCluster(behaviors={"job:1": exits(10)})
    cluster.deploy(job(1))
    cluster.settle(5000)
    cluster.behaviors["job:1"] = exits(10, code=0)
    cluster.settle()
    assert state_of(cluster) == JOB_STATE_COMPLETE


def test_a_job_on_a_node_that_dies_is_run_elsewhere() -> None:
    cluster = ToyCluster(behaviors={"job:1": exits(1000, code=0)})
    cluster.deploy(job(6))
    cluster.settle(500)
    cluster.crash("n1")
    cluster.settle()
    done = [task.slot for task in cluster.tasks() if task.status.state == TASK_STATE_COMPLETE]
    assert sorted(done) == [1, 2, 3, 4, 5, 6]


def test_a_new_version_starts_a_new_run_and_removes_the_old_one() -> None:
    cluster = ToyCluster(behaviors={"job:1": exits(10, code=0), "job:2": exits(10, code=0)})
    spec = job(2)
    cluster.deploy(spec)
    cluster.settle()
    spec.task.containers[0].image = "job:2"
    cluster.deploy(spec)
    cluster.settle()
    assert [task.spec.containers[0].image for task in cluster.tasks()] == ["job:2", "job:2"]
    assert state_of(cluster) == JOB_STATE_COMPLETE


def test_lowering_completions_stops_the_surplus_tasks() -> None:
    cluster = ToyCluster()
    spec = job(4)
    cluster.deploy(spec)
    cluster.settle()
    spec.replicated_job.completions = 1
    cluster.deploy(spec)
    cluster.settle()
    assert [task.slot for task in cluster.running()] == [1]


def test_a_global_job_runs_once_on_each_node_also_on_one_that_comes_back() -> None:
    cluster = ToyCluster(behaviors={"job:1": TaskBehavior(1000, TASK_STATE_COMPLETE)})
    cluster.crash("n3")
    cluster.deploy(job(None))
    cluster.settle(500)
    cluster.crash("n2")
    cluster.settle()
    assert [
        task.node_id for task in cluster.tasks() if task.status.state == TASK_STATE_COMPLETE
    ] == ["n1"]
    cluster.revive("n2")
    cluster.revive("n3")
    cluster.settle()
    done = [task.node_id for task in cluster.tasks() if task.status.state == TASK_STATE_COMPLETE]
    assert sorted(done) == ["n1", "n2", "n3"]
    assert state_of(cluster) == JOB_STATE_COMPLETE
    assert not cluster.decide()
