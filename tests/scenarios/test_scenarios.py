"""What happens to services and tasks, moment by moment, as it was recorded.

A record that is no longer true is a promise broken or a promise changed. Where it was changed
on purpose: SWARMPY_RECORD=1 pytest tests/scenarios, and read what became different.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

import pytest

from swarmpy.pb.types_pb2 import TASK_STATE_REMOVE, TaskState
from tests.scenarios.script import played, read
from tests.scenarios.stage import Stage

FILES = sorted(Path(__file__).parent.glob("*.txt"))
UNSEEN_BY_MANAGERS = {"accepted", "preparing", "starting"}
"""Agents go through these by themselves: tests/agent/test_task_step.py."""


@pytest.mark.parametrize("path", FILES, ids=[path.stem for path in FILES])
def test_what_happens_is_what_was_recorded(path: Path) -> None:
    text = path.read_text()
    now = "\n".join(played(read(text), Stage().play)) + "\n"
    if os.environ.get("SWARMPY_RECORD"):
        path.write_text(now)
    assert now == text


def test_every_state_of_a_task_is_in_some_record() -> None:
    recorded = "".join(
        line for path in FILES for line in path.read_text().splitlines() if line.startswith("|")
    )
    states = {
        name.removeprefix("TASK_STATE_").lower()
        for name, number in TaskState.items()
        if number != TASK_STATE_REMOVE
    }
    assert states - set(re.findall(r"\w+", recorded)) == UNSEEN_BY_MANAGERS
