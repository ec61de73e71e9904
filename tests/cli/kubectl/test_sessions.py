"""Replays the terminal transcripts in sessions/*.txt and compares the output.

After an intended output change, run `SWARMPY_RECORD=1 pytest tests/cli/kubectl` and review the
diff.
"""

from __future__ import annotations

import os
import re
import shlex
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from swarmpy.cli.main import app
from swarmpy.cli.output import time
from tests.cli.kubectl.sample import NOON_MS, stock
from tests.client.fake_control import FakeControl
from tests.client.served import served

SESSIONS = sorted((Path(__file__).parent / "sessions").glob("*.txt"))
COMMAND = re.compile(r"^\$ kubectl (.*)\n", re.MULTILINE)


def replayed(text: str, directory: Path, patch: pytest.MonkeyPatch) -> str:
    """Run a transcript's commands in order against one swarm, and return the new transcript."""
    control = FakeControl()
    stock(control)
    patch.setattr(time, "now_ms", lambda: NOON_MS)
    with served(control, directory / "s.sock") as address:
        patch.setenv("SWARMPY_HOST", address)
        patch.delenv("SWARMPY_DEBUG", raising=False)
        return "\n".join(_said(command) for command in COMMAND.findall(text))


def _said(command: str) -> str:
    result: Any = CliRunner().invoke(app, ["kubectl", *shlex.split(command)])
    code = f"(exit code {result.exit_code})\n" if result.exit_code else ""
    return f"$ kubectl {command}\n{result.output}{code}"


@pytest.mark.parametrize("path", SESSIONS, ids=[path.stem for path in SESSIONS])
def test_output_matches_the_transcript(
    path: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = path.read_text()
    now = replayed(text, tmp_path, monkeypatch)
    if os.environ.get("SWARMPY_RECORD"):
        path.write_text(now)
    assert now == text
