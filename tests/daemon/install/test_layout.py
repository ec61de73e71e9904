"""Activating, pruning and removing installations, and the installer's usage errors."""

import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from swarmpy.daemon.install import compile_ingress, interpreter, layout
from swarmpy.daemon.install.activate import activate
from swarmpy.daemon.install.layout import INSTALLER, Prefix
from swarmpy.errors import StateConflict, WrongState

ROOT = Path(__file__).parents[3]


@pytest.fixture
def prefix(tmp_path, monkeypatch):
    monkeypatch.setattr(layout, "UNIT_DIRECTORY", tmp_path)
    return Prefix(tmp_path / "opt")


def installed(prefix, name):
    environment = prefix.versions / name
    (environment / "bin").mkdir(parents=True)
    (environment / "bin" / "swarmpy").write_text(f"from swarmpy.cli.main import main  # {name}")
    (environment / "digest").touch()
    return environment


def test_the_command_follows_the_current_version(prefix, tmp_path):
    activate(prefix, installed(prefix, "1"), tmp_path / "bin")
    prefix.activate(installed(prefix, "2"))
    assert (tmp_path / "bin" / "swarmpy").read_text().endswith("# 2")


def test_a_command_from_pip_is_replaced_and_another_program_is_not(prefix, tmp_path):
    environment, command = installed(prefix, "1"), tmp_path / "swarmpy"
    command.write_text("another program")
    with pytest.raises(WrongState, match="is not SwarmPy's command"):
        activate(prefix, environment, tmp_path)
    assert not prefix.current.exists()
    command.write_text("from swarmpy.cli.main import main")
    activate(prefix, environment, tmp_path)
    assert command.resolve() == environment / "bin" / "swarmpy"


def test_pruning_spares_versions_that_are_in_use(prefix, tmp_path):
    unused, running, in_unit, previous, current = (installed(prefix, name) for name in "12345")
    prefix.activate(current)
    (tmp_path / "swarmpy.service").write_text(f"ExecStart={in_unit}/bin/python")
    (running / "bin" / "python").symlink_to(Path(sys.executable).resolve())
    argv = [running / "bin" / "python", "-c", "print(flush=True); input()"]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        assert prefix.prune(keep=[previous]) == [unused]
        process.communicate(b"\n")
    assert prefix.installed() == [running, in_unit, previous, current]


def portable_python(prefix, name, environment=None):
    python = prefix.pythons / name / "bin" / "python3.15"
    python.parent.mkdir(parents=True)
    python.write_text("#!/bin/sh\necho Python 3.15.2")
    python.chmod(0o755)
    if environment:
        (environment / "bin" / "python").symlink_to(python)
    return python


def test_pruning_spares_the_pythons_of_kept_versions_and_of_processes(prefix):
    unused, previous, current = (installed(prefix, name) for name in "123")
    prefix.activate(current)
    for environment in (unused, previous, current):
        portable_python(prefix, environment.name, environment)
    running = shutil.copy("/bin/sh", portable_python(prefix, "running"))
    with subprocess.Popen([running], stdin=subprocess.PIPE):
        prefix.prune(keep=[previous])
        assert {path.name for path in prefix.pythons.iterdir()} == {"2", "3", "running"}
    prefix.prune(keep=[])
    assert [path.name for path in prefix.pythons.iterdir()] == ["3"]


@pytest.mark.parametrize(
    ("name", "updater"),
    [
        ("cpython-3.15.2", "an upgrade of SwarmPy updates it"),
        ("archive-1", "a newer --python-archive"),
        ("../../own", "SwarmPy did not install it"),
        ("../../usr", "package manager"),
    ],
)
def test_the_description_of_a_python_says_who_updates_it(prefix, monkeypatch, name, updater):
    monkeypatch.setattr(interpreter, "SYSTEM_DIRECTORY", prefix.path.parent / "usr/bin")
    environment = installed(prefix, "1")
    prefix.pythons.mkdir()
    python = portable_python(prefix, name, environment).resolve()
    description = interpreter.describe(environment / "bin" / "python")
    assert description.startswith(f"3.15.2 ({python}); ")
    assert updater in description


def test_removal_keeps_what_was_not_installed(prefix, tmp_path):
    environment = installed(prefix, "1")
    for directory in ("kept", "removed"):
        activate(prefix, environment, tmp_path / directory)
    (tmp_path / "kept" / "swarmpy").unlink()
    (tmp_path / "kept" / "swarmpy").write_text("replaced since")
    (prefix.path / "pyvenv.cfg").touch()
    (prefix.path / "uv-python" / "cpython-3.12.0").mkdir(parents=True)
    prefix.remove()
    assert [path.name for path in prefix.path.iterdir()] == ["pyvenv.cfg"]
    assert [path.parent.name for path in tmp_path.glob("*/swarmpy")] == ["kept"]


def test_one_change_at_a_time(prefix):
    installed(prefix, "1")
    with prefix.locked(), pytest.raises(StateConflict), prefix.locked():
        pass


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--frobnicate"], "unknown option --frobnicate"),
        (["--bin-dir"], "--bin-dir needs a value"),
        (["a", "b"], "more than one source"),
        (["missing.whl"], "missing.whl: no such file"),
        (["missing.tar.gz"], "missing.tar.gz: no such file"),
        (["."], "is not a checkout of SwarmPy"),
        (["swarmpy"], "is not a checkout, a wheel, an sdist or a git URL"),
        (["--python", "python0"], "--python python0: not found"),
        (["--python=false"], "is not Python 3.15 or newer"),
        (["--python-archive", "missing"], "--python-archive missing: cannot read"),
        (["--python", sys.executable, "--python-archive", INSTALLER], "cannot be combined"),
        (["--prefix=a b"], "contains a space"),
    ],
)
def test_the_installer_rejects_bad_arguments(arguments, message, tmp_path):
    argv = ["sh", INSTALLER, "--no-apt", "--prefix", tmp_path / "opt", *arguments]
    result = subprocess.run(argv, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert result.returncode == 2
    assert message in result.stderr
    assert list(tmp_path.iterdir()) == []


def test_there_is_one_installer_and_one_list_of_compiler_packages():
    assert (ROOT / "install.sh").samefile(INSTALLER)
    hatch = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["hatch"]
    hook = hatch["build"]["targets"]["wheel"]["hooks"]["custom"]
    assert hook["dependencies"] == list(compile_ingress.REQUIREMENTS)
