"""Golden tests that compare the orchestrator's behaviour over time with recorded scenarios.

A mismatch is either a regression or an intended change. For an intended change, run
`SWARMPY_RECORD=1 pytest tests/scenarios` and review the diff.
"""

import os
import re
from pathlib import Path

import pytest

from swarmpy.pb.types_pb2 import TASK_STATE_REMOVE, TaskState
from tests.scenarios.runner import ScenarioRunner
from tests.scenarios.script import parse_script, render_script

FILES = sorted(Path(__file__).parent.glob("*.txt"))
UNSEEN_BY_MANAGERS = {"accepted", "preparing", "starting"}
"""States that only agents go through; see the task state machine tests in tests/agent."""


@pytest.mark.parametrize("path", FILES, ids=[path.stem for path in FILES])
def test_behaviour_matches_the_recording(path: Path) -> None:
    text = path.read_text()
    now = "\n".join(render_script(parse_script(text), ScenarioRunner().play)) + "\n"
    if os.environ.get("SWARMPY_RECORD"):
        path.write_text(now)
    assert now == text


def test_every_task_state_appears_in_some_recording() -> None:
    recorded = "".join(
        line for path in FILES for line in path.read_text().splitlines() if line.startswith("|")
    )
    states = {
        name.removeprefix("TASK_STATE_").lower()
        for name, number in TaskState.items()
        if number != TASK_STATE_REMOVE
    }
    assert states - set(re.findall(r"\w+", recorded)) == UNSEEN_BY_MANAGERS
