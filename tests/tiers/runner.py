"""Runs stages one after another, each once, and reports what passed, failed and did not run."""

from __future__ import annotations

import os
import subprocess
import tempfile
import time
from collections import Counter
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path

from tests.tiers.record import Record
from tests.tiers.stage import Access, Pytest, Stage, installed_tools

INTERRUPTED = 130


class Outcome(Enum):
    PASSED = "passed"
    RESUMED = "passed earlier on this tree"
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


def run_stages(stages: list[Stage], record: Record, *, resume: bool) -> list[Result]:
    """Run every stage, also after a failure. Only Ctrl-C ends the run early."""
    results: list[Result] = []
    for stage in stages:
        if any(one.outcome is Outcome.INTERRUPTED for one in results):
            result = Result(stage, Outcome.NOT_RUN, omitted=["the run was interrupted"])
        elif resume and record.has_passed(stage):
            result = Result(stage, Outcome.RESUMED)
        else:
            record.forget(stage)
            result = run_stage(stage)
            if result.outcome is Outcome.PASSED and not result.omitted:
                record.add(stage)
        results.append(result)
    return results


def run_stage(stage: Stage) -> Result:
    if missing := stage.missing():
        outcome = Outcome.FAILED if os.environ.get("SWARMPY_NO_SKIPS") else Outcome.NOT_RUN
        return Result(stage, outcome, omitted=[f"needs {' and '.join(missing)}"])
    print(f"\n== {stage.name}: {stage.description}", flush=True)
    started_s = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="st") as directory:  # short, for Unix sockets
        skips = Path(directory, "skips")
        skips.touch()
        try:
            passed = all(_run_step(stage, step, skips) == 0 for step in stage.steps)
            outcome = Outcome.PASSED if passed else Outcome.FAILED
        except KeyboardInterrupt:
            outcome = Outcome.INTERRUPTED
        reasons = Counter(skips.read_text().splitlines())
    omitted = [f"{count} skipped: {reason}" for reason, count in reasons.most_common()]
    return Result(stage, outcome, time.monotonic() - started_s, omitted)


def _run_step(stage: Stage, step: Pytest | tuple[str, ...], skips: Path) -> int:
    environment = {**os.environ, **stage.environment}
    environment.pop("PYTEST_ADDOPTS", None)  # it could deselect a stage's tests
    command = step
    if isinstance(step, Pytest):
        command = (*step.command(), f"--skip-reasons={skips}", f"--basetemp={skips.parent}/tmp")
        if step.access is not Access.USER:
            environment |= installed_tools()
    with subprocess.Popen(command, env=environment) as process:
        try:
            return process.wait()
        except KeyboardInterrupt:
            process.wait()  # it got the signal too, and stops its daemons
            raise


def report(results: list[Result], not_selected: list[str]) -> int:
    """Print the summary and return the exit code. The first result is the installation."""
    print("\n== summary")
    width = max(len(one.stage.name) for one in results)
    for one in results:
        print(f"{_duration(one.duration_s)}  {one.stage.name:{width}}  {one.outcome.value}")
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
    print(f"{_duration(sum(one.duration_s for one in results))}  in total: {verdict}")
    if omitted or not_selected:
        print("\n== did not run", *omitted, *not_selected, sep="\n")
    return code


def _duration(seconds: float) -> str:
    return "{:3} min {:2} s".format(*divmod(round(seconds), 60))
