"""A stateful service keeps its task names and data across restarts, drains and redeployment."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.cluster import EXAMPLES, until
from tests.e2e.local_swarm import LocalSwarm, docker, local_swarm

pytestmark = pytest.mark.engine

NAMES = ["stateful_db-0", "stateful_db-1", "stateful_db-2"]
SOON_S = 60.0


@pytest.fixture(scope="module")
def swarm() -> Iterator[LocalSwarm]:
    with local_swarm(workers=2) as started_swarm:
        try:
            yield started_swarm
        finally:
            started_swarm.run("stack", "rm", "--volumes", "stateful")
            until(
                lambda: not engine_volumes(started_swarm), SOON_S, "no volume is left on the engine"
            )


def engine_volumes(swarm: LocalSwarm) -> list[str]:
    """Return the names of the engine volumes that this swarm's nodes created."""
    filters = [f"label=swarmpy.node={node.node_id}" for node in swarm.nodes]
    return [name for one in filters for name in docker("volume", "ls", "-q", "--filter", one)]


def deploy(swarm: LocalSwarm) -> None:
    file = str(EXAMPLES / "stateful.yaml")
    swarm.must("stack", "deploy", "-c", file, "stateful", "--timeout", "60s")


def running(swarm: LocalSwarm) -> dict[str, Any]:
    """Return the running tasks by name."""
    return {task["name"]: task for task in swarm.tasks("stateful_db")}


def exec_shell(swarm: LocalSwarm, name: str, line: str) -> str:
    return swarm.must("task", "exec", name, "sh", "-c", line).strip()


def container_of(task: Any) -> str:
    [found] = docker("ps", "-q", "--filter", f"label=swarmpy.task={task['id']}")
    return found


def test_stateful_names_and_data_outlive_containers_and_the_whole_stack(swarm: LocalSwarm) -> None:
    deploy(swarm)
    before = running(swarm)
    assert sorted(before) == NAMES
    script = "echo $(hostname) $SWARMPY_ORDINAL; echo data of $SWARMPY_TASK_NAME > /data/mine"
    assert [exec_shell(swarm, name, script) for name in NAMES] == ["db-0 0", "db-1 1", "db-2 2"]
    found = exec_shell(
        swarm, NAMES[0], "nslookup db-1 127.0.0.11; nslookup stateful_db-2 127.0.0.11"
    )
    assert found.count("Address: 10.") == 2, found

    docker("kill", *(container_of(task) for task in before.values()))
    until(
        lambda: (
            sorted(running(swarm)) == NAMES
            and all(task["id"] != before[name]["id"] for name, task in running(swarm).items())
        ),
        SOON_S,
        "every name runs again, in a new container",
    )
    assert {n: t["node_id"] for n, t in running(swarm).items()} == {
        n: t["node_id"] for n, t in before.items()
    }

    swarm.must("stack", "rm", "stateful")
    until(lambda: not swarm.objects()["stacks"], SOON_S, "the stack is gone")
    volumes = engine_volumes(swarm)
    assert sorted(name.partition(".")[0] for name in volumes) == [
        f"stateful_data-{name}" for name in NAMES
    ]
    [shown] = docker("volume", "inspect", "-f", "{{json .Labels}}", volumes[0])
    assert json.loads(shown)["backup"] == "daily"

    deploy(swarm)
    assert [exec_shell(swarm, name, "cat /data/mine") for name in NAMES] == [
        f"data of {name}" for name in NAMES
    ]


def test_drain_warns_about_local_volumes_and_the_task_waits_for_its_node(swarm: LocalSwarm) -> None:
    deploy(swarm)
    task = running(swarm)["stateful_db-1"]
    node = next(one.name for one in swarm.nodes if one.node_id == task["node_id"])

    refused = swarm.run("node", "drain", node)

    assert refused.returncode == 1
    assert f"volume stateful_data-stateful_db-1 exists only on {node}" in refused.stderr
    swarm.must("node", "drain", "--force", node)
    until(lambda: "stateful_db-1" not in running(swarm), SOON_S, "its task stops")
    why = swarm.must("why", "stateful_db-1")
    assert f"volume stateful_data-stateful_db-1 is on node {node}, which is drained" in why
    swarm.must("node", "update", "--availability", "active", node)
    until(lambda: "stateful_db-1" in running(swarm), SOON_S, "it runs there again")
    assert running(swarm)["stateful_db-1"]["node_id"] == task["node_id"]


def test_only_an_unused_volume_can_be_removed_from_the_engine(
    swarm: LocalSwarm,
) -> None:
    deploy(swarm)
    name = "stateful_data-stateful_db-2"
    refused = swarm.run("volume", "rm", name)
    assert refused.returncode != 0
    assert "is used by stateful_db" in refused.stderr
    swarm.must("service", "scale", "stateful_db=2", "--timeout", "60s")
    assert name in swarm.must("volume", "ls"), "scaling down keeps the data"
    until(lambda: not swarm.run("volume", "rm", name).returncode, SOON_S, "the volume is unused")
    until(
        lambda: not [one for one in engine_volumes(swarm) if one.startswith(f"{name}.")],
        SOON_S,
        "the engine volume is removed",
    )
    assert name not in swarm.must("volume", "ls")


def test_an_update_replaces_tasks_from_the_highest_ordinal_to_the_lowest(
    swarm: LocalSwarm,
) -> None:
    deploy(swarm)
    until(lambda: sorted(running(swarm)) == NAMES, SOON_S, "all three run")
    swarm.must("service", "update", "--force", "stateful_db", "--timeout", "60s")
    created_ms = {name: int(task["created_at_ms"]) for name, task in running(swarm).items()}
    assert sorted(NAMES, key=created_ms.__getitem__) == list(reversed(NAMES))


PLAIN = """
services:
  db:
    image: swarmpy/hello:1
    command: [sleep, "9999"]
    volumes: ["data:/data"]
    stop_grace_period: 0s
volumes: {data: {}}
"""


def test_a_plain_volume_moves_within_one_engine_and_is_not_created_twice(
    swarm: LocalSwarm, tmp_path: Path
) -> None:
    def content() -> str:
        until(lambda: swarm.tasks("plain_db"), SOON_S, "its task runs")
        [task] = swarm.tasks("plain_db")
        return exec_shell(swarm, task["id"], "cat /data/*; echo first > /data/mine")

    file, archive = tmp_path / "plain.yaml", str(tmp_path / "data.tar")
    file.write_text(PLAIN)
    swarm.must("stack", "deploy", "-c", str(file), "plain", "--timeout", "60s")
    assert content() == ""
    [task] = swarm.tasks("plain_db")
    target = next(node for node in swarm.nodes if node.node_id != task["node_id"])
    swarm.must("volume", "move", "plain_data", target.node_id)
    assert content() == "first"
    assert swarm.tasks("plain_db")[0]["node_id"] == target.node_id

    swarm.must("service", "scale", "plain_db=0", "--timeout", "60s")
    swarm.must("volume", "backup", "plain_data", archive)
    for container in docker("ps", "-aq", "--filter", "volume=plain_data"):
        docker("rm", "-f", container)
    docker("volume", "rm", "plain_data")
    swarm.must("service", "scale", "plain_db=1", "--detach")
    until(lambda: "is missing" in swarm.run("why", "plain_db").stdout, SOON_S, "the task waits")
    assert "plain_data" not in docker("volume", "ls", "-q")
    swarm.must("volume", "restore", "plain_data", archive)
    assert content() == "first"
    swarm.must("stack", "rm", "--volumes", "plain")
    until(lambda: "plain_data" not in docker("volume", "ls", "-q"), SOON_S, "the volume is removed")
