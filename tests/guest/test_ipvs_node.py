"""A complete node with the IPVS data plane."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.dataplane.stages import NODE, create_hosts
from tests.e2e import loopback
from tests.e2e.cluster import until
from tests.e2e.loopback import LoopbackSwarm, state_directory

pytestmark = pytest.mark.long

STACK = """
services:
  web:
    image: process
    entrypoint: ["sh", "-c", "exec busybox httpd -f -p $$PORT -h {root}"]
    ports: ["8080:80"]
    deploy: {{replicas: 2}}
"""
PORT = "C0000201:1F90 lc"
"""192.0.2.1:8080 and its scheduler, as /proc/net/ip_vs lists them."""


class OneNode(LoopbackSwarm):
    """A node on an emulated host, where each command takes half a minute."""

    def address(self, number: int) -> str:
        del number
        return NODE

    def until_responsive(self, number: int) -> None:
        def leads() -> bool:
            log = self.log_tail(number, lines=1000)
            assert self._nodes[number].poll() is None, log
            return '"leading"' in log

        until(leads, 600, "the node leads")


@contextlib.contextmanager
def disk_at(path: Path) -> Iterator[None]:
    """Mount a filesystem with space for tasks. The guest's own is only half of its memory."""
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8g", "tmpfs", str(path)], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "-l", str(path)], check=True)


@pytest.mark.timeout(1200)
def test_requests_reach_all_tasks_through_ipvs(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(loopback, "COMMAND_S", 300.0)
    hosts = create_hosts()
    try:
        with hosts["node"].entered(), state_directory() as root, disk_at(root):
            (root / "index.html").write_text("hello")
            (root / "stack.yaml").write_text(STACK.format(root=root))
            swarm = OneNode(root)
            try:
                plane = ("--data-plane", "ipvs", "--ipvs-scheduler", "lc")
                swarm.init(1, *plane, "--http-port", "0", "--https-port", "0")
                args = ("-c", str(root / "stack.yaml"), "shop", "--timeout", "200s")
                swarm.swarmpy(1, "stack", "deploy", *args)

                def both_got_requests() -> bool:
                    curl = f"curl -s --max-time 20 http://{NODE}:8080/ || true"
                    body = hosts["client"].run("sh", "-c", curl)
                    tasks = hosts["node"].run("cat", "/proc/net/ip_vs").partition(PORT)[2]
                    connections = [line.split()[-1] for line in tasks.splitlines()[1:3]]
                    return body == "hello" and len(connections) == 2 and "0" not in connections

                until(both_got_requests, 60, "IPVS forwards to both tasks")
            finally:
                print(swarm.log_tail(1, lines=60))
                swarm.end()
    finally:
        for host in hosts.values():
            host.remove()
