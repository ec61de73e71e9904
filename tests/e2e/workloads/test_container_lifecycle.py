"""Container lifecycle on a real engine: creation, failure, replacement and removal."""

import time
from collections.abc import Iterator
from functools import partial

import pytest

from tests.e2e.cluster import until
from tests.e2e.local_swarm import LocalSwarm, docker, local_swarm

pytestmark = pytest.mark.engine

HELLO = "swarmpy/hello:1"
SOON_S = 60.0
GRACE_S = 15.0
"""Longer than the default of 10 s, so a lower bound shows that the setting applies."""
EXITS_ON_SIGTERM = "trap exit TERM; touch /well; while :; do sleep 1 & wait $!; done"
IGNORES_SIGTERM = "trap '' TERM; while :; do sleep 1; done"

PAIR = """
services:
  pair:
    image: swarmpy/hello:1
    entrypoint: [sh, -c, "trap exit TERM; while :; do sleep 1 & wait $$!; done"]
    x-swarmpy:
      containers:
        beside:
          image: swarmpy/hello:1
          entrypoint: [sh, -c, "trap exit TERM; while :; do sleep 1 & wait $$!; done"]
"""


@pytest.fixture(scope="module")
def swarm() -> Iterator[LocalSwarm]:
    with local_swarm(workers=1) as started_swarm:
        yield started_swarm


@pytest.fixture(autouse=True)
def nothing_stays(swarm: LocalSwarm) -> Iterator[None]:
    yield
    for service in swarm.rows("service", "ls"):
        swarm.must("service", "rm", service["spec"]["name"])
    until(lambda: not containers(swarm, ended=True), SOON_S, "no container is left")


def containers(swarm: LocalSwarm, *, ended: bool = False) -> set[str]:
    return {one for node in swarm.nodes for one in node.containers(ended=ended)}


def create(swarm: LocalSwarm, name: str, *flags: str, script: str = EXITS_ON_SIGTERM) -> None:
    swarm.must("service", "create", HELLO, "--name", name, *flags, "--", "/bin/sh", "-c", script)


def ids(swarm: LocalSwarm, service: str) -> set[str]:
    return {task["id"] for task in swarm.tasks(service)}


def one_task_replaced(swarm: LocalSwarm, before: set[str]) -> bool:
    """Return whether exactly one task of the service "app" was replaced."""
    now = ids(swarm, "app")
    return len(now) == len(before) == len(now & before) + 1


def reasons(swarm: LocalSwarm, service: str) -> list[str]:
    return [event["reason"] for event in swarm.rows("events", service)]


def test_a_removed_container_that_ignores_sigterm_is_killed_after_its_grace_period(
    swarm: LocalSwarm,
) -> None:
    create(swarm, "deaf", "--stop-grace-period", f"{GRACE_S:g}s", script=IGNORES_SIGTERM)
    assert len(containers(swarm)) == 1
    started_s = time.monotonic()
    swarm.must("service", "rm", "deaf")
    until(lambda: not containers(swarm, ended=True), SOON_S, "the container is removed")
    assert time.monotonic() - started_s >= GRACE_S


def test_a_killed_or_removed_container_is_replaced_and_an_event_is_recorded(
    swarm: LocalSwarm,
) -> None:
    create(swarm, "app", "--replicas", "3")
    for docker_args in (("kill",), ("rm", "-f")):
        before = ids(swarm, "app")
        docker(*docker_args, min(containers(swarm)))
        until(partial(one_task_replaced, swarm, before), SOON_S, "the task is replaced")
        assert len(containers(swarm)) == 3, "never more than three"
    assert reasons(swarm, "app").count("TaskFailed") == 2


def test_a_container_that_fails_its_health_check_is_replaced(swarm: LocalSwarm) -> None:
    health = ("--health-cmd", "test -f /well", "--health-interval", "500ms", "--health-retries")
    create(swarm, "app", *health, "1")
    [before] = ids(swarm, "app")
    swarm.must("task", "exec", before, "rm", "/well")
    until(partial(one_task_replaced, swarm, {before}), SOON_S, "the task is replaced")
    assert "TaskFailed" in reasons(swarm, "app")


def test_ten_tasks_run_on_one_node(swarm: LocalSwarm) -> None:
    create(swarm, "crowd", "--replicas", "10", "--constraint", "node.hostname==n2")
    assert [len(node.containers()) for node in swarm.nodes] == [0, 10]


@pytest.mark.parametrize("updates", [2, 20])
def test_the_containers_of_a_pod_stay_together_across_updates(
    swarm: LocalSwarm, updates: int
) -> None:
    file = swarm.root / "pair.yaml"
    file.write_text(PAIR)
    swarm.must("stack", "deploy", "-c", str(file), "pods")
    for _ in range(updates):
        assert sorted(len(node.containers()) for node in swarm.nodes) == [0, 3], "and its sandbox"
        swarm.must("service", "update", "--force", "pods_pair", "--update-monitor", "0.1s")
    swarm.must("stack", "rm", "pods")
    until(lambda: not containers(swarm, ended=True), SOON_S, "all containers of the pod are gone")


def test_every_revision_is_listed_and_can_be_rolled_back_to(swarm: LocalSwarm) -> None:
    create(swarm, "app", "-e", "GENERATION=1", "--update-monitor", "0.1s")
    for generation in ("2", "3"):
        swarm.must("service", "update", "app", "-e", f"GENERATION={generation}")
    assert swarm.must("service", "history", "app", "-q") == "1\n2\n3\n"
    swarm.must("service", "rollback", "app", "--to", "1")
    [task] = swarm.tasks("app")
    assert swarm.must("task", "exec", task["id"], "sh", "-c", "echo $GENERATION") == "1\n"
