"""A tag that is pushed again is rolled out, with the docker-registry server on loopback."""

import pytest

from tests.e2e.command_line import SWARMPY
from tests.e2e.local_swarm import docker, local_swarm
from tests.e2e.terminal import on_terminal
from tests.support.servers.docker_registry import docker_registry

pytestmark = pytest.mark.engine

STACK = """
services:
  web:
    image: {image}
    stop_grace_period: 1s
    deploy: {{replicas: 2, update_config: {{parallelism: 0, monitor: 1s}}}}
  local: {{image: "swarmpy/hello:1", stop_grace_period: 1s}}
"""


def push(version, image):
    docker("tag", f"swarmpy/hello:{version}", image)
    docker("push", image)


def test_a_pushed_tag_is_planned_deployed_and_rolled_back(tmp_path):
    with docker_registry(tmp_path) as (address, server), local_swarm(workers=0) as swarm:
        image, file = f"{address}/app:latest", tmp_path / "stack.yaml"
        file.write_text(STACK.format(image=image))
        deploy = ("stack", "deploy", "-c", str(file), "shop")

        def containers():
            return sorted(task["status"]["container_id"] for task in swarm.tasks("shop_web"))

        def versions():
            return [docker("exec", one, "sh", "-c", "echo $VERSION")[0] for one in containers()]

        push(1, image)
        first = swarm.run(*deploy)
        assert (first.returncode, first.stderr) == (0, ""), "the local image is not looked up"
        running = containers()
        assert "unchanged service shop_web" in swarm.must(*deploy)
        swarm.must("service", "update", "--image", image, "shop_web")

        push(2, image)
        docker("tag", "swarmpy/hello:1", image)  # the node's tag is out of date
        plan = swarm.run(*deploy, "--dry-run")
        assert plan.returncode == 2
        assert f"digest[{image}]: sha256:" in plan.stdout
        assert "tasks of shop_web: 2 replaced" in plan.stdout
        assert "unchanged service shop_web" in swarm.must(*deploy, "--resolve-image", "changed")
        assert containers() == running

        assert "updated   service shop_web" in swarm.must(*deploy)
        assert versions() == ["2", "2"]
        assert "to revision 1" in swarm.must("stack", "rollback", "shop")
        assert versions() == ["1", "1"]
        outcomes = [row["outcome"] for row in swarm.rows("stack", "history", "shop")]
        assert outcomes[:2] == ["succeeded", "succeeded"]
        swarm.must("service", "update", "--image", image, "shop_web")
        assert versions() == ["2", "2"]

        running = containers()
        server.kill()
        server.wait()
        offline = swarm.run(*deploy)
        assert offline.returncode == 0
        assert f"cannot resolve {image}" in offline.stderr
        assert containers() == running
    docker("rmi", image)


WITH_DATA = """
services:
  db: {{image: "{image}", stop_grace_period: 1s, volumes: ["data:/data"]}}
  web: {{image: "swarmpy/hello:1", stop_grace_period: 1s, environment: [TITLE]}}
volumes: {{data: }}
"""


@pytest.mark.long
def test_existing_data_keeps_its_image_until_a_person_upgrades_it(tmp_path):
    with docker_registry(tmp_path) as (address, _), local_swarm(workers=0) as swarm:
        image, file = f"{address}/db:latest", tmp_path / "stack.yaml"
        file.write_text(WITH_DATA.format(image=image))
        deploy = ("stack", "deploy", "-c", str(file), "moving")

        def variable(service, name):
            [task] = swarm.tasks(f"moving_{service}")
            return docker("exec", task["status"]["container_id"], "sh", "-c", f"echo ${name}")[0]

        def deploy_and_answer(keys, code):
            environment = {**swarm.environment, "SWARMPY_HOST": swarm.host(1)}
            environment.pop("CI", None)
            with on_terminal(
                ["sh", "-c", '"$@"; echo "exit $?"', "sh", SWARMPY, *deploy], environment
            ) as terminal:
                assert "[TagMoved]" in terminal.expect("Deploy moving anyway? [y/N]")
                terminal.type(keys)
                terminal.expect(f"exit {code}")

        push(1, image)
        docker("run", "--rm", "-v", "moving_data:/data", "--entrypoint=touch", image, "/data/a")
        push(2, image)
        docker("tag", "swarmpy/hello:1", image)
        assert "NodeImageUsed" in swarm.run(*deploy).stderr
        assert variable("db", "VERSION") == "1"

        swarm.must("stack", "env", "set", "moving", "--env-file", "-", stdin="TITLE=new")
        deploy_and_answer("\n", 6)
        swarm.must(*deploy, "--resolve-image", "changed")
        assert (variable("db", "VERSION"), variable("web", "TITLE")) == ("1", "new")
        deploy_and_answer("y\n", 0)
        assert variable("db", "VERSION") == "2"
