"""Deploys every example with its documented command and checks its documented behaviour."""

import json
import socket
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import EXAMPLES, until
from tests.e2e.command_line import CommandResult
from tests.e2e.local_swarm import LocalSwarm, docker, local_swarm
from tests.e2e.workloads import test_quickstart, test_stateful

pytestmark = pytest.mark.engine

PAGES = 100
"""Requests per node. Each of three replicas must serve at least a fifth of them."""
GONE_S = 30.0
SHOP = "shop.example"


@pytest.fixture(scope="module")
def swarm() -> Iterator[LocalSwarm]:
    with local_swarm(workers=2) as started_swarm:
        yield started_swarm


@pytest.fixture
def stack(swarm: LocalSwarm, request: pytest.FixtureRequest) -> Iterator[str]:
    """A stack name from the test name's first word. Checks that `stack rm` removes everything."""
    name = request.node.name.split("_")[1]
    before = swarm.objects()
    yield name
    swarm.must("stack", "rm", name)
    until(lambda: not any(containers(swarm)), GONE_S, f"every container of {name} is gone")
    until(lambda: not swarm.objects()["stacks"], GONE_S, f"{name} is gone")
    after = swarm.objects()
    assert {**after, "nodes": [], "tokens": []} == {**before, "nodes": [], "tokens": []}


def containers(swarm: LocalSwarm, *, ended: bool = True) -> list[list[str]]:
    """Return the containers on each node."""
    return [node.containers(ended=ended) for node in swarm.nodes]


def deploy(swarm: LocalSwarm, stack: str, *files: Path, **environment: str) -> CommandResult:
    flags = [flag for path in files for flag in ("-c", str(path))]
    return swarm.run("stack", "deploy", *flags, stack, environment=environment)


def deploy_example(swarm: LocalSwarm, stack: str, file: str, **environment: str) -> None:
    result = deploy(swarm, stack, EXAMPLES / file, **environment)
    assert result.returncode == 0, result.stdout + result.stderr


def send_line(address: str, port: int, line: str) -> str:
    """Send a line to a published port and return the response."""
    with socket.create_connection((address, port), timeout=5) as connection:
        connection.sendall(line.encode() + b"\n")
        return connection.makefile().read().strip()


def test_every_example_has_a_test_that_is_named_after_it() -> None:
    names = [*globals(), *vars(test_quickstart), *vars(test_stateful)]
    stems = sorted((path.stem for path in EXAMPLES.glob("*.yaml")), key=len, reverse=True)
    assert stems
    for stem in stems:  # longest first, so that hello-process tests do not count for hello
        matching = [name for name in names if name.startswith(f"test_{stem.replace('-', '_')}_")]
        assert matching, f"{stem}.yaml has no test"
        names = [name for name in names if name not in matching]


PAGE = """
services:
  web:
    image: swarmpy/hello:1
    configs: [{{source: page, target: /page}}]
    deploy: {{replicas: 2, update_config: {{monitor: 1s}}, rollback_config: {{monitor: 1s}}}}
configs: {{page: {{content: {page}}}}}
"""


def test_plans_preview_changes_and_rollback_restores_the_whole_stack(
    swarm: LocalSwarm, stack: str, tmp_path: Path
) -> None:
    first, second = tmp_path / "first.yaml", tmp_path / "second.yaml"
    first.write_text(PAGE.format(page="one"))
    second.write_text(PAGE.format(page="two"))
    planned = swarm.run("stack", "plan", "-c", str(first), stack)
    assert planned.returncode == 2, planned.stdout + planned.stderr
    assert f"tasks of {stack}_web: 2 started (" in planned.stdout
    for path in (first, second):
        assert deploy(swarm, stack, path).returncode == 0
    assert swarm.run("stack", "plan", "-c", str(second), stack).returncode == 0
    swarm.must("service", "scale", f"{stack}_web=1")
    drift = swarm.run("stack", "diff", stack)
    assert (drift.returncode, "replicas: 1 -> 2" in drift.stdout) == (2, True)
    swarm.must("stack", "rollback", stack)
    page = swarm.must("task", "exec", f"{stack}_web.1", "cat", "/page")
    assert page.strip() == "one"


def test_hello_is_served_by_three_replicas_on_every_node(swarm: LocalSwarm, stack: str) -> None:
    deploy_example(swarm, stack, "hello.yaml")
    for node in swarm.nodes:
        pages = Counter(node.get(8080) for _ in range(PAGES))
        assert len(pages) == 3, f"{node.name} shows {pages}"
        assert min(pages.values()) >= PAGES / 5, f"{node.name} shows {pages}"
        assert all(page.startswith("hello from ") for page in pages)


def test_counter_keeps_its_data_when_its_task_is_replaced(swarm: LocalSwarm, stack: str) -> None:
    for slow in ("n2", "n3"):
        swarm.must("node", "update", slow, "--label", "disk=slow")
    deploy_example(swarm, stack, "counter.yaml")
    assert send_line(swarm.nodes[1].address, 6379, "SET color blue") == "OK"
    assert "counting page" in swarm.nodes[2].get(8081)
    [before] = swarm.tasks("counter_store")

    swarm.must("service", "update", "--force", "counter_store")

    [after] = swarm.tasks("counter_store")
    assert after["id"] != before["id"]
    assert after["node_id"] == before["node_id"] == swarm.nodes[0].node_id
    assert [send_line(node.address, 6379, "GET color") for node in swarm.nodes] == ["blue"] * 3
    for slow in ("n2", "n3"):
        swarm.must("node", "update", slow, "--label-rm", "disk")


def test_everywhere_runs_with_limits_on_every_node_including_a_new_one(
    swarm: LocalSwarm, stack: str
) -> None:
    deploy_example(swarm, stack, "everywhere.yaml")
    assert [len(on_node) for on_node in containers(swarm, ended=False)] == [1, 1, 1]
    swarm.add_worker()
    swarm.until_all_ready()
    until(
        lambda: [len(on_node) for on_node in containers(swarm, ended=False)] == [1] * 4,
        60,
        "the new node runs a task",
    )
    until(lambda: len(swarm.tasks("everywhere_agent")) == 4, 60, "four tasks are running")
    for [container] in containers(swarm, ended=False):
        [limits] = docker("inspect", "-f", "{{json .HostConfig}}", container)
        assert json.loads(limits)["Memory"] == 32 * 1024 * 1024
        assert json.loads(limits)["NanoCpus"] == 100_000_000
    until(
        lambda: swarm.must("service", "logs", "everywhere_agent").count("everywhere_agent@") >= 4,
        60,
        "the logs of all are shown",
    )


def test_pod_serves_what_its_other_container_writes(swarm: LocalSwarm, stack: str) -> None:
    deploy_example(swarm, stack, "pod.yaml")
    until(lambda: "news of" in swarm.nodes[1].get(8085), 60, "the page is served")
    [task] = swarm.tasks("pod_web")
    assert {one["name"] for one in task["status"]["containers"]} == {"first", "web", "writer"}


def test_job_runs_five_tasks_to_completion(swarm: LocalSwarm, stack: str) -> None:
    deploy_example(swarm, stack, "job.yaml")
    tasks = swarm.rows("service", "ps", "job_sums")
    assert [task["status"] for task in tasks if task["status"]["state"] != "complete"] == []
    assert len(tasks) == 5
    assert not any(containers(swarm, ended=False))
    output = swarm.must("service", "logs", "job_sums")
    assert [output.count(f"sum is {number * 1000}\n") for number in range(5)] == [1] * 5


def test_cron_runs_on_schedule_and_on_demand(swarm: LocalSwarm, stack: str) -> None:
    deploy_example(swarm, stack, "cron.yaml")
    swarm.must("cronjob", "run", "cron_date")
    runs = swarm.rows("cronjob", "runs", "cron_date")
    [manual_run] = [run for run in runs if run["scheduled_at_ms"] == 0]
    name = manual_run["spec"]["name"]
    until(lambda: "Hello from cron" in swarm.must("service", "logs", name), 60, "it has run")

    def is_done() -> bool:
        runs = swarm.rows("cronjob", "runs", "cron_date")
        jobs = [run.get("job", {}) for run in runs if run["scheduled_at_ms"] != 0]
        states = [job.get("state") for job in jobs]  # a new run has no state yet
        return states[:1] == ["complete"]

    until(is_done, 75, "a run of the schedule has completed")
    [row] = swarm.rows("cronjob", "ls")
    assert row["cron_job"]["spec"]["schedule"] == "* * * * *"


def test_ingress_routes_by_path_and_weight(swarm: LocalSwarm, stack: str) -> None:
    deploy_example(swarm, stack, "ingress.yaml")
    for node in swarm.nodes:
        until(lambda node=node: "api" in node.get(80, "/api", SHOP), 60, f"{node.name} routes")  # type: ignore[misc]
        versions = "".join(node.get(80, "/", SHOP).strip()[-1:] for _ in range(20))
        assert versions.count("1") + versions.count("2") == 20, versions
        assert 1 <= versions.count("2") <= 3, versions


def test_config_and_secret_are_files_and_a_secret_is_never_shown(
    swarm: LocalSwarm, stack: str
) -> None:
    password = "correct-horse-battery"
    deploy_example(swarm, stack, "config-and-secret.yaml", PASSWORD=password)
    assert [node.get(8082) for node in swarm.nodes] == [
        f"a page that every replica shows\nthe password has {len(password)} letters\n"
    ] * len(swarm.nodes)
    [secret] = swarm.rows("secret", "ls")
    [container] = [found for on_node in containers(swarm) for found in on_node]
    shown = [
        swarm.must("secret", "ls", "--format", "yaml"),
        swarm.must("service", "inspect", "config_web"),
        swarm.must("task", "inspect", "config_web.1"),
        swarm.must("events"),
        *(swarm.log_tail(number) for number in range(1, len(swarm.nodes) + 1)),
        *docker("inspect", container),
    ]
    assert secret["spec"]["data"] == ""
    assert not [text for text in shown if password in text]


def test_rolling_update_applies_a_good_version_and_rolls_back_a_bad_one(
    swarm: LocalSwarm, stack: str, tmp_path: Path
) -> None:
    file = "rolling-update.yaml"
    deploy_example(swarm, stack, file)
    assert "version 1" in swarm.nodes[0].get(8083)
    deploy_example(swarm, stack, file, HELLO_IMAGE="swarmpy/hello:2")
    pages = [node.get(8083) for node in swarm.nodes for _ in range(10)]
    assert all("version 2" in page for page in pages)

    bad = tmp_path / "bad.yaml"
    bad.write_text("services:\n  web:\n    environment: {PORT: '81'}\n")
    result = deploy(swarm, stack, EXAMPLES / file, bad, HELLO_IMAGE="swarmpy/hello:1")

    assert result.returncode == 4, result.stdout + result.stderr
    assert "failed and was rolled back" in result.stderr
    assert len(swarm.tasks("rolling_web")) == 4
    pages = [node.get(8083) for node in swarm.nodes for _ in range(10)]
    assert all("version 2" in page for page in pages)
