"""Routing stays correct while tasks start and stop with no manager running."""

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
from dataclasses import dataclass
from pathlib import Path
from urllib.request import urlopen

import pytest

from tests.e2e.cluster import until
from tests.e2e.loopback import LoopbackSwarm

pytestmark = pytest.mark.timeout(400)

PORT = 18080
WORKERS = (2, 3, 4)
STEADY_S = 3.0
"""How long the routes are checked after every node has followed a change."""
SETTLED_RESPONSES = 12
"""Enough consecutive responses to include each endpoint of a node several times."""
REQUEST_INTERVAL_S = 0.03
IMPOSTOR = "impostor"

STACK = """
services:
  web:
    image: process
    entrypoint: ["sh", "-c"]
    command: ["touch $$HOSTNAME; exec {python} -m http.server -b $$SWARMPY_ADDRESS $$PORT"]
    ports: ["{port}:80"]
    x-swarmpy: {{replace_unhealthy: immediately}}  # although it is not restarted
    healthcheck:
      {{test: "test -f {go}-$$HOSTNAME", interval: 200ms, retries: 1, start_period: 5m}}
    deploy:
      replicas: 6
      placement: {{constraints: [node.role == worker]}}
      restart_policy: {{condition: none}}  # or its node restarts it on the impostor's port
"""
"""Each replica serves its name. It is healthy while a file with that name exists, then stops."""


def test_nodes_route_to_exactly_the_healthy_tasks_while_all_managers_are_down(
    swarm: LoopbackSwarm,
) -> None:
    health_prefix = deploy_stack(swarm)
    healthy = {"shop_web.1", "shop_web.2"}
    for name in healthy:
        Path(f"{health_prefix}-{name}").touch()
    until(
        lambda: all(responding_tasks(swarm, one) == healthy for one in WORKERS),
        60,
        "both tasks respond",
    )
    swarm.kill(1)
    with ExitStack() as impostors, background_requests(swarm) as responses:
        settled_s = 0.0
        for number in (3, 4, 5, 6):
            new, old = f"shop_web.{number}", f"shop_web.{number - 2}"
            check_steady(responses, settled_s, healthy)
            Path(f"{health_prefix}-{new}").touch()
            healthy.add(new)
            until_routed(responses, healthy)
            check_steady(responses, settled_s, healthy)  # a new task fails no request
            impostors.enter_context(impostor(stop_task(swarm, health_prefix, old)))
            healthy.remove(old)
            settled_s = until_routed(responses, healthy)
        until(lambda: len(responses) > 1000, 60, "enough requests were sent")
        check_steady(responses, settled_s, healthy)


# --- expected state


@dataclass(frozen=True, slots=True)
class Response:
    """The result and timing of one request to one node."""

    node: int
    begin_s: float
    responder: str
    """A task's name, "impostor", or an error."""


def until_routed(responses: Sequence[Response], names: set[str]) -> float:
    """Wait until every node routes to exactly these tasks, and return that time."""
    since_s = time.monotonic()

    def is_routed(node: int) -> bool:
        seen = [one.responder for one in responses if one.node == node and one.begin_s > since_s]
        return len(seen) >= SETTLED_RESPONSES and set(seen[-SETTLED_RESPONSES:]) == names

    until(lambda: all(map(is_routed, WORKERS)), 60, f"every node routes to {sorted(names)}")
    return time.monotonic()


def check_steady(responses: Sequence[Response], since_s: float, names: set[str]) -> None:
    """Let more requests pass, and check that these tasks have answered all since `since_s`."""
    time.sleep(STEADY_S)
    assert [one for one in responses if one.begin_s > since_s and one.responder not in names] == []


def deploy_stack(swarm: LoopbackSwarm) -> Path:
    """Start six not yet healthy tasks on three workers. Return the health file prefix."""
    swarm.init(1)
    for number in WORKERS:
        swarm.join(number, "worker")
    swarm.until_ready(1, managers=1, nodes=4)
    health_prefix, stack = swarm.root / "go", swarm.root / "stack.yaml"
    stack.write_text(STACK.format(python=sys.executable, port=PORT, go=health_prefix))
    swarm.swarmpy(1, "stack", "deploy", "-d", "-c", str(stack), "shop")

    def starting() -> int:
        rows = swarm.json(1, "service", "ps", "shop_web")
        return sum(row["status"]["state"] == "starting" for row in rows)

    until(lambda: starting() == 6, 30, "all tasks start")
    return health_prefix


def stop_task(swarm: LoopbackSwarm, health_prefix: Path, name: str) -> tuple[str, int]:
    """Stop a task, alternating between a failed health check and a kill. Return its address."""
    pid = next(
        pid for number in WORKERS for pid in swarm.task_pids(number) if is_task_process(pid, name)
    )
    variables = environment(pid)
    if int(name[-1]) % 2:
        Path(f"{health_prefix}-{name}").unlink()
    else:
        os.kill(pid, signal.SIGKILL)
    until(lambda: not is_task_process(pid, name), 60, f"{name} exits")
    return variables["SWARMPY_ADDRESS"], int(variables["PORT"])


def environment(pid: int) -> dict[str, str]:
    entries = Path(f"/proc/{pid}/environ").read_bytes().decode().split("\0")
    return dict(entry.split("=", 1) for entry in entries if "=" in entry)


def is_task_process(pid: int, name: str) -> bool:
    """Return whether the process belongs to the named task."""
    try:
        return environment(pid).get("HOSTNAME") == name
    except OSError:
        return False


# --- clients and the impostor server


@contextmanager
def background_requests(swarm: LoopbackSwarm) -> Iterator[Sequence[Response]]:
    """Send requests to every worker's published port for the duration of the block."""
    responses: list[Response] = []
    is_over = threading.Event()

    def request_loop(node: int) -> None:
        while not is_over.wait(REQUEST_INTERVAL_S):
            begin_s = time.monotonic()
            responder = request_once(swarm, node)
            responses.append(Response(node, begin_s, responder))

    threads = [threading.Thread(target=request_loop, args=(node,)) for node in WORKERS]
    for thread in threads:
        thread.start()
    try:
        yield responses
    finally:
        is_over.set()
        for thread in threads:
            thread.join()


def request_once(swarm: LoopbackSwarm, node: int) -> str:
    """Return the name of the task that responds on a node's published port, or the error."""
    try:
        page = urlopen(f"http://{swarm.address(node)}:{PORT}/", timeout=10).read().decode()
    except OSError as error:
        return f"{type(error).__name__}: {error}"
    found = re.search(rf"shop_web\.\d|{IMPOSTOR}", page)
    return found[0] if found else f"unexpected page: {json.dumps(page)}"


def responding_tasks(swarm: LoopbackSwarm, node: int) -> set[str]:
    return {request_once(swarm, node) for _ in range(6)}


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
    with _bind_server(address) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.1})
        thread.start()
        try:
            yield
        finally:
            server.shutdown()
            thread.join()


def _bind_server(address: tuple[str, int]) -> _Server:
    """Bind a server, with retries: an exiting process loses its environment before its sockets."""
    servers: list[_Server] = []

    def is_free() -> bool:
        with suppress(OSError):
            servers.append(_Server(address, _Impostor))
        return bool(servers)

    until(is_free, 60, f"the port {address[1]} of the task is free")
    return servers[0]
