"""Configs and secrets on a real engine: they reach their containers and do not leak."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.local_swarm import LocalSwarm, docker, local_swarm

pytestmark = pytest.mark.engine

CANARY = "canary-4711-0815"
SOON_S = 60.0
FOREVER = "trap 'exit 0' TERM; while :; do sleep 1 & wait; done"


@pytest.fixture(scope="module")
def swarm() -> Iterator[LocalSwarm]:
    with local_swarm(workers=0) as started_swarm:
        yield started_swarm


def create_service(swarm: LocalSwarm, name: str, *flags: str) -> None:
    swarm.must(
        "service", "create", "--name", name, "--timeout", "30s", "--stop-grace-period", "1s",
        "--update-monitor", "100ms", *flags,
        "swarmpy/hello:1", "--", "sh", "-c", FOREVER,
    )  # fmt: skip


def exec_shell(swarm: LocalSwarm, task: str, line: str) -> str:
    """Run a shell command in a task's container and return its output."""
    return swarm.must("task", "exec", task, "sh", "-c", line)


def container_of(swarm: LocalSwarm, service: str) -> str:
    [task] = swarm.tasks(service)
    return str(task["status"]["container_id"])


def test_one_image_runs_with_two_different_configs(swarm: LocalSwarm) -> None:
    for colour in ("blue", "green"):
        swarm.must("config", "create", colour, "-", stdin=f"be {colour}")
        create_service(swarm, colour, "--config", f"{colour}:/etc/colour")
    assert exec_shell(swarm, "blue.1", "cat /etc/colour") == "be blue"
    assert exec_shell(swarm, "green.1", "cat /etc/colour") == "be green"
    assert "be blue" in swarm.must("config", "inspect", "blue", "--format", "json")


def test_config_keys_become_files_and_environment_variables(
    swarm: LocalSwarm, tmp_path: Path
) -> None:
    (tmp_path / "app.conf").write_text("listen 80")
    swarm.must(
        "config", "create", "app", "--from-file", str(tmp_path), "--from-literal", "level=debug"
    )
    create_service(
        swarm, "keys", "--config", "app:/etc/app,mode=0440,uid=7", "--env-from",
        "config:app,key=level,variable=LEVEL", "--env", "WHO={{.Service.Name}}.{{.Task.Slot}}",
    )  # fmt: skip
    assert exec_shell(swarm, "keys.1", "ls /etc/app; cat /etc/app/*").split("\n") == [
        "app.conf", "level", "listen 80debug"
    ]  # fmt: skip
    assert exec_shell(swarm, "keys.1", "stat -L -c '%a %u' /etc/app/level").strip() == "440 7"
    assert exec_shell(swarm, "keys.1", "echo $LEVEL $WHO").strip() == "debug keys.1"


def test_an_unknown_key_is_rejected_and_the_valid_keys_are_listed(swarm: LocalSwarm) -> None:
    swarm.must("config", "create", "few", "--from-literal", "a=1", "--from-literal", "b=2")
    result = swarm.run(
        "service", "create", "--name", "lost", "--config", "few:/x,key=c", "swarmpy/hello:1"
    )
    assert result.returncode == 2
    assert "config 'few' has no key 'c'; available keys: a, b" in result.stderr


def test_a_secret_is_in_the_container_and_nowhere_else(swarm: LocalSwarm) -> None:
    swarm.must("secret", "create", "word", "-", stdin=CANARY)
    create_service(swarm, "safe", "--secret", "word")
    assert exec_shell(swarm, "safe.1", "cat /run/secrets/word") == CANARY
    assert "tmpfs" in exec_shell(swarm, "safe.1", "grep ' /run/secrets/word ' /proc/mounts")
    container = container_of(swarm, "safe")
    assert CANARY not in "\n".join(docker("inspect", container))
    root = docker("info", "-f", "{{.DockerRootDir}}")[0]
    for directory in (f"{root}/containers/{container}", str(swarm.root)):
        found = subprocess.run(
            ["grep", "-rlF", CANARY, directory], capture_output=True, text=True, check=False
        )
        assert found.stdout == "", f"{directory} holds the secret"
    listed = swarm.must("secret", "inspect", "word", "--format", "json")
    assert CANARY not in listed
    assert str(len(CANARY)) in listed


def test_a_live_config_is_updated_without_restarting_the_container(swarm: LocalSwarm) -> None:
    swarm.must("config", "create", "flags", "--from-literal", "beta=off")
    create_service(swarm, "live", "--config", "flags:/etc/flags,live")
    before = container_of(swarm, "live")
    assert exec_shell(swarm, "live.1", "cat /etc/flags/beta") == "off"
    swarm.must("config", "update", "flags", "--from-literal", "beta=on", "--from-literal", "x=1")
    until(
        lambda: exec_shell(swarm, "live.1", "cat /etc/flags/beta") == "on",
        SOON_S,
        "the file changes",
    )
    assert exec_shell(swarm, "live.1", "ls /etc/flags").split() == ["beta", "x"]
    assert container_of(swarm, "live") == before


def test_a_config_change_triggers_a_rolling_update_and_rollback_restores_it(
    swarm: LocalSwarm,
) -> None:
    swarm.must("config", "create", "page", "-", stdin="one")
    create_service(swarm, "roll", "--config", "page:/etc/page")
    before = container_of(swarm, "roll")
    assert "version 2" in swarm.must("config", "update", "page", "-", stdin="two")

    def page_content() -> str:
        return swarm.run("task", "exec", "roll.1", "cat", "/etc/page").stdout

    until(lambda: page_content() == "two", SOON_S, "another task has the new version")
    assert container_of(swarm, "roll") != before
    swarm.must("service", "rollback", "roll", "--timeout", "30s")
    until(lambda: page_content() == "one", SOON_S, "the old version is restored")
