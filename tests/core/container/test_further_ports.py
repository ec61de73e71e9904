"""A task with several awaited ports waits for those that its predecessor listened on."""

from math import inf

import pytest

from swarmpy.core.container.port_readiness import (
    MAX_LIMIT_MS,
    PortWait,
    check_ports,
    check_unhealthy,
    needs_check,
    record_check,
)
from swarmpy.core.container.state import Container, Listeners
from swarmpy.core.findings.causes import warning_cause
from swarmpy.pb.causes_pb2 import CAUSE_NOT_LISTENING
from swarmpy.pb.objects_pb2 import Listening, Task, TaskStatus
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_STARTING

SSH, WEB, METRICS = 2222, 3000, 9090
CONTAINER = Container("t", "c", running=True)


def had(*ports, **fields):
    return Listening(found=True, awaited_ports=[SSH, WEB], open_ports=ports, **fields)


def task_after(previous, awaited=(SSH, WEB), **status):
    status = TaskStatus(**({"state": TASK_STATE_STARTING} | status))
    return Task(awaited_ports=awaited, spec_version=2, previous_listening=previous, status=status)


def run(task, opens_at_s, *, health=None, hold_s=inf, fallback_port=0):
    """Check a task as its agent does, and update its status. Return the second it became ready."""
    status, now_s, ready_s = task.status, 0.0, None
    while now_s < 1000 and (health is False or needs_check(task, status, CONTAINER)):
        ports = frozenset(port for port, at_s in opens_at_s.items() if at_s <= now_s)
        found = Listeners(ports, fallback_port=fallback_port)
        wait = PortWait(int(now_s * 1000), hold_left_s=hold_s - now_s)
        if health is False:
            check = check_unhealthy(task, status, found, wait)
        else:
            check = check_ports(task, status, found, wait, is_healthy=bool(health))
        assert not check.error
        if not check.is_waiting and ready_s is None:
            status.state, status.unready, ready_s = TASK_STATE_RUNNING, False, int(now_s)
        if check.listening is not None:
            assert check.listening != status.listening or now_s < ready_s + 1, "it is no news"
            record_check(status, check)
        elif check.next_s is None:
            break
        else:
            now_s += check.next_s
    return ready_s


CASES = {
    # the predecessor, the awaited ports, when each port opens, when the task is ready
    "first task": (None, [SSH, WEB], {SSH: 0, WEB: 4}, 0),
    "update": (had(SSH, WEB), [SSH, WEB], {SSH: 0, WEB: 4}, 4),
    "the other order": (had(SSH, WEB), [SSH, WEB], {SSH: 4, WEB: 0}, 4),
    "never opened": (had(WEB), [SSH, WEB], {WEB: 1}, 1),
    "no longer declared": (had(SSH, WEB), [WEB], {WEB: 1}, 1),
    "a new port opens first": (had(WEB), [SSH, WEB], {SSH: 0, WEB: 4}, 4),
    "a new port opens last": (had(SSH), [SSH, WEB], {SSH: 0, WEB: 4}, 0),
    "newly declared": (had(SSH, other_ports=[WEB]), [SSH, WEB], {SSH: 0, WEB: 4}, 4),
    "a former fallback port": (had(SSH, fallback_port=WEB), [SSH, WEB], {SSH: 0, WEB: 4}, 4),
    "undeclared": (had(SSH, other_ports=[METRICS]), [SSH], {SSH: 0}, 0),
    "slow start": (had(SSH, WEB, after_ms=70_000), [SSH, WEB], {SSH: 70, WEB: 71}, 71),
    "opens after the limit": (had(SSH, WEB), [SSH, WEB], {SSH: 0, WEB: 400}, 60),
}


@pytest.mark.parametrize("health", [None, True, False], ids=["unchecked", "healthy", "unhealthy"])
@pytest.mark.parametrize(
    ("previous", "awaited", "opens_at_s", "ready_s"), CASES.values(), ids=CASES
)
def test_a_task_waits_for_the_ports_of_its_predecessor(
    previous, awaited, opens_at_s, ready_s, health
):
    task = task_after(previous, awaited)
    assert run(task, opens_at_s, health=health) == ready_s
    assert task.status.listening.open_ports == sorted(opens_at_s)
    assert not task.status.warnings


@pytest.mark.parametrize("health", [None, True, False], ids=["unchecked", "healthy", "unhealthy"])
@pytest.mark.parametrize(("hold_s", "ready_s"), [(inf, 60), (100, 60), (20, 17), (-1, 0)])
def test_a_port_that_stays_closed_delays_only_one_task(hold_s, ready_s, health):
    task = task_after(had(SSH, WEB, after_ms=2_000))
    assert run(task, {SSH: 0}, health=health, hold_s=hold_s) == ready_s
    [warning] = task.status.warnings
    assert f"port {WEB}" in warning
    assert warning_cause(task.status, warning) == CAUSE_NOT_LISTENING
    assert task.status.listening.after_ms <= 2_000

    successor = task_after(task.status.listening)
    assert run(successor, {SSH: 0}, health=health) == 0
    assert not successor.status.warnings


def test_the_warning_names_the_ports_that_are_still_closed():
    task = task_after(had(SSH, WEB, METRICS), [SSH, WEB, METRICS])
    run(task, {SSH: 0, WEB: 80})
    [warning] = task.status.warnings
    assert f"on port {METRICS}," in warning


@pytest.mark.parametrize(("opens_s", "recorded"), [(200, [SSH, WEB]), (MAX_LIMIT_MS / 500, [SSH])])
def test_a_late_port_is_recorded_for_a_limited_time_and_is_no_start_time(opens_s, recorded):
    task = task_after(None)
    run(task, {SSH: 0, WEB: opens_s})
    assert (task.status.listening.open_ports, task.status.listening.after_ms) == (recorded, 0)


def test_a_task_of_release_0_6_reports_its_ports_and_stays_ready():
    task = task_after(None, state=TASK_STATE_RUNNING, listening=had(after_ms=7_000))
    assert run(task, {SSH: 0, WEB: 0}) == 0
    assert task.status.listening == had(SSH, WEB, after_ms=7_000)
    assert not needs_check(task, task.status, CONTAINER)


@pytest.mark.parametrize(
    ("previous", "own", "ready_s"), [(None, had(SSH, WEB), 4), (had(SSH, WEB), had(SSH), 0)]
)
def test_a_restart_in_place_waits_for_the_ports_of_the_previous_run(previous, own, ready_s):
    task = task_after(previous, state=TASK_STATE_RUNNING, unready=True, listening=own)
    assert run(task, {SSH: 0, WEB: 4}) == ready_s


def test_an_unhealthy_task_that_closes_a_port_keeps_its_traffic_and_its_record():
    task = task_after(had(SSH, WEB), state=TASK_STATE_RUNNING, listening=had(SSH, WEB))
    assert run(task, {SSH: 0}, health=False) == 0
    assert task.status.listening == had(SSH, WEB)


@pytest.mark.parametrize(
    ("previous", "opens_at_s", "ready_s"),
    [
        (had(SSH, fallback_port=WEB), {SSH: 0, WEB: 4}, 4),
        (had(SSH, fallback_port=WEB), {SSH: 4, WEB: 0}, 4),
        (had(80, SSH), {SSH: 4, 80: 0}, 4),
        (had(80, SSH), {SSH: 0, WEB: 0}, 15),
    ],
)
def test_a_fallback_port_stands_for_port_80(previous, opens_at_s, ready_s):
    task = task_after(previous, [80, SSH])
    assert run(task, opens_at_s, fallback_port=WEB) == ready_s
    assert not task.status.warnings
