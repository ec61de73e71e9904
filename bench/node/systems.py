"""A SwarmPy node and a one-node Docker Swarm on the same engine, each driven through its CLI."""

import contextlib
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import psutil

from bench.process_usage import Cost, cpu_s, descendants, timed
from swarmpy.daemon.bootstrap import running_pid

SWARMPY = str(Path(sys.executable).with_name("swarmpy"))
DOCKER = os.environ.get("SWARMPY_TEST_DOCKER_CLI", "docker")
IMAGE = "swarmpy/hello:1"
TIMEOUT_S = 300.0


@dataclass(frozen=True)
class System:
    """An orchestrator that accepts Docker's commands."""

    name: str
    program: str
    environment: dict[str, str]
    pids: Callable[[], Sequence[int]]
    """Returns the processes of its daemon."""

    def run(self, *args: str | Path) -> Cost:
        return timed([self.program, *args], self.environment)

    def output(self, *args: str) -> str:
        return subprocess.check_output([self.program, *args], env=self.environment, text=True)

    def cpu_s(self) -> float:
        """Return the CPU time that the daemon's processes have used so far."""
        total_s = 0.0
        for pid in self.pids():
            with contextlib.suppress(OSError):  # a short-lived child has ended
                total_s += cpu_s(pid)
        return total_s


def until(condition: Callable[[], bool], pause_s: float = 0.02) -> None:
    give_up_at = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > give_up_at:
            sys.exit(f"timed out after {TIMEOUT_S:.0f} s")
        time.sleep(pause_s)


@contextlib.contextmanager
def swarmpy_node(*command: str, environment: Mapping[str, str] | None = None) -> Iterator[System]:
    """Run `swarmpy init`, or `command`, and yield the node as soon as the command has returned."""
    with tempfile.TemporaryDirectory(prefix="bench-") as root:
        state_dir = Path(root) / "node"
        socket = state_dir / "swarmpy.sock"

        def pids() -> list[int]:
            pid = running_pid(state_dir)
            assert pid is not None, "run this through scripts/bench, which hides systemd"
            return descendants(pid)

        variables = {**os.environ, **(environment or {}), "SWARMPY_HOST": f"unix://{socket}"}
        node = System("SwarmPy", SWARMPY, variables, pids)
        node.run(
            *(command or ["init"]),
            *("--state-dir", state_dir, "--socket", socket, "--key-source", f"file:{root}/key"),
        )
        try:
            yield node
        finally:
            node.run("leave", "--force", "--state-dir", state_dir)


def engine() -> System:
    """Return the Docker Engine: dockerd and containerd, without the containers' shims."""
    names = {"dockerd", "containerd"}
    pids = [process.pid for process in psutil.process_iter() if process.name() in names]
    return System("Docker", DOCKER, dict(os.environ), lambda: pids)


@contextlib.contextmanager
def docker_swarm() -> Iterator[System]:
    """Make the engine a one-node Docker Swarm, on ports that SwarmPy does not use."""
    docker = engine()
    docker.run(
        *("swarm", "init", "--advertise-addr", "127.0.0.1", "--listen-addr", "127.0.0.1:2477"),
        *("--data-path-port", "4889"),
    )
    try:
        yield docker
    finally:
        docker.run("swarm", "leave", "--force")
