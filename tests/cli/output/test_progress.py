"""Progress output on a pipe prints each status only once."""

from __future__ import annotations

import pytest

from swarmpy.cli.output.progress import _print_lines
from swarmpy.client.progress import BEFORE, Progress, ServiceProgress, TaskProgress
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_NONE
from swarmpy.pb.types_pb2 import (
    TASK_STATE_FAILED,
    TASK_STATE_PREPARING,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
    TaskState,
)

EXIT = "it ended with exit code 1"


def progress_with(state: TaskState.ValueType, reason: str) -> Progress:
    is_up = state == TASK_STATE_RUNNING
    task = TaskProgress("t", "web.1", state, reason, "n", served=is_up, unplaced=False)
    service = ServiceProgress(
        service_id="s", name="web", running=int(is_up), wanted=1, tasks=(task,),
        rollout=ROLLOUT_STATE_NONE, rollout_message="", undone=False, blocked="", failing="",
        done=is_up, is_job=False,
    )  # fmt: skip
    return Progress((service,))


def test_a_repeated_failure_is_printed_once(capsys: pytest.CaptureFixture[str]) -> None:
    again = [
        progress_with(TASK_STATE_FAILED, EXIT),
        progress_with(TASK_STATE_PREPARING, BEFORE + EXIT),
        progress_with(TASK_STATE_STARTING, BEFORE + EXIT),
    ]
    _print_lines(iter([*again, *again, progress_with(TASK_STATE_RUNNING, "")]))
    assert capsys.readouterr().out.splitlines() == [
        f"web: 0/1 running, web.1 failed: {EXIT}",
        "web: 1/1 running",
    ]
