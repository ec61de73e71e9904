"""A host with a real systemd, from scripts/systemd-box."""

import contextlib
import json
import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.e2e.paths import REPO_ROOT

SCRIPT = str(REPO_ROOT / "scripts" / "systemd-box")
ADDRESS = "10.94.0.31"
SWARMPY = str(Path(sys.executable).parent / "swarmpy")


@dataclass(frozen=True)
class SystemdBox:
    directory: Path

    def command(self, *argv):
        """Return the command that runs `argv` in the box."""
        return [SCRIPT, "exec", str(self.directory), *argv]

    def run(self, *argv, code=0, stdin="", **environment):
        """Run a command in the box, and check its exit code unless `code` is None."""
        variables = (f"{name}={value}" for name, value in environment.items())
        result = subprocess.run(
            self.command(*variables, *argv),
            input=stdin,
            capture_output=True,
            text=True,
            timeout=150,
            check=False,
        )
        assert code in {None, result.returncode}, (
            f"{argv}: exit {result.returncode}\n{result.stdout}{result.stderr}\n{self.journal()}"
        )
        return result

    def swarmpy(self, *argv, **options):
        return self.run(SWARMPY, *argv, NO_COLOR="1", COLUMNS="500", **options)

    def json(self, *argv, **options):
        return json.loads(self.swarmpy(*argv, "--format", "json", **options).stdout)

    def write(self, path, text):
        self.run("tee", path, stdin=text)

    def show(self, unit, name):
        """Return a property of a unit."""
        return self.run("systemctl", "show", "--value", "-p", name, unit).stdout.strip()

    def pids(self, pattern):
        """Return the processes whose command line matches."""
        return set(self.run("pgrep", "-f", "--", pattern, code=None).stdout.split())

    def journal(self):
        return self.run("journalctl", "-n", "40", "-o", "cat", code=None).stdout

    def reboot(self):
        subprocess.run([SCRIPT, "reboot", str(self.directory)], check=True, timeout=240)


@contextlib.contextmanager
def systemd_box(directory, **environment):
    if os.geteuid() != 0 or not Path("/lib/systemd/systemd").exists():
        pytest.skip("needs root and systemd: run scripts/test --ci as root")
    try:
        subprocess.run(
            [SCRIPT, "start", str(directory)], env=os.environ | environment, check=True, timeout=150
        )
        yield SystemdBox(directory)
    finally:
        subprocess.run([SCRIPT, "stop", str(directory)], check=True, timeout=60)
