"""Measures listing services and tasks through the Docker API, beside a real Docker Swarm.

    scripts/sandbox --engine python -m bench.docker_api [--services 1000] [--replicas 10]

Needs root. Both swarms have one node and get the same requests. No node meets the services'
constraint, so the tasks stay pending and no containers start.
"""

import argparse
import contextlib
import http.client
import json
import socket
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import quote, unquote

from bench.report import row, title
from tests.e2e.dockerapi.real_swarm import DockerHttp, real_swarm
from tests.e2e.local_swarm import local_swarm

SETTLE_TIMEOUT_S = 600
CONCURRENT_REQUESTS = 8


def create_services(path: Path, count: int, replicas: int) -> float:
    """Return the seconds until the last request is answered."""

    def create(number: int) -> None:
        container = {"Image": "swarmpy/hello:1", "Env": [f"NUMBER={number}", "MODE=production"]}
        spec = {
            "Name": f"service{number}",
            "Labels": {"team": f"team{number % 10}"},
            "TaskTemplate": {
                "ContainerSpec": container,
                "Placement": {"Constraints": ["node.labels.absent==true"]},
            },
            "Mode": {"Replicated": {"Replicas": replicas}},
        }
        status, body = DockerHttp(path)("POST", "/services/create", spec)
        assert status == 201, body

    started_s = time.perf_counter()
    with ThreadPoolExecutor(CONCURRENT_REQUESTS) as pool:
        list(pool.map(create, range(count)))
    return time.perf_counter() - started_s


def wait_for_tasks(path: Path, count: int) -> None:
    """Wait until the scheduler has given up on every task."""
    deadline_s = time.monotonic() + SETTLE_TIMEOUT_S
    while sum("Err" in task["Status"] for task in DockerHttp(path).get("/tasks")) < count:
        assert time.monotonic() < deadline_s, f"{path} does not have {count} pending tasks"
        time.sleep(2)


def timed_get(path: Path, target: str, expected_count: int) -> float:
    """Return the seconds until the last byte of the response. Parsing it is not included."""
    with contextlib.closing(http.client.HTTPConnection("docker")) as connection:
        started_s = time.perf_counter()
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(str(path))
        connection.request("GET", f"/v1.41{target}")
        content = connection.getresponse().read()
        elapsed_s = time.perf_counter() - started_s
    assert len(json.loads(content)) == expected_count, content[:200]
    return elapsed_s


def compare(what: str, ours_s: float, real_s: float, *, target: str = "") -> None:
    row(what, f"{ours_s:.3f} / {real_s:.3f} s = {ours_s / real_s:.1f}", target)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--services", type=int, default=1000)
    parser.add_argument("--replicas", type=int, default=10)
    parser.add_argument("--runs", type=int, default=9)
    options = parser.parse_args()
    services, tasks = options.services, options.services * options.replicas
    with real_swarm() as real, local_swarm(workers=0) as swarm:
        sockets = (swarm.dir(1) / "docker.sock", real)
        title(f"{services} services, {tasks} tasks: SwarmPy / Swarm, median of {options.runs} runs")
        compare(
            "Create the services (once)",
            *(create_services(p, services, options.replicas) for p in sockets),
        )
        for path in sockets:
            wait_for_tasks(path, tasks)
        for target, count in (
            ("/services", services),
            ("/services?status=true", services),
            ("/tasks", tasks),
            ("/services?filters=" + quote('{"name":["service"]}'), services),
            ("/tasks?filters=" + quote('{"desired-state":["running"]}'), tasks),
        ):
            runs = [[timed_get(p, target, count) for p in sockets] for _ in range(options.runs)]
            compare(
                f"GET {unquote(target)}",
                *map(statistics.median, zip(*runs, strict=True)),
                target="3",
            )


if __name__ == "__main__":
    main()
