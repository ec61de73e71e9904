"""`scripts/quickstart --once` serves its stack and leaves nothing behind."""

import os
import re
import signal
import subprocess
import time
from pathlib import Path

import pytest

from tests.e2e.local_swarm import ENGINE, docker, require_engine
from tests.e2e.paths import REPO_ROOT

pytestmark = pytest.mark.timeout(300)

QUICKSTART = REPO_ROOT / "scripts" / "quickstart"
NO_ENGINE = "unix:///nowhere/docker.sock"
READY_S = 180.0
STOP_S = 60.0


def quickstart(engine: str, *argv: str) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [QUICKSTART, *argv],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env={**os.environ, "DOCKER_HOST": engine, "NO_COLOR": "1"},
    )


def wait_for_output(process: subprocess.Popen[str], timeout_s: float) -> str:
    """Wait for the process, assert that it succeeded, and return its output."""
    printed, _ = process.communicate(timeout=timeout_s)
    assert process.returncode == 0, printed
    return printed


def assert_it_worked(printed: str, runtime: str) -> None:
    lines = printed.splitlines()
    assert len(set(lines)) == len(lines), printed
    assert "warning" not in printed.lower()
    assert f"runtime   {runtime}" in printed
    assert re.search(r"^swarm +3 managers, 2 workers ready after [\d.]+ s$", printed, re.MULTILINE)
    assert re.search(r"^serving +http://\S+ from 3 replicas$", printed, re.MULTILINE)
    assert re.search(r"^total +[\d.]+ s$", printed, re.MULTILINE)


def assert_cleaned_up(printed: str) -> None:
    [state_dir] = re.findall(r"^state +(\S+)$", printed, re.MULTILINE)
    assert not Path(state_dir).exists()
    assert not pids_with_argument(state_dir)


def pids_with_argument(text: str) -> list[str]:
    """Return the ids of processes with `text` among their arguments."""
    found = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            arguments = path.read_bytes()
        except OSError:
            continue
        if text.encode() in arguments:
            found.append(path.parent.name)
    return found


@pytest.mark.engine
def test_hello_runs_in_containers_with_an_engine() -> None:
    require_engine()
    before = docker("ps", "-aq")
    printed = wait_for_output(quickstart(ENGINE, "--once"), READY_S + STOP_S)
    assert_it_worked(printed, "docker")
    assert_cleaned_up(printed)
    assert docker("ps", "-aq") == before


def test_hello_process_runs_as_processes_without_an_engine() -> None:
    printed = wait_for_output(quickstart(NO_ENGINE, "--once"), READY_S + STOP_S)
    assert_it_worked(printed, "process")
    assert_cleaned_up(printed)


@pytest.mark.parametrize(
    "number",
    [signal.SIGINT, signal.SIGTERM],
    ids=["ctrl-c", "terminate"],
)
def test_a_signal_shuts_everything_down(number: signal.Signals) -> None:
    printed = ""
    deadline = time.monotonic() + READY_S
    with quickstart(NO_ENGINE) as process:
        assert process.stdout is not None
        try:
            while "Press Ctrl-C to stop" not in printed:
                assert time.monotonic() < deadline, printed
                line = process.stdout.readline()
                assert line, printed
                printed += line
            process.send_signal(number)
            printed += process.stdout.read()
        except BaseException:
            process.terminate()
            raise
    assert process.returncode == 0, printed
    assert_cleaned_up(printed)
