"""A unit whose Python has been removed repairs the installation, or names the command."""

import os
import subprocess

import pytest

from swarmpy.daemon.install.layout import INSTALLER
from swarmpy.daemon.systemd import UNIT_MAIN


def start_unit(directory):
    """Run the unit's main process once, with a `sleep` that only records its argument."""
    for name, script in {"sleep": "echo $1 >>slept", "systemd-notify": ""}.items():
        (directory / name).write_text(f"#!/bin/sh\n{script}")
        (directory / name).chmod(0o755)
    (directory / "slept").write_text("")
    argv = ["sh", UNIT_MAIN, directory / "bin/python", "-m", "swarmpy.daemon", directory]
    variables = {"PATH": f"{directory}:{os.environ['PATH']}", "RUNTIME_DIRECTORY": str(directory)}
    return subprocess.run(
        argv, cwd=directory, env=variables, capture_output=True, text=True, check=False
    )


@pytest.mark.slow
def test_a_repair_is_repeated_with_back_off_until_it_succeeds(tmp_path):
    (tmp_path / "digest").touch()
    (tmp_path / "repair.sh").write_text("echo attempt; exit 1")
    assert start_unit(tmp_path).stdout == ""
    for delay_s in (0, 15, 30, 60, 120, 240, 480, 600):
        result = start_unit(tmp_path)
        assert (result.returncode, result.stdout) == (1, "attempt\n")
        assert sum(map(int, (tmp_path / "slept").read_text().split())) == delay_s
    (tmp_path / "repair.sh").write_text("mkdir bin; echo '#!/bin/sh' >bin/python; chmod +x bin/*")
    assert "has been repaired" in start_unit(tmp_path).stderr
    assert start_unit(tmp_path).returncode == 0


@pytest.mark.parametrize(
    ("files", "hint"),
    [
        (["digest", "repair.sh"], "/repair.sh"),
        ([], ""),
    ],
    ids=["installed by install.sh", "not installed by install.sh"],
)
def test_the_log_names_the_repair(tmp_path, files, hint):
    for name in files:
        (tmp_path / name).touch()
    result = start_unit(tmp_path)
    hints = [line for line in result.stderr.splitlines() if line.startswith("hint: ")]
    assert result.returncode == 127
    assert [line.endswith(hint) for line in hints] == [True] * bool(hint)


REPAIR = """
target=$PWD/version build=$PWD/version wheel=$PWD/swarmpy.whl package=python3 compile=''
mkdir -p version/bin && touch "$wheel" version/bin/swarmpy version/digest
prepare_repair
version/bin/swarmpy 2>before || true
for skipped in obtain_python build_wheel hand_over inspect_wheel install_system_packages \\
    lock_prefix choose_target; do
    eval "$skipped() { :; }"
done
create_environment() { echo rebuilt; }
main --no-activate --prefix "$PWD" "$wheel"
"""


def test_a_repair_does_not_print_the_error_that_it_repairs(tmp_path):
    functions = INSTALLER.read_text().rpartition('main "$@"')[0]
    result = subprocess.run(
        ["sh", "-c", functions + REPAIR], cwd=tmp_path, capture_output=True, text=True, check=True
    )
    assert "has been removed" in (tmp_path / "before").read_text()
    assert "rebuilt" in result.stdout
    assert result.stderr == ""
