"""Routing stays correct while tasks start and stop with no manager running."""

from __future__ import annotations

import http.server
import json
import os
import re
import signal
import socketserver
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from urllib.request import urlopen

from tests.e2e.cluster import until
from tests.e2e.loopback import LoopbackSwarm

PORT = 18080
WORKERS = (2, 3, 4)
TOLD_S = 2.0
"""Time within which every node must learn that an endpoint was added or removed."""
BETWEEN_S = 3.0
ASK_EVERY_S = 0.03
IMPOSTOR = "impostor"

STACK = """
services:
  web:
    image: process
    entrypoint: ["sh", "-c"]
    command: ["touch $$HOSTNAME; exec {python} -m http.server -b $$SWARMPY_ADDRESS $$PORT"]
    ports: ["{port}:80"]
    healthcheck:
      {{test: "test -f {go}-$$HOSTNAME", interval: 200ms, retries: 1, start_period: 5m}}
    deploy: {{replicas: 6, placement: {{constraints: [node.role == worker]}}}}
"""
"""Each replica serves its name. It is healthy while a file with that name exists, then stops."""


def test_nodes_route_to_exactly_the_healthy_tasks_while_all_managers_are_down(
    swarm: LoopbackSwarm,
) -> None:
    go = deployed(swarm)
    with ExitStack() as impostors:
        truth = Truth()
        for number in (1, 2):
            Path(f"{go}-shop_web.{number}").touch()
            truth.comes(f"shop_web.{number}")
        both = {"shop_web.1", "shop_web.2"}
        until(lambda: all(names(swarm, one) == both for one in WORKERS), 20, "both tasks respond")
        swarm.kill(1)
        with asking(swarm) as answers:
            for number in (3, 4, 5, 6):
                time.sleep(BETWEEN_S)
                Path(f"{go}-shop_web.{number}").touch()
                truth.comes(f"shop_web.{number}")
                time.sleep(BETWEEN_S)
                began_s = time.monotonic()
                ended = end(swarm, go, f"shop_web.{number - 2}")
                truth.goes(f"shop_web.{number - 2}", began_s)
                impostors.enter_context(impostor(ended))
            time.sleep(BETWEEN_S)
    wrong = [answer for answer in answers if not truth.allows(answer)]
    assert len(answers) > 1000
    assert not wrong, f"{len(wrong)} of {len(answers)}: {wrong[:5]}"
    for name, came_s in truth.came.items():
        if name not in both:
            assert {a.node for a in answers if a.said == name and a.end_s < came_s + TOLD_S} == {
                *WORKERS
            }, f"not every node routes to {name}"
    assert any(answer.said == "shop_web.6" for answer in answers)


# --- expected state


@dataclass(frozen=True, slots=True)
class Answer:
    """The result and timing of one request to one node."""

    node: int
    begin_s: float
    end_s: float
    said: str
    """A task's name, "impostor", or an error."""


@dataclass(slots=True)
class Truth:
    """When each task became healthy and when it stopped."""

    came: dict[str, float] = field(default_factory=dict)
    went: dict[str, tuple[float, float]] = field(default_factory=dict)
    """When stopping began and when the task had exited."""

    def comes(self, name: str) -> None:
        self.came[name] = time.monotonic()

    def goes(self, name: str, began_s: float) -> None:
        self.went[name] = (began_s, time.monotonic())

    def allows(self, answer: Answer) -> bool:
        """Return whether the responder was recently alive. Errors need a recent task exit."""
        lately = answer.begin_s - TOLD_S
        if answer.said in self.came:
            return answer.said not in self.went or self.went[answer.said][1] >= lately
        return any(
            lately <= gone_s and began_s <= answer.end_s for began_s, gone_s in self.went.values()
        )


def deployed(swarm: LoopbackSwarm) -> Path:
    """Start six not yet healthy tasks on three workers. Return the health file prefix."""
    swarm.init(1)
    for number in WORKERS:
        swarm.join(number, "worker")
    swarm.until_ready(1, managers=1, nodes=4)
    go, stack = swarm.root / "go", swarm.root / "stack.yaml"
    stack.write_text(STACK.format(python=sys.executable, port=PORT, go=go))
    swarm.swarmpy(1, "stack", "deploy", "-d", "-c", str(stack), "shop")

    def starting() -> int:
        rows = swarm.json(1, "service", "ps", "shop_web")
        return sum(row["status"]["state"] == "starting" for row in rows)

    until(lambda: starting() == 6, 30, "all tasks start")
    return go


def end(swarm: LoopbackSwarm, go: Path, name: str) -> tuple[str, int]:
    """Stop a task, alternating between a failed health check and a kill. Return its address."""
    pid = next(pid for number in WORKERS for pid in swarm.task_pids(number) if of(pid, name))
    said = environment(pid)
    if int(name[-1]) % 2:
        Path(f"{go}-{name}").unlink()
    else:
        os.kill(pid, signal.SIGKILL)
    until(lambda: not of(pid, name), 10, f"{name} exits")
    return said["SWARMPY_ADDRESS"], int(said["PORT"])


def environment(pid: int) -> dict[str, str]:
    words = Path(f"/proc/{pid}/environ").read_bytes().decode().split("\0")
    return dict(word.split("=", 1) for word in words if "=" in word)


def of(pid: int, name: str) -> bool:
    """Return whether the process belongs to the named task."""
    try:
        return environment(pid).get("HOSTNAME") == name
    except OSError:
        return False


# --- clients and the impostor server


@contextmanager
def asking(swarm: LoopbackSwarm) -> Iterator[Sequence[Answer]]:
    """Send requests to every worker's published port for the duration of the block."""
    answers: list[Answer] = []
    is_over = threading.Event()

    def ask(node: int) -> None:
        while not is_over.wait(ASK_EVERY_S):
            begin_s = time.monotonic()
            said = asked(swarm, node)
            answers.append(Answer(node, begin_s, time.monotonic(), said))

    threads = [threading.Thread(target=ask, args=(node,)) for node in WORKERS]
    for thread in threads:
        thread.start()
    try:
        yield answers
    finally:
        is_over.set()
        for thread in threads:
            thread.join()


def asked(swarm: LoopbackSwarm, node: int) -> str:
    """Return the name of the task that responds on a node's published port, or the error."""
    try:
        page = urlopen(f"http://{swarm.address(node)}:{PORT}/", timeout=1).read().decode()
    except OSError as error:
        return f"{type(error).__name__}: {error}"
    found = re.search(rf"shop_web\.\d|{IMPOSTOR}", page)
    return found[0] if found else f"unexpected page: {json.dumps(page)}"


def names(swarm: LoopbackSwarm, node: int) -> set[str]:
    return {asked(swarm, node) for _ in range(6)}


class _Impostor(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(IMPOSTOR.encode())

    def log_message(self, *_: object) -> None:
        pass


class _Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True


@contextmanager
def impostor(address: tuple[str, int]) -> Iterator[None]:
    """Listen on a stopped task's address, to detect requests that are still routed there."""
    with _listening(address) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.1})
        thread.start()
        try:
            yield
        finally:
            server.shutdown()
            thread.join()


def _listening(address: tuple[str, int]) -> _Server:
    """Bind a server, with retries: an exiting process loses its environment before its sockets."""
    servers: list[_Server] = []

    def is_free() -> bool:
        with suppress(OSError):
            servers.append(_Server(address, _Impostor))
        return bool(servers)

    until(is_free, 1, f"the port {address[1]} of the task is free")
    return servers[0]
