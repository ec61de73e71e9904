from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.agent.tasks.task_step import next_step
from swarmpy.core.container.requests import OpenRequests
from swarmpy.core.container.state import Container, Exit
from swarmpy.core.container.step import (
    AwaitExit,
    Idle,
    ObservedState,
    Prepare,
    Remove,
    Report,
    Start,
    Step,
    Stop,
    Wait,
    retry_delay_s,
)
from swarmpy.core.model.task import is_valid_transition
from swarmpy.pb.objects_pb2 import NetworkAddress, Task, TaskStatus
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.pb.types_pb2 import (
    TASK_STATE_ACCEPTED,
    TASK_STATE_ASSIGNED,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_ORPHANED,
    TASK_STATE_PREPARING,
    TASK_STATE_READY,
    TASK_STATE_REJECTED,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
    PortBinding,
    PortConfig,
    TaskState,
)

NOW = 1_000_000
PORTS = (PortBinding(target=80, host_port=32768),)

CREATED = Container("t1", "c1", running=False)
UP = Container("t1", "c1", running=True)
STARTING = Container("t1", "c1", running=True, healthy=False)
HEALTHY = Container("t1", "c1", running=True, healthy=True)
UNHEALTHY = Container("t1", "c1", running=True, healthy=False, unhealthy=True)
DONE = Container("t1", "c1", running=False, exit=Exit(0))
CRASHED = Container("t1", "c1", running=False, exit=Exit(3))
OOM_KILLED = Container("t1", "c1", running=False, exit=Exit(137, oom_killed=True))
EXITED_UNHEALTHY = Container("t1", "c1", running=False, exit=Exit(0), healthy=False, unhealthy=True)


def task(desired: TaskState.ValueType = TASK_STATE_RUNNING, **fields: Any) -> Task:
    spec = TaskSpec(containers=[ContainerSpec(name="main", stop_grace_s=4.0)])
    return Task(id="t1", spec=spec, desired_state=desired, **fields)


def gpu_task() -> Task:
    """Return a task that requests a GPU and should stop."""
    row = task(TASK_STATE_SHUTDOWN)
    row.spec.containers[0].device_requests.add(count=1, capabilities=["gpu"])
    return row


def step(
    state: TaskState.ValueType,
    container: Container | None = None,
    wanted: Task | None = None,
    **observed: Any,
) -> Step:
    status = TaskStatus(state=state)
    return next_step(
        wanted or task(), ObservedState(status=status, container=container, **observed), NOW
    )


def reported(found: Step) -> TaskState.ValueType:
    assert isinstance(found, Report)
    return found.status.state


REPORTS: dict[str, tuple[TaskState.ValueType, Container | None, Task, TaskState.ValueType]] = {
    "an assigned task is accepted first": (
        TASK_STATE_ASSIGNED, None, task(), TASK_STATE_ACCEPTED),
    "even if it should already stop": (
        TASK_STATE_ASSIGNED, None, task(TASK_STATE_SHUTDOWN), TASK_STATE_ACCEPTED),
    "an accepted one begins to be prepared": (
        TASK_STATE_ACCEPTED, None, task(), TASK_STATE_PREPARING),
    "a created container is ready": (TASK_STATE_PREPARING, CREATED, task(), TASK_STATE_READY),
    "one that runs without a health check is running": (
        TASK_STATE_READY, UP, task(), TASK_STATE_RUNNING),
    "one with a health check is starting first": (
        TASK_STATE_READY, STARTING, task(), TASK_STATE_STARTING),
    "and running once it is healthy": (TASK_STATE_STARTING, HEALTHY, task(), TASK_STATE_RUNNING),
    "a container found running continues": (TASK_STATE_ACCEPTED, UP, task(), TASK_STATE_RUNNING),
    "one that ended with code 0 is complete": (
        TASK_STATE_RUNNING, DONE, task(), TASK_STATE_COMPLETE),
    "one that ended otherwise has failed": (TASK_STATE_RUNNING, CRASHED, task(), TASK_STATE_FAILED),
    "one found ended is reported as well": (
        TASK_STATE_READY, CRASHED, task(), TASK_STATE_FAILED),
    "one out of memory has failed": (TASK_STATE_RUNNING, OOM_KILLED, task(), TASK_STATE_FAILED),
    "one that was unhealthy has failed, whatever its code": (
        TASK_STATE_RUNNING, EXITED_UNHEALTHY, task(), TASK_STATE_FAILED),
    "a container that is gone has failed": (TASK_STATE_RUNNING, None, task(), TASK_STATE_FAILED),
    "a running task with an unstarted container has failed": (
        TASK_STATE_RUNNING, CREATED, task(), TASK_STATE_FAILED),
    "a stopped one is shut down": (
        TASK_STATE_RUNNING, CRASHED, task(TASK_STATE_SHUTDOWN), TASK_STATE_SHUTDOWN),
    "one that never started needs no stopping": (
        TASK_STATE_READY, CREATED, task(TASK_STATE_SHUTDOWN), TASK_STATE_SHUTDOWN),
    "nor one without a container": (
        TASK_STATE_PREPARING, None, task(TASK_STATE_REMOVE), TASK_STATE_SHUTDOWN),
}  # fmt: skip


@pytest.mark.parametrize(
    ("state", "container", "wanted", "expected"), REPORTS.values(), ids=REPORTS.keys()
)
def test_reported_state(
    state: TaskState.ValueType,
    container: Container | None,
    wanted: Task,
    expected: TaskState.ValueType,
) -> None:
    assert reported(step(state, container, wanted)) == expected


STEPS: dict[str, tuple[TaskState.ValueType, Container | None, Task, Step]] = {
    "a container is created": (TASK_STATE_PREPARING, None, task(), Prepare()),
    "and recreated if it disappeared before its start": (
        TASK_STATE_READY, None, task(), Prepare()),
    "a ready one is started": (TASK_STATE_READY, CREATED, task(), Start()),
    "not before its desired state is running": (
        TASK_STATE_READY, CREATED, task(TASK_STATE_READY), Idle()),
    "not before its time": (
        TASK_STATE_READY, CREATED, task(start_after_ms=NOW + 500), Wait(NOW + 500)),
    "at its start time": (TASK_STATE_READY, CREATED, task(start_after_ms=NOW), Start()),
    "a running one is left alone": (TASK_STATE_RUNNING, UP, task(), AwaitExit()),
    "one that waits for its health as well": (TASK_STATE_STARTING, STARTING, task(), AwaitExit()),
    "one that fails one health check stays running": (
        TASK_STATE_RUNNING, STARTING, task(), AwaitExit()),
    "an unhealthy one is stopped": (
        TASK_STATE_RUNNING, UNHEALTHY, task(), Stop(4.0, "health check failed")),
    "a job's task keeps running": (
        TASK_STATE_RUNNING, UP, task(TASK_STATE_COMPLETE), AwaitExit()),
    "one without ports is stopped at once": (
        TASK_STATE_RUNNING, UP, task(TASK_STATE_SHUTDOWN), Stop(4.0)),
    "one with ports leaves the routes first": (
        TASK_STATE_RUNNING, UP, task(TASK_STATE_SHUTDOWN, ports=[PortConfig(target=80)]),
        Wait(NOW + 2000)),
    "for its configured drain time": (
        TASK_STATE_RUNNING, UP,
        task(TASK_STATE_SHUTDOWN, ports=[PortConfig(target=80)], drain_s=2.5), Wait(NOW + 2500)),
    "one that was in no route does not": (
        TASK_STATE_STARTING, STARTING, task(TASK_STATE_SHUTDOWN, ports=[PortConfig(target=80)]),
        Stop(4.0)),
    "an ended one keeps its container": (
        TASK_STATE_SHUTDOWN, DONE, task(TASK_STATE_SHUTDOWN), Idle()),
    "until it is to be removed": (TASK_STATE_SHUTDOWN, DONE, task(TASK_STATE_REMOVE), Remove()),
    "then nothing is left": (TASK_STATE_SHUTDOWN, None, task(TASK_STATE_REMOVE), Idle()),
    "one that never ran keeps its container, too": (
        TASK_STATE_SHUTDOWN, CREATED, task(TASK_STATE_SHUTDOWN), Idle()),
    "unless it holds GPUs": (TASK_STATE_SHUTDOWN, CREATED, gpu_task(), Remove()),
    "an exited one with GPUs is kept": (TASK_STATE_SHUTDOWN, DONE, gpu_task(), Idle()),
    "an orphaned one that still runs is stopped": (
        TASK_STATE_ORPHANED, UP, task(TASK_STATE_SHUTDOWN), Stop(4.0)),
}  # fmt: skip


@pytest.mark.parametrize(
    ("state", "container", "wanted", "expected"), STEPS.values(), ids=STEPS.keys()
)
def test_next_step(
    state: TaskState.ValueType, container: Container | None, wanted: Task, expected: Step
) -> None:
    assert step(state, container, wanted) == expected


def test_the_drain_deadline_counts_from_the_stop_request() -> None:
    stopping = task(TASK_STATE_SHUTDOWN, ports=[PortConfig(target=80)])
    assert step(TASK_STATE_RUNNING, UP, stopping, stop_since_ms=NOW - 1999) == Wait(NOW + 1)
    assert step(TASK_STATE_RUNNING, UP, stopping, stop_since_ms=NOW - 2000) == Stop(4.0)


def test_an_unrouted_task_finishes_requests_in_flight_and_stops() -> None:
    stopping = task(TASK_STATE_SHUTDOWN, ports=[PortConfig(target=80)])
    assert step(TASK_STATE_RUNNING, UP, stopping, unrouted_at_ms=NOW) == Wait(NOW + 500)
    assert step(TASK_STATE_RUNNING, UP, stopping, unrouted_at_ms=NOW - 500) == Stop(4.0)
    assert step(TASK_STATE_RUNNING, UP, stopping, unrouted_at_ms=NOW, has_no_clients=True) == Stop(
        4.0
    )
    late = {"stop_since_ms": NOW - 1900, "unrouted_at_ms": NOW}
    assert step(TASK_STATE_RUNNING, UP, stopping, **late) == Wait(NOW + 100)
    stopping.drain_s = 2.5
    assert step(TASK_STATE_RUNNING, UP, stopping, unrouted_at_ms=NOW - 500) == Wait(NOW + 2500)


def test_a_task_waits_for_its_requests_until_the_drain_timeout() -> None:
    stopping = task(TASK_STATE_SHUTDOWN, ports=[PortConfig(target=80)])
    routed = {"stop_since_ms": NOW - 5000, "requests": OpenRequests(routed=[40000])}
    direct = {"stop_since_ms": NOW - 5000, "requests": OpenRequests(direct=frozenset({40000}))}
    assert step(TASK_STATE_RUNNING, UP, stopping, **routed) == Wait(NOW + 200)
    assert step(TASK_STATE_RUNNING, UP, stopping, **direct) == Wait(NOW + 200)
    for timeout_s in (5, 0):
        stopping.drain_timeout_s = timeout_s
        assert step(TASK_STATE_RUNNING, UP, stopping, **routed) == Stop(4.0)
        assert step(TASK_STATE_RUNNING, UP, stopping, **direct) == Stop(4.0)


def test_a_task_without_ports_stops_once_it_is_out_of_dns() -> None:
    stopping = task(TASK_STATE_SHUTDOWN, addresses=[NetworkAddress(address="10.1.0.2/24")])
    assert step(TASK_STATE_RUNNING, UP, stopping) == Wait(NOW + 2000)
    assert step(TASK_STATE_RUNNING, UP, stopping, unrouted_at_ms=NOW) == Stop(4.0)


def test_a_task_that_is_refused_is_rejected_before_its_start_and_failed_after() -> None:
    before = step(TASK_STATE_PREPARING, None, refused="no such image")
    assert isinstance(before, Report)
    assert (before.status.state, before.status.error) == (TASK_STATE_REJECTED, "no such image")
    assert reported(step(TASK_STATE_STARTING, CREATED, refused="no")) == TASK_STATE_FAILED


def test_engine_calls_wait_for_the_back_off() -> None:
    assert step(TASK_STATE_PREPARING, None, retry_at_ms=NOW + 5) == Wait(NOW + 5)
    assert step(TASK_STATE_PREPARING, None, retry_at_ms=NOW) == Prepare()


def test_an_unreachable_engine_does_not_fail_the_task() -> None:
    found = step(TASK_STATE_RUNNING, None, engine_unreachable=True, retry_at_ms=NOW + 5)
    assert found == Wait(NOW + 5)


def test_a_task_waits_for_its_dependencies() -> None:
    assert step(TASK_STATE_PREPARING, None, has_dependencies=False) == Idle()


def test_a_running_task_reports_its_ports_and_start_time() -> None:
    found = step(TASK_STATE_READY, Container("t1", "c1", running=True, ports=PORTS))
    assert isinstance(found, Report)
    assert tuple(found.status.ports) == PORTS
    assert found.status.started_at_ms == found.status.since_ms == NOW
    assert found.status.container_id == "c1"


def test_changed_ports_are_reported_without_a_state_change() -> None:
    moved = Container("t1", "c1", running=True, ports=PORTS)
    status = TaskStatus(state=TASK_STATE_RUNNING, since_ms=5, started_at_ms=5)
    found = next_step(task(), ObservedState(status=status, container=moved), NOW)
    assert isinstance(found, Report)
    assert (found.status.since_ms, tuple(found.status.ports)) == (5, PORTS)


def test_an_exit_report_has_the_start_time_and_exit_code() -> None:
    status = TaskStatus(state=TASK_STATE_RUNNING, started_at_ms=7)
    found = next_step(task(), ObservedState(status=status, container=CRASHED), NOW)
    assert isinstance(found, Report)
    assert found.status.started_at_ms == 7
    assert (found.status.exited, found.status.exit_code) == (True, 3)
    assert found.status.error == "terminated with exit code 3"


def test_retries_grow_further_apart_up_to_a_limit() -> None:
    delays = [retry_delay_s(failures) for failures in range(1, 40)]
    assert delays == sorted(delays)
    assert (delays[0], delays[-1]) == (0.5, 30.0)


# --- any interleaving

EVENTS = st.sampled_from(["step", "step", "exit 0", "exit 1", "sick", "well", "lose"])
DESIRED_STATES = st.sampled_from(
    [TASK_STATE_READY, TASK_STATE_RUNNING, TASK_STATE_COMPLETE, TASK_STATE_SHUTDOWN]
)
HISTORIES = st.lists(st.tuples(EVENTS, DESIRED_STATES), max_size=30)


class Engine:
    """Simulates one container that steps and random events act on."""

    def __init__(self) -> None:
        self.container: Container | None = None

    def do(self, found: Step) -> None:
        if isinstance(found, Prepare):
            self.container = CREATED
        elif isinstance(found, Start):
            self.container = STARTING
        elif isinstance(found, Stop) and self.container is not None:
            self.container = CRASHED
        elif isinstance(found, Remove):
            self.container = None

    def apply_event(self, event: str) -> None:
        if self.container is None or not self.container.running:
            return
        ends = {"exit 0": DONE, "exit 1": CRASHED, "sick": UNHEALTHY, "well": HEALTHY, "lose": None}
        self.container = ends.get(event, self.container)


def advance(engine: Engine, wanted: Task, status: TaskStatus, now_ms: int) -> TaskStatus:
    observed = ObservedState(status=status, container=engine.container, stop_since_ms=0)
    found = next_step(wanted, observed, now_ms)
    engine.do(found)
    if not isinstance(found, Report):
        return status
    assert is_valid_transition(status.state, found.status.state)
    return found.status


@given(HISTORIES)
def test_states_never_regress_and_every_task_is_removed_in_the_end(
    life: list[tuple[str, TaskState.ValueType]],
) -> None:
    engine, status = Engine(), TaskStatus(state=TASK_STATE_ASSIGNED)
    wanted = task(TASK_STATE_READY, ports=[PortConfig(target=80)])
    for event, desired in life:
        wanted.desired_state = max(wanted.desired_state, desired)
        engine.apply_event(event)
        status = advance(engine, wanted, status, NOW)
    wanted.desired_state = TASK_STATE_REMOVE
    for _ in range(10):
        status = advance(engine, wanted, status, NOW + 1000)
    assert status.state > TASK_STATE_RUNNING
    assert engine.container is None
