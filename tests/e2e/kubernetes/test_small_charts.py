"""What the Kubernetes tutorial and small charts need, with the real kubectl."""

import json
import subprocess
from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests.e2e.cluster import until
from tests.e2e.kubernetes.real_clients import RealClient, tool, write_kubeconfig
from tests.e2e.local_swarm import local_swarm
from tests.kubernetes.controllers.test_ingress import GATEWAY_API

pytestmark = [pytest.mark.engine, pytest.mark.timeout(300)]

ROOT = "/api/v1/namespaces/default"
SERVER = r"""mkdir -p /tmp/cgi-bin; cd /tmp; echo hi >index.html
printf '#!/bin/sh\nprintf "Content-Type: a/b\\r\\n\\r\\n"; env; head -c ${CONTENT_LENGTH:-0}' \
  >cgi-bin/echo
chmod +x cgi-bin/echo; httpd -p 8080; exec httpd -f"""


@pytest.fixture(scope="module")
def swarm():
    with local_swarm(workers=0) as swarm:
        yield swarm


@pytest.fixture(scope="module")
def kubectl(swarm, tmp_path_factory):
    config = write_kubeconfig(swarm, tmp_path_factory.mktemp("kubectl"))
    kubectl = RealClient(tool("SWARMPY_TEST_KUBECTL"), config)
    flags = "--image=swarmpy/hello:1", "--port=80", "--expose"
    kubectl("run", "web", *flags, "--", "sh", "-c", SERVER)
    kubectl("wait", "pod/web", "--for=condition=Ready", "--timeout=120s")
    return kubectl


def fetch(address, path, method="GET", body=None, **headers):
    with closing(HTTPConnection(address, timeout=30)) as connection:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return response.status, response.headers, response.read().decode()


def test_the_proxy_paths_reach_pods_and_services(kubectl):
    for target in ("pods/web", "pods/web:8080", "services/web:80"):
        assert kubectl("get", "--raw", f"{ROOT}/{target}/proxy") == "hi\n"
    assert "81" in kubectl.run("get", "--raw", f"{ROOT}/pods/web:81/proxy/").stderr
    assert "kubelet" in kubectl.run("get", "--raw", "/api/v1/nodes/n1/proxy/metrics").stderr
    echo = f"{ROOT}/services/web/proxy/cgi-bin/echo"
    seen = kubectl(
        "get", "--raw", echo, "--token=secret", "--as=secret", "--as-group=system:masters"
    )
    assert "kubectl" in seen
    assert "secret" not in seen
    argv = [kubectl.program, f"--kubeconfig={kubectl.kubeconfig}", "proxy", "--port=0"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as proxy:
        try:
            address = proxy.stdout.readline().split()[-1]
            assert fetch(address, echo, "POST", "x" * 50_000)[2].endswith("x" * 50_000)
        finally:
            proxy.terminate()


def test_the_proxy_paths_reach_a_compose_service(swarm, kubectl):
    text = "services: {web: {image: 'swarmpy/hello:1', ports: ['18080:80']}}"
    swarm.must("stack", "deploy", "-c", "-", "shop", stdin=text)
    [pod] = kubectl.json("get", "pods", "-n", "shop")["items"]
    for target in (f"pods/{pod['metadata']['name']}", "services/web:18080"):
        assert kubectl("get", "--raw", f"/api/v1/namespaces/shop/{target}/proxy/")


def test_spdy_is_refused_by_name(kubectl):
    flag = "KUBECTL_REMOTE_COMMAND_WEBSOCKETS=false"
    result = RealClient("env", kubectl.kubeconfig).run(
        flag, kubectl.program, "exec", "web", "--", "true"
    )
    assert "SPDY" in result.stderr


def test_ingress_annotations_take_effect(swarm, kubectl):
    def create(name, path, *annotations):
        flags = (f"--annotation=nginx.ingress.kubernetes.io/{one}" for one in annotations)
        return kubectl.run("create", "ingress", name, f"--rule={name}.test{path}=web:80", *flags)

    assert "503" in create("deny", "/", "server-snippet=deny all;").stderr
    create("tls", "/", "force-ssl-redirect=true")
    create("cors", "/", "enable-cors=true", "cors-allow-origin=https://*.a.test")
    create("rewrite", "/v[12]/(.+)", "rewrite-target=/$1")
    node = swarm.nodes[0]
    until(lambda: node.get(80, "/v2/index.html", "rewrite.test") == "hi\n", 60, "the last route")
    assert fetch(node.address, "/", Host="deny.test")[0] == 503
    assert fetch(node.address, "/", Host="tls.test")[1]["Location"] == "https://tls.test/"
    for method in ("GET", "OPTIONS"):
        code, headers, _ = fetch(
            node.address, "/", method, Host="cors.test", Origin="https://b.a.test"
        )
        assert (code, headers["Access-Control-Allow-Origin"]) == (200, "https://b.a.test")
    assert "server-snippet" in swarm.run("status").stdout


def test_the_built_in_classes_are_listed_and_can_be_replaced(kubectl):
    items = kubectl.json("get", "ingressclass,storageclass")["items"]
    assert [one["metadata"]["name"] for one in items] == ["swarmpy", "local"]
    [default] = items[1]["metadata"]["annotations"]
    own = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "provisioner": "kubernetes.io/no-provisioner",
    }
    for verb in (["create"], ["apply"], ["apply", "--server-side"]):
        kubectl(*verb, "-f", "-", stdin=json.dumps(own | {"metadata": {"name": "local"}}))
        stored = kubectl.json("get", "sc", "local")
        assert stored["provisioner"] == own["provisioner"]
        assert default not in stored["metadata"].get("annotations", {})
        kubectl("delete", "sc", "local", "--timeout=20s")
    metadata = {"name": "other", "annotations": {default: "true"}}
    kubectl("create", "-f", "-", stdin=json.dumps(own | {"metadata": metadata}))
    assert kubectl.json("get", "sc", "local")["metadata"]["annotations"] == {default: "false"}


def test_gateway_api_installs_and_a_route_without_a_controller_gets_a_warning(kubectl):
    for verb in (["apply"], ["apply"], ["delete"], ["apply", "--server-side"]):
        kubectl(*verb, "-f", str(GATEWAY_API))
    assert kubectl.json("get", "-f", str(GATEWAY_API))["items"][-1]["spec"]["policyName"]
    route = "apiVersion: gateway.networking.k8s.io/v1\nkind: HTTPRoute\nmetadata: {name: web}"
    result = kubectl.run("apply", "-f", "-", stdin=route)
    assert (result.returncode, "use an Ingress" in result.stderr) == (0, True)
