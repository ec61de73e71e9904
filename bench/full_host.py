"""Measures a host with 30 stacks and 100 containers, beside the same under Docker Compose.

    scripts/bench full-host [--stacks N] [--rounds N] [--timeline]

Each container has a health check every 10 s and a published port. The two hosts boot in turn, and
one is off while the other is measured.
"""

import argparse
import json
import os
import subprocess
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from statistics import median

import psutil

from bench.node import timeline
from bench.node.systems import IMAGE, SWARMPY, until
from bench.process_usage import Cost, cpu_s, descendants, pss_mb, timed
from bench.report import row, title
from swarmpy.daemon.bootstrap import running_pid
from tests.e2e import hosts
from tests.e2e.cluster import Cluster
from tests.journeys.client import enter_network
from tests.tiers.stage import ROOT, TOOLS

FIRST_PORT = 20000
POLL_S = 0.25
SETTLE_S = 30
IDLE_S = 30


def compose_files(directory: Path, stacks: int) -> tuple[list[Path], range]:
    """Write projects with three or four services each. Return them and their published ports."""
    files, port = [], FIRST_PORT
    for number in range(stacks):
        services = {}
        for name in "abcd" if number % 3 == 0 else "abc":
            services[name] = {
                "image": IMAGE,
                "command": "httpd -f -h /etc",
                "restart": "always",
                "stop_grace_period": "0s",
                "ports": [f"{port}:80"],
                "healthcheck": {"test": "wget -qO- 127.0.0.1/passwd", "interval": "10s"},
            }
            port += 1
        files.append(directory / f"site{number}" / "compose.yaml")
        files[-1].parent.mkdir()
        files[-1].write_text(json.dumps({"services": services}))
    return files, range(FIRST_PORT, port)


class Machine:
    """A test host that runs the projects under Docker Compose."""

    def __init__(self, host: hosts.Host, ports: range) -> None:
        self.host, self._ports = host, ports
        self.environment = {**os.environ, "DOCKER_HOST": host.docker_host}

    def deploy(self, file: Path) -> None:
        compose = str(ROOT / ".tools" / TOOLS["DOCKER_COMPOSE"])
        argv = [compose, "--progress=quiet", f"--file={file}", "up", "--detach"]
        subprocess.run(argv, env=self.environment, check=True)

    def install(self, files: Sequence[Path]) -> None:
        with ThreadPoolExecutor(3) as pool:
            list(pool.map(self.deploy, files))
        self._wait_for_answers()

    def start(self) -> None:
        self.host.start_engine(300, live_restore=False)

    def power_off(self) -> None:
        def is_off() -> bool:
            self.host.power_off()
            return not self.host.pids()

        os.sync()
        until(is_off)
        self.host.reset_kernel_state()

    def boot(self) -> float:
        """Return the time from the engine's start until every container has answered."""
        began_s = time.monotonic()
        self.start()
        self._wait_for_answers()
        return time.monotonic() - began_s

    def _wait_for_answers(self) -> None:
        with ThreadPoolExecutor(1, initializer=enter_network) as pool:
            for port in self._ports:
                pool.submit(until, partial(self._answers, port), POLL_S).result()

    def _answers(self, port: int) -> bool:
        connection = HTTPConnection(self.host.address, port, timeout=POLL_S)
        with closing(connection), suppress(OSError, HTTPException):
            connection.request("GET", "/passwd")
            return connection.getresponse().status == HTTPStatus.OK
        return False

    def processes(self) -> dict[str, list[int]]:
        """Return the processes to report, by name."""
        names = {"dockerd", "containerd"}
        return {"engine": [pid for pid in self.host.pids() if _name(pid) in names]}


class Node(Machine):
    """A test host that runs them as the only node of a swarm."""

    def __init__(self, host: hosts.Host, ports: range) -> None:
        super().__init__(host, ports)
        self._cluster = Cluster([host])
        self.state_dir = self._cluster.state_dir(host)
        self.environment["SWARMPY_HOST"] = f"unix://{self.state_dir}/swarmpy.sock"

    def deploy(self, file: Path) -> None:
        self._cluster.swarmpy(self.host, "stack", "deploy", "--detach", "-c", str(file))

    def install(self, files: Sequence[Path]) -> None:
        self._cluster.init(self.host)
        super().install(files)
        until(lambda: not self._cluster.swarmpy(self.host, "status", check=False).returncode, 1)

    def start(self) -> None:
        super().start()
        self._cluster.start_node(self.host, DOCKER_HOST=self.host.docker_host)

    def processes(self) -> dict[str, list[int]]:
        pid = running_pid(self.state_dir)
        assert pid is not None, "the daemon runs"
        return {"SwarmPy": descendants(pid), **super().processes()}


def _name(pid: int) -> str:
    with suppress(psutil.Error):  # a health check has ended
        return psutil.Process(pid).name()
    return ""


def show_idle(machine: Machine, system: str) -> None:
    time.sleep(SETTLE_S)
    groups = machine.processes()
    before_s = {name: sum(map(cpu_s, pids)) for name, pids in groups.items()}
    time.sleep(IDLE_S)
    for name, pids in groups.items():
        share = (sum(map(cpu_s, pids)) - before_s[name]) / IDLE_S
        usage = f"{sum(map(pss_mb, pids)):.0f} MB, {share:.1%} of a core"
        row(f"{system}: {name}", usage, "250 MB, 1.5%" if name == "SwarmPy" else "")
    if isinstance(machine, Node):
        runs = [timed([SWARMPY, "status"], machine.environment) for _ in range(5)]
        row("swarmpy status", str(Cost.median(runs)), "1 s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--stacks", type=int, default=30)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--timeline", action="store_true", help="show the node's last boot")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, ExitStack() as cleanup:
        files, ports = compose_files(Path(directory), options.stacks)
        images = f"{directory}/images.tar"
        subprocess.run([ROOT / "scripts/demo-image", images], check=True)
        cleanup.callback(hosts.down)
        first, second = hosts.up(2, [images])
        node = Node(first, ports)
        machines = {"SwarmPy": node, "Compose": Machine(second, ports)}
        for machine in machines.values():
            cleanup.callback(machine.host.power_off)
            machine.install(files)
            machine.power_off()
        title(f"{len(files)} stacks with {len(ports)} containers: PSS and CPU while idle")
        times: dict[str, list[float]] = {system: [] for system in machines}
        for number in range(options.rounds):
            for system, machine in machines.items():
                began_s = time.time()
                times[system].append(machine.boot())
                if number == options.rounds - 1:
                    show_idle(machine, system)
                    if options.timeline and machine is node:
                        timeline.show(
                            [*timeline.node_steps(node.state_dir / "daemon.log")], began_s
                        )
                machine.power_off()
    ours, theirs = map(median, times.values())
    title("From the engine's start until all containers answer")
    row("SwarmPy, Compose, ratio", f"{ours:.1f} s, {theirs:.1f} s, {ours / theirs:.2f}", "<= 1.2")


if __name__ == "__main__":
    main()
