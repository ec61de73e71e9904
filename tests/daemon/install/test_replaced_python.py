"""A unit whose Python has been removed names the command that repairs the installation."""

import subprocess

import pytest

from swarmpy.daemon.systemd import UNIT_MAIN


@pytest.mark.parametrize(
    ("files", "hint"),
    [
        (["digest", "repair.sh"], "/repair.sh"),
        (["digest"], "install.sh SOURCE && swarmpy restart"),
        ([], ""),
    ],
    ids=["this installer", "an earlier installer", "not installed by install.sh"],
)
def test_the_log_names_the_repair(tmp_path, files, hint):
    for name in files:
        (tmp_path / name).touch()
    argv = ["sh", UNIT_MAIN, tmp_path / "bin/python", "-m", "swarmpy.daemon", tmp_path]
    result = subprocess.run(argv, capture_output=True, text=True, check=False)
    hints = [line for line in result.stderr.splitlines() if line.startswith("hint: ")]
    assert result.returncode == 127
    assert [line.endswith(hint) for line in hints] == [True] * bool(hint)
