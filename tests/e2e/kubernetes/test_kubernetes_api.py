"""The real kubectl, the Python client and the web UI work against the Kubernetes API."""

import contextlib
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import kubernetes as typed_in_parts
import pytest

from tests.e2e.cluster import until
from tests.e2e.command_line import SWARMPY
from tests.e2e.local_swarm import LocalSwarm, docker, local_swarm
from tests.e2e.paths import TUTORIAL

pytestmark = [pytest.mark.engine, pytest.mark.timeout(300)]

kubernetes: Any = typed_in_parts
KUBECTL = shutil.which("kubectl") or ""


@pytest.fixture(scope="module")
def swarm() -> Iterator[LocalSwarm]:
    with local_swarm(workers=1) as swarm:
        for name in ("busybox", "gcr.io/hello/imageview:green"):
            docker("tag", "swarmpy/hello:1", name)
        yield swarm


@contextlib.contextmanager
def serving(swarm: LocalSwarm, *args: str) -> Iterator[str]:
    """Run a server command and yield the address at the end of its first output line."""
    environment = {**os.environ, "SWARMPY_HOST": swarm.host(1)}
    server = subprocess.Popen([SWARMPY, *args], stdout=subprocess.PIPE, text=True, env=environment)
    assert server.stdout is not None
    try:
        yield server.stdout.readline().split()[-1]
    finally:
        server.send_signal(signal.SIGINT)
        server.communicate(timeout=20)


@pytest.fixture(scope="module")
def api(swarm: LocalSwarm) -> Iterator[str]:
    with serving(swarm, "kubectl", "proxy", "--port=0") as address:
        yield f"http://{address}"


class Kubectl:
    def __init__(self, api: str, cache: Path) -> None:
        self._argv = [KUBECTL, f"--server={api}", f"--cache-dir={cache}"]

    def run(self, *args: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*self._argv, *args], capture_output=True, text=True, timeout=90, check=False
        )

    def __call__(self, *args: str) -> str:
        result = self.run(*args)
        assert result.returncode == 0, (args, result.stdout, result.stderr)
        return result.stdout


@pytest.fixture
def kubectl(api: str, tmp_path: Path) -> Kubectl:
    if not KUBECTL:
        pytest.skip("no kubectl here: apt-get install kubernetes-client")
    return Kubectl(api, tmp_path / "cache")


def test_real_kubectl_runs_the_tutorial(kubectl: Kubectl, tmp_path: Path) -> None:
    for name in ("configmap", "secrets", "cronjob", "deployment-green", "service"):
        path = tmp_path / f"{name}.yaml"
        text = (TUTORIAL / f"tutorial-{name}.yaml").read_text()
        text = text.replace("<PROJECT_ID>", "hello")
        if " //" in text:  # kubectl sends these comments as part of a string, which is invalid
            path.write_text(text)
            refused = kubectl.run("create", "-f", str(path))
            assert (refused.returncode, "//" in refused.stderr) == (1, True), refused.stderr
        path.write_text(text.replace(" //", " #"))
        assert "created" in kubectl("create", "-f", str(path))
    again = kubectl.run("create", "-f", str(tmp_path / "configmap.yaml"))
    assert (again.returncode, "(AlreadyExists)" in again.stderr) == (1, True)
    output = kubectl("rollout", "status", "deployment/webserver-green", "--timeout=60s")
    assert "successfully rolled out" in output
    assert kubectl("get", "nodes", "--no-headers").count(" Ready ") == 2
    pods = kubectl("get", "pods", "-l", "color=green", "-o", "name").split()
    assert len(pods) == 3
    kubectl("delete", pods[0])
    until(
        lambda: kubectl("get", "deploy", "webserver-green", "--no-headers").split()[1] == "3/3",
        60,
        "the pod is replaced",
    )
    assert "showdate" in kubectl("get", "cronjob")
    assert "webserver" in kubectl("describe", "service", "webserver")
    for name in ("service", "cronjob", "deployment-green"):
        assert "deleted" in kubectl("delete", "-f", str(tmp_path / f"{name}.yaml"))


def test_real_kubectl_updates_a_deployment(kubectl: Kubectl) -> None:
    kubectl("create", "deployment", "web", "--image=swarmpy/hello:1")
    kubectl("scale", "deployment/web", "--replicas=2")
    kubectl("set", "image", "deployment/web", "hello=swarmpy/hello:2")
    kubectl("rollout", "status", "deployment/web", "--timeout=60s")

    def images() -> list[str]:
        image = "jsonpath={.items[*].spec.containers[0].image}"
        return kubectl("get", "pods", "-l", "app=web", "-o", image).split()

    until(lambda: images() == ["swarmpy/hello:2"] * 2, 60, "all pods are new")
    kubectl("rollout", "undo", "deployment/web")
    kubectl("rollout", "status", "deployment/web", "--timeout=60s")
    until(lambda: images() == ["swarmpy/hello:1"] * 2, 60, "all pods are as before")
    kubectl("label", "deployment/web", "tier=front")
    assert "web" in kubectl("get", "deployments", "-l", "tier=front")
    assert kubectl("auth", "can-i", "delete", "pods") == "yes\n"
    kubectl("delete", "deployment", "web")
    built_in = ["service/kubernetes"]
    until(lambda: kubectl("get", "all", "-oname").split() == built_in, 60, "its pods have stopped")


def test_the_python_client_can_watch_exec_and_port_forward(api: str) -> None:
    configuration = kubernetes.client.Configuration(host=api)
    with kubernetes.client.ApiClient(configuration) as client:
        core = kubernetes.client.CoreV1Api(client)
        container = {"name": "a", "image": "swarmpy/hello:1", "ports": [{"containerPort": 80}]}
        pod = {
            "metadata": {"name": "shell", "labels": {"app": "shell"}},
            "spec": {"containers": [container]},
        }
        core.create_namespaced_pod("default", pod)
        phases = []
        watch = kubernetes.watch.Watch()
        for event in watch.stream(
            core.list_namespaced_pod, "default", label_selector="app=shell", timeout_seconds=60
        ):
            phases.append(event["object"].status.phase)
            if phases[-1] == "Running":
                watch.stop()
        output = "serving on port 80"
        until(
            lambda: output in core.read_namespaced_pod_log("shell", "default"), 60, "it has logged"
        )
        command = ["sh", "-c", "read line; echo heard $line; exit 3"]
        exec_stream = kubernetes.stream.stream(
            core.connect_get_namespaced_pod_exec,
            "shell",
            "default",
            command=command,
            stdin=True,
            stdout=True,
            stderr=True,
            _preload_content=False,
        )
        exec_stream.write_stdin("you\n")
        exec_stream.run_forever(timeout=20)
        assert (exec_stream.read_stdout(), exec_stream.returncode) == ("heard you\n", 3)
        exec_stream.sock.shutdown()
        forwarder = kubernetes.stream.portforward(
            core.connect_get_namespaced_pod_portforward, "shell", "default", ports="80"
        )
        forwarded = forwarder.socket(80)
        forwarded.sendall(b"GET / HTTP/1.0\r\n\r\n")
        forwarded.settimeout(10)
        assert b"version 1" in b"".join(iter(lambda: forwarded.recv(4096), b""))
        forwarder.close()
        forwarder.local_ports[80].python.close()  # the library leaves these two open
        forwarder.websocket.shutdown()
        core.delete_namespaced_pod("shell", "default")
        client.rest_client.close()


def test_the_api_authenticates_and_authorizes_clients(swarm: LocalSwarm, tmp_path: Path) -> None:
    if not KUBECTL:
        pytest.skip("no kubectl here: apt-get install kubernetes-client")
    name_args = ("reader", "-n", "shop")
    swarm.must("kubectl", "create", "serviceaccount", *name_args)
    swarm.must("kubectl", "create", "role", *name_args, "--verb=get,list", "--resource=pods")
    binding = ("--role=reader", "--serviceaccount=shop:reader")
    swarm.must("kubectl", "create", "rolebinding", *name_args, *binding)
    swarm.must("kubectl", "run", "page", "--image=swarmpy/hello:1", "-n", "shop")
    config = tmp_path / "config"
    config.write_text(swarm.must("kubectl", "create", "token", *name_args, "--kubeconfig"))

    def run_as_reader(*args: str) -> tuple[int, str]:
        argv = [KUBECTL, f"--kubeconfig={config}", f"--cache-dir={tmp_path}", *args]
        result = subprocess.run(argv, capture_output=True, text=True, timeout=60, check=False)
        return result.returncode, result.stdout + result.stderr

    code, output = run_as_reader("get", "pods")
    assert (code, "page" in output) == (0, True), output
    for args in (("get", "pods", "-A"), ("get", "secrets"), ("delete", "pod", "page")):
        code, output = run_as_reader(*args)
        assert (code, "(Forbidden)" in output, "may not" in output) == (1, True, True), output
    root = f"https://{swarm.address(1)}:6443"
    anonymous = ["curl", "-sk", "-w", "%{http_code}", f"{root}/api/v1/pods"]
    refused = subprocess.run(anonymous, capture_output=True, text=True, check=True).stdout
    assert refused.endswith("401"), refused
    swarm.must("kubectl", "delete", "namespace", "shop")
    assert "no longer exists" in run_as_reader("get", "pods")[1]
