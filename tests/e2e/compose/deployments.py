"""Runs a Compose project on a test host, with docker-compose or with SwarmPy."""

import os
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Mapping
from pathlib import Path

from tests.e2e.cluster import Cluster
from tests.e2e.hosts import FABRIC, Host, run
from tests.e2e.kubernetes.real_clients import tool

COMMAND_S = 120
GET = 'get() { busybox timeout 3 busybox wget -qO- "http://$1"; }'
HOST, CLIENT = "@host", "@client"
"""Where a command can run besides in a service: on the host, or on another one in its LAN."""


class Deployment(ABC):
    """One project, in a directory of its own."""

    def __init__(self, host: Host, name: str) -> None:
        self.host = host
        self.name = name
        self.directory = host.root / "projects" / name
        self.directory.mkdir(parents=True)

    @property
    def file(self) -> Path:
        return self.directory / "compose.yaml"

    @abstractmethod
    def up(self, variables: Mapping[str, str]) -> None:
        """Start or update the project. Its containers may still be starting afterwards.

        The variable HOST is the host's address.
        """

    @abstractmethod
    def down(self) -> None:
        """Remove the project and its volumes."""

    @abstractmethod
    def create_network(self, name: str) -> None:
        """Create a network that a project can declare as external."""

    @abstractmethod
    def containers(self, service: str) -> list[str]:
        """Return the ids of a service's running containers, newest first."""

    def observe(self, where: str, script: str) -> str:
        """Return the output of a shell script, with single spaces between its words.

        $HOST is the host's address, and `get URL` prints a page. On the host, the script runs in
        the project's directory.
        """
        shell = ["sh", "-c", f"HOST={self.host.address}\n{GET}\n{script}"]
        if where == HOST:
            engine = f"DOCKER_HOST={self.host.docker_host}"
            argv = self.host.inside("env", "-C", str(self.directory), engine, *shell)
        elif where == CLIENT:
            argv = ["nsenter", f"--net=/run/netns/{FABRIC}", *shell]
        elif containers := self.containers(where):
            argv = ["docker", "-H", self.host.docker_host, "exec", containers[0], *shell]
        else:
            return "not running"
        return " ".join(run(*argv, check=False).split())

    def _running(self, *filters: str) -> list[str]:
        return self.host.docker("ps", "-q", *(f"--filter={text}" for text in filters)).split()


class ComposeDeployment(Deployment):
    """The variable SOCKET is the path of the host's Docker socket, which is not the usual one."""

    def up(self, variables: Mapping[str, str]) -> None:
        self.compose("up", "--detach", **variables)

    def down(self) -> None:
        self.compose("down", "--volumes", "--timeout=0")

    def create_network(self, name: str) -> None:
        self.host.docker("network", "create", name)

    def containers(self, service: str) -> list[str]:
        label = "label=com.docker.compose"
        return self._running(f"{label}.project={self.name}", f"{label}.service={service}")

    def compose(self, *args: str, **variables: str) -> str:
        """Run docker-compose, and return its output."""
        program = tool("SWARMPY_TEST_DOCKER_COMPOSE")
        engine = self.host.docker_host
        variables |= {
            "HOST": self.host.address,
            "DOCKER_HOST": engine,
            "SOCKET": engine.removeprefix("unix://"),
        }
        result = subprocess.run(
            self.host.inside(program, "-p", self.name, "-f", str(self.file), *args),
            env={**os.environ, **variables},
            capture_output=True,
            text=True,
            timeout=COMMAND_S,
            check=False,
        )
        assert result.returncode == 0, result.stderr
        return result.stdout


class SwarmDeployment(Deployment):
    """The host is a swarm of one node."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        super().__init__(cluster.members[0], name)
        self._cluster = cluster
        self.warnings = ""
        """What the last deployment printed on stderr, with --verbose."""

    def up(self, variables: Mapping[str, str]) -> None:
        argv = ("stack", "deploy", "--detach", "--verbose", "-c", str(self.file), self.name)
        variables = {"HOST": self.host.address, **variables}
        self.warnings = self._cluster.swarmpy(self.host, *argv, environment=variables).stderr

    def down(self) -> None:
        self._cluster.swarmpy(self.host, "stack", "rm", "--volumes", self.name, check=False)

    def create_network(self, name: str) -> None:
        self._cluster.swarmpy(self.host, "network", "create", name)

    def containers(self, service: str) -> list[str]:
        in_pod = self._running(f"name=^{self.name}_.*[.]{service}$")
        return in_pod or self._running(f"name=^{self.name}_{service}[.][^.]+[.][^.]+$")

    def tasks(self) -> str:
        """Return the table of tasks, to explain a failure."""
        return self._cluster.swarmpy(self.host, "stack", "ps", self.name, check=False).stdout
