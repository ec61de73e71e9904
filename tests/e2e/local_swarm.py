"""A small swarm on loopback addresses that runs its tasks on the test Docker Engine."""

import contextlib
import os
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from swarmpy import SyncClient
from swarmpy.client.transport.identity import read_stored_identity
from swarmpy.errors import SwarmPyError
from tests.e2e import command_line
from tests.e2e.cluster import until
from tests.e2e.command_line import CommandResult
from tests.e2e.loopback import START_S, LoopbackSwarm, state_directory

ENGINE = os.environ.get("SWARMPY_TEST_DOCKER_HOST", "")


def require_engine() -> None:
    """Skip the calling test if there is no test engine."""
    if not ENGINE:
        pytest.skip("no Docker Engine for tests: run scripts/test --ci as root")


def swarmpy(*argv: str, environment: Mapping[str, str] | None = None) -> CommandResult:
    """Run the CLI without a default SWARMPY_HOST and without checking the exit code."""
    inherited = {key: value for key, value in os.environ.items() if key != "SWARMPY_HOST"}
    return command_line.swarmpy(
        argv, {**inherited, "DOCKER_HOST": ENGINE, "NO_COLOR": "1", **(environment or {})}
    )


def docker(*argv: str) -> list[str]:
    """Return the lines that a docker command prints."""
    result = subprocess.run(
        ["docker", "-H", ENGINE, *argv], capture_output=True, text=True, timeout=60, check=True
    )
    return result.stdout.splitlines()


@dataclass(frozen=True, slots=True)
class LocalNode:
    """A handle for inspecting one node from the outside."""

    name: str
    address: str
    state_dir: Path

    @property
    def node_id(self) -> str:
        return read_stored_identity(self.state_dir).node_id

    def containers(self, *, ended: bool = False) -> list[str]:
        """Return the ids of its running containers, plus exited ones if `ended` is set."""
        node_filter = ["--filter", f"label=swarmpy.node={self.node_id}"]
        return docker("ps", "-q", *(["-a"] if ended else []), *node_filter)

    def get(self, port: int, path: str = "/", host: str = "") -> str:
        """Fetch a page from a port of this node. Return "" on failure."""
        host_header = ["-H", f"Host: {host}"] if host else []
        argv = [
            "curl",
            "-sf",
            "--max-time",
            "5",
            *host_header,
            f"http://{self.address}:{port}{path}",
        ]
        return subprocess.run(argv, capture_output=True, text=True, check=False).stdout


class LocalSwarm(LoopbackSwarm):
    """Nodes n1, n2, ... The first initializes the swarm and receives all commands."""

    def __init__(self, root: Path) -> None:
        super().__init__(root, runtime="docker")
        self.environment["DOCKER_HOST"] = ENGINE
        self.nodes: list[LocalNode] = []

    def bootstrap(self) -> None:
        self.init(1)
        self._register_node(1)

    def add_worker(self) -> None:
        number = len(self.nodes) + 1
        self.join(number, "worker")
        self._register_node(number)

    def until_all_ready(self) -> None:
        self.until_ready(1, managers=1, nodes=len(self.nodes))

    def run(
        self, *args: str, stdin: str = "", environment: Mapping[str, str] | None = None
    ) -> CommandResult:
        """Run the CLI without checking the exit code."""
        return self.swarmpy(1, *args, code=None, stdin=stdin, environment=environment)

    def must(self, *args: str, stdin: str = "") -> str:
        """Run the CLI, assert that it succeeds, and return its stdout."""
        return self.swarmpy(1, *args, stdin=stdin).stdout

    def rows(self, *args: str) -> Any:
        return self.json(1, *args)

    def tasks(self, service: str) -> list[Any]:
        """Return the service's tasks whose actual and desired state is running."""
        return [
            task
            for task in self.rows("service", "ps", service)
            if task["status"]["state"] == task["desired_state"] == "running"
        ]

    def objects(self) -> dict[str, set[str]]:
        """Return the names of user-created objects by kind (ids for nodes and tokens)."""
        with SyncClient.connect(self.host(1)) as client:
            return {
                "stacks": {row.stack.name for row in client.stacks()},
                "services": {row.spec.name for row in client.services().services},
                "configs": {row.spec.name for row in client.configs()},
                "secrets": {row.spec.name for row in client.secrets()},
                "networks": {row.spec.name for row in client.networks()},
                "nodes": {row.id for row in client.nodes().nodes},
                "tokens": {row.id for row in client.tokens()},
            }

    def _wipe(self, state_dir: Path) -> None:
        """Kill the containers first, because one that ignores SIGTERM would delay the teardown."""
        # The node may have no identity yet, and a container may end by itself meanwhile.
        with contextlib.suppress(SwarmPyError, subprocess.CalledProcessError):
            node_id = read_stored_identity(state_dir).node_id
            if running := docker("ps", "-q", "--filter", f"label=swarmpy.node={node_id}"):
                docker("kill", *running)
        super()._wipe(state_dir)

    def _register_node(self, number: int) -> None:
        self.nodes.append(LocalNode(f"n{number}", self.address(number), self.dir(number)))
        until(lambda: self.run("node", "ls").returncode == 0, START_S, f"n{number} has joined")


@contextlib.contextmanager
def local_swarm(*, workers: int) -> Iterator[LocalSwarm]:
    """Yield a ready swarm with one manager and `workers` workers, and remove it on exit."""
    require_engine()
    with state_directory() as root:
        swarm = LocalSwarm(root)
        try:
            swarm.bootstrap()
            for _ in range(workers):
                swarm.add_worker()
            swarm.until_all_ready()
            yield swarm
        finally:
            swarm.end()
