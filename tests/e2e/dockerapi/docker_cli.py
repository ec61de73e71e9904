"""Runs the real Docker CLI against a node's Docker API."""

import json
import os
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.e2e.kubernetes.real_clients import tool

IMAGE = "swarmpy/hello:1"
SYSTEM_CLI = "/usr/bin/docker"
"""From the docker.io package, which is version 20.10 in Debian 12."""
CURRENT_CLI, OLD_CLI = CLI_VERSIONS = ("29", "20.10")


@dataclass(frozen=True)
class DockerCli:
    """Calling it asserts success and returns stdout."""

    program: str
    environment: Mapping[str, str]

    def start(self, *args: str) -> subprocess.Popen[str]:
        argv = [self.program, *args]
        return subprocess.Popen(argv, env=self.environment, stdout=subprocess.PIPE, text=True)

    def run(self, *args: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [self.program, *args],
            input=stdin,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=100,
            check=False,
        )

    def __call__(self, *args: str, stdin: str = "") -> str:
        result = self.run(*args, stdin=stdin)
        assert result.returncode == 0, f"{args}\n{result.stdout}\n{result.stderr}"
        return result.stdout

    def json(self, *args: str) -> Any:
        return json.loads(self(*args))


def docker_cli(state_dir: Path, version: str = CURRENT_CLI) -> DockerCli:
    """Return a CLI for the socket of the node in `state_dir`."""
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": str(state_dir.parent),
        "DOCKER_HOST": f"unix://{state_dir}/docker.sock",
    }
    program = tool("SWARMPY_TEST_DOCKER_CLI") if version == CURRENT_CLI else SYSTEM_CLI
    return DockerCli(program, environment)
