"""A task is listed as lost only if it could not close its connections and has a replacement."""

import pytest

from swarmpy.core.container.restarts.offline_restart import record_exit, record_restart
from swarmpy.core.network.lost_tasks import lost_tasks
from swarmpy.pb.objects_pb2 import TaskStatus
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, TaskState
from tests.support import builders

NODES = {"up": builders.node("up"), "down": builders.node("down", state=NODE_STATE_DOWN)}


def task(on, state="RUNNING", desired="RUNNING", slot=1, **status):
    state, desired = (TaskState.Value(f"TASK_STATE_{name}") for name in (state, desired))
    row = builders.task(on=on, state=state, desired=desired, slot=slot)
    row.status.MergeFrom(TaskStatus(started_at_ms=1, exited="exit_code" in status, **status))
    return row


GIVEN_UP, READY = task("down", desired="SHUTDOWN"), task("up")
NOT_LOST = {
    "it continues when its node returns": (task("down"), READY),
    "its replacement is starting": (GIVEN_UP, task("up", "STARTING")),
    "its replacement is unready": (GIVEN_UP, task("up", unready=True)),
    "its replacement is lost too": (GIVEN_UP, task("down")),
    "only another replica serves": (GIVEN_UP, task("up", slot=2)),
    "it drains in an update": (task("up", desired="SHUTDOWN"), READY),
    "it was killed after draining": (task("up", "SHUTDOWN", "SHUTDOWN", exit_code=137), READY),
    "it stopped before the outage": (task("down", "SHUTDOWN", "SHUTDOWN", exit_code=0), READY),
    "one container of a pod exited": (
        task("up", containers=[{"exit_code": 255, "finished_at_ms": 5}, {}]),
    ),
    "it exited": (task("up", "FAILED", "SHUTDOWN", exit_code=1), READY),
    "its standby is starting": (task("down", "ORPHANED", "SHUTDOWN"), task("up", "STARTING")),
}
LOST = {
    "node down": (GIVEN_UP, True),
    "failover": (task("down", "ORPHANED", "SHUTDOWN"), True),
    "node removed": (task("removed", "ORPHANED", "SHUTDOWN"), True),
    "node back after a failover": (task("up", "ORPHANED", "SHUTDOWN"), False),
    "power cut": (task("up", "FAILED", "SHUTDOWN", exit_code=255), False),
    "evicted pod": (task("up", "SHUTDOWN", "SHUTDOWN", containers=[{"exit_code": 255}]), False),
    "fenced": (task("up", "FAILED", "SHUTDOWN", exit_code=137), False),
    "killed before the outage": (task("down", "FAILED", "SHUTDOWN", exit_code=137), False),
}


@pytest.mark.parametrize("case", NOT_LOST)
def test_a_task_keeps_its_connections(case):
    assert list(lost_tasks(NOT_LOST[case], NODES)) == []


@pytest.mark.parametrize("case", LOST)
def test_a_replaced_task_is_listed(case):
    old, may_run = LOST[case]
    [found] = lost_tasks([old, READY], NODES)
    assert (found.node_id, found.may_run) == (old.node_id, may_run)


@pytest.mark.parametrize(
    "status",
    [
        {"offline_restarts": {"restarted_at_ms": 9000, "earlier_run": {"ended_at_ms": 5}}},
        {"offline_restarts": {"restarted_at_ms": 5005}},
        {"containers": [{"init": True}, {"exit_code": 255, "finished_at_ms": 5}]},
    ],
)
def test_a_restart_in_place_replaces_the_run_before_a_power_failure(status):
    assert list(lost_tasks([task("up", unready=True, **status)], NODES)) == []
    [found] = lost_tasks([task("up", **status)], NODES)
    assert (found.task_id, found.lost_at_ms, found.may_run) == ("t1/5", 5, False)


def test_the_ports_of_the_earlier_run_are_listed_if_the_engine_has_chosen_new_ones():
    row = task("up", ports=[{"target": 80, "host_port": 32769}])
    record = record_exit(row, row.status, "run", "power cut", failed=True, now_ms=1000)
    row.status.offline_restarts.CopyFrom(record_restart(row, record, 31_000))
    row.status.ports[0].host_port = 32768
    [found] = lost_tasks([row], NODES)
    assert (found.ports, found.lost_at_ms) == ([32769], 1000)
