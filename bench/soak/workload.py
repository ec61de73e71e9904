"""The cycle of the soak. Each step removes what it creates, and uses new names every time."""

import json
import os
import select
import shutil
import socket
import ssl
import struct
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from swarmpy import SyncClient
from swarmpy.dashboard.auth.sessions import LOGINS_PER_S
from tests.e2e.cluster import until
from tests.e2e.command_line import SWARMPY, wipe
from tests.e2e.dashboard.https_client import HttpsClient, code_of
from tests.e2e.kubernetes.real_clients import RealClient, tool, write_kubeconfig
from tests.e2e.local_swarm import ENGINE, LocalSwarm, docker
from tests.e2e.s3_server import S3Server

TIMEOUT_S = 120
IMAGE = "swarmpy/hello:1"
TEMPORARY_NODE, CYCLES_PER_NODE = 4, 10
BASE_STACK = """
services:
  web:
    image: swarmpy/hello:1
    entrypoint: [sh, -c, "hello & while :; do echo tick; date >/data/now; sleep 1; done"]
    stop_grace_period: 0s
    volumes: ["data:/data"]
    deploy: {placement: {constraints: [node.role == worker]}}
    x-swarmpy: {ingress: base.example}
  crash:
    image: swarmpy/hello:1
    entrypoint: [sh, -c, "sleep 10; exit 1"]
volumes:
  data: {x-swarmpy: {backup: {schedule: "@yearly", keep: {last: 1}}}}
"""
STACK = """
services:
  web:
    image: {image}
    stop_grace_period: 0s
    secrets: [key]
    deploy: {{mode: global, update_config: {{parallelism: 0, monitor: 1s}}}}
    x-swarmpy: {{ingress: {name}.example}}
secrets: {{key: {{environment: KEY}}}}
"""
DEPLOYMENT = """
apiVersion: v1
kind: Namespace
metadata: {{name: {name}}}
---
apiVersion: v1
kind: ConfigMap
metadata: {{name: web, namespace: {name}}}
data: {{GREETING: {name}}}
---
apiVersion: v1
kind: Service
metadata: {{name: web, namespace: {name}}}
spec: {{selector: {{app: web}}, ports: [{{port: 80}}]}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web, namespace: {name}}}
spec:
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: swarmpy/hello:1
          envFrom: [{{configMapRef: {{name: web}}}}]
          readinessProbe: {{exec: {{command: ["true"]}}, periodSeconds: 1}}
"""
ENDLESS = ("sh", "-c", "for i in 1 2 3 4 5; do echo $i; sleep 1; done")
"""Still runs when its client is killed. It ends later, because an engine cannot stop an exec."""


class Workload:
    """Sets up what all cycles share. The steps of a cycle can run concurrently."""

    def __init__(self, swarm: LocalSwarm, s3: S3Server, directory: Path) -> None:
        self._swarm, self._directory = swarm, directory
        self._next_logins_s = 0.0
        swarm.environment["DOCKER_CONFIG"] = str(directory / "docker")
        self._kubectl = RealClient(tool("SWARMPY_TEST_KUBECTL"), write_kubeconfig(swarm, directory))
        swarm.must("docker-context", "--remote")
        self._docker = ("docker", "--config", str(directory / "docker"), "--context", "swarmpy")
        swarm.must("dashboard", "enable")
        with SyncClient.connect(swarm.host(1)) as client:
            ca = client.cluster().ca_certificate_pem.decode()
        self._browser = HttpsClient(ssl.create_default_context(cadata=ca), swarm.address(1))
        files = ("--password-file", "-", "--env-file", str(s3.env_file))
        swarm.must("repository", "add", "offsite", s3.location(), *files, stdin="password\n")
        swarm.must("stack", "deploy", "-c", "-", "base", "--detach", stdin=BASE_STACK)
        swarm.must("cronjob", "create", "--name", "tick", "* * * * *", IMAGE, "--", "true")
        until(lambda: swarm.nodes[0].get(80, host="base.example"), TIMEOUT_S, "base is served")

    def steps(self, cycle: int) -> list[Callable[[str], None]]:
        if cycle % CYCLES_PER_NODE == 2:  # alone, because the other steps' tasks could run on it
            return [self.node]
        return [
            self.stack, self.kubernetes, self.docker_api, self.crash_loop_and_cron_job,
            self.backups, self.streams, self.dashboard, self.ingress,
        ]  # fmt: skip

    def node(self, name: str) -> None:
        """Add a worker, kill its daemon, and remove it from the swarm."""
        swarm, state_dir = self._swarm, self._swarm.dir(TEMPORARY_NODE)

        def is_ready() -> bool:
            nodes = swarm.rows("node", "ls")
            return len(nodes) == 4 and all(node["status"]["state"] == "ready" for node in nodes)

        swarm.join(TEMPORARY_NODE, "worker", "--hostname", name)
        try:
            until(is_ready, TIMEOUT_S, "the new node is ready")
        finally:
            swarm.kill(TEMPORARY_NODE)
            wipe(state_dir)
            shutil.rmtree(state_dir, ignore_errors=True)
        swarm.must("node", "rm", "--force", name)

    def stack(self, name: str) -> None:
        """Push an image, deploy it on all nodes, replace the secret, and remove everything."""
        swarm, image, context = self._swarm, f"{name}:1", self._directory / "image"
        context.mkdir(exist_ok=True)
        (context / "Dockerfile").write_text(f"FROM {IMAGE}\nCOPY data /data\n")
        (context / "data").write_bytes(os.urandom(100_000))
        docker("build", "-q", "-t", image, str(context))
        swarm.must("image", "push", "-n", name, image)
        for key in ("first", "second"):
            stack = STACK.format(name=name, image=image)
            argv = ("stack", "deploy", "-c", "-", name)
            swarm.swarmpy(1, *argv, stdin=stack, environment={"KEY": key}, timeout_s=TIMEOUT_S)
        for node in swarm.nodes:
            until(lambda n=node: n.get(80, host=f"{name}.example"), TIMEOUT_S, "the route works")
        swarm.must("service", "logs", f"{name}_web")
        swarm.must("stack", "rm", name)

        def is_removed() -> bool:  # the leader also removes the image with its namespace
            result = swarm.run("image", "rm", "-n", name, image)
            return result.returncode == 0 or "has no image" in result.stderr

        until(is_removed, TIMEOUT_S, "the image is removed")
        docker("rmi", "-f", image)

    def kubernetes(self, name: str) -> None:
        kubectl = self._kubectl
        kubectl("apply", "-f", "-", stdin=DEPLOYMENT.format(name=name))
        kubectl("-n", name, "rollout", "status", "deployment/web")
        kubectl("-n", name, "exec", "deployment/web", "--", "true")
        kubectl("-n", name, "get", "all,events")
        argv = (kubectl.program, "--kubeconfig", str(kubectl.kubeconfig), "-n", name)
        argv += ("--cache-dir", str(self._directory / ".kube/cache"))
        _kill_after_output(*argv, "get", "pods", "--watch")
        _kill_after_output(*argv, "logs", "--follow", "deployment/web")
        _kill_after_output(*argv, "exec", "deployment/web", "--", *ENDLESS)
        kubectl("delete", "namespace", name)

    def docker_api(self, name: str) -> None:
        def run(*argv: str) -> str:
            return subprocess.check_output([*self._docker, *argv], text=True, timeout=TIMEOUT_S)

        run("service", "create", "-d", "--no-resolve-image", "--name", name, IMAGE)
        until(lambda: self._swarm.tasks(name), TIMEOUT_S, "the task runs")
        run("service", "update", "-d", "--label-add", f"{name}=1", name)
        run("service", "ps", name)
        _kill_after_output(*self._docker, "service", "logs", "--follow", name)
        _kill_after_output(*self._docker, "events", "--since", "10m")
        run("service", "rm", name)

    def crash_loop_and_cron_job(self, name: str) -> None:
        swarm, crash, cron = self._swarm, f"{name}-crash", f"{name}-cron"
        flags = ("--detach", "--name", crash, "--restart-delay", "100ms")
        swarm.must("service", "create", *flags, IMAGE, "--", "false")
        swarm.must("cronjob", "create", "--name", cron, "@yearly", IMAGE, "--", "true")
        swarm.must("cronjob", "run", cron)
        until(lambda: len(swarm.rows("service", "ps", crash)) > 2, TIMEOUT_S, "it restarts")
        swarm.run("why", crash)
        swarm.must("service", "rm", crash)
        swarm.must("cronjob", "rm", cron)

    def backups(self, name: str) -> None:
        file = self._directory / f"{name}.backup"
        self._swarm.must("backup", str(file), "--state-dir", str(self._swarm.dir(1)))
        file.unlink()
        self._swarm.must("volume", "backup", "base_data", str(file), "--live")
        file.unlink()
        self._swarm.must("volume", "backup", "base_data")

    def streams(self, _name: str) -> None:
        self._swarm.must("service", "exec", "base_web", "--", "true")
        cli = ("env", f"SWARMPY_HOST={self._swarm.host(1)}", f"DOCKER_HOST={ENGINE}", SWARMPY)
        _kill_after_output(*cli, "service", "logs", "--follow", "--tail", "5", "base_web")
        _kill_after_output(*cli, "service", "exec", "base_web", "--", *ENDLESS)
        _kill_after_output(*cli, "events", "--follow")

    def dashboard(self, _name: str) -> None:
        """Open two sessions. One logs out, and the other loses its connection."""
        if time.monotonic() < self._next_logins_s:  # the manager limits the logins of a user
            return
        self._next_logins_s = time.monotonic() + 2 / LOGINS_PER_S
        for logs_out in (True, False):
            session = self._browser.log_in(code=code_of(self._swarm.must("dashboard", "login")))
            with session.websocket() as live:
                for number, view in enumerate(("services", "stacks", "node_map", "health")):
                    live.send(json.dumps({"id": number, "view": view, "params": {}}))
                    replies = (json.loads(live.recv(TIMEOUT_S)) for _ in range(100))
                    reply = next(one for one in replies if one.get("id") == number)
                    assert "data" in reply, reply
                if not logs_out:
                    live.socket.shutdown(socket.SHUT_RDWR)
            if logs_out:
                assert session.status("/auth/logout", {}) in {200, 204}

    def ingress(self, name: str) -> None:
        """Send requests for known and unknown hosts, and reset connections in mid-request."""
        for node in self._swarm.nodes:
            for number in range(20):
                for host, status in (("base.example", b"200"), (f"{number}.{name}.test", b"404")):
                    request = f"GET /?{name}-{number} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode()
                    with socket.create_connection((node.address, 80), TIMEOUT_S) as client:
                        client.sendall(request)
                        response = client.recv(65536)
                        assert response.split()[1] == status, response
                    with socket.create_connection((node.address, 80), TIMEOUT_S) as client:
                        reset_on_close = struct.pack("ii", 1, 0)
                        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, reset_on_close)
                        client.sendall(request if number % 2 else request[:20])


def _kill_after_output(*argv: str) -> None:
    """Start a streaming client, and kill it when it has printed something."""
    with subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        try:
            assert select.select([process.stdout], [], [], TIMEOUT_S)[0], f"no output from {argv}"
            assert process.stdout.read(1), f"{argv} exited without output"
        finally:
            process.kill()
