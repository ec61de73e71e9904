"""The guide's code runs: each block of docs/reference/sdk.md, in order, against one swarm."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.client.served import Endpoint

ROOT = Path(__file__).parents[2]
GUIDE = (ROOT / "docs/reference/sdk.md").read_text()
BLOCKS = re.findall(r"^```python\n(.*?)^```$", GUIDE, re.MULTILINE | re.DOTALL)


def test_every_block_of_the_guide_runs(endpoint: Endpoint, tmp_path: Path) -> None:
    assert len(BLOCKS) >= 4, "the guide has lost its code"
    (tmp_path / "compose.yaml").write_text("services: {web: {image: demo}}")
    program = tmp_path / "guide.py"
    program.write_text(
        "\n".join(f"def block_{n}():\n{_indented(b)}\nblock_{n}()" for n, b in enumerate(BLOCKS))
    )
    done = subprocess.run(
        [sys.executable, "-W", "error", str(program)],
        cwd=tmp_path,
        env={**os.environ, "SWARMPY_HOST": endpoint.address, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    for expected in (
        "m1 m1 leader",
        "3 of 3 run",
        "exit code 0",
        GUIDE.split("```text\n")[1].split("```")[0],
    ):
        assert expected in done.stdout


def _indented(block: str) -> str:
    return "".join(f"    {line}" for line in block.splitlines(keepends=True))


@pytest.mark.parametrize("block", BLOCKS, ids=range(len(BLOCKS)))
def test_no_line_of_the_guide_is_too_long_to_read(block: str) -> None:
    assert max(map(len, block.splitlines())) <= 100
