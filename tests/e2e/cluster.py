"""A swarm on test hosts, controlled through the CLI."""

import json
import os
import sys
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from swarmpy.daemon.lifecycle.processes import send_signal, traffic_pids
from tests.e2e.command_line import CommandResult, swarmpy
from tests.e2e.hosts import Host, run, run_detached
from tests.e2e.paths import REPO_ROOT

EXAMPLES = REPO_ROOT / "compose-examples"


@dataclass
class Cluster:
    """The hosts of one swarm. The first member initialized it."""

    hosts: list[Host]
    members: list[Host] = field(default_factory=list)

    def state_dir(self, host: Host) -> Path:
        return host.root / "swarmpy"

    def swarmpy(
        self,
        host: Host,
        *argv: str,
        check: bool = True,
        timeout_s: float = 120,
        environment: Mapping[str, str] | None = None,
        stdin: str = "",
    ) -> CommandResult:
        """Run the CLI on a host."""
        result = swarmpy(
            argv,
            {
                **os.environ,
                "DOCKER_HOST": host.docker_host,
                "SWARMPY_HOST": f"unix://{self.state_dir(host)}/swarmpy.sock",
                "NO_COLOR": "1",
                **(environment or {}),
            },
            stdin=stdin,
            timeout_s=timeout_s,
            namespaces=host.namespace_files,
        )
        if check and result.returncode:
            raise AssertionError(
                f"swarmpy {' '.join(argv)} on {host.name}: exit {result.returncode}\n"
                f"{result.stdout}{result.stderr}\n{self.log_tail(host)}"
            )
        return result

    def json(self, host: Host, *argv: str) -> Any:
        return json.loads(self.swarmpy(host, *argv, "--format", "json").stdout)

    def log_tail(self, host: Host, lines: int = 30) -> str:
        path = self.state_dir(host) / "daemon.log"
        text = path.read_text(errors="replace").splitlines() if path.exists() else []
        return f"--- {path}\n" + "\n".join(text[-lines:])

    # Setup

    def init(self, host: Host, *extra_flags: str) -> None:
        self.swarmpy(host, "init", *self._flags(host), *extra_flags)
        self.members.append(host)

    def join(self, host: Host, role: str, *extra_flags: str) -> None:
        token = self.swarmpy(
            self.members[0], "token", "create", "--role", role, "--quiet"
        ).stdout.strip()
        address = f"{self.members[0].address}:2377"
        self.swarmpy(host, "join", address, "--token", token, *self._flags(host), *extra_flags)
        self.members.append(host)

    def _flags(self, host: Host) -> list[str]:
        return [
            "--state-dir", str(self.state_dir(host)), "--advertise-addr", host.address,
            "--runtime", "docker",
        ]  # fmt: skip

    def deploy(self, host: Host, file: str, name: str, **environment: str) -> None:
        argv = ("stack", "deploy", "-c", str(EXAMPLES / file), name)
        self.swarmpy(host, *argv, environment=environment)

    # Fault injection

    def node_pids(self, host: Host) -> list[int]:
        """Return the pids of a host's supervisor and daemon."""
        found = run("pgrep", "-f", f"swarmpy.daemon.* {self.state_dir(host)}$", check=False)
        return [int(pid) for pid in found.split()]

    def kill_node(self, host: Host) -> None:
        """Kill the supervisor, the daemon and the traffic process. Containers keep running."""
        for pid in self.node_pids(host):
            os.kill(pid, 9)
        kill_traffic(self.state_dir(host))

    def start_node(self, host: Host, **environment: str) -> None:
        """Start the daemon again, as the host would at boot."""
        supervise = (sys.executable, "-m", "swarmpy.daemon.supervise", str(self.state_dir(host)))
        run_detached(host.inside(*supervise), self.state_dir(host) / "daemon.log", **environment)

    # Inspection

    def node_states(self, host: Host) -> dict[str, str]:
        """Return address -> state for every node as seen from `host`, or {} on failure."""
        result = self.swarmpy(host, "node", "ls", "--format", "json", check=False)
        if result.returncode:
            return {}
        return {
            node["status"]["address"]: node["status"]["state"] for node in json.loads(result.stdout)
        }

    def all_ready(self, host: Host) -> bool:
        states = self.node_states(host)
        return len(states) == len(self.members) and set(states.values()) == {"ready"}

    def running_on(self, host: Host, service: str) -> list[str]:
        """Return the node address of each task whose actual and desired state is running."""
        address_of = {
            node["id"]: node["status"]["address"] for node in self.json(host, "node", "ls")
        }
        return [
            address_of[task["node_id"]]
            for task in self.json(host, "service", "ps", service)
            if task["status"]["state"] == "running" and task["desired_state"] == "running"
        ]

    def get(self, host: Host, port: int, timeout_s: float = 5) -> str:
        """Fetch a page from a published port of this host. Return "" on failure."""
        return host.exec(
            "curl", "-sf", "--max-time", str(timeout_s), f"http://{host.address}:{port}/",
            check=False,
        )  # fmt: skip

    def leader(self, host: Host) -> Host:
        nodes = self.json(host, "node", "ls")
        name = next(node["status"]["address"] for node in nodes if node["leader"])
        return next(one for one in self.hosts if one.address == name)


def kill_traffic(state_dir: Path) -> None:
    for pid in traffic_pids(state_dir):
        send_signal(pid, 9)


def until(condition: Callable[[], Any], timeout_s: float, what: str) -> float:
    """Poll until `condition` is true and return the elapsed seconds. Fails on timeout.

    Most conditions start a process, so a long wait polls less often.
    """
    started_at = time.monotonic()
    while not condition():
        elapsed_s = time.monotonic() - started_at
        assert elapsed_s < timeout_s, f"timed out after {timeout_s:.0f} s: {what}"
        time.sleep(min(max(0.1, elapsed_s / 10), 0.5, timeout_s - elapsed_s))
    return time.monotonic() - started_at
