"""The node on this host, as `swarmpy upgrade` sees it. Its daemon may run any version."""

import json
import os
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from swarmpy import SyncClient
from swarmpy.daemon.diagnostics.conditions import Reason
from swarmpy.daemon.diagnostics.readiness import wait_until_ready
from swarmpy.daemon.install.layout import environment_of_process
from swarmpy.daemon.install.upgrade import Installation, RunningDaemon
from swarmpy.daemon.lifecycle.processes import is_alive, listening_pid
from swarmpy.daemon.settings import Settings, settings_file
from swarmpy.errors import Locked, SwarmPyError, Unhealthy
from swarmpy.pb.control_pb2 import ListNodesResponse
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.security.node_identity import StoredIdentity

UNMARKED_FORMAT = 2
"""The format of a state directory that records none."""
POLL_S = 0.5
SETTLE_S = 5.0
"""How long a node may take to get ready before an upgrade, for example after an election."""
RUN_CLI = "import sys; sys.argv[0] = 'swarmpy'; from swarmpy.cli.main import main; main()"


def installation_in(environment: Path) -> Installation:
    """Return the installation in a Python environment. Its version is "unknown" if it is broken."""
    result = _run_python(environment, "import swarmpy; print(swarmpy.__version__)")
    return Installation(environment, "unknown" if result.returncode else result.stdout.strip())


@dataclass(frozen=True, slots=True)
class LocalNode:
    """Implements `UpgradeTarget`."""

    settings: Settings
    timeout_s: float
    monitor_s: float

    def daemon(self) -> RunningDaemon | None:
        pid = self._pid()
        environment = environment_of_process(pid) if pid else None
        return RunningDaemon(pid, installation_in(environment)) if environment else None

    def problems(self) -> list[str]:
        if not self._pid():
            return ["its daemon is not running"]
        if problem := self._not_ready(SETTLE_S):
            return [f"it is not ready: {problem}"]
        swarm = self._swarm()
        return [
            f"manager {node.description.hostname or node.id} is unreachable, so a restart could "
            "cost the swarm its quorum"
            for node in swarm.nodes
            if node.HasField("manager") and node.id not in swarm.manager_ids_reachable
        ]

    def node_versions(self) -> dict[str, str]:
        identity = self._identity()
        return {
            node.description.hostname or node.id: node.description.swarmpy_version
            for node in self._swarm().nodes
            if identity is None or node.id != identity.node_id
        }

    def state_format(self) -> int:
        recorded = json.loads(settings_file(self.settings.state_dir).read_bytes())
        return int(recorded.get("state_format", UNMARKED_FORMAT))

    def restart(self, installation: Installation) -> None:
        environment = installation.environment
        try:
            self._run(environment, "restart", "--timeout", f"{self.timeout_s:g}s")
        except Unhealthy:
            if not self._is_locked():
                raise
            self._unlock(environment)

    def monitor(self) -> None:
        pid, deadline_s = self._pid(), time.monotonic() + self.monitor_s
        while time.monotonic() < deadline_s and is_alive(pid):
            time.sleep(POLL_S)
        if is_alive(pid) and (problem := self._not_ready(self.timeout_s)):
            raise Unhealthy(f"the node did not stay ready: {problem}")
        if not pid or self._pid() != pid:
            raise Unhealthy("the daemon exited after it had become ready")

    def _unlock(self, environment: Path) -> None:
        """Let the user unlock the node, from the terminal or from standard input."""
        arguments = ("unlock", "--state-dir", str(self.settings.state_dir))
        _run_python(environment, RUN_CLI, *arguments, interactive=True)
        if self._is_locked():
            raise Locked.node("node")
        if problem := self._not_ready(self.timeout_s):
            raise Unhealthy(f"the node is not ready: {problem}")

    def _run(self, environment: Path, *arguments: str) -> None:
        state_dir = ("--state-dir", str(self.settings.state_dir))
        result = _run_python(environment, RUN_CLI, *arguments, *state_dir)
        if result.returncode:
            raise _error_from(result.stderr)

    def _pid(self) -> int:
        """Return the ID of the process that listens on the node's socket, or 0."""
        return listening_pid(self.settings.socket_path) or 0

    def _not_ready(self, timeout_s: float) -> str:
        status = wait_until_ready(self.settings, timeout_s)
        return "; ".join(condition.message for condition in status.conditions)

    def _is_locked(self) -> bool:
        status = wait_until_ready(self.settings, 0)
        return any(one.reason == Reason.LOCKED for one in status.conditions)

    def _identity(self) -> StoredIdentity | None:
        return StoredIdentity.load(LocalDisk(), self.settings.state_dir)

    def _swarm(self) -> ListNodesResponse:
        """Return the swarm's nodes. The list is empty on a worker, and without a leader."""
        identity = self._identity()
        if identity is None or identity.role != NODE_ROLE_MANAGER or not self._pid():
            return ListNodesResponse()
        try:
            with SyncClient.connect(f"unix://{self.settings.socket_path}") as client:
                return client.nodes()
        except SwarmPyError:
            return ListNodesResponse()


def _error_from(stderr: str) -> Unhealthy:
    """Return the error that a command printed, or the last line of its traceback."""
    lines = stderr.strip().splitlines() or ["the command failed without a message"]
    errors = [line.removeprefix("error: ") for line in lines if line.startswith("error: ")]
    hints = [line.removeprefix("hint: ") for line in lines if line.startswith("hint: ")]
    return Unhealthy("\n".join(errors or lines[-1:]), remedy="".join(hints[-1:]))


def _run_python(
    environment: Path, code: str, *arguments: str, interactive: bool = False
) -> subprocess.CompletedProcess[str]:
    """Run code in another installation. Unless `interactive`, terminal signals do not reach it."""
    argv = [str(environment / "bin" / "python3"), "-c", code, *arguments]
    try:
        return subprocess.run(
            argv,
            # In a checkout, Python would otherwise import the package in the working directory.
            env={**os.environ, "PYTHONSAFEPATH": "1"},
            stdin=None if interactive else subprocess.DEVNULL,
            capture_output=not interactive,
            start_new_session=not interactive,
            text=True,
            errors="replace",
            check=False,
        )
    except OSError as error:
        return subprocess.CompletedProcess(argv, 1, "", f"{argv[0]}: {error.strerror}")
