"""A stop-first replacement starts once its predecessors in the slot have terminated."""

import pytest

from swarmpy.core.model.actions import StartAt
from swarmpy.core.orchestrator.stop_first import start_steps, stop_deadline_ms
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    TASK_STATE_READY,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
    TaskState,
)
from tests.support.builders import node, task

NOW_MS = 50_000
NODES = {"up": node("up"), "down": node("down", state=NODE_STATE_DOWN)}


def pair(
    old_state: TaskState.ValueType,
    old_on: str,
    *,
    waits: bool = True,
    until_ms: int = NOW_MS + 1,
    new_state: TaskState.ValueType = TASK_STATE_READY,
) -> list[Task]:
    old = task("old", on=old_on, state=old_state, desired=TASK_STATE_SHUTDOWN)
    new = task("new", on="up", state=new_state)
    new.created_at_ms, new.start_after_ms, new.stop_first = 1, until_ms, waits
    return [new, old]


@pytest.mark.parametrize(
    ("rows", "started"),
    [
        (pair(TASK_STATE_RUNNING, "up"), False),
        (pair(TASK_STATE_SHUTDOWN, "up"), True),
        (pair(TASK_STATE_RUNNING, "down"), True),
        (pair(TASK_STATE_RUNNING, "gone"), True),
        (pair(TASK_STATE_SHUTDOWN, "up", waits=False), False),
        (pair(TASK_STATE_SHUTDOWN, "up", until_ms=NOW_MS), False),
        (pair(TASK_STATE_SHUTDOWN, "up", new_state=TASK_STATE_STARTING), False),
        (pair(TASK_STATE_SHUTDOWN, "up")[:1], True),
    ],
    ids=[
        "old one runs",
        "old one ended",
        "old one is on a node that is down",
        "old one is on a node that is gone",
        "a restart delay is not a stop-first wait",
        "the limit has passed already",
        "it starts already",
        "old one is deleted",
    ],
)
def test_the_new_task_starts_once_the_old_one_is_stopped_or_unreachable(
    rows: list[Task], started: bool
) -> None:
    assert list(start_steps(rows, NODES, NOW_MS)) == (
        [(StartAt("new", NOW_MS),)] if started else []
    )


def test_the_wait_is_limited_by_how_long_the_old_task_may_take_to_stop() -> None:
    slow, plain = task("slow"), task("plain")
    slow.spec.containers[0].stop_grace_s = 100
    slow.drain_s = 5
    plain.status.state = slow.status.state = TASK_STATE_STARTING
    assert stop_deadline_ms([plain], NOW_MS) == NOW_MS + 70_000
    assert stop_deadline_ms([plain, slow], NOW_MS) == NOW_MS + 165_000
    plain.status.state = slow.status.state = TASK_STATE_RUNNING  # these may drain twice
    assert stop_deadline_ms([plain], NOW_MS) == NOW_MS + 100_000
    assert stop_deadline_ms([plain, slow], NOW_MS) == NOW_MS + 200_000
    assert stop_deadline_ms([plain], NOW_MS, drain_timeout_s=300) == NOW_MS + 670_000
