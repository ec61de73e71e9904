"""Updates, scheduling and draining, with real containers and real traffic."""

from __future__ import annotations

import contextlib
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Iterator

import pytest

from swarmpy import SyncClient
from swarmpy.core.model.task import is_serving
from tests.e2e.cluster import until
from tests.e2e.command_line import CommandResult
from tests.e2e.local_swarm import LocalSwarm, docker, local_swarm

pytestmark = [pytest.mark.engine, pytest.mark.timeout(300)]

PORT = 8090
REQUESTS = 20_000
CLIENTS = 4
HELLO = "swarmpy/hello:1"
RUN_FOREVER = ("--", "/bin/sh", "-c", "trap exit TERM; while :; do sleep 1 & wait $!; done")
"""A command that runs until SIGTERM and then exits immediately."""


@pytest.fixture(scope="module")
def swarm() -> Iterator[LocalSwarm]:
    with local_swarm(workers=2) as started_swarm:
        yield started_swarm


@pytest.fixture(autouse=True)
def nothing_stays(swarm: LocalSwarm) -> Iterator[None]:
    yield
    for service in swarm.rows("service", "ls"):
        swarm.must("service", "rm", service["spec"]["name"])
    for node in swarm.nodes:
        swarm.must("node", "update", node.name, "--availability", "active")
    until(lambda: not any(node.containers() for node in swarm.nodes), 60, "no container runs")


def create(swarm: LocalSwarm, name: str, *flags: str) -> None:
    argv = [flag for flag in flags if flag not in RUN_FOREVER]
    swarm.must("service", "create", HELLO, "--name", name, *argv, *RUN_FOREVER)


def serve(swarm: LocalSwarm, order: str) -> None:
    """Start three replicas of a web server that keep serving briefly after the stop signal."""
    swarm.must(
        *("service", "create", HELLO, "--name", "web", "--replicas", "3", "-p", f"{PORT}:80"),
        *("--update-order", order, "--update-monitor", "1s"),
        *("--health-cmd", "wget -q -O /dev/null http://127.0.0.1:80/", "--health-interval", "1s"),
    )


@contextlib.contextmanager
def sample_serving_count(swarm: LocalSwarm, service: str) -> Iterator[list[int]]:
    """Sample the number of serving tasks ten times a second into the yielded list."""
    counts: list[int] = []
    stop = threading.Event()

    def count() -> None:
        with SyncClient.connect(swarm.host(1)) as client:
            while not stop.wait(0.1):
                tasks = client.tasks(service=service)
                counts.append(sum(is_serving(task) for task in tasks))

    counting = threading.Thread(target=count)
    counting.start()
    try:
        yield counts
    finally:
        stop.set()
        counting.join()


def load(address: str) -> subprocess.Popen[str]:
    """Send a node its share of the requests, each on a new connection."""
    return subprocess.Popen(
        [
            *("curl", "-s", "--max-time", "10", "-o", "/dev/null", "-H", "Connection: close"),
            *("--rate", "200/s"),
            *("-w", "%{http_code} %{errormsg}\n"),
            f"http://{address}:{PORT}/?[1-{REQUESTS // CLIENTS}]",
        ],
        stdout=subprocess.PIPE,
        text=True,
    )


# --- updates


@pytest.mark.parametrize(
    "order", ["start-first", pytest.param("stop-first", marks=pytest.mark.long)]
)
def test_an_update_under_load_fails_none_of_20000_requests(swarm: LocalSwarm, order: str) -> None:
    serve(swarm, order)
    addresses = [node.address for node in swarm.nodes]
    clients = [load(addresses[number % len(addresses)]) for number in range(CLIENTS)]
    swarm.must("service", "update", "web", "--image", "swarmpy/hello:2")
    assert any(client.poll() is None for client in clients), "the load lasts longer than the update"
    output = Counter(line for client in clients for line in client.communicate()[0].splitlines())
    assert output == {"200 ": REQUESTS}
    assert all("version 2" in node.get(PORT) for node in swarm.nodes)


@pytest.mark.parametrize(
    "bad",
    [
        ("--image", "localhost/nowhere:1"),
        ("--image", "swarmpy/hello:2", "-e", "PORT=not-a-port"),
    ],
    ids=["a missing image", "a version that crashes"],
)
def test_a_bad_version_is_rolled_back_with_at_most_one_task_unavailable(
    swarm: LocalSwarm, bad: tuple[str, ...]
) -> None:
    serve(swarm, "stop-first")
    with sample_serving_count(swarm, "web") as counts:
        failing = ("--update-failure-action", "rollback", "--update-monitor", "4s")
        result = swarm.run("service", "update", "web", *bad, *failing)
    assert result.returncode == 4, result.stdout + result.stderr
    assert min(counts) >= 2
    assert "version 1" in swarm.nodes[0].get(PORT)
    assert len(swarm.tasks("web")) == 3


MIGRATED = """
services:
  migrate: {{image: {image}, network_mode: none, command: [sh, -c, "{migration}"]}}
  web:
    image: {image}
    network_mode: none
    command: [sh, -c, "{web}"]
    stop_grace_period: 0s
    environment: {{RELEASE: "{release}"}}
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
"""


def test_a_failed_deployment_shows_the_log_and_leaves_the_previous_version(
    swarm: LocalSwarm,
) -> None:
    def deploy(release: int, migration: str, web: str = "sleep 600") -> CommandResult:
        text = MIGRATED.format(image=HELLO, release=release, migration=migration, web=web)
        flags = ("--resolve-image", "never", "-c", "-")
        return swarm.run("stack", "deploy", *flags, "gate", stdin=text)

    def release() -> str:
        return swarm.run("task", "exec", "gate_web.1", "--", "sh", "-c", "echo $RELEASE").stdout

    result = deploy(1, "true")
    assert result.returncode == 0, result.stdout + result.stderr
    assert "gate_migrate: 1/1 completed" in result.stdout

    result = deploy(2, r"sleep 2; printf 'no such \\033[2Jcolumn\\n'; exit 1")
    assert result.returncode == 4, result.stdout + result.stderr
    assert "gate_web: waiting for gate_migrate" in result.stdout
    assert r"  no such \x1b[2Jcolumn" in result.stderr
    assert release() == "1\n"

    result = deploy(3, "true", web="echo invalid setting; exit 1")
    assert result.returncode == 4, result.stdout + result.stderr
    assert "  invalid setting" in result.stderr
    until(lambda: release() == "1\n", 30, "the previous version runs again")
    swarm.must("stack", "rm", "gate")


# --- stateful services


def test_tasks_of_a_stateful_service_keep_their_names(swarm: LocalSwarm) -> None:
    create(swarm, "db", "--mode", "stateful", "--replicas", "3")

    def hosts() -> list[str]:
        names = ("db-0", "db-1", "db-2")
        return [swarm.run("task", "exec", name, "hostname").stdout.strip() for name in names]

    assert hosts() == ["db-0", "db-1", "db-2"]
    victim = docker("ps", "-q", "--filter", "label=swarmpy.slot=2")
    docker("rm", "-f", *victim)
    until(lambda: hosts() == ["db-0", "db-1", "db-2"], 30, "db-1 is back under its name")


# --- scheduling and draining


def test_an_unschedulable_task_stays_pending_with_a_reason(swarm: LocalSwarm) -> None:
    cpus = swarm.rows("node", "ls")[0]["description"]["resources"]["nano_cpus"]
    whole = str(int(cpus) / 1e9)
    create(swarm, "big", "--reserve-cpu", whole, "--replicas", "4", "--detach")
    until(lambda: len(swarm.tasks("big")) == 3, 30, "a task runs on each of the three nodes")
    output = swarm.must("why", "big")
    assert "3 of 4 tasks" in output
    reason = "no suitable node; needs"
    assert reason in output
    assert "missing on 3 of 3" in output
    assert "; closest match is n1: free up" in swarm.must("service", "ps", "big")
    [event] = [one for one in swarm.rows("events", "big") if one["reason"] == "NoNode"]
    assert reason in event["message"]

    swarm.must("service", "update", "big", "--priority", "-1", "--detach")
    create(swarm, "urgent", "--reserve-cpu", whole, "--priority", "5")
    assert len(swarm.tasks("urgent")) == 1
    until(lambda: len(swarm.tasks("big")) == 2, 30, "one task is preempted")


def test_draining_moves_tasks_one_at_a_time(swarm: LocalSwarm) -> None:
    create(swarm, "app", "--replicas", "6", "--disruption-max-unavailable", "1")
    drained = swarm.nodes[1]
    assert len(drained.containers()) == 2
    with sample_serving_count(swarm, "app") as counts:
        swarm.must("node", "drain", drained.name)
        until(lambda: not drained.containers(), 60, "the node is empty")
        until(lambda: len(swarm.tasks("app")) == 6, 60, "all run elsewhere")
    assert min(counts) >= 5

    swarm.must("node", "update", drained.name, "--availability", "active")
    moves = swarm.rows("rebalance", "--dry-run")
    assert len(moves) == 2
    swarm.must("rebalance")
    until(lambda: len(drained.containers()) == 2, 60, "the node has its share again")
    until(lambda: len(swarm.tasks("app")) == 6, 60, "all run")


def test_the_only_task_of_a_service_is_never_missing_while_its_node_drains(
    swarm: LocalSwarm,
) -> None:
    create(swarm, "one", "--update-order", "start-first")
    node = next(node for node in swarm.nodes if node.containers())
    with sample_serving_count(swarm, "one") as counts:
        swarm.must("node", "drain", node.name)
        until(lambda: not node.containers(), 30, "the node is empty")
    assert min(counts) == 1


@pytest.mark.long
def test_a_maintenance_window_drains_a_node_and_ends(swarm: LocalSwarm) -> None:
    create(swarm, "app", "--replicas", "3")
    node = swarm.nodes[2]
    swarm.must("node", "maintenance", node.name, "--for", "8s")
    started_at = time.monotonic()
    until(lambda: not node.containers(), 30, "the node is empty")

    def in_maintenance() -> bool:
        rows = {row["description"]["hostname"]: row for row in swarm.rows("node", "ls")}
        return bool(rows[node.name].get("in_maintenance"))

    until(lambda: not in_maintenance(), 30, "the window is over")
    assert time.monotonic() - started_at >= 7
