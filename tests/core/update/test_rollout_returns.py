"""A failed update rolls back only to the last known good revision."""

from __future__ import annotations

from swarmpy.core.model.service import resize
from swarmpy.manager.api.service_rows import restart
from swarmpy.manager.queries.service_revisions import record
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_PAUSED, ROLLOUT_STATE_ROLLED_BACK
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import FAILURE_ACTION_PAUSE, FAILURE_ACTION_ROLLBACK
from tests.core.toy_world import STOP_MS, ToyWorld, exits
from tests.core.update.test_rollout import deployed

CRASHES = exits(400)


def updated(world: ToyWorld, spec: ServiceSpec, image: str, for_ms: int = 30_000) -> str:
    """Deploy an image, and return the image in the spec after `for_ms`."""
    spec.task.containers[0].image = image
    world.deploy(spec)
    world.settle(for_ms)
    return asked(world)


def asked(world: ToyWorld) -> str:
    return world.service().spec.task.containers[0].image


def previous(world: ToyWorld) -> str:
    """Return the image that a manual rollback would restore."""
    return world.service().previous_spec.task.containers[0].image


def restarted(world: ToyWorld, for_ms: int = 30_000) -> None:
    with world.change() as tx, tx.services.edit("s1") as row:
        restart(row, world.tasks())
        record(tx, row, "restarted", world.ids)
    world.settle(for_ms)


def test_a_label_change_during_a_bad_update_does_not_make_it_a_rollback_target() -> None:
    world, spec = deployed(2, failure_action=FAILURE_ACTION_ROLLBACK, fates={"web:2": CRASHES})
    assert updated(world, spec, "web:2", for_ms=STOP_MS) == "web:2"
    spec.labels["note"] = "x"
    world.deploy(spec)
    assert previous(world) == "web:1"
    world.settle()
    assert world.images() == ["web:1", "web:1"]
    assert world.service().rollout.state == ROLLOUT_STATE_ROLLED_BACK


def test_a_second_bad_update_rolls_back_to_the_last_good_revision() -> None:
    fates = {"web:2": CRASHES, "web:3": CRASHES}
    world, spec = deployed(2, failure_action=FAILURE_ACTION_PAUSE, fates=fates)
    assert updated(world, spec, "web:2") == "web:2"
    spec.update.failure_action = FAILURE_ACTION_ROLLBACK
    spec.task.containers[0].image = "web:3"
    world.deploy(spec)
    assert previous(world) == "web:1"
    world.settle()
    assert world.images() == ["web:1", "web:1"]


def test_a_revision_that_never_worked_is_not_a_rollback_target() -> None:
    fates = {"web:1": CRASHES, "web:2": CRASHES}
    world, spec = deployed(2, failure_action=FAILURE_ACTION_ROLLBACK, fates=fates)
    assert updated(world, spec, "web:2") == "web:2"
    assert world.service().rollout.state == ROLLOUT_STATE_PAUSED


def test_a_revision_deployed_with_zero_replicas_is_a_rollback_target_once_it_runs() -> None:
    world, spec = deployed(0, failure_action=FAILURE_ACTION_ROLLBACK, fates={"web:3": CRASHES})
    updated(world, spec, "web:2")
    spec.replicated.replicas = 2
    world.deploy(spec)
    world.settle(30_000)
    assert updated(world, spec, "web:3") == "web:2"
    assert world.images() == ["web:2", "web:2"]


def test_a_failed_restart_rolls_back_to_the_same_version() -> None:
    world, spec = deployed(2, failure_action=FAILURE_ACTION_ROLLBACK)
    updated(world, spec, "web:2")
    _, not_reached = world.running()
    restarted(world, for_ms=STOP_MS)
    world.kill(next(task for task in world.running() if task.id != not_reached.id))
    world.settle()
    assert world.images() == ["web:2", "web:2"]
    assert world.service().rollout.state == ROLLOUT_STATE_ROLLED_BACK
    assert not_reached.id in {task.id for task in world.running()}


def test_a_manual_rollback_after_a_restart_restores_the_previous_version() -> None:
    world, spec = deployed(2)
    updated(world, spec, "web:2")
    restarted(world)
    assert previous(world) == "web:1"


def test_a_rollback_keeps_a_replica_count_that_changed_during_the_update() -> None:
    world, spec = deployed(2, failure_action=FAILURE_ACTION_ROLLBACK, fates={"web:2": CRASHES})
    updated(world, spec, "web:2", for_ms=STOP_MS)
    with world.change() as tx, tx.services.edit("s1") as row:
        resize(row.spec, 5)
    world.settle()
    assert world.images() == ["web:1"] * 5
