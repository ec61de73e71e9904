"""The real kubectl applies, waits for and rolls back stored objects."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.kubernetes.real_clients import RealClient, tool, write_kubeconfig
from tests.e2e.local_swarm import LocalSwarm, local_swarm

pytestmark = [pytest.mark.engine, pytest.mark.timeout(300)]

APP = Path(__file__).with_name("stored_objects.yaml")
TIMEOUT = "--timeout=120s"


@pytest.fixture(scope="module")
def swarm() -> Iterator[LocalSwarm]:
    with local_swarm(workers=0) as swarm:
        yield swarm


@pytest.fixture(scope="module")
def kubectl(swarm: LocalSwarm, tmp_path_factory: pytest.TempPathFactory) -> RealClient:
    config = write_kubeconfig(swarm, tmp_path_factory.mktemp("kubectl"))
    kubectl = RealClient(tool("SWARMPY_TEST_KUBECTL"), config)
    kubectl("apply", "-f", str(APP))
    kubectl("rollout", "status", "deployment/web", "statefulset/db", "daemonset/agent", TIMEOUT)
    kubectl("wait", "--for=condition=Complete", "job/once", TIMEOUT)
    return kubectl


def pod_uids(kubectl: RealClient) -> set[str]:
    return {pod["metadata"]["uid"] for pod in kubectl.json("get", "pods")["items"]}


def test_applying_again_changes_nothing(swarm: LocalSwarm, kubectl: RealClient) -> None:
    before = pod_uids(kubectl)
    lines = kubectl("apply", "-f", str(APP)).splitlines()
    lines += swarm.must("apply", "-f", str(APP)).splitlines()
    assert [line for line in lines if not line.endswith(" unchanged")] == []
    assert kubectl("diff", "-f", str(APP)) == ""
    kubectl("apply", "-f", "-", stdin=kubectl("get", "-f", str(APP), "-o", "yaml"))
    kubectl("apply", "--server-side", "-f", str(APP))
    items = kubectl.json("get", "-f", str(APP))["items"]
    assert {obj["metadata"]["generation"] for obj in items} == {1}
    assert pod_uids(kubectl) == before


def test_logs_of_a_job_come_from_its_own_pod(swarm: LocalSwarm, kubectl: RealClient) -> None:
    assert kubectl("logs", "job/once") == swarm.must("kubectl", "logs", "job/once") == "done\n"


@pytest.mark.parametrize("workload", ["deployment/web", "statefulset/db"])
def test_undo_restores_the_template_as_written(kubectl: RealClient, workload: str) -> None:
    first = kubectl.json("get", workload)["spec"]["template"]
    kubectl("set", "image", workload, "main=swarmpy/hello:2")
    kubectl("rollout", "status", workload, TIMEOUT)
    assert "hello:2" in kubectl("rollout", "history", workload, "--revision=2")
    kubectl("rollout", "undo", workload)
    kubectl("rollout", "status", workload, TIMEOUT)
    assert kubectl.json("get", workload)["spec"]["template"] == first


def test_imperative_commands_work(kubectl: RealClient) -> None:
    kubectl("autoscale", "deployment/web", "--max=2")
    assert "Deployment/web" in kubectl("get", "hpa", "web")
    kubectl("patch", "secret", "login", "-p", '{"stringData": {"user": "b"}}')
    assert kubectl.json("get", "secret", "login")["data"]["user"] == "Yg=="
    assert "containers" in kubectl("explain", "deployment.spec.template.spec")
    assert "NewReplicaSet:   web-" in kubectl("describe", "deployment", "web")
    assert kubectl.json("get", "service", "web")["spec"]["clusterIP"]


def test_custom_resources_are_served(swarm: LocalSwarm, kubectl: RealClient) -> None:
    kubectl("wait", "--for=condition=Established", "crd/widgets.shop.example")
    widget = {"apiVersion": "shop.example/v1", "kind": "Widget", "metadata": {"name": "a"}}
    kubectl("apply", "-f", "-", stdin=json.dumps(widget | {"spec": {"size": 7}}))
    for table in (kubectl("get", "widgets"), swarm.must("kubectl", "get", "widgets")):
        assert table.split() == ["NAME", "SIZE", "a", "7"]
    refused = kubectl.run("apply", "-f", "-", stdin=json.dumps(widget | {"spec": {"size": "x"}}))
    assert "must be of type integer" in refused.stderr


def test_drain_can_leave_daemon_set_pods(swarm: LocalSwarm, kubectl: RealClient) -> None:
    [node] = kubectl.json("get", "nodes")["items"]
    name = node["metadata"]["name"]
    try:
        swarm.must("kubectl", "drain", name, "--ignore-daemonsets", "--force")
        running = kubectl.json("get", "pods", "--field-selector=status.phase=Running")["items"]
    finally:
        kubectl("uncordon", name)
    assert [pod["metadata"]["labels"]["app"] for pod in running] == ["agent"]


def test_exec_in_a_job_runs_in_its_own_pod(swarm: LocalSwarm, kubectl: RealClient) -> None:
    kubectl("create", "job", "busy", "--image=swarmpy/hello:1")
    until(lambda: "Running" in kubectl("get", "pods", "-l", "job-name=busy"), 60, "its pod runs")
    pod = kubectl.json("get", "pods", "-l", "job-name=busy")["items"][0]["metadata"]["name"]
    command = ("exec", "job/busy", "--", "hostname")
    assert kubectl(*command) == swarm.must("kubectl", *command) == f"{pod}\n"
