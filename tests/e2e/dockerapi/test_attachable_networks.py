"""Standalone containers on attachable overlays, on a worker, with services on another host."""

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.dockerapi.docker_cli import CLI_VERSIONS, IMAGE, docker_cli

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(240)]

STACK = """
x-service: &service
  image: swarmpy/hello:1
  deploy: {placement: {constraints: [node.role == manager]}}
services:
  web: {<<: *service, networks: [front, closed], environment: {GREETING: web}}
  db: {<<: *service, networks: [back], environment: {GREETING: db}}
networks:
  front: {attachable: true, ipam: {config: [{subnet: 10.77.0.0/24}]}}
  back: {attachable: true}
  closed: {}
"""


@pytest.fixture(scope="module")
def cluster(make_hosts):
    cluster = Cluster(make_hosts(2))
    manager, worker = cluster.hosts
    cluster.init(manager)
    cluster.join(worker, "worker")
    until(lambda: cluster.all_ready(manager), 60, "both nodes are ready")
    cluster.swarmpy(manager, "stack", "deploy", "-c", "-", "shop", stdin=STACK)
    return cluster


@pytest.fixture
def docker(cluster):
    """A CLI on the worker. Afterwards, removing its containers must release their addresses."""
    manager, worker = cluster.hosts
    cli = docker_cli(cluster.state_dir(worker))
    yield cli
    if containers := cli("ps", "-aq").split():
        worker.docker("rm", "-f", *containers)  # not through the node's socket
    until(lambda: len(cluster.json(manager, "service", "ls")) == 2, 60, "no attachment is left")


def fetch(docker, container, name):
    """Wait until a container gets the page at a name, and return its first word."""
    command = ("exec", container, "timeout", "2", "wget", "-qO-", f"http://{name}")
    until(lambda: docker.run(*command).returncode == 0, 60, f"{container} reaches {name}")
    return docker(*command).split()[0]


def web_container(cluster):
    docker = docker_cli(cluster.state_dir(cluster.hosts[0]))
    return docker, docker("ps", "-q", "--filter", "name=shop_web").strip()


def test_run_joins_several_overlays(cluster, docker):
    front = "name=shop_front,alias=console,ip=10.77.0.50"
    docker("run", "-d", "--name", "one", "--network", front, "--network", "shop_back", IMAGE)
    assert [fetch(docker, "one", name) for name in ("web", "tasks.shop_db")] == ["web", "db"]
    assert [fetch(*web_container(cluster), name) for name in ("one", "console")] == ["hello"] * 2

    networks = docker.json("inspect", "one")[0]["NetworkSettings"]["Networks"]
    assert sorted(networks) == ["shop_back", "shop_front"]
    assert networks["shop_front"]["IPAddress"] == "10.77.0.50"
    assert docker("ps", "--filter", "network=shop_front", "--format", "{{.Names}}") == "one\n"
    [network] = docker.json("network", "inspect", networks["shop_front"]["NetworkID"])
    assert (network["Name"], network["Scope"]) == ("shop_front", "swarm")
    assert [item["Name"] for item in network["Containers"].values()] == ["one"]
    listed = docker("network", "ls", "--filter", "driver=overlay", "--format", "{{.Name}}")
    assert listed.split() == ["shop_back", "shop_front"]
    taken = docker.run("run", "--network", "shop_front", "--ip", "10.77.0.50", IMAGE)
    assert "already in use" in taken.stderr


@pytest.mark.parametrize("version", CLI_VERSIONS)
def test_connect_keeps_the_local_names(cluster, docker, version):
    docker = docker_cli(cluster.state_dir(cluster.hosts[1]), version)
    local = f"local-{version}"
    docker("network", "create", local)
    for name in ("app", "neighbour"):
        docker("run", "-d", "--name", name, "--network", local, "--stop-signal", "KILL", IMAGE)
    docker("network", "connect", "shop_front", "app")
    assert [fetch(docker, "app", name) for name in ("web", "neighbour")] == ["web", "hello"]
    assert fetch(*web_container(cluster), "app") == "hello"
    docker("restart", "app")
    assert fetch(docker, "app", "web") == "web"
    docker("network", "disconnect", "shop_front", "app")
    assert "10.77.0." not in docker("exec", "app", "cat", "/etc/resolv.conf")
    assert fetch(docker, "app", "neighbour") == "hello"


def test_other_networks_are_refused(docker):
    assert "not manually attachable" in docker.run("run", "--network=shop_closed", IMAGE).stderr
    assert "not found" in docker.run("run", "--network=absent", IMAGE).stderr
