"""Updates, scheduling, draining and one-off tasks, with real containers and real traffic."""

import contextlib
import os
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from swarmpy import SyncClient
from swarmpy.core.model.task import is_serving
from tests.e2e.cluster import until
from tests.e2e.command_line import SWARMPY, CommandResult
from tests.e2e.curl_load import no_failed_request
from tests.e2e.local_swarm import LocalSwarm, docker, local_swarm
from tests.e2e.terminal import on_terminal

pytestmark = [pytest.mark.engine, pytest.mark.timeout(300)]

PORT = 8090
REQUESTS = 20_000
HELLO = "swarmpy/hello:1"
SHORT_MONITOR = ("--update-monitor", "1s")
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
    swarm.must("service", "create", HELLO, "--name", name, *SHORT_MONITOR, *argv, *RUN_FOREVER)


def serve(swarm: LocalSwarm, order: str) -> None:
    """Start three replicas of a web server that keep serving briefly after the stop signal."""
    swarm.must(
        *("service", "create", HELLO, "--name", "web", "--replicas", "3", "-p", f"{PORT}:80"),
        *("--update-order", order, *SHORT_MONITOR),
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


# --- updates


@pytest.mark.parametrize("order", ["start-first", "stop-first"])
def test_an_update_under_load_fails_none_of_20000_requests(swarm: LocalSwarm, order: str) -> None:
    serve(swarm, order)
    addresses = [f"{node.address}:{PORT}" for node in swarm.nodes]
    with no_failed_request([*addresses, addresses[0]], REQUESTS):
        swarm.must("service", "update", "web", "--image", "swarmpy/hello:2")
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


def test_a_maintenance_window_drains_a_node_and_ends(swarm: LocalSwarm) -> None:
    create(swarm, "app", "--replicas", "3")
    node = swarm.nodes[2]
    started_at = time.monotonic()
    swarm.must("node", "maintenance", node.name, "--for", "8s")
    until(lambda: not node.containers(), 30, "the node is empty")

    def in_maintenance() -> bool:
        rows = {row["description"]["hostname"]: row for row in swarm.rows("node", "ls")}
        return bool(rows[node.name].get("in_maintenance"))

    until(lambda: not in_maintenance(), 30, "the window is over")
    assert time.monotonic() - started_at >= 7


SHOP = """
services:
  web:
    image: swarmpy/hello:1
    hostname: www
    environment: {WHO: "{{.Service.Name}}"}
    secrets: [key]
    volumes: ["data:/data"]
    ports: ["8091:80"]
    stop_grace_period: 0s
    networks: {default: {aliases: [site]}}
  broken:
    image: swarmpy/hello:1
    command: [sh, -c, "echo crashed; exit 1"]
    healthcheck: {test: [CMD, "false"], interval: 100ms, retries: 1}
    logging: {driver: none}
    deploy: {restart_policy: {condition: none}}
secrets: {key: {file: key}}
volumes: {data: {}}
"""
TEAM = """
{apiVersion: v1, kind: Namespace, metadata: {name: team}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: ed, namespace: team}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: ed, namespace: team}
roleRef: {kind: ClusterRole, name: edit}
subjects: [{kind: ServiceAccount, name: ed, namespace: team}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: api, namespace: team}
spec:
  selector: {matchLabels: {app: api}}
  template:
    metadata: {labels: {app: api}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - name: api
        image: swarmpy/hello:1
        command: [sh, -c, "echo started; sleep 999"]
        env: [{name: A, value: b}]
"""


@pytest.fixture
def shop(swarm: LocalSwarm, tmp_path: Path) -> Iterator[dict[str, str]]:
    """Deploy SHOP, and provide the environment for a client."""
    (tmp_path / "key").write_text("hush\n")
    (tmp_path / "shop.yaml").write_text(SHOP)
    swarm.must("stack", "deploy", "--detach", "-c", str(tmp_path / "shop.yaml"), "shop")
    try:
        until(lambda: swarm.nodes[0].get(8091), 60, "the site responds")
    except AssertionError as error:
        error.add_note("".join(swarm.run(*x).stdout for x in (["status"], ["why", "shop_web"])))
        raise
    yield {**os.environ, "SWARMPY_HOST": swarm.host(1)}
    swarm.must("stack", "rm", "--volumes", "shop")


def one_off_containers() -> list[str]:
    return docker("ps", "-aq", "--filter", "name=-run-")


def test_a_one_off_task_has_the_services_data_and_its_clients_streams(
    swarm: LocalSwarm, shop: dict[str, str]
) -> None:
    swarm.must("service", "exec", "shop_web", "sh", "-c", "cat >/data/file", stdin="kept\n")
    script = "cat /data/file /run/secrets/key; echo $WHO $MORE; wget -qO- web; echo e >&2; exit 9"
    result = swarm.run("service", "run", "-e", "MORE=1", "shop_web", "--", "sh", "-c", script)
    assert result.stdout == f"kept\nhush\nshop_web 1\n{swarm.nodes[0].get(8091)}"
    assert (result.returncode, result.stderr) == (9, "e\n")
    assert len(swarm.rows("service", "ls")) == 2

    # The service is failing, its health check would kill the task, and it keeps no logs.
    data = os.urandom(3_000_000)
    command = [SWARMPY, "service", "run", "shop_broken", "sh", "-c", "echo first; cat; sleep 0.5"]
    copied = subprocess.run(command, input=data, env=shop, capture_output=True, check=True)
    assert copied.stdout == b"first\n" + data
    refused = swarm.run("service", "exec", "shop_broken", "true")
    assert refused.returncode == 1
    assert "swarmpy service run shop_broken" in refused.stderr
    missing = swarm.run("service", "run", "shop_web", "no-such-program")
    assert missing.returncode == 1
    assert "no-such-program" in missing.stderr

    for flags in (["-t"], ["-t", "--no-interactive"]):
        command = [
            SWARMPY,
            "service",
            "exec",
            *flags,
            "shop_web",
            "sh",
            "-c",
            "stty size; echo end",
        ]
        with on_terminal(command, shop) as terminal:
            assert terminal.expect("end").strip() == "24 80"
    with on_terminal([SWARMPY, "service", "exec", "shop_web", "sh"], shop) as terminal:
        terminal.expect("# ")
        terminal.resize(50, 200)
        terminal.type("until [ \"$(stty size)\" = '50 200' ]; do sleep 0.1; done; exit 4\n")
        assert terminal.process.wait(60) == 4

    with on_terminal([SWARMPY, "service", "run", "shop_web", "sh"], shop) as terminal:
        terminal.expect("# ")
        terminal.type("until [ \"$(stty size)\" = '30 99' ]; do sleep 0.1; done; echo si''zed\n")
        terminal.resize(30, 99)
        terminal.expect("sized")
        terminal.type("echo wai''ts; sleep 999\n")
        terminal.expect("waits")
        until(lambda: "sleep 999" in "".join(docker("top", *one_off_containers())), 30, "it sleeps")
        terminal.type("\x03")
        terminal.expect("# ")
        terminal.type("exit 5\n")
        assert terminal.process.wait(60) == 5
        assert not terminal.is_raw()
    until(lambda: not one_off_containers(), 30, "the one-off containers are removed")


@pytest.mark.parametrize("death", [signal.SIGKILL, signal.SIGSTOP], ids=str)
def test_a_one_off_task_gets_no_traffic_and_is_removed_when_its_client_dies(
    swarm: LocalSwarm, shop: dict[str, str], death: signal.Signals
) -> None:
    page = swarm.nodes[0].get(8091)
    serve = "echo one-off >/tmp/index.html; httpd -p 80 -h /tmp; echo serving; sleep 999"
    with on_terminal([SWARMPY, "service", "run", "shop_web", "sh", "-c", serve], shop) as terminal:
        terminal.expect("serving")
        names = "web site www shop_web tasks.web"
        fetch = f"for name in {names}; do for i in 1 2 3 4; do wget -qO- $name; done; done"
        assert swarm.must("exec", "shop_web", "--", "sh", "-c", fetch) == page * 20
        assert {node.get(8091) for node in swarm.nodes * 2} == {page}
        assert "-run-" not in swarm.run("status").stdout
        assert len(one_off_containers()) == 1
        terminal.process.send_signal(death)
        until(lambda: not one_off_containers(), 150, "the one-off container is removed")
    until(lambda: len(swarm.rows("service", "ls")) == 2, 30, "its service is removed")


def test_an_account_runs_a_one_off_task_of_a_kubernetes_deployment(
    swarm: LocalSwarm, tmp_path: Path
) -> None:
    swarm.must("apply", "-f", "-", stdin=TEAM)
    identity = tmp_path / "identity"
    identity.write_text(swarm.must("create", "token", "ed", "-n", "team"))

    def as_account(*words: str) -> CommandResult:
        environment = {"SWARMPY_IDENTITY": str(identity)}
        return swarm.swarmpy(1, *words, code=None, host=swarm.address(1), environment=environment)

    result = as_account("service", "run", "team_api", "sh", "-c", "echo '$(A) $$' $A; exit 3")
    assert (result.returncode, result.stdout, result.stderr) == (3, "$(A) $$ b\n", "")
    until(lambda: swarm.tasks("team_api"), 60, "the deployment runs")
    assert as_account("service", "exec", "team_api", "echo", "in").stdout == "in\n"
    assert "| started" in as_account("logs", "team_api").stdout
    label = "pod-security.kubernetes.io/enforce=restricted"
    swarm.must("label", "namespace", "team", label)
    denied = as_account("service", "run", "team_api", "true")
    assert denied.returncode == 1
    assert 'violates PodSecurity "restricted:latest"' in denied.stderr
    swarm.must("delete", "namespace", "team")
