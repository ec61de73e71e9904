"""Traffic is held during an update or a restart, and refused in every other case."""

import pytest

from swarmpy.core.network.hold import HoldTimer, handover_hold_s, hold_s
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints, ServiceMember
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_NONE,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_UPDATING,
    Task,
)
from swarmpy.pb.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_NEW,
    TASK_STATE_PENDING,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
)
from tests.support import builders


def task(state, desired=TASK_STATE_RUNNING, **fields):
    row = builders.task(on="n1", state=state, desired=desired)
    row.MergeFrom(Task(**fields))
    return row


RAN = {"started_at_ms": 1000, "since_ms": 5000}
SERVING = task(TASK_STATE_RUNNING, status=RAN)
DRAINING = task(TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN, status=RAN)
STOPPED = task(TASK_STATE_SHUTDOWN, TASK_STATE_SHUTDOWN, status=RAN)
STARTING = task(TASK_STATE_STARTING)
UNSCHEDULABLE = task(TASK_STATE_PENDING, pending_reason="no node has enough memory")


def waiting(reason):
    return task(TASK_STATE_NEW, pending_reason=reason)


def unready(since_ms):
    return task(TASK_STATE_RUNNING, status={**RAN, "unready": True, "readiness_since_ms": since_ms})


HELD = {
    "the old task drains": [DRAINING, task(TASK_STATE_PENDING)],
    "the new task starts": [STOPPED, STARTING],
    "the old task is no longer stored": [task(TASK_STATE_STARTING, stop_first=True)],
    "the new task needs the old one's resources": [DRAINING, UNSCHEDULABLE],
    "its volume moves": [STOPPED, waiting("volume data is held for a move; the task starts")],
    "its volume awaits a node": [STOPPED, waiting("volume data has no node until db.1 is")],
    "a new pod is not ready yet": [STOPPED, unready(5000)],
    "a task has just crashed": [task(TASK_STATE_FAILED, status=RAN)],
    "its first restart": [task(TASK_STATE_STARTING, previous={"failures": 1, "started_at_ms": 1})],
}
REFUSED = {
    "another task is ready": [DRAINING, STARTING, SERVING],
    "the first deployment": [STARTING],
    "scaled to zero": [task(TASK_STATE_RUNNING, TASK_STATE_REMOVE, status=RAN)],
    "a second crash": [STOPPED, task(TASK_STATE_FAILED, status=RAN, previous={"failures": 1})],
    "a crash loop": [STOPPED, task(TASK_STATE_STARTING, previous={"failures": 2})],
    "no node fits": [STOPPED, UNSCHEDULABLE],
    "its volume is missing": [STOPPED, waiting("volume data is missing: it was removed")],
    "a pod has lost its readiness": [STOPPED, unready(9000)],
}


@pytest.mark.parametrize("tasks", HELD.values(), ids=HELD)
def test_traffic_is_held(tasks):
    assert hold_s(builders.service(), tasks) == 30 + 10 + 60


@pytest.mark.parametrize("tasks", REFUSED.values(), ids=REFUSED)
def test_traffic_is_not_held(tasks):
    assert hold_s(builders.service(), tasks) == 0


@pytest.mark.parametrize(
    ("state", "is_outdated", "is_held"),
    [
        (ROLLOUT_STATE_UPDATING, True, True),
        (ROLLOUT_STATE_NONE, True, True),
        (ROLLOUT_STATE_UPDATING, False, False),
        (ROLLOUT_STATE_PAUSED, True, False),
    ],
)
def test_traffic_is_held_if_an_update_will_replace_the_pending_task(state, is_outdated, is_held):
    service = builders.service()
    service.spec_version = UNSCHEDULABLE.spec_version + is_outdated
    service.rollout.state = state
    service.rollout.spec_version = service.spec_version
    assert hold_s(service, [STOPPED, UNSCHEDULABLE]) == 100 * is_held


@pytest.mark.parametrize(
    ("tasks", "replicas", "is_held"),
    [
        ([], 1, True),
        ([STOPPED], 1, True),
        ([STARTING], 1, True),
        ([SERVING], 1, True),
        ([STOPPED], 0, False),
        (REFUSED["a crash loop"], 1, False),
        ([task(TASK_STATE_FAILED, TASK_STATE_COMPLETE, status=RAN)], 1, False),
    ],
)
def test_a_handover_is_held_while_the_successor_may_serve(tasks, replicas, is_held):
    successor = builders.service()
    successor.spec.replicated.replicas = replicas
    assert handover_hold_s(successor, tasks) == 100 * is_held


def test_the_time_covers_the_drain_the_stop_and_the_start_unless_it_is_set():
    service, tasks = builders.service(), [STOPPED, STARTING]
    service.spec.endpoint.drain_timeout_s = 300
    service.spec.task.containers[0].stop_grace_s = 20
    service.spec.task.containers[0].health_check.start_period_s = 5
    assert hold_s(service, tasks) == 300 + 20 + 5 + 60
    for configured_s in (7, 0):
        service.spec.endpoint.hold_s = configured_s
        assert hold_s(service, tasks) == configured_s


def test_a_hold_expires_and_the_next_one_gets_its_own_time():
    timer, held = HoldTimer(), {"s": ServiceEndpoints(id="s", hold_s=10)}
    assert [timer.apply(held, now_s)["s"].hold_s for now_s in (1, 10, 11, 50)] == [10, 10, 0, 0]
    assert timer.next_expiry_s is None
    timer.apply({"s": ServiceEndpoints(id="s")}, 60)
    assert timer.apply(held, 61) == held
    assert timer.next_expiry_s == 71


def test_the_time_left_of_a_hold_is_known_after_it_has_expired():
    timer, held = HoldTimer(), {"s": ServiceEndpoints(id="s", hold_s=10)}
    timer.apply(held, 1)
    assert timer.left_s("s", 4) == 7
    timer.apply(held, 20)
    assert timer.left_s("s", 20) == -9
    timer.apply({"s": ServiceEndpoints(id="s")}, 30)
    assert timer.left_s("s", 30) == float("inf")


def test_a_task_that_gossip_reports_ends_the_hold():
    found = ServiceEndpoints(id="s", hold_s=10, members=[ServiceMember(task_id="t")])
    assert HoldTimer().apply({"s": found}, 1)["s"].hold_s == 0


def test_a_task_whose_ports_are_not_known_yet_does_not_end_the_hold():
    found = ServiceEndpoints(id="s", hold_s=10, members=[ServiceMember(task_id="t")])
    frontend = found.frontends.add()
    assert HoldTimer().apply({"s": found}, 1)["s"].hold_s == 10
    frontend.backends.add(task_id="t")
    assert HoldTimer().apply({"s": found}, 1)["s"].hold_s == 0
