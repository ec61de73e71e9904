"""How a node records a failing check, and when it stops the container."""

import pytest

from swarmpy.agent.tasks.task_step import next_step
from swarmpy.core.container.state import Container, Exit
from swarmpy.core.container.step import AwaitExit, ObservedState, Stop
from swarmpy.core.health.check import schedule_of
from swarmpy.core.health.observation import describe_command
from swarmpy.core.model.events import describe_failing_check
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_RUNNING, HealthCheck
from tests.support.builders import task_spec

NOW_MS = 5000
HEALTHY = TaskStatus(state=TASK_STATE_RUNNING, has_health_check=True)


def shell(command):
    return schedule_of(HealthCheck(test=["CMD-SHELL", command]))


def step(status, replaced_failure_ms=0, **state):
    rule = {"replaced_failure_ms": replaced_failure_ms}
    task = Task(spec=task_spec(), desired_state=TASK_STATE_RUNNING, health_rule=rule)
    state = {"running": True, "healthy": False, "run_id": "1", **state}
    container = Container("task", "id", health_schedule=shell("probe"), **state)
    return next_step(task, ObservedState(status, container), NOW_MS)


def failing():
    return step(HEALTHY, unhealthy=True, health_output="refused").status


def test_a_failure_is_reported_once_and_changes_nothing_else():
    status = failing()
    assert describe_failing_check(status) == "the image's health check failed (probe): refused"
    assert not status.unready
    assert step(status, unhealthy=True) == AwaitExit()


def test_an_error_of_the_engine_neither_begins_nor_ends_a_failure():
    assert step(HEALTHY, has_check_error=True) == AwaitExit()
    assert step(failing(), NOW_MS, has_check_error=True) == AwaitExit()


def test_a_container_is_stopped_only_for_the_failure_that_the_rule_names():
    assert isinstance(step(failing(), NOW_MS, unhealthy=True), Stop)
    assert step(failing(), NOW_MS - 1, unhealthy=True) == AwaitExit()
    assert not step(failing(), NOW_MS, healthy=True).status.failing_checks


def test_an_unhealthy_container_that_exits_by_itself_keeps_its_result():
    report = step(failing(), unhealthy=True, running=False, exit=Exit(0))
    assert report.status.state == TASK_STATE_COMPLETE


@pytest.mark.parametrize(
    ("command", "shown"),
    [
        ("curl -f http://localhost/up || exit 1", "curl -f http://localhost/up || exit 1"),
        ("mysqladmin ping -h db -ps3 --silent", "mysqladmin ping -h db ..."),
        ("redis-cli -a s3 ping", "redis-cli ..."),
        ("curl -fsu me:s3 localhost", "curl ..."),
        ("psql postgres://me:s3@db/shop", "psql ..."),
        ("PGPASSWORD=s3 psql", "..."),
        ("login admin from-the-environment", "login admin ..."),
    ],
)
def test_a_command_is_shown_without_credentials(command, shown):
    spec = ContainerSpec(environment={"DB_PASSWORD": "from-the-environment"})
    assert describe_command(shell(command), spec) == shown
