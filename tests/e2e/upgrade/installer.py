"""Runs the real installer under a temporary prefix, without a network.

pip finds the build backend in a directory that scripts/install-test-tools fills. Each dependency is
a wheel that only points to the packages of the test environment.
"""

import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tomllib
import zipfile
from importlib.metadata import version
from pathlib import Path

import pytest

from swarmpy import __version__
from tests.e2e.paths import REPO_ROOT

WHEELHOUSE = REPO_ROOT / ".venv" / "wheelhouse"
SITE_PACKAGES = sysconfig.get_path("purelib")
COMMAND_S = 300


def write_wheel(directory, name, number, files):
    stem = f"{name.replace('-', '_')}-{number}"
    files = {
        **files,
        f"{stem}.dist-info/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {number}\n",
        f"{stem}.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        f"{stem}.dist-info/RECORD": "",
    }
    path = directory / f"{stem}-py3-none-any.whl"
    with zipfile.ZipFile(path, "w") as wheel:
        for member, text in files.items():
            wheel.writestr(member, text)
    return path


def offline_pip(root, release=None, packages=SITE_PACKAGES):
    """Return the variables that make pip work without a package index.

    `release` is the tree of a release, whose pinned versions are offered too. `packages` has the
    dependencies for the Python that the installation will use.
    """
    if not WHEELHOUSE.is_dir():
        pytest.skip("the build backend is missing: run scripts/install-test-tools")
    wheels = root / "wheels"
    wheels.mkdir()
    project = tomllib.loads((REPO_ROOT / "pyproject.toml").read_text())["project"]
    pins = (release / "swarmpy" / "constraints.txt").read_text() if release else ""
    for requirement in project["dependencies"]:
        name = re.match(r"[\w.-]+", requirement)[0]
        released = re.findall(rf"^{re.escape(name)}==(\S+)", pins, re.MULTILINE)
        for number in {version(name), *released}:
            write_wheel(wheels, name, number, {f"{name}.pth": str(packages)})
    return {
        "PIP_CONFIG_FILE": os.devnull,
        "PIP_NO_INDEX": "1",
        "PIP_NO_CACHE_DIR": "1",
        "PIP_FIND_LINKS": f"{WHEELHOUSE} {wheels}",
    }


def copy_checkout(target, new_version=__version__):
    """Copy what the package is built from."""
    ignored = shutil.ignore_patterns("__pycache__")
    shutil.copytree(REPO_ROOT / "swarmpy", target / "swarmpy", ignore=ignored)
    for name in ("pyproject.toml", "README.md", "LICENSE", "hatch_build.py", "install.sh"):
        shutil.copy(REPO_ROOT / name, target / name, follow_symlinks=False)
    edit(target / "swarmpy" / "__init__.py", f'"{__version__}"', f'"{new_version}"')
    return target


def edit(path, old, new):
    text = path.read_text()
    assert old in text
    path.write_text(text.replace(old, new, 1))


class InstalledHost:
    """One host's prefix and node, below `root`."""

    def __init__(self, swarm):
        self.root = swarm.root
        self.prefix = self.root / "opt"
        self.command = self.root / "local" / "bin" / "swarmpy"
        self.state_dir = swarm.dir(1)
        inherited = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(("SWARMPY_", "PIP_", "PYTHON"))
        }
        self.environment = {
            **inherited,
            **offline_pip(self.root),
            "SWARMPY_HOST": swarm.host(1),
            "SWARMPY_KEY_DIR": str(self.root / "keys"),
            "PATH": f"{self.command.parent}:{os.environ['PATH']}",
        }

    def run(self, *argv, code=0, stdin=""):
        """Run a program in the repository, whose package must not replace the installed one."""
        result = subprocess.run(
            [str(word) for word in argv],
            env=self.environment,
            cwd=REPO_ROOT,
            input=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_S,
            check=False,
        )
        assert result.returncode == code, result.stdout
        return result.stdout

    def swarmpy(self, *args, **options):
        return self.run(self.command, *args, **options)

    def started(self, *args):
        return subprocess.Popen(
            [self.command, *args],
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def install_flags(self):
        directories = ["--prefix", self.prefix, "--bin-dir", self.command.parent]
        return [
            *directories,
            "--python",
            Path(sys.executable).resolve(),
            "--no-apt",
            "--no-compile",
        ]

    def versions(self):
        return sorted(path.name for path in (self.prefix / "versions").iterdir())
