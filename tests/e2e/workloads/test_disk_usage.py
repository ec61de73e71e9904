"""Image clean-up, pruning, local images, logins and secret files, with real nodes and an engine."""

import random
import subprocess
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.local_swarm import ENGINE, docker, local_swarm
from tests.support.servers.docker_registry import docker_registry
from tests.support.servers.registry import Registry, serving

pytestmark = pytest.mark.engine

STACK = """
services:
  web:
    image: {image}
    stop_grace_period: 0s
    secrets: [key]
    volumes: ["data:/data"]
    deploy:
      placement: {{constraints: [node.role == worker]}}
      update_config: {{monitor: 100ms}}
secrets: {{key: {{file: ./key}}}}
volumes: {{data: {{}}}}
"""


@pytest.fixture(scope="module")
def swarm():
    with local_swarm(workers=1) as started:
        yield started


def container(swarm, service):
    [task] = swarm.tasks(service)
    return task["status"]["container_id"]


def secret_values(node):
    files = Path("/dev/shm").glob(f"swarmpy-*-{node.node_id}/*/run/secrets/key")
    return [file.read_text() for file in files]


def test_old_images_containers_and_secrets_leave_and_volumes_stay(swarm, tmp_path):
    registry, worker = Registry(), swarm.nodes[1]
    saved = subprocess.run(
        ["docker", "-H", ENGINE, "save", "swarmpy/hello:1"], capture_output=True, check=True
    ).stdout
    with serving(registry) as host:
        pushed = []

        def images():
            inspect = ("docker", "-H", ENGINE, "image", "inspect")
            return [
                one
                for one in pushed
                if not subprocess.run([*inspect, one], capture_output=True, check=False).returncode
            ]

        for version in (1, 2):
            layer = random.Random(version).randbytes(10**6)
            pushed.append(f"{host}/app@{registry.put('app', str(version), saved, layer=layer)}")
            (tmp_path / "key").write_text(f"secret {version}")
            (tmp_path / "stack.yaml").write_text(STACK.format(image=f"{host}/app:{version}"))
            swarm.must("stack", "deploy", "-c", str(tmp_path / "stack.yaml"), "shop")
            docker("exec", container(swarm, "shop_web"), "sh", "-c", f"echo {version} >>/data/log")
        until(lambda: secret_values(worker) == ["secret 2"], 30, "the old secret is gone")
        assert len(worker.containers(ended=True)) == 2

        _, usage = sorted(swarm.rows("system", "df"), key=lambda n: n["node_id"] == worker.node_id)
        assert (usage["containers"]["count"], usage["containers"]["active"]) == (2, 1)
        assert int(usage["images"]["size_bytes"]) > 2 * 10**6
        assert int(usage["volumes"]["size_bytes"]) >= 4

        swarm.must("system", "prune", "--force")
        assert len(worker.containers(ended=True)) == 1
        assert len(images()) == 2, "the first revision can be rolled back to"
        assert swarm.run("service", "logs", "shop_web").returncode == 0

    swarm.must("stack", "rollback", "shop")  # the registry is gone
    assert docker("exec", container(swarm, "shop_web"), "cat", "/data/log") == ["1", "2"]

    volumes = docker("volume", "ls", "-q")
    swarm.must("stack", "rm", "shop")

    def unused():
        return [
            one
            for node in swarm.rows("system", "prune", "--dry-run")
            for one in node.get("images", ())
        ]

    until(lambda: len(unused()) == 2, 60, "both images are unused")
    assert len(images()) == 2

    def is_cleaned_up():
        swarm.must("cluster", "update", "--no-image-cleanup")
        swarm.must("cluster", "update", "--image-cleanup", "--image-max-age", "1s")
        return not images()

    until(is_cleaned_up, 60, "the images have expired")
    assert docker("volume", "ls", "-q") == volumes
    assert docker("images", "-q", "swarmpy/hello:2"), "an image of the user is kept"


def test_a_local_image_starts_again_after_a_rebuild(swarm, tmp_path):
    image = "127.0.0.1:1/never-pushed:1"

    def build(version):
        (tmp_path / "Dockerfile").write_text(f"FROM swarmpy/hello:1\nENV VERSION={version}\n")
        docker("build", "-q", "-t", image, str(tmp_path))

    build("first")
    stack = tmp_path / "stack.yaml"
    stack.write_text(f"services: {{web: {{image: '{image}', stop_grace_period: 0s}}}}")
    deployed = swarm.run("stack", "deploy", "-c", str(stack), "local")
    assert (deployed.returncode, deployed.stderr) == (0, "")
    build("second")
    old = container(swarm, "local_web")
    docker("rm", "--force", old)

    def is_replaced():
        return [one["status"]["container_id"] != old for one in swarm.tasks("local_web")] == [True]

    until(is_replaced, 60, "the task is replaced")
    assert docker("exec", container(swarm, "local_web"), "sh", "-c", "echo $VERSION") == ["second"]
    swarm.must("stack", "rm", "local")


def test_an_engine_warning_becomes_an_event(swarm, tmp_path):
    stack = tmp_path / "stack.yaml"
    stack.write_text(
        "services: {web: {image: 'swarmpy/hello:1', oom_kill_disable: true, stop_grace_period: 0s}}"
    )
    swarm.must("stack", "deploy", "-c", str(stack), "warned")
    [event] = [one for one in swarm.rows("events") if one["reason"] == "EngineWarning"]
    assert "oom" in event["message"].lower()
    swarm.must("stack", "rm", "warned")


def test_a_login_is_verified_if_the_registry_can_be_reached(swarm, tmp_path):
    def login(password):
        return swarm.run("registry", "login", host, "-u", "me", "--password-stdin", stdin=password)

    with docker_registry(tmp_path, login=True) as (host, _):
        refused = login("wrong")
        assert refused.returncode == 2
        assert f"{host} refused the login of me" in refused.stderr
        assert swarm.rows("registry", "ls") == []
        accepted = login("hush-4711")
        assert (accepted.returncode, accepted.stderr) == (0, "")
    offline = login("unknown")
    assert offline.returncode == 0
    assert f"the login for {host} was not verified" in offline.stderr
