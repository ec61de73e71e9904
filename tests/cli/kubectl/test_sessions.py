"""Replays the terminal transcripts in sessions/*.txt and compares the output.

After an intended output change, run `SWARMPY_RECORD=1 pytest tests/cli/kubectl` and review the
diff.
"""

import math
import os
import re
import shlex
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from swarmpy.cli.main import app
from swarmpy.cli.output import time
from swarmpy.manager.controllers import base
from swarmpy.manager.health import problem_recorder
from tests.cli.kubectl.sample import NOON_MS, sample_swarm

pytestmark = pytest.mark.slow

SESSIONS = sorted((Path(__file__).parent / "sessions").glob("*.txt"))
COMMAND = re.compile(r"^\$ kubectl (.*)\n", re.MULTILINE)
RESOURCE_VERSION = re.compile(r"(resourceVersion\W+)\d+")
"""It counts the manager's own writes too."""


def replay(text: str, directory: Path, patch: pytest.MonkeyPatch) -> str:
    """Run a transcript's commands in order against one swarm, and return the new transcript."""
    patch.setattr(time, "now_ms", lambda: NOON_MS)
    patch.setattr(base, "CLOCK_STEP_S", math.inf)  # the sample sets the clocks to age its rows
    patch.setattr(problem_recorder, "EVENTS_PER_CHECK", 0)  # the sample has fixed events
    with sample_swarm() as swarm, swarm.listening(directory / "s.sock") as endpoint:
        patch.setenv("SWARMPY_HOST", endpoint.address)
        patch.delenv("SWARMPY_DEBUG", raising=False)
        return "\n".join(_run_command(command) for command in COMMAND.findall(text))


def _run_command(command: str) -> str:
    result: Any = CliRunner().invoke(app, ["kubectl", *shlex.split(command)])
    code = f"(exit code {result.exit_code})\n" if result.exit_code else ""
    output = RESOURCE_VERSION.sub(r"\1N", result.output)
    return f"$ kubectl {command}\n{output}{code}"


@pytest.mark.parametrize("path", SESSIONS, ids=[path.stem for path in SESSIONS])
def test_output_matches_the_transcript(
    path: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = path.read_text()
    actual = replay(text, tmp_path, monkeypatch)
    if os.environ.get("SWARMPY_RECORD"):
        path.write_text(actual)
    assert actual == text
