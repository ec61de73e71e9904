"""When a task with awaited ports waits, gets traffic, is warned about or fails."""

import pytest

from swarmpy.core.container.port_readiness import (
    PortWait,
    awaited_ports,
    check_ports,
    inherited_readiness,
    needs_check,
    record_check,
)
from swarmpy.core.container.state import Container, Listeners
from swarmpy.pb.objects_pb2 import Listening, Task, TaskStatus
from swarmpy.pb.types_pb2 import (
    PROTOCOL_UDP,
    PUBLISH_MODE_ROUTED,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
    PortConfig,
)
from tests.support.builders import task_spec

STARTING = TaskStatus(state=TASK_STATE_STARTING)
NOTHING = Listeners()


def on(*ports):
    return Listeners(frozenset(ports))


def listened(port=80, *, spec_version=1, **fields):
    return Listening(found=True, awaited_ports=[port], spec_version=spec_version, **fields)


def task_after(previous):
    return Task(awaited_ports=[80], spec_version=2, previous_listening=previous)


def outcome(task, found, is_healthy, status=STARTING):
    """Return how the wait ends, and after how many seconds."""
    for waited_s in range(600):
        check = check_ports(task, status, found, PortWait(waited_s * 1000), is_healthy=is_healthy)
        if check.error or not check.is_waiting:
            return "fails" if check.error else "warns" if check.warning else "ready", waited_s
    raise AssertionError("the wait has no limit")


CASES = {
    "listens": (None, on(80), False, ("ready", 0)),
    "healthy and listens": (listened(), on(80), True, ("ready", 0)),
    "first version": (None, on(8080), False, ("warns", 60)),
    "healthy first version": (None, on(8080), True, ("warns", 15)),
    "predecessor did not listen": (Listening(awaited_ports=[80]), NOTHING, False, ("warns", 0)),
    "nor on another port": (Listening(awaited_ports=[81]), NOTHING, False, ("warns", 60)),
    "slow start": (listened(), NOTHING, False, ("warns", 60)),
    "slow predecessor": (listened(after_ms=50_000), NOTHING, False, ("warns", 100)),
    "known metrics port": (listened(other_ports=[9090]), on(9090), False, ("warns", 60)),
    "ephemeral port": (listened(), on(40000), False, ("warns", 60)),
    "restart": (listened(spec_version=2), on(8080), True, ("warns", 15)),
    "program changed its port": (listened(), on(8080), False, ("fails", 60)),
    "the same, and healthy": (listened(), on(8080), True, ("fails", 15)),
    "file changed the port": (listened(8080), on(8080), False, ("fails", 15)),
    "healthy without a port": (listened(), NOTHING, True, ("fails", 60)),
    "localhost": (listened(), Listeners(loopback=frozenset({80})), False, ("fails", 60)),
}


@pytest.mark.parametrize(("previous", "found", "is_healthy", "expected"), CASES.values(), ids=CASES)
def test_the_end_of_the_wait(previous, found, is_healthy, expected):
    assert outcome(task_after(previous), found, is_healthy) == expected


def test_each_attempt_gets_more_time():
    task = task_after(listened())
    task.previous.failures = 2
    assert outcome(task, on(8080), False) == ("fails", 180)


def test_a_restart_in_place_never_fails():
    status = TaskStatus(state=TASK_STATE_RUNNING, unready=True)
    assert outcome(task_after(listened()), on(8080), False, status) == ("warns", 60)


def test_a_task_that_listens_late_loses_its_warning():
    task, status = task_after(None), TaskStatus(state=TASK_STATE_RUNNING, warnings=["other"])
    container = Container("t", "c", running=True)
    record_check(status, check_ports(task, STARTING, NOTHING, PortWait(60_000), is_healthy=False))
    assert len(status.warnings) == 2
    assert needs_check(task, status, container)
    assert not check_ports(task, status, NOTHING, PortWait(0), is_healthy=False).is_waiting

    record_check(status, check_ports(task, status, on(80), PortWait(90_000), is_healthy=False))
    assert (status.warnings, status.listening.after_ms) == (["other"], 90_000)
    assert not needs_check(task, status, container)


def test_a_task_that_already_runs_is_not_checked():
    status = TaskStatus(state=TASK_STATE_RUNNING)
    assert not needs_check(task_after(None), status, Container("t", "c", running=True))


def test_tcp_targets_of_plain_tasks_are_awaited():
    ports = [
        PortConfig(target=80, published=8080),
        PortConfig(target=81, mode=PUBLISH_MODE_ROUTED),
        PortConfig(target=53, protocol=PROTOCOL_UDP),
    ]
    task = Task(spec=task_spec(), ports=ports)
    task.loopback_ports.add().port.target = 82
    assert awaited_ports(task) == [80, 81, 82]
    task.spec.pod.SetInParent()
    assert awaited_ports(task) == []


def test_the_last_result_outlives_tasks_that_never_ran():
    reported = [Task(sequence=n, status=TaskStatus(listening=listened(n))) for n in (2, 1)]
    crashed = Task(sequence=3, previous_listening=listened(3))
    assert inherited_readiness([*reported, crashed], 1).previous_listening == listened(2)
    assert inherited_readiness([crashed], 1).previous_listening == listened(3)
    assert inherited_readiness([Task()], 1) == Task(unready_since_ms=1)
    assert inherited_readiness([Task(unready_since_ms=1)], 2) == Task(unready_since_ms=1)


@pytest.mark.parametrize(
    ("previous", "found", "waited_s"),
    [
        (None, NOTHING, 0),
        (Listening(), NOTHING, 0),
        (Listening(found=True, other_ports=[8000, 9090]), on(8000), 0),
        (Listening(found=True, other_ports=[8000]), NOTHING, 60),
        (Listening(found=True, other_ports=[8000]), on(8001), 60),
        (Listening(found=True, other_ports=[8000], after_ms=10**7), NOTHING, 300),
    ],
)
def test_a_learned_port_only_delays_a_task(previous, found, waited_s):
    task = Task(learns_ports=True, spec_version=2, previous_listening=previous)
    assert outcome(task, found, False) == ("ready", waited_s)


@pytest.mark.parametrize(("port", "after_ms"), [(80, 60_000), (81, 3_000)])
def test_the_wait_for_a_learned_port_that_has_changed_is_no_start_time(port, after_ms):
    previous = Listening(found=True, other_ports=[80], after_ms=3_000)
    task = Task(learns_ports=True, spec_version=2, previous_listening=previous)
    check = check_ports(task, STARTING, on(port), PortWait(60_000), is_healthy=False)
    assert check.listening.after_ms == after_ms
