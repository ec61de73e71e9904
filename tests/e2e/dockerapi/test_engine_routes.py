"""The engine's routes through the Docker socket of a manager and a worker, with the real CLIs."""

from __future__ import annotations

import json
import os

import pytest

from tests.e2e.cluster import until
from tests.e2e.dockerapi.docker_cli import CLI_VERSIONS, IMAGE, docker_cli
from tests.e2e.local_swarm import docker as engine
from tests.e2e.local_swarm import local_swarm

pytestmark = pytest.mark.engine


@pytest.fixture(scope="module")
def swarm():
    with local_swarm(workers=1) as one:
        yield one


@pytest.fixture(params=CLI_VERSIONS)
def docker(request, swarm):
    return docker_cli(swarm.dir(1), request.param)


@pytest.fixture(scope="module")
def container(swarm):
    [container_id] = engine("run", "-d", IMAGE)
    yield container_id
    engine("rm", "-f", container_id)


def test_ps_logs_and_inspect(docker, container):
    assert container in docker("ps", "-q", "--no-trunc").split()
    until(lambda: docker("logs", container) == "serving on port 80\n", 30, "the log has a line")
    assert docker.json("inspect", container)[0]["State"]["Running"]
    assert "No such container: absent" in docker.run("logs", "absent").stderr
    usage = map(json.loads, docker("system", "df", "--format", "{{json .}}").splitlines())
    assert int({row["Type"]: row for row in usage}["Containers"]["Active"]) >= 1


def test_output_continues_after_the_input_has_ended(docker, container):
    text = "0123456789abcdef\n" * 200_000
    script = "cat; sleep 0.3; echo done; echo failed >&2; exit 3"
    for command in (("exec", "-i", container), ("run", "--rm", "-i", "--network=none", IMAGE)):
        result = docker.run(*command, "sh", "-c", script, stdin=text)
        assert (result.returncode, result.stderr) == (3, "failed\n")
        assert result.stdout == text + "done\n"


def test_cp_in_both_directions(docker, container, tmp_path):
    content = os.urandom(8 << 20)
    (tmp_path / "sent").write_bytes(content)
    docker("cp", str(tmp_path / "sent"), f"{container}:/tmp/file")
    docker("cp", f"{container}:/tmp/file", str(tmp_path / "received"))
    assert (tmp_path / "received").read_bytes() == content


def test_build_with_a_buildkit_session(swarm, tmp_path):
    docker = docker_cli(swarm.dir(1), "20.10")  # has a built-in BuildKit client
    docker.environment["DOCKER_BUILDKIT"] = "1"
    (tmp_path / "Dockerfile").write_text("FROM scratch\nCOPY greeting /\n")
    (tmp_path / "greeting").write_text("hello")
    docker("build", "--output", str(tmp_path / "out"), str(tmp_path))
    assert (tmp_path / "out/greeting").read_text() == "hello"


def test_info_shows_the_engine_in_swarm_mode(docker, swarm):
    info = docker.json("info", "--format", "{{json .}}")
    assert [info["ID"]] == engine("info", "--format", "{{.ID}}")
    state = info["Swarm"]
    assert (state["NodeID"], state["LocalNodeState"]) == (swarm.nodes[0].node_id, "active")
    assert (state["ControlAvailable"], state["Nodes"]) == (True, 2)


def test_a_worker_refuses_swarm_routes_until_it_is_promoted(swarm):
    docker = docker_cli(swarm.dir(2))

    def is_refused():
        return "This node is not a swarm manager" in docker.run("node", "ls").stderr

    assert is_refused()
    state = docker.json("info", "--format", "{{json .Swarm}}")
    assert (state["NodeID"], state["ControlAvailable"]) == (swarm.nodes[1].node_id, False)
    assert "bridge" in docker("network", "ls", "--format", "{{.Name}}").split()
    swarm.must("node", "promote", "n2")
    swarm.until_ready(1, managers=2, nodes=2)
    until(lambda: not is_refused(), 30, "n2 serves swarm routes")
    swarm.must("node", "demote", "n2")
    until(is_refused, 30, "n2 refuses swarm routes again")
