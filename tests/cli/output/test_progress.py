"""Progress output on a pipe prints each status only once."""

from dataclasses import replace

import pytest

from swarmpy.cli.output.progress import _print_lines, _report_canaries, _warn_of_task
from swarmpy.client.progress import BEFORE, Progress, ServiceProgress, TaskProgress
from swarmpy.client.watch.progress import progress_of
from swarmpy.core.model.canary import describe_canary
from swarmpy.core.status.replicas import Replicas
from swarmpy.pb.objects_pb2 import (
    CANARY_STATE_INCONCLUSIVE,
    CANARY_STATE_RUNNING,
    ROLLOUT_STATE_NONE,
    CanaryStatus,
)
from swarmpy.pb.types_pb2 import (
    TASK_STATE_FAILED,
    TASK_STATE_PREPARING,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
    TaskState,
)
from tests.support import builders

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


def test_a_predecessors_failure_is_not_shown_as_the_tasks_own(capsys):
    _print_lines(iter([progress_with(TASK_STATE_STARTING, BEFORE + EXIT)]))
    assert capsys.readouterr().out == f"web: 0/1 running, web.1 starting (last failure: {EXIT})\n"


def test_the_warnings_of_tasks_are_printed_unless_the_leader_gave_them(
    capsys: pytest.CaptureFixture[str],
) -> None:
    running = builders.service(spec=builders.service_spec(replicas=2))
    tasks = [builders.task(f"t{slot}", of=running, slot=slot) for slot in (1, 2)]
    for one in tasks:
        one.status.warnings.extend(["/dev/shm has noexec", "the process runtime ignores dns"])
    progress = progress_of(Replicas(running, tasks, {}), since_version=0, asked_spec_version=0)
    _warn_of_task("web", progress.warnings)
    assert capsys.readouterr().err == "warning: web: /dev/shm has noexec\n"


def with_canary(canary: CanaryStatus) -> Progress:
    (service,) = progress_with(TASK_STATE_RUNNING, "").services
    return Progress((replace(service, canary=canary, phase=describe_canary(canary)),))


def test_a_canary_is_printed_once_for_each_tenth(capsys: pytest.CaptureFixture[str]) -> None:
    _print_lines(
        with_canary(
            CanaryStatus(
                state=CANARY_STATE_RUNNING, percent=10, duration_ms=120_000,
                observed_ms=1000 * at_s, new_tasks={"requests": at_s, "errors": at_s // 12},
                old_tasks={"requests": 9 * at_s},
            )
        )
        for at_s in range(0, 120, 2)
    )  # fmt: skip
    lines = capsys.readouterr().out.splitlines()
    assert len(lines) == 10
    assert lines[1] == (
        "web: 1/1 running, canary at 10%, 12 of 120 s: "
        "5xx responses from new tasks 1 of 12 (8.3%), from old tasks 0 of 108 (0.0%)"
    )


def test_too_few_requests_are_a_warning_even_when_quiet(capsys: pytest.CaptureFixture[str]) -> None:
    canary = CanaryStatus(state=CANARY_STATE_INCONCLUSIVE, message="too few requests")
    _report_canaries(with_canary(canary), is_quiet=True)
    assert "web: too few requests" in capsys.readouterr().err
