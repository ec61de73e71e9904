"""Clients in pods reach the API with their service account: curl, Traefik and Prometheus."""

import base64
import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from swarmpy import SyncClient
from swarmpy.core.auth.service_accounts import DIRECTORY
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE
from tests.e2e.cluster import until
from tests.e2e.kubernetes.real_clients import RealClient, tool, write_kubeconfig
from tests.e2e.local_swarm import LocalSwarm, docker, local_swarm
from tests.e2e.program_image import build_image

pytestmark = [pytest.mark.engine, pytest.mark.timeout(400)]

MANIFESTS = Path(__file__).parent / "in_cluster"
WAIT_S = 90


@pytest.fixture(scope="module")
def swarm() -> Iterator[LocalSwarm]:
    with local_swarm(workers=1) as swarm:
        yield swarm


@pytest.fixture(scope="module")
def kubectl(swarm: LocalSwarm, tmp_path_factory: pytest.TempPathFactory) -> RealClient:
    directory = tmp_path_factory.mktemp("clients")
    kubectl = RealClient(tool("SWARMPY_TEST_KUBECTL"), write_kubeconfig(swarm, directory))
    build_image("curl", shutil.which("curl"), directory)
    kubectl("apply", "-f", str(MANIFESTS / "shop.yaml"))
    kubectl("wait", "-n", "shop", "--for=condition=Ready", "pod/probe", f"--timeout={WAIT_S}s")
    kubectl("rollout", "status", "-n", "shop", "deployment/web", f"--timeout={WAIT_S}s")
    return kubectl


def in_pod(kubectl: RealClient, script: str) -> str:
    return kubectl.run("exec", "-n", "shop", "probe", "--", "sh", "-c", script).stdout


def api_status(kubectl: RealClient, path: str, host: str = "kubernetes.default.svc") -> str:
    return in_pod(
        kubectl,
        f"curl -s -m 10 -o /dev/null -w '%{{http_code}}' --cacert {DIRECTORY}/ca.crt "
        f'-H "Authorization: Bearer $(cat {DIRECTORY}/token)" https://{host}{path}',
    )


def with_token(kubectl: RealClient, token: str, *args: str) -> subprocess.CompletedProcess[str]:
    """Run kubectl with only this token as its credential."""
    config = kubectl.json("config", "view", "--raw")
    config["users"][0]["user"] = {"token": token}
    path = kubectl.kubeconfig.with_name("token-kubeconfig")
    path.write_text(json.dumps(config))
    return RealClient(kubectl.program, path).run(*args)


def claims_of(token: str) -> Any:
    return json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))


def web_addresses(kubectl: RealClient) -> set[str]:
    pods = kubectl.json("get", "pods", "-n", "shop", "-l", "app=web")["items"]
    return {pod["status"]["podIP"] for pod in pods if "deletionTimestamp" not in pod["metadata"]}


def scale_web(kubectl: RealClient, replicas: int) -> None:
    kubectl("scale", "-n", "shop", "deployment/web", f"--replicas={replicas}")
    kubectl("rollout", "status", "-n", "shop", "deployment/web", f"--timeout={WAIT_S}s")


def test_a_pod_has_exactly_the_rights_of_its_account(
    swarm: LocalSwarm, kubectl: RealClient
) -> None:
    pods = "/api/v1/namespaces/shop/pods"
    until(lambda: api_status(kubectl, pods) == "200", WAIT_S, "the API is reachable")
    for host in ("$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT", "kubernetes.default"):
        assert api_status(kubectl, pods, host) == "200"
    assert api_status(kubectl, "/api/v1/namespaces/shop/secrets") == "403"
    assert api_status(kubectl, "/api/v1/pods") == "403"
    assert in_pod(kubectl, f"cat {DIRECTORY}/namespace") == "shop"
    denied = swarm.must("audit", "--user", "shop:probe", "--format", "json")
    assert "secret/shop_*" in denied
    assert "task/shop_probe" in denied


def test_a_token_is_on_no_disk_and_ends_with_its_pod(
    swarm: LocalSwarm, kubectl: RealClient
) -> None:
    account = '{"spec": {"serviceAccountName": "probe", "terminationGracePeriodSeconds": 1}}'
    kubectl("run", "-n", "shop", "brief", "--image=swarmpy/hello:1", f"--overrides={account}")
    kubectl("wait", "-n", "shop", "--for=condition=Ready", "pod/brief", f"--timeout={WAIT_S}s")
    token = kubectl("exec", "-n", "shop", "brief", "--", "cat", f"{DIRECTORY}/token")
    assert with_token(kubectl, token, "get", "pods", "-n", "shop").returncode == 0
    kubectl("delete", "pod", "-n", "shop", "brief")

    def is_refused() -> bool:
        return "has ended" in with_token(kubectl, token, "get", "--raw", "/api").stderr

    until(is_refused, WAIT_S, "the token is refused")
    signature = token.rpartition(".")[2].encode()
    files = [path for path in swarm.root.rglob("*") if path.is_file()]
    assert any(path.parent.name == "audit" for path in files)
    assert [path for path in files if path.exists() and signature in path.read_bytes()] == []


def test_a_token_is_renewed_in_a_running_container(swarm: LocalSwarm, kubectl: RealClient) -> None:
    spec = ServiceSpec(name="renewing")
    spec.replicated.replicas = 1
    spec.task.service_account.name = "default"
    spec.task.service_account.tokens.add(lifetime_s=10)
    container = spec.task.containers.add(name="main", image="swarmpy/hello:1", stop_grace_s=1)
    container.service_account_files.add(key="token-0", target="/t/a", on_change=FILE_CHANGE_LIVE)
    with SyncClient.connect(swarm.host(1)) as client:
        client.create_service(spec)
    until(lambda: swarm.tasks("renewing"), WAIT_S, "it runs")
    [container_id] = [task["status"]["container_id"] for task in swarm.tasks("renewing")]

    def expiry() -> int:
        return claims_of(docker("exec", container_id, "cat", "/t/a")[0])["exp"]

    first = expiry()
    until(lambda: expiry() > first, WAIT_S, "the token is replaced")
    swarm.must("service", "rm", "renewing")


def test_kubectl_creates_a_token_that_ends_with_its_account(kubectl: RealClient) -> None:
    kubectl("create", "serviceaccount", "ci", "-n", "shop")
    token = kubectl("create", "token", "ci", "-n", "shop", "--duration=20m").strip()
    assert claims_of(token)["exp"] - claims_of(token)["iat"] == 1200
    assert "system:serviceaccount:shop:ci" in with_token(kubectl, token, "auth", "whoami").stdout
    refused = with_token(kubectl, token, "create", "token", "ci", "-n", "shop")
    assert "may not create serviceaccounts/token" in refused.stderr
    foreign = kubectl("create", "token", "ci", "-n", "shop", "--audience=vault").strip()
    assert "another audience" in with_token(kubectl, foreign, "get", "--raw", "/api").stderr
    kubectl("delete", "serviceaccount", "ci", "-n", "shop")
    kubectl("create", "serviceaccount", "ci", "-n", "shop")
    assert "no longer exists" in with_token(kubectl, token, "get", "--raw", "/api").stderr


def test_a_pod_waits_for_its_account(kubectl: RealClient) -> None:
    account = '{"spec": {"serviceAccountName": "later", "terminationGracePeriodSeconds": 1}}'
    kubectl("run", "-n", "shop", "early", "--image=swarmpy/hello:1", f"--overrides={account}")
    status = kubectl.json("get", "pod", "-n", "shop", "early")["status"]
    assert 'serviceaccount "later" not found' in status["message"]
    kubectl("create", "serviceaccount", "later", "-n", "shop")
    kubectl("wait", "-n", "shop", "--for=condition=Ready", "pod/early", f"--timeout={WAIT_S}s")


def test_a_lease_has_one_holder(kubectl: RealClient) -> None:
    token = in_pod(kubectl, f"cat {DIRECTORY}/token")
    path = kubectl.kubeconfig.with_name("lease.json")

    def write(verb: str, holder: str, **metadata: str) -> subprocess.CompletedProcess[str]:
        lease = {
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {"name": "leader", "namespace": "shop", **metadata},
            "spec": {"holderIdentity": holder, "renewTime": "2030-01-01T00:00:00.000001Z"},
        }
        path.write_text(json.dumps(lease))
        return with_token(kubectl, token, verb, "-f", str(path), "-o", "json")

    created = write("create", "a")
    assert created.returncode == 0, created.stderr
    version = json.loads(created.stdout)["metadata"]["resourceVersion"]
    assert "AlreadyExists" in write("create", "b").stderr
    assert write("replace", "b", resourceVersion=version).returncode == 0
    assert "Conflict" in write("replace", "c", resourceVersion=version).stderr
    assert kubectl.json("get", "lease", "-n", "shop", "leader")["spec"]["holderIdentity"] == "b"


def test_traefik_routes_an_ingress_to_the_current_pods(kubectl: RealClient, tmp_path: Path) -> None:
    build_image("traefik", tool("SWARMPY_TEST_TRAEFIK"), tmp_path)
    kubectl("apply", "-f", str(MANIFESTS / "traefik.yaml"))

    def servers() -> set[str]:
        services = in_pod(kubectl, "curl -s -m 5 http://traefik.edge:8080/api/http/services")
        return set(re.findall(r'"url":"http://([\d.]+):80"', services))

    def follows_the_pods() -> None:
        expected = web_addresses(kubectl)
        until(lambda: servers() == expected, WAIT_S, f"Traefik has the servers {expected}")

    follows_the_pods()
    assert "web-" in in_pod(kubectl, "curl -s -H 'Host: shop.example' http://traefik.edge:8000/")
    scale_web(kubectl, 3)
    follows_the_pods()
    assert "ERR" not in kubectl("logs", "-n", "edge", "deployment/traefik")
    kubectl("delete", "-n", "edge", "deployment/traefik", "--wait=false")


def test_prometheus_discovers_pods_endpoints_services_and_nodes(
    kubectl: RealClient, tmp_path: Path
) -> None:
    build_image("prometheus", tool("SWARMPY_TEST_PROMETHEUS"), tmp_path)
    kubectl("apply", "-f", str(MANIFESTS / "prometheus.yaml"))

    def targets(job: str) -> list[Any]:
        text = in_pod(kubectl, "curl -s -m 5 http://prometheus.monitoring:9090/api/v1/targets")
        active = json.loads(text)["data"]["activeTargets"] if text.startswith("{") else []
        return [target for target in active if target["scrapePool"] == job]

    def follows_the_pods() -> None:
        expected = {f"{address}:80" for address in web_addresses(kubectl)}
        for job in ("pod", "endpoints"):
            until(
                lambda job=job: {one["labels"]["instance"] for one in targets(job)} == expected,
                WAIT_S,
                f"the {job} role has the targets {expected}",
            )

    follows_the_pods()
    assert {target["labels"]["instance"] for target in targets("node")} == {"n1", "n2"}
    assert [target["labels"]["instance"] for target in targets("service")] == ["web.shop.svc:8080"]
    discovered = [target["discoveredLabels"] for target in targets("endpoints")]
    assert {labels["__meta_kubernetes_pod_label_app"] for labels in discovered} == {"web"}
    scale_web(kubectl, 1)
    follows_the_pods()
    assert "level=error" not in kubectl("logs", "-n", "monitoring", "deployment/prometheus")
