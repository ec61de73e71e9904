"""Pausing and resuming updates."""

import pytest

from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_COMPLETED,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_UPDATING,
)
from swarmpy.pb.types_pb2 import (
    RESTART_CONDITION_NONE,
    UPDATE_ORDER_START_FIRST,
    UPDATE_ORDER_STOP_FIRST,
    UpdateOrder,
)
from tests.core.toy_cluster import STOP_MS, ToyCluster, exits
from tests.core.update.test_rollout import MONITOR_MS, deployed


def set_paused(cluster: ToyCluster, *, is_paused: bool) -> None:
    with cluster.change() as tx, tx.services.edit("s1") as row:
        row.paused = is_paused


def resume(cluster: ToyCluster) -> None:
    """Resume the update as the control API does."""
    with cluster.change() as tx, tx.services.edit("s1") as row:
        row.paused = False
        if row.rollout.state == ROLLOUT_STATE_PAUSED:
            row.rollout.state = ROLLOUT_STATE_UPDATING
            row.rollout.resumed_at_ms = cluster.clock.now_ms


def test_a_paused_service_begins_no_update() -> None:
    cluster, spec = deployed(3)
    set_paused(cluster, is_paused=True)
    cluster.deploy(spec)
    cluster.settle()
    assert cluster.images() == ["web:1"] * 3
    set_paused(cluster, is_paused=False)
    cluster.settle()
    assert cluster.images() == ["web:2"] * 3
    assert cluster.service().rollout.state == ROLLOUT_STATE_COMPLETED


def test_pausing_mid_update_finishes_the_batch_and_starts_no_other() -> None:
    cluster, spec = deployed(4)
    cluster.deploy(spec)
    cluster.settle(STOP_MS + MONITOR_MS // 2)
    set_paused(cluster, is_paused=True)
    cluster.settle()
    assert sorted(cluster.images()) == ["web:1", "web:1", "web:1", "web:2"]
    cluster.kill(cluster.running()[-1])
    cluster.settle()
    assert sorted(cluster.images()) == ["web:1", "web:1", "web:1", "web:2"]
    set_paused(cluster, is_paused=False)
    cluster.settle()
    assert cluster.images() == ["web:2"] * 4


@pytest.mark.parametrize(
    "order", [UPDATE_ORDER_STOP_FIRST, UPDATE_ORDER_START_FIRST], ids=["stop-first", "start-first"]
)
def test_an_update_that_failed_gets_another_try_when_it_is_resumed(
    order: UpdateOrder.ValueType,
) -> None:
    cluster, spec = deployed(3, behaviors={"web:2": exits(100)}, order=order)
    spec.task.restart.condition = RESTART_CONDITION_NONE
    cluster.deploy(spec)
    cluster.settle()
    assert cluster.service().rollout.state == ROLLOUT_STATE_PAUSED
    del cluster.behaviors["web:2"]
    resume(cluster)
    cluster.settle()
    assert cluster.images() == ["web:2"] * 3
    assert cluster.service().rollout.state == ROLLOUT_STATE_COMPLETED


def test_a_resumed_update_that_fails_again_pauses_again() -> None:
    cluster, spec = deployed(3, behaviors={"web:2": exits(100)})
    cluster.deploy(spec)
    cluster.settle(60_000)
    resume(cluster)
    cluster.settle()
    assert cluster.service().rollout.state == ROLLOUT_STATE_PAUSED
    assert cluster.images().count("web:1") >= 2


def test_the_progress_deadline_decides_how_long_a_new_task_may_take() -> None:
    cluster, spec = deployed(2, progress_deadline_s=30)
    cluster.never_placed.add("web:2")
    cluster.deploy(spec)
    cluster.settle(29_000)
    assert cluster.service().rollout.state == ROLLOUT_STATE_UPDATING
    cluster.settle(5_000)
    assert cluster.service().rollout.state == ROLLOUT_STATE_PAUSED
