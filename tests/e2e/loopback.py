"""A swarm of real node processes on loopback addresses, controlled through the CLI."""

import contextlib
import itertools
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from tests.e2e.cluster import kill_traffic, until
from tests.e2e.command_line import Command, CommandResult, swarmpy, wipe

START_S = 90.0
"""Timeout for a daemon to start and respond, which can be slow on a loaded machine."""

COMMAND_S = 60.0
"""Default timeout for other commands."""

_NETS = itertools.count(1)
"""Third octet of each swarm's addresses, so that swarms in one process never collide."""

STACK = """
services:
  web:
    image: process
    entrypoint: ["{python}", "-c", "import time; time.sleep(3600)"]
    environment: {{PASSWORD: "{canary}"}}
    secrets: [word]
    deploy: {{replicas: {replicas}, update_config: {{monitor: 1s}}}}
secrets:
  word: {{environment: CANARY}}
"""


class LoopbackSwarm:
    """Node n listens on 127.x.y.n. All nodes are stopped with the swarm."""

    def __init__(self, root: Path, runtime: str = "process") -> None:
        self.root = root
        self._runtime = runtime
        self._net = f"127.{100 + os.getpid() % 100}.{next(_NETS)}"
        self._nodes: dict[int, Command | subprocess.Popen[bytes]] = {}
        self.environment: dict[str, str] = {}
        """Extra variables for commands and daemons that are started later."""

    def dir(self, number: int) -> Path:
        return self.root / f"n{number}"

    def address(self, number: int) -> str:
        return f"{self._net}.{number}"

    def host(self, number: int) -> str:
        """Return the SWARMPY_HOST value for a node."""
        return f"unix://{self.dir(number)}/swarmpy.sock"

    def flags(self, number: int) -> list[str]:
        address = self.address(number)
        return [
            "--state-dir", str(self.dir(number)), "--advertise-addr", address,
            "--listen-addr", address, "--runtime", self._runtime,
            "--hostname", f"n{number}",
        ]  # fmt: skip

    def swarmpy(
        self,
        number: int,
        *args: str,
        stdin: str = "",
        code: int | None = 0,
        timeout_s: float | None = None,
        environment: Mapping[str, str] | None = None,
        host: str = "",
    ) -> CommandResult:
        """Run a command against a node and assert its exit code, unless `code` is None."""
        result = swarmpy(
            args,
            self._environment(SWARMPY_HOST=host or self.host(number), **(environment or {})),
            stdin=stdin,
            timeout_s=timeout_s or COMMAND_S,
        )
        assert code is None or result.returncode == code, (
            f"swarmpy {' '.join(args)}: exit {result.returncode}\n{result.stdout}{result.stderr}\n"
            + self.log_tail(number)
        )
        return result

    def json(self, number: int, *args: str) -> Any:
        return json.loads(self.swarmpy(number, *args, "--format", "json").stdout)

    # --- nodes

    def init(self, number: int, *flags: str) -> None:
        """Initialize a swarm, with the daemon in the foreground."""
        self._run_command(number, ["init", "--foreground", *self.flags(number), *flags])
        self.until_responsive(number)

    def join(self, number: int, role: str, *flags: str) -> None:
        token = self.swarmpy(1, "token", "create", "--role", role, "-q").stdout.strip()
        address = f"{self.address(1)}:2377"
        args = ["join", address, "--token", token, "--foreground"]
        self._run_command(number, [*args, *self.flags(number), *flags])

    def join_in_background(self, number: int, role: str) -> None:
        """Join without --foreground, as users do, so that the daemon detaches."""
        token = self.swarmpy(1, "token", "create", "--role", role, "-q").stdout.strip()
        args = ("join", f"{self.address(1)}:2377", "--token", token)
        self.swarmpy(number, *args, *self.flags(number))

    def start(self, number: int) -> None:
        """Start the daemon of an existing node."""
        self._run(number, [sys.executable, "-m", "swarmpy.daemon", str(self.dir(number))])
        until(
            lambda: self._listens(number),
            START_S,
            f"node {number} listens\n{self.log_tail(number)}",
        )

    def run_expecting_failure(self, number: int) -> str:
        """Start a daemon that is expected to fail, and return its stderr."""
        argv = [sys.executable, "-m", "swarmpy.daemon", str(self.dir(number))]
        with tempfile.TemporaryFile("a+") as log:  # the traffic process would keep a pipe open
            code = subprocess.call(argv, stderr=log, timeout=30, env=self._environment())
            log.seek(0)
            output = log.read()
        assert code in {1, 2}, output
        assert "Traceback" not in output, output
        return output

    def kill(self, *numbers: int) -> None:
        """Send SIGKILL to all given nodes at once."""
        for number in numbers:
            self._nodes[number].send_signal(signal.SIGKILL)
        for number in numbers:
            self._nodes.pop(number).wait()
            kill_traffic(self.dir(number))

    def stop(self, number: int) -> int:
        """Stop a node with SIGTERM and return its exit code."""
        self._nodes[number].send_signal(signal.SIGTERM)
        code = self._nodes[number].wait(20)
        del self._nodes[number]
        return code

    def pid(self, number: int) -> int:
        return self._nodes[number].pid

    def until_responsive(self, number: int) -> None:
        def responds() -> bool:
            if not (self.dir(number) / "swarmpy.sock").exists():  # cheaper than a command
                return False
            return self.swarmpy(number, "node", "ls", code=None).returncode == 0

        until(responds, START_S, f"node {number} responds\n{self.log_tail(number)}")

    def until_ready(self, number: int, managers: int, nodes: int) -> None:
        """Wait until `nodes` nodes are ready, of which `managers` are managers."""

        def ready() -> bool:
            result = self.swarmpy(number, "node", "ls", "--format", "json", code=None)
            rows = json.loads(result.stdout) if result.returncode == 0 else []
            up = [row for row in rows if row["status"]["state"] == "ready"]
            return len(up) == nodes and sum(bool(row.get("manager")) for row in up) == managers

        until(ready, 40, f"{managers} managers of {nodes} are ready\n{self.log_tail(number)}")

    def log_tail(self, number: int, lines: int = 20) -> str:
        path = self.root / f"n{number}.log"
        return "\n".join(path.read_text().splitlines()[-lines:]) if path.exists() else ""

    # --- workloads

    def deploy(self, number: int, canary: str, replicas: int = 1) -> None:
        """Run a service with the canary in its environment and in a secret."""
        file = self.root / "stack.yaml"
        file.write_text(STACK.format(python=sys.executable, canary=canary, replicas=replicas))
        args = ("stack", "deploy", "-c", str(file), "shop", "--timeout", "60s")
        self.swarmpy(number, *args, environment={"CANARY": canary})
        file.unlink()

    def task_pids(self, number: int) -> set[int]:
        """Return the pids of the main processes of a node's running tasks."""
        found = self.dir(number).glob("runtime/tasks/*/started.json")
        pids = {json.loads(path.read_bytes())["pid"] for path in found}
        return {pid for pid in pids if Path(f"/proc/{pid}").exists()}

    def stop_supervised(self, number: int) -> None:
        """Stop a daemon that a command started in the background."""
        pid = (self.dir(number) / "daemon.pid").read_text()
        subprocess.run(["kill", pid], check=False)
        until(lambda: not Path(f"/proc/{pid}").exists(), 60, "the daemon exits")

    def end(self) -> None:
        for process in self._nodes.values():
            process.send_signal(signal.SIGKILL)
            process.wait()
        for path in self.root.glob("n*/daemon.pid"):  # detached daemons
            pid = int(path.read_text())
            with contextlib.suppress(OSError):
                if str(path.parent) in Path(f"/proc/{pid}/cmdline").read_text():
                    os.kill(pid, signal.SIGTERM)
        for directory in self.root.glob("*/"):
            kill_traffic(directory)
        for path in self.root.glob("n*/node.json"):
            self._wipe(path.parent)

    # --- internals

    def _wipe(self, state_dir: Path) -> None:
        wipe(state_dir)

    def _run_command(self, number: int, args: Sequence[str]) -> None:
        """Start a command that replaces itself with the node's daemon."""
        with Path(os.devnull).open() as stdin, (self.root / f"n{number}.log").open("ab") as log:
            self._nodes[number] = Command(args, self._environment(), [stdin, log, log])

    def _run(self, number: int, argv: Sequence[str]) -> None:
        with (self.root / f"n{number}.log").open("ab") as log:
            self._nodes[number] = subprocess.Popen(
                argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self._environment()
            )

    def _listens(self, number: int) -> bool:
        result = self.swarmpy(number, "node", "ls", code=None)
        # The last two are the wording of the released CLI, which upgrade tests run.
        errors = (
            "no node daemon is listening",
            "cannot connect to",
            "no node daemon answers",
            "nobody answers",
        )
        return not any(error in result.stderr for error in errors)

    def _environment(self, **more: str) -> dict[str, str]:
        kept = {name: value for name, value in os.environ.items() if name[:8] != "SWARMPY_"}
        return {
            **kept, "NO_COLOR": "1", "SWARMPY_KEY_DIR": str(self.root / "keys"),
            **self.environment, **more,
        }  # fmt: skip


@contextlib.contextmanager
def state_directory() -> Iterator[Path]:
    """Yield a temporary directory whose path is short enough for Unix sockets."""
    root = Path(tempfile.mkdtemp(prefix="swm-"))
    try:
        yield root
    finally:
        shutil.rmtree(root, ignore_errors=True)


@contextlib.contextmanager
def loopback_swarm() -> Iterator[LoopbackSwarm]:
    """Yield an empty swarm and clean it up on exit."""
    with state_directory() as root:
        swarm = LoopbackSwarm(root)
        try:
            yield swarm
        finally:
            swarm.end()
