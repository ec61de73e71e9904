"""An idle node's memory is mostly imported code, so each process must load only what it uses."""

import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from tests.e2e.cluster import until
from tests.e2e.loopback import LoopbackSwarm

RECORDER = """
import os, sys
if sys.orig_argv[1:2] == ["-m"]:
    name = f"{os.environ['NODE']}-{sys.orig_argv[2]}"
    file = open(os.path.join(os.path.dirname(__file__), name), "a", buffering=1)
    class Recorder:
        def find_spec(self, name, *_):
            print(name, file=file)
    sys.meta_path.insert(0, Recorder())
"""
"""A sitecustomize module that records the imports of each process in a file."""
STACK = f"""
services:
  web:
    image: process
    entrypoint: ["{sys.executable}", "-c", "import time; time.sleep(3600)"]
    x-swarmpy: {{ingress: {{host: shop.example, port: 8080}}}}
    deploy: {{replicas: 2}}
"""
NOT_FOR_IDLE_NODES = {
    "acme", "charset_normalizer", "pygments", "pyroute2", "rich", "starlette", "typer", "uvicorn",
    "lexicon", "dns", "yaml", "swarmpy.kubernetes.backend", "swarmpy.kubernetes.encode",
    "swarmpy.cli", "swarmpy.dashboard", "swarmpy.dockerapi", "swarmpy.kubernetes.apiserver",
    "swarmpy.client.client",
}  # fmt: skip
NOT_FOR_WORKERS = NOT_FOR_IDLE_NODES | {
    "pysyncobj", "swarmpy.kubernetes", "swarmpy.manager",
    "swarmpy.manifest", "swarmpy.raft.node", "swarmpy.store.store", "swarmpy.core.scheduler.place",
}  # fmt: skip
NOT_FOR_CHILDREN = NOT_FOR_WORKERS | {
    "cryptography.x509", "dns", "docker", "grpc", "prometheus_client", "structlog",
    "swarmpy.agent", "swarmpy.daemon", "swarmpy.interfaces", "swarmpy.pb.control_pb2",
}  # fmt: skip
NOT_FOR_TRAFFIC = NOT_FOR_CHILDREN - {"structlog", "swarmpy.daemon", "swarmpy.interfaces"}


def responds(host: str, port: int) -> bool:
    with suppress(OSError), socket.create_connection((host, port), timeout=5) as connection:
        connection.sendall(b"GET / HTTP/1.1\r\nHost: unknown.example\r\n\r\n")
        return connection.recv(100).startswith(b"HTTP/1.1 404")
    return False


def test_each_process_of_a_node_loads_only_what_it_uses(
    swarm: LoopbackSwarm, tmp_path: Path
) -> None:
    (tmp_path / "sitecustomize.py").write_text(RECORDER)
    swarm.environment = {"PYTHONPATH": str(tmp_path), "NODE": "manager"}
    swarm.init(1, "--published-addr", swarm.address(1))
    swarm.environment["NODE"] = "worker"
    swarm.join(2, "worker", "--published-addr", swarm.address(2), "--http-port", "8000")
    swarm.until_ready(1, managers=1, nodes=2)
    stack = tmp_path / "stack.yaml"
    stack.write_text(STACK)
    swarm.swarmpy(1, "stack", "deploy", "--detach", "-c", str(stack), "shop")
    until(lambda: responds(swarm.address(2), 8000), 60, "the worker's ingress responds")

    for process, own, unwanted in (
        ("manager-swarmpy.daemon", "swarmpy.manager", NOT_FOR_IDLE_NODES | {"swarmpy.gossip.swim"}),
        ("worker-swarmpy.daemon", "swarmpy.agent", NOT_FOR_WORKERS),
        ("worker-swarmpy.traffic", "swarmpy.ingress.http_router", NOT_FOR_TRAFFIC),
        ("worker-swarmpy.gossip", "swarmpy.gossip.node", NOT_FOR_CHILDREN),
        ("worker-swarmpy.ingress.worker", "ngh2", NOT_FOR_CHILDREN | {"asyncio", "cryptography"}),
    ):
        loaded = set((tmp_path / process).read_text().split())
        assert own in loaded, process
        assert loaded & unwanted == set(), process


def test_the_backends_of_a_node_with_an_engine_add_nothing_unwanted() -> None:
    program = (
        "import swarmpy.daemon.__main__, swarmpy.dataplane.overlay.vxlan, "
        "swarmpy.runtime.docker.runtime, sys; "
        "print(*(name for name, module in sys.modules.items() if module))"
    )
    result = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    assert result.stderr == ""
    assert set(result.stdout.split()) & NOT_FOR_WORKERS == set()


def test_a_follower_loads_the_kubernetes_backend_once_an_object_is_stored(
    swarm: LoopbackSwarm, tmp_path: Path
) -> None:
    (tmp_path / "sitecustomize.py").write_text(RECORDER)
    swarm.init(1)
    swarm.environment = {"PYTHONPATH": str(tmp_path), "NODE": "follower"}
    swarm.join(2, "manager")
    swarm.until_ready(1, managers=2, nodes=2)

    def is_loaded() -> bool:
        return "swarmpy.kubernetes.backend" in (tmp_path / "follower-swarmpy.daemon").read_text()

    assert not is_loaded()
    swarm.swarmpy(1, "kubectl", "create", "configmap", "settings", "--from-literal=a=b")
    until(is_loaded, 60, "the follower loads the backend")
