"""Runs each stage once, and reports what passed, failed and did not run."""

import functools
import json
import os
import signal
import subprocess
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path

from tests.tiers import durations
from tests.tiers.record import Record
from tests.tiers.stage import Access, Stage, installed_tools

INTERRUPTED = 130
NO_TESTS = 5
"""The exit code of pytest if the markers select nothing."""
LOWEST_PRIORITY = (
    "sh",
    "-c",
    'echo 19 2>/dev/null >/proc/self/autogroup; exec nice -n 19 "$@"',
    "-",
)
"""Linux first divides the processor among sessions, so the priority of a process is not enough."""

Execute = Callable[[Sequence[str], Mapping[str, str]], int]
"""Runs a command in an environment, and returns its exit code."""


class Outcome(Enum):
    PASSED = "passed"
    RESUMED = "passed earlier on the same inputs"
    FAILED = "FAILED"
    NOT_RUN = "did not run"
    INTERRUPTED = "interrupted"


@dataclass
class Result:
    stage: Stage
    outcome: Outcome
    duration_s: float = 0
    omitted: list[str] = field(default_factory=list)
    """What did not run, and why."""
    files_s: dict[str, float] = field(default_factory=dict)
    """The duration of each test file whose tests have all passed."""
    output: str = ""
    """What a stage in the background has printed."""


class Background:
    """Runs stages one after another, with the lowest priority."""

    def __init__(self, run: Callable[[Stage, Execute], Result]) -> None:
        self._run_stage = run
        self._pool = ThreadPoolExecutor(1)
        self._is_interrupted = threading.Event()
        self._output: list[str] = []

    def start(self, stage: Stage) -> Future[Result]:
        return self._pool.submit(self._run, stage)

    def interrupt(self) -> None:
        self._is_interrupted.set()

    def finish(self, started: Future[Result]) -> Result:
        """Wait for a stage, and print its output."""
        try:
            started.result()
        except KeyboardInterrupt:
            self.interrupt()
        result = started.result()
        if result.output:
            print(f"\n== {result.stage.name}: its output\n{result.output}", end="", flush=True)
        return result

    def _run(self, stage: Stage) -> Result:
        if self._is_interrupted.is_set():
            return _not_started(stage)
        self._output.clear()
        result = self._run_stage(stage, self._execute)
        result.output = "".join(self._output)
        return result

    def _execute(self, command: Sequence[str], environment: Mapping[str, str]) -> int:
        with tempfile.TemporaryFile("w+", errors="replace") as log:
            argv = [*LOWEST_PRIORITY, *command]
            with subprocess.Popen(
                argv, env=environment, stdout=log, stderr=log, start_new_session=True
            ) as process:
                while process.poll() is None:
                    if self._is_interrupted.wait(0.2):
                        with suppress(ProcessLookupError):
                            os.killpg(process.pid, signal.SIGINT)
                        process.wait()
                        raise KeyboardInterrupt
            log.seek(0)
            self._output.append(log.read())
        return process.returncode


def run_stages(stages: list[Stage], root: Path, *, resume: bool) -> list[Result]:
    """Run every stage, also after a failure. Only Ctrl-C ends the run early."""
    run = functools.partial(_run_recorded, root=root, resume=resume)
    results: list[Result] = []
    background, started = Background(run), []
    for stage in stages:
        if any(one.outcome is Outcome.INTERRUPTED for one in results):
            results.append(_not_started(stage))
        elif stage.in_background and len(stages) > 1:
            started.append(background.start(stage))
        else:
            try:
                results.append(run(stage, _in_foreground))
            except KeyboardInterrupt:  # before or after the stage's commands
                results.append(Result(stage, Outcome.INTERRUPTED))
    if any(one.outcome is Outcome.INTERRUPTED for one in results):
        background.interrupt()
    return results + [background.finish(one) for one in started]


def _not_started(stage: Stage) -> Result:
    return Result(stage, Outcome.NOT_RUN, omitted=["the run was interrupted"])


def _run_recorded(stage: Stage, execute: Execute, *, root: Path, resume: bool) -> Result:
    """Run a stage, or with `resume` what remains of it, and keep its passes and durations."""
    record = Record(root, stage)
    part = record.remaining() if resume else stage
    if part is None:
        return Result(stage, Outcome.RESUMED)
    record.forget(part)
    result = run_stage(part, execute)
    durations.note(root, part.suite, result.files_s)
    if result.outcome is Outcome.PASSED and not result.omitted:
        record.add(part.pieces)
        if part.name != part.part_of:  # otherwise it is neither a whole stage nor a shard
            durations.note(root, part.name, {durations.WHOLE_STAGE: result.duration_s})
    else:
        record.add(result.files_s)
    return result


def _in_foreground(command: Sequence[str], environment: Mapping[str, str]) -> int:
    with subprocess.Popen(command, env=environment) as process:
        try:
            return process.wait()
        except KeyboardInterrupt:
            process.wait()  # it got the signal too, and stops its daemons
            raise


def run_stage(stage: Stage, execute: Execute = _in_foreground) -> Result:
    if missing := stage.missing():
        outcome = Outcome.FAILED if os.environ.get("SWARMPY_NO_SKIPS") else Outcome.NOT_RUN
        return Result(stage, outcome, omitted=[f"needs {' and '.join(missing)}"])
    share = f" ({len(stage.files)} of its files)" if stage.part_of else ""
    print(f"\n== {stage.name}: {stage.description}{share}", flush=True)
    started_s = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="st") as directory:  # short, for Unix sockets
        summary_file = Path(directory, "summary.json")
        summary_file.write_text('{"skips": [], "seconds": {}}')
        try:
            outcome = Outcome.PASSED if _passes(stage, summary_file, execute) else Outcome.FAILED
        except KeyboardInterrupt:
            outcome = Outcome.INTERRUPTED
        summary = json.loads(summary_file.read_text())
    reasons = Counter(summary["skips"])
    omitted = [f"{count} skipped: {reason}" for reason, count in reasons.most_common()]
    return Result(stage, outcome, time.monotonic() - started_s, omitted, summary["seconds"])


def _passes(stage: Stage, summary_file: Path, execute: Execute) -> bool:
    environment = {**os.environ, **stage.environment}
    environment.pop("PYTEST_ADDOPTS", None)  # it could deselect a stage's tests
    if any(execute(command, environment) != 0 for command in stage.commands):
        return False
    if stage.pytest is None:
        return True
    if stage.pytest.access is not Access.USER:
        environment |= installed_tools()
    options = (f"--summary={summary_file}", f"--basetemp={summary_file.parent}/tmp")
    code = execute((*stage.pytest.command(), *options), environment)
    # The markers may select nothing in some of a stage's files, but not in all of them.
    return code == 0 or (code == NO_TESTS and bool(stage.part_of))


def report(results: list[Result], not_selected: list[str], total_s: float) -> int:
    """Print the summary and return the exit code. The first result is the installation."""
    print("\n== summary")
    width = max(len(one.stage.name) for one in results)
    for one in results:
        print(f"{minutes(one.duration_s)}  {one.stage.name:{width}}  {one.outcome.value}")
    outcomes = {one.outcome for one in results}
    omitted = [f"{one.stage.name}: {text}" for one in results for text in one.omitted]
    if failed := [one.stage.name for one in results if one.outcome is Outcome.FAILED]:
        verdict, code = f"FAILED in {', '.join(failed)}", 1
    elif Outcome.INTERRUPTED in outcomes:
        verdict, code = "interrupted", INTERRUPTED
    elif {one.outcome for one in results[1:]} == {Outcome.NOT_RUN}:
        verdict, code = "FAILED, because no stage could run", 1
    else:
        verdict, code = "no failure, but incomplete" if omitted else "passed", 0
    print(f"{minutes(total_s)}  in total: {verdict}")
    if omitted or not_selected:
        print("\n== did not run", *omitted, *not_selected, sep="\n")
    return code


def minutes(seconds: float) -> str:
    return "{:3} min {:2} s".format(*divmod(round(seconds), 60))
