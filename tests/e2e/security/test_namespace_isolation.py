"""An account with the edit role, against real nodes, through kubectl and the CLI."""

import json
import subprocess

import pytest

from tests.e2e.cluster import until
from tests.e2e.dockerapi.docker_cli import IMAGE
from tests.e2e.dockerapi.test_engine_routes import context_cli
from tests.e2e.kubernetes.test_kubernetes_api import KUBECTL
from tests.e2e.local_swarm import ENGINE, local_swarm
from tests.e2e.local_swarm import docker as engine
from tests.manager.tenants import SETUP

pytestmark = [pytest.mark.engine, pytest.mark.timeout(400)]

ENFORCE, WARN = "pod-security.kubernetes.io/enforce", "pod-security.kubernetes.io/warn"
CONFINED = {
    "runAsNonRoot": True,
    "runAsGroup": 3000,
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "seccompProfile": {"type": "RuntimeDefault"},
}


@pytest.fixture(scope="module")
def swarm():
    with local_swarm(workers=0) as started_swarm:
        started_swarm.must(
            "kubectl", "apply", "-f", "-", stdin=SETUP.replace("hello", "swarmpy/hello:1")
        )
        yield started_swarm


@pytest.fixture
def ed(swarm, tmp_path):
    """Run kubectl as the account; return its exit code and output."""
    if not KUBECTL:
        pytest.skip("no kubectl here: apt-get install kubernetes-client")
    config = tmp_path / "config"
    config.write_text(swarm.must("kubectl", "create", "token", "ed", "-n", "a", "--kubeconfig"))

    def run(*args, stdin=""):
        argv = [KUBECTL, f"--kubeconfig={config}", f"--cache-dir={tmp_path}", *args]
        result = subprocess.run(
            argv, input=stdin, capture_output=True, text=True, timeout=90, check=False
        )
        return result.returncode, result.stdout + result.stderr

    return run


def pod(name, context, image="swarmpy/hello:1"):
    command = ["sh", "-c", "trap exit TERM; id; sleep 600 & wait"]
    container = {"name": "c", "image": image, "command": command, "securityContext": context}
    metadata = {"name": name, "namespace": "a"}
    spec = {"containers": [container]}
    return json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})


def test_a_host_is_refused_until_it_is_shared(swarm, ed):
    ingress = SETUP[SETUP.index("kind: Ingress") :].replace("namespace: b", "namespace: a")
    code, output = ed("create", "-f", "-", stdin=ingress)
    assert (code, "(Forbidden)" in output, "--share-host" in output) == (1, True, True), output
    assert '["b.test"]' in swarm.must("cluster", "update", "--share-host", "b.test")
    assert ed("create", "-f", "-", stdin=ingress)[0] == 0
    assert "[]" in swarm.must("cluster", "update", "--unshare-host", "b.test")
    assert swarm.run("cluster", "update", "--unshare-host", "b.test").returncode == 2
    assert ed("create", "-f", "-", stdin=ingress.replace("{name: web, n", "{name: w2, n"))[0] == 1


LIMITS = """
{apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {limits.memory: 100Mi}}}
---
apiVersion: v1
kind: LimitRange
metadata: {name: r}
spec: {limits: [{type: Container, default: {memory: 64Mi}}]}
"""


def test_ports_limits_and_the_stack_label_bind_the_docker_api(swarm, tmp_path):
    swarm.must("kubectl", "apply", "-n", "a", "-f", "-", stdin=LIMITS)
    docker, label = context_cli(swarm, tmp_path, "--account", "a:ed"), "com.docker.stack.namespace"
    create = ("service", "create", "-d", "--no-resolve-image", "--name=a_x", f"--label={label}=a")
    for port in (22, 2374, 2377, 2378, 6443, 7947, 7950):
        assert f"port {port}/tcp is reserved" in docker.run(*create, f"-p={port}:80", IMAGE).stderr
    docker(*create, IMAGE)
    until(lambda: swarm.tasks("a_x"), 60, "it runs")
    container = swarm.tasks("a_x")[0]["status"]["container_id"]
    assert engine("inspect", "--format", "{{.HostConfig.Memory}}", container) == [str(64 << 20)]
    assert "exceeded quota" in docker.run("service", "scale", "-d", "a_x=2").stderr
    relabel = ("service", "update", "-d", "--label-add", f"{label}=b", "a_x")
    assert "names another stack" in docker.run(*relabel).stderr
    docker("service", "rm", "a_x")
    swarm.must("kubectl", "delete", "-n", "a", "-f", "-", stdin=LIMITS)


def test_pod_security_warns_refuses_and_checks_the_user_of_an_image(swarm, ed):
    swarm.must("kubectl", "label", "namespace", "a", f"{WARN}=restricted")
    code, output = ed("create", "-f", "-", stdin=pod("warned", {}))
    assert (code, "Warning: a_warned would violate PodSecurity" in output) == (0, True), output
    result = swarm.run("kubectl", "apply", "--dry-run", "-f", "-", stdin=pod("cli", {}))
    assert "warning: a_cli would violate PodSecurity" in result.stderr

    swarm.must("kubectl", "label", "namespace", "a", f"{ENFORCE}=restricted")
    code, output = ed("create", "-f", "-", stdin=pod("root", {"privileged": True}))
    assert (code, "(Forbidden)" in output, "violates PodSecurity" in output) == (1, True, True)
    assert ed("label", "namespace", "a", f"{ENFORCE}-")[0] == 1

    subprocess.run(
        ["docker", "-H", ENGINE, "build", "-q", "-t", "swarmpy/non-root:1", "-"],
        input=b"FROM swarmpy/hello:1\nUSER 1000\n",
        capture_output=True,
        check=True,
    )
    assert ed("create", "-f", "-", stdin=pod("good", CONFINED, "swarmpy/non-root:1"))[0] == 0
    assert ed("create", "-f", "-", stdin=pod("bad", CONFINED))[0] == 0
    until(lambda: "uid=1000 gid=3000" in ed("logs", "good")[1], 90, "it runs as the image's user")
    until(
        lambda: "must run as non-root" in swarm.must("service", "ps", "a_bad", "--format", "json"),
        90,
        "the root image is refused",
    )


def test_run_as_non_root_and_short_names_need_no_setting(swarm):
    def create(namespace, name, **fields):
        container = {"name": "c", "image": "swarmpy/hello:1", **fields}
        metadata = {"name": name, "namespace": namespace}
        obj = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata}
        obj["spec"] = {"containers": [container], "terminationGracePeriodSeconds": 0}
        assert swarm.run("apply", "-f", "-", stdin=json.dumps(obj)).returncode == 0

    def reaches(namespace):
        fetch = ("timeout", "15", "wget", "-qO-", "http://database/")
        return swarm.run("kubectl", "exec", "-n", namespace, "client", "--", *fetch).returncode == 0

    for namespace in ("production", "staging"):
        swarm.must("kubectl", "create", "namespace", namespace)
        create(namespace, "client")
    create("production", "database")
    create("staging", "root", securityContext={"runAsNonRoot": True})
    swarm.must("kubectl", "wait", "--for=condition=Ready", "pod/client", "-n", "staging")
    until(lambda: reaches("production"), 90, "its own namespace reaches it")
    assert not reaches("staging")
    tasks = ("service", "ps", "staging_root", "--format", "json")
    until(lambda: "must run as non-root" in swarm.must(*tasks), 90, "the root image is refused")
