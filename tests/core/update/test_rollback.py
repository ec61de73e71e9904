"""A failed update rolls back only to the last known good revision."""

from swarmpy.core.model.service import resize
from swarmpy.core.update.status import is_known_bad
from swarmpy.manager.api.workloads.service_changes import restart
from swarmpy.manager.deploy.history.service_revisions import record_revision
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_FAILED,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    Verdict,
)
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import FAILURE_ACTION_PAUSE, FAILURE_ACTION_ROLLBACK
from tests.core.toy_cluster import STOP_MS, ToyCluster, exits
from tests.core.update.test_rollout import deployed
from tests.support import builders

CRASHES = exits(400)


def updated(cluster: ToyCluster, spec: ServiceSpec, image: str, for_ms: int = 30_000) -> str:
    """Deploy an image, and return the image in the spec after `for_ms`."""
    spec.task.containers[0].image = image
    cluster.deploy(spec)
    cluster.settle(for_ms)
    return spec_image(cluster)


def spec_image(cluster: ToyCluster) -> str:
    return cluster.service().spec.task.containers[0].image


def previous(cluster: ToyCluster) -> str:
    """Return the image that a manual rollback would restore."""
    return cluster.service().previous_spec.task.containers[0].image


def restarted(cluster: ToyCluster, for_ms: int = 30_000) -> None:
    with cluster.change() as tx, tx.services.edit("s1") as row:
        restart(row, cluster.view)
        record_revision(tx, row, "restarted", cluster.ids)
    cluster.settle(for_ms)


def test_a_label_change_during_a_bad_update_does_not_make_it_a_rollback_target() -> None:
    cluster, spec = deployed(
        2, failure_action=FAILURE_ACTION_ROLLBACK, behaviors={"web:2": CRASHES}
    )
    assert updated(cluster, spec, "web:2", for_ms=STOP_MS) == "web:2"
    spec.labels["note"] = "x"
    cluster.deploy(spec)
    assert previous(cluster) == "web:1"
    cluster.settle()
    assert cluster.images() == ["web:1", "web:1"]
    assert cluster.service().rollout.state == ROLLOUT_STATE_ROLLED_BACK


def test_a_second_bad_update_rolls_back_to_the_last_good_revision() -> None:
    fates = {"web:2": CRASHES, "web:3": CRASHES}
    cluster, spec = deployed(2, failure_action=FAILURE_ACTION_PAUSE, behaviors=fates)
    assert updated(cluster, spec, "web:2") == "web:2"
    spec.update.failure_action = FAILURE_ACTION_ROLLBACK
    spec.task.containers[0].image = "web:3"
    cluster.deploy(spec)
    assert previous(cluster) == "web:1"
    cluster.settle()
    assert cluster.images() == ["web:1", "web:1"]


def test_a_revision_that_never_worked_is_not_a_rollback_target() -> None:
    fates = {"web:1": CRASHES, "web:2": CRASHES}
    cluster, spec = deployed(2, failure_action=FAILURE_ACTION_ROLLBACK, behaviors=fates)
    assert updated(cluster, spec, "web:2") == "web:2"
    assert cluster.service().rollout.state == ROLLOUT_STATE_PAUSED


def test_a_revision_deployed_with_zero_replicas_is_a_rollback_target_once_it_runs() -> None:
    cluster, spec = deployed(
        0, failure_action=FAILURE_ACTION_ROLLBACK, behaviors={"web:3": CRASHES}
    )
    updated(cluster, spec, "web:2")
    spec.replicated.replicas = 2
    cluster.deploy(spec)
    cluster.settle(30_000)
    assert updated(cluster, spec, "web:3") == "web:2"
    assert cluster.images() == ["web:2", "web:2"]


def test_a_failed_restart_rolls_back_to_the_same_version() -> None:
    cluster, spec = deployed(2, failure_action=FAILURE_ACTION_ROLLBACK)
    updated(cluster, spec, "web:2")
    _, not_reached = cluster.running()
    restarted(cluster, for_ms=STOP_MS)
    cluster.kill(next(task for task in cluster.running() if task.id != not_reached.id))
    cluster.settle()
    assert cluster.images() == ["web:2", "web:2"]
    assert cluster.service().rollout.state == ROLLOUT_STATE_ROLLED_BACK
    assert not_reached.id in {task.id for task in cluster.running()}


def test_a_manual_rollback_after_a_restart_restores_the_previous_version() -> None:
    cluster, spec = deployed(2)
    updated(cluster, spec, "web:2")
    restarted(cluster)
    assert previous(cluster) == "web:1"


def test_a_rollback_keeps_a_replica_count_that_changed_during_the_update() -> None:
    cluster, spec = deployed(
        2, failure_action=FAILURE_ACTION_ROLLBACK, behaviors={"web:2": CRASHES}
    )
    updated(cluster, spec, "web:2", for_ms=STOP_MS)
    with cluster.change() as tx, tx.services.edit("s1") as row:
        resize(row.spec, 5)
    cluster.settle()
    assert cluster.images() == ["web:1"] * 5


def test_a_failed_job_is_no_rollback_target_after_its_tasks_are_gone() -> None:
    job = builders.service(spec=builders.cron_job_spec().job)
    assert not is_known_bad(job, [], Verdict())
    job.job.state, job.job.spec_version = JOB_STATE_FAILED, job.spec_version
    assert is_known_bad(job, [], Verdict())
