"""What survives when a container is restarted or replaced, on a real engine."""

import os
import subprocess

import pytest

from tests.e2e.cluster import until
from tests.e2e.local_swarm import ENGINE, docker, local_swarm

pytestmark = [pytest.mark.engine, pytest.mark.timeout(900)]

TIMEOUT_S = 120
IMAGE = "swarmpy/volume:e2e"
JOURNAL = """
services:
  db:
    image: {image}
    command: [sh, -c, "for d in /data /cache; do echo {version} >> $$d/log; done; touch /up; exec sleep 600"]
    stop_grace_period: 1s
    volumes: [/cache]
    network_mode: none
"""  # noqa: E501
WEB = """
services:
  web:
    image: swarmpy/hello:1
    ports: ["8461:80"]
    healthcheck: {test: [CMD, "true"], interval: 1s}
    deploy: {placement: {constraints: [node.hostname == n2]}}
"""


def volumes():
    return set(docker("volume", "ls", "-q"))


def journal(label):
    """Return what the only running container with a label has in its two volumes."""
    found = docker("ps", "-q", "--filter", f"label={label}")
    if len(found) != 1:
        return []
    return docker("exec", found[0], "sh", "-c", "[ ! -e /up ] || cat /data/log /cache/log")


def test_anonymous_volumes_keep_their_data_as_under_compose(tmp_path):
    program = os.environ.get("SWARMPY_TEST_DOCKER_COMPOSE")
    if not program:
        pytest.skip("no docker-compose for tests: run scripts/test --ci as root")
    [container] = docker("create", "swarmpy/hello:1")
    docker("commit", "-c", "VOLUME /data", container, IMAGE)
    docker("rm", container)
    file = tmp_path / "compose.yaml"

    def compose(*argv):
        command = [program, "-p", "journal", "-f", str(file), *argv]
        subprocess.run(command, env={**os.environ, "DOCKER_HOST": ENGINE}, check=True, timeout=120)

    def crash_and_update(deploy, label):
        file.write_text(JOURNAL.format(image=IMAGE, version=1))
        deploy()
        until(lambda: journal(label), TIMEOUT_S, "it has started")
        docker("kill", *docker("ps", "-q", "--filter", f"label={label}"))
        deploy()
        until(lambda: journal(label), TIMEOUT_S, "it has started again")
        file.write_text(JOURNAL.format(image=IMAGE, version=2))
        deploy()
        until(lambda: "2" in journal(label), TIMEOUT_S, "it is updated")
        return journal(label)

    expected = crash_and_update(lambda: compose("up", "-d"), "com.docker.compose.project=journal")
    compose("down", "--volumes")
    assert expected == ["1", "1", "2"] * 2
    before = volumes()
    with local_swarm(workers=0) as swarm:
        found = crash_and_update(
            lambda: swarm.must("stack", "deploy", "-c", str(file), "journal"),
            "swarmpy.service=journal_db",
        )
        assert found == expected
        assert len(volumes() - before) == 2
        swarm.must("stack", "rm", "journal")
        swarm.must("stack", "deploy", "-c", str(file), "journal")
        assert journal("swarmpy.service=journal_db") == ["1", "1", "2", "2"] * 2
        swarm.must("stack", "rm", "--volumes", "journal")
        until(lambda: volumes() == before, TIMEOUT_S, "its volumes are removed")
    docker("rmi", IMAGE)


def test_a_container_that_crashes_without_quorum_serves_again(tmp_path):
    (tmp_path / "web.yaml").write_text(WEB)
    with local_swarm(workers=2) as swarm:
        swarm.must("stack", "deploy", "-c", str(tmp_path / "web.yaml"), "shop")
        _, own, other = swarm.nodes
        until(lambda: own.get(8461) and other.get(8461), TIMEOUT_S, "both workers serve")
        [task], [container] = swarm.tasks("shop_web"), own.containers()

        swarm.kill(1)
        until(lambda: "session_ended" in swarm.log_tail(2, 200), TIMEOUT_S, "n2 has no session")
        docker("kill", container)
        until(lambda: own.containers() == [container], TIMEOUT_S, "it is restarted")
        until(lambda: own.get(8461) and other.get(8461), TIMEOUT_S, "both workers serve again")

        swarm.start(1)
        swarm.until_all_ready()
        until(lambda: "TaskRestartedOffline" in swarm.must("events"), TIMEOUT_S, "it is reported")
        [after] = swarm.tasks("shop_web")
        assert (after["id"], after["status"]["offline_restarts"]["count"]) == (task["id"], 1)
