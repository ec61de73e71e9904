"""The engine's routes through the Docker socket of a manager and a worker, with the real CLIs."""

import json
import os
import ssl
import time
from contextlib import closing
from http.client import HTTPSConnection

import pytest

from tests.e2e.account_access import get
from tests.e2e.cluster import until
from tests.e2e.dockerapi.docker_cli import CLI_VERSIONS, IMAGE, DockerCli, docker_cli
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


def test_events_of_the_engine_and_the_swarm_arrive_in_one_stream(docker, swarm, container):
    since = str(int(time.time()))
    name = f"events-{time.time_ns()}"
    with docker.start("events", "--since", since, "--format", "{{json .}}") as stream:
        try:
            docker("volume", "create", name)
            docker("config", "create", name, "-", stdin="content")
            seen = set()
            while len(seen) < 2:
                event = json.loads(stream.stdout.readline())
                if name in {event["Actor"]["ID"], event["Actor"]["Attributes"].get("name")}:
                    seen.add((event["Type"], event["Action"], event["scope"]))
        finally:
            stream.terminate()
            engine("volume", "rm", "-f", name)
    assert seen == {("volume", "create", "local"), ("config", "create", "swarm")}


def context_cli(swarm, directory, *flags, version="29"):
    """Return a CLI that knows the swarm only from `swarmpy docker-context`."""
    environment = {"DOCKER_CONFIG": str(directory)}
    swarm.swarmpy(1, "docker-context", "--use", *flags, environment=environment)
    return DockerCli(docker_cli(swarm.dir(1), version).program, environment)


def audit(swarm, *flags):
    return [
        (row["api"], row["verb"], *row["objects"], row["outcome"])
        for row in swarm.rows("audit", *flags)
    ]


def test_a_local_context(swarm, tmp_path):
    docker = context_cli(swarm, tmp_path)
    assert docker("info", "--format", "{{.Swarm.NodeID}}").strip() == swarm.nodes[0].node_id


@pytest.mark.parametrize("version", CLI_VERSIONS)
def test_a_remote_administrator_uses_the_engine_and_is_audited(swarm, container, tmp_path, version):
    docker = context_cli(swarm, tmp_path, "--manager", "n1", version=version)
    assert docker("context", "ls", "--format", "{{.DockerEndpoint}}").count("tcp://") == 1
    text = "0123456789abcdef\n" * 100_000
    assert (
        docker("exec", "-i", container, "sh", "-c", "cat; echo end", stdin=text) == text + "end\n"
    )
    entries = audit(swarm, "--user", "swarmpy-admin")
    assert ("docker", "post", f"/containers/{container}/exec", "succeeded") in entries
    assert [entry[-1] for entry in entries[-3:]] == ["started", "succeeded", "succeeded"]


def test_a_remote_account_has_only_the_rights_of_its_roles(swarm, container, tmp_path):
    swarm.must("kubectl", "create", "serviceaccount", "viewer")
    binding = ("--clusterrole=view", "--serviceaccount=default:viewer")
    swarm.must("kubectl", "create", "clusterrolebinding", "viewer", *binding)
    docker = context_cli(swarm, tmp_path, "--account", "default:viewer")
    for command in (("ps",), ("logs", container), ("run", IMAGE), ("network", "create", "local")):
        assert "requires cluster-admin" in docker.run(*command).stderr
    info = docker.json("info", "--format", "{{json .}}")
    assert (info["Swarm"]["ControlAvailable"], info["DockerRootDir"]) == (True, "")
    assert "bridge" not in docker("network", "ls", "--format", "{{.Name}}").split()
    docker("service", "ls")
    assert "may not" in docker.run("config", "create", "mine", "-", stdin="text").stderr
    entries = audit(swarm, "--user", "viewer")
    assert ("docker", "get", "/containers/json", "denied") in entries
    assert entries[-1][0] == "docker"
    assert entries[-1][-1] == "denied"

    [credential] = swarm.rows("credential", "ls", "default:viewer")
    swarm.must("credential", "revoke", credential["credential"]["id"])
    assert "revoked" in docker.run("service", "ls").stderr


def test_a_member_manages_its_stack_until_its_role_binding_is_removed(swarm, tmp_path):
    swarm.must("kubectl", "create", "namespace", "team")
    swarm.must("kubectl", "create", "serviceaccount", "dev", "-n", "team")
    binding = ("--clusterrole=edit", "--serviceaccount=team:dev")
    swarm.must("kubectl", "create", "rolebinding", "dev", "-n", "team", *binding)
    docker = context_cli(swarm, tmp_path, "--account", "team:dev")
    text = f"services: {{web: {{image: '{IMAGE}'}}}}"
    deploy = ("stack", "deploy", "--detach=false", "--resolve-image=never", "-c", "-")
    docker(*deploy, "team", stdin=text)
    assert "may not" in docker.run(*deploy, "other", stdin=text).stderr
    docker("service", "scale", "team_web=2")
    assert docker("stack", "ls", "--format", "{{.Name}}").split() == ["team"]
    assert set(docker("stack", "ps", "team", "--format", "{{.Node}}").split()) <= {"n1", "n2"}
    docker("stack", "rm", "--detach=false", "team")
    docker(*deploy, "team", stdin=text)
    with docker.start("service", "logs", "--follow", "team_web") as logs:
        try:
            assert "serving on port 80" in logs.stdout.readline()
            swarm.must("kubectl", "delete", "rolebinding", "dev", "-n", "team")
            assert logs.wait(60) == 1
        finally:
            logs.terminate()
    swarm.must("stack", "rm", "team")


def test_a_remote_client_without_a_certificate_is_refused(swarm):
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with closing(HTTPSConnection(swarm.address(1), 2374, context=context, timeout=60)) as remote:
        status, body = get(remote, "/containers/json")
    assert status == 401
    assert "swarmpy docker-context" in json.loads(body)["message"]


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
