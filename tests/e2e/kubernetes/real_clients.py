"""Runs the real kubectl and helm with a kubeconfig from `swarmpy kubeconfig`."""

import json
import os
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.local_swarm import LocalSwarm


def tool(variable: str) -> str:
    """Return the path of a program that scripts/test provides, or skip the test."""
    return os.environ.get(variable) or pytest.skip(
        f"{variable} is not set: run scripts/install-test-tools long"
    )


@dataclass(frozen=True)
class RealClient:
    """One program with one kubeconfig. Calling it asserts success and returns stdout."""

    program: str
    kubeconfig: Path

    def run(self, *args: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        environment = {
            "HOME": str(self.kubeconfig.parent),
            "KUBECONFIG": str(self.kubeconfig),
            "PATH": os.environ["PATH"],
        }
        return subprocess.run(
            [self.program, *args],
            input=stdin,
            env=environment,
            capture_output=True,
            text=True,
            timeout=200,
            check=False,
        )

    def __call__(self, *args: str, stdin: str = "") -> str:
        result = self.run(*args, stdin=stdin)
        assert result.returncode == 0, f"{args}\n{result.stdout}\n{result.stderr}"
        return result.stdout

    def json(self, *args: str) -> Any:
        return json.loads(self(*args, "-o", "json"))


def write_kubeconfig(swarm: LocalSwarm, directory: Path, *flags: str) -> Path:
    path = directory / "kubeconfig"
    swarm.must("kubeconfig", str(path), *flags)
    return path
