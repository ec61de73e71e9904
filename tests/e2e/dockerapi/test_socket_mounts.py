"""Services that mount the Docker socket, with stack files that were written for Docker Swarm."""

import json
import subprocess
import threading
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.dockerapi.docker_cli import SYSTEM_CLI, docker_cli
from tests.e2e.kubernetes.real_clients import tool
from tests.e2e.local_swarm import ENGINE, local_swarm
from tests.e2e.local_swarm import docker as engine
from tests.e2e.program_image import build_image

pytestmark = [pytest.mark.engine, pytest.mark.timeout(240)]

TRAEFIK = str(Path(__file__).with_name("traefik.yaml"))
TOOL = """
services:
  cli:
    image: test/docker:1
    entrypoint: [sleep, "1000"]
    user: "1000:%d"
    read_only: true
    stop_signal: SIGKILL
    volumes: ["/run/docker.sock:/var/run/docker.sock:ro"]
"""
SHOP = """
services:
  web:
    image: swarmpy/hello:%d
    networks: [proxy_public]
    deploy:
      replicas: 2
      update_config: {order: start-first}
      labels:
        - traefik.enable=true
        - traefik.http.routers.shop.rule=Host(`shop.test`)
        - traefik.http.services.shop.loadbalancer.server.port=80
networks:
  proxy_public: {external: true}
"""


@pytest.fixture(scope="module")
def swarm():
    with local_swarm(workers=0) as one:
        yield one


def test_a_task_keeps_the_socket_across_a_crash_and_a_restart(swarm, tmp_path):
    build_image("docker", SYSTEM_CLI, tmp_path)
    group = Path(ENGINE.removeprefix("unix://")).stat().st_gid
    swarm.must("stack", "deploy", "-c", "-", "tool", stdin=TOOL % group)
    [task] = swarm.tasks("tool_cli")
    [container] = engine("ps", "-q", "--filter", "label=com.docker.stack.namespace=tool")
    labels = json.loads(engine("inspect", "--format", "{{json .Config.Labels}}", container)[0])
    assert {key: labels[key] for key in labels if key.startswith("com.docker.swarm.")} == {
        "com.docker.swarm.node.id": swarm.nodes[0].node_id,
        "com.docker.swarm.service.id": task["service_id"],
        "com.docker.swarm.service.name": "tool_cli",
        "com.docker.swarm.task": "",
        "com.docker.swarm.task.id": task["id"],
        "com.docker.swarm.task.name": f"tool_cli.1.{task['id']}",
    }

    def sees_the_swarm():
        command = ("docker", "info", "--format", "{{.Swarm.NodeID}}")
        result = docker_cli(swarm.dir(1)).run("exec", container, *command)
        return result.stdout.strip() == swarm.nodes[0].node_id

    assert sees_the_swarm()
    for end in (swarm.kill, swarm.stop):
        end(1)
        swarm.start(1)
        until(sees_the_swarm, 60, "the task reaches the new daemon")
    mounts = [line for line in engine("exec", container, "cat", "/proc/mounts") if ".sock" in line]
    assert [line.split()[3].split(",")[0] for line in mounts] == ["ro"]
    swarm.until_all_ready()
    assert [row["id"] for row in swarm.tasks("tool_cli")] == [task["id"]]


def test_traefik_takes_over_the_ingress_ports_and_follows_an_update(swarm, tmp_path):
    build_image("traefik", tool("SWARMPY_TEST_TRAEFIK"), tmp_path)
    node, docker = swarm.nodes[0], docker_cli(swarm.dir(1))
    native = "services: {web: {image: swarmpy/hello:1, x-swarmpy: {ingress: {host: old.test}}}}"
    swarm.must("stack", "deploy", "-c", "-", "old", stdin=native)
    until(lambda: node.get(80, host="old.test"), 60, "the built-in ingress responds")
    plan = swarm.run("stack", "plan", "-c", TRAEFIK, "proxy")
    assert "proxy_traefik takes ports 80 and 443 over from the built-in ingress" in plan.stderr

    docker("stack", "deploy", "-c", TRAEFIK, "proxy")
    docker("stack", "deploy", "-c", "-", "--resolve-image=never", "shop", stdin=SHOP % 1)
    pages = set()

    def both_tasks_serve(version):
        pages.add(node.get(80, host="shop.test"))
        return sum(f"version {version}" in page for page in pages) == 2

    until(lambda: both_tasks_serve(1), 90, "Traefik routes to both tasks")
    assert node.get(80, host="old.test") == ""

    results, done = [], threading.Event()

    def request_continuously():
        argv = ["curl", "-s", "-m", "10", "-w", "%{http_code}", "-o", "/dev/null"]
        while not done.wait(0.02):
            command = [*argv, "-H", "Host: shop.test", f"http://{node.address}/"]
            results.append(subprocess.run(command, capture_output=True, check=False).stdout)

    client = threading.Thread(target=request_continuously)
    client.start()
    try:
        docker("stack", "deploy", "-c", "-", "--resolve-image=never", "shop", stdin=SHOP % 2)
        until(lambda: both_tasks_serve(2), 90, "Traefik routes to both new tasks")
        old = ("ps", "-q", "--filter", "ancestor=swarmpy/hello:1", "--filter", "name=shop_web")
        until(lambda: not engine(*old), 60, "the old tasks have stopped")
        count = len(results)
        until(lambda: len(results) > count + 20, 60, "further requests have been made")
    finally:
        done.set()
        client.join()
    assert set(results) == {b"200"}

    swarm.must("service", "rm", "proxy_traefik")
    until(lambda: node.get(80, host="old.test"), 60, "the built-in ingress responds again")
