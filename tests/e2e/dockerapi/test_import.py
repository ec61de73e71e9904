"""Moves a real Docker Swarm to SwarmPy on the same engine, with `swarmpy import`."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.command_line import SWARMPY
from tests.e2e.dockerapi.docker_cli import IMAGE, docker_cli
from tests.e2e.dockerapi.real_swarm import real_swarm
from tests.e2e.local_swarm import LocalSwarm, require_engine, swarmpy
from tests.e2e.loopback import state_directory

pytestmark = [pytest.mark.engine, pytest.mark.timeout(300)]

STACK = """
version: "3.8"
services:
  db:
    image: swarmpy/hello:1
    stop_signal: SIGKILL
    environment: {PRICE: "$$5 $${HOME}"}
    volumes: ["data:/data", "archive:/archive"]
    secrets: [word]
    configs: [{source: page, target: /etc/page}]
    networks: [default, proxy]
    deploy: {placement: {constraints: [node.labels.disk == ssd]}}
networks: {proxy: {external: true}}
volumes: {data: {}, archive: {external: true}}
secrets: {word: {file: ./word}}
configs: {page: {file: ./page}}
"""
PAGE = b"costs $5 \xff\n"


def container_of(docker, name):
    until(lambda: docker("ps", "-q", "--filter", f"name={name}."), 90, f"{name} runs")
    return docker("ps", "-q", "--filter", f"name={name}.").strip()


def deploy_on_docker_swarm(docker, directory):
    for name, data in (("stack.yaml", STACK.encode()), ("word", b"hush"), ("page", PAGE)):
        (directory / name).write_bytes(data)
    [node] = docker.json("node", "inspect", "self")
    docker("node", "update", "--label-add", "disk=ssd", node["ID"])
    docker("network", "create", "-d", "overlay", "--attachable", "--subnet=10.77.0.0/24", "proxy")
    docker("config", "create", "--label", "a=b c", "motd", "-", stdin="hello")
    docker("secret", "create", "token", "-", stdin="t0ken")
    docker("stack", "deploy", "--resolve-image=never", "-c", str(directory / "stack.yaml"), "shop")
    create = ("service", "create", "-d", "--no-resolve-image", "--stop-signal", "SIGKILL")
    files = ("--config", "motd", "--secret", "token")
    docker(*create, "--name", "cache", "--network", "proxy", *files, IMAGE)
    docker(*create, "--name", "agent", "--network", "host", "--replicas", "0", IMAGE)
    write = "echo orders >/data/file; echo 2019 >/archive/file"
    docker("exec", container_of(docker, "shop_db"), "sh", "-c", write)
    return node["Description"]["Hostname"]


class RenamedSwarm(LocalSwarm):
    """Node 2 has the hostname of the old swarm's node, and runs on its engine."""

    def __init__(self, root, hostname):
        super().__init__(root)
        self.hostname = hostname

    def flags(self, number):
        return [self.hostname if flag == "n2" else flag for flag in super().flags(number)]


def test_a_stack_moves_with_its_data(tmp_path):
    require_engine()
    out = tmp_path / "moved"
    with real_swarm(isolated=False) as socket, state_directory() as root:
        docker = docker_cli(socket.parent)
        hostname = deploy_on_docker_swarm(docker, tmp_path)

        result = swarmpy("import", "--from", f"unix://{socket}", str(out))
        assert result.returncode == 0, result.stderr
        assert f"shop_word: {out}/secrets/shop_word" in result.stdout
        assert [line.split()[2] for line in result.stderr.splitlines()] == ["agent", "cache"]
        assert (out / "configs/shop_page").read_bytes() == PAGE
        assert swarmpy("import", "--from", f"unix://{socket}", str(out)).returncode == 6
        (out / "secrets/shop_word").write_text("hush")
        (out / "secrets/token").write_text("t0ken")

        docker("stack", "rm", "shop")
        docker("swarm", "leave", "--force")
        refused = swarmpy("import", "--from", f"unix://{socket}", "--force", str(out))
        assert refused.returncode == 1
        assert "not a swarm manager" in refused.stderr

        swarm = RenamedSwarm(root, hostname)
        try:
            swarm.bootstrap()  # on the other engine, which does not have the volumes
            swarm.environment["DOCKER_HOST"] = f"unix://{socket}"
            swarm.add_worker()
            swarm.until_all_ready()
            swarm.must("node", "update", "--label-add", "disk=ssd", "n1")
            path = f"{Path(SWARMPY).parent}:{os.environ['PATH']}"
            environment = {"PATH": path, "SWARMPY_HOST": swarm.host(1)}
            for _ in range(2):
                subprocess.run([out / "prepare.sh"], env=environment, check=True, timeout=120)
            for name in ("standalone", "shop"):
                swarm.must("stack", "deploy", "-c", str(out / f"{name}.yaml"), name)

            script = 'cat /data/file /archive/file /run/secrets/word; echo " $PRICE"'
            db = container_of(docker, "shop_db")
            assert docker("exec", db, "sh", "-c", script) == "orders\n2019\nhush $5 ${HOME}\n"
            lookup = ("exec", db, "nslookup", "-type=a", "cache.")
            until(lambda: "10.77.0." in docker.run(*lookup).stdout, 30, "the old name resolves")
        finally:
            swarm.end()
