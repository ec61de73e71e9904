"""Runs the real kubectl against a loopback server that serves the generated documents."""

import json
import os
import random
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from swarmpy.kubernetes.machinery import openapi
from swarmpy.kubernetes.machinery.patch import strategic_merge_patch, three_way_patch
from swarmpy.kubernetes.machinery.protobuf import decode_protobuf
from tests.kubernetes.machinery.resources import builtin_resources
from tests.kubernetes.machinery.test_rules import WIDGET, random_pod

KUBECTL = os.environ.get("SWARMPY_TEST_KUBECTL")
pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not KUBECTL, reason="SWARMPY_TEST_KUBECTL is not set"),
]
RESOURCES = [*builtin_resources(), WIDGET]
GROUPS = ("apps", "batch", "example.com")


def document(path):
    if path.startswith("/openapi/v3"):
        return openapi.openapi_v3(RESOURCES, path[12:]) or openapi.openapi_v3_index(RESOURCES)
    if path in {"/api", "/apis"}:
        groups = [
            {"name": g, "versions": [{"groupVersion": f"{g}/v1", "version": "v1"}]} for g in GROUPS
        ]
        return {"versions": ["v1"], "groups": groups}
    version = path.split("/", 2)[2]
    resources = [
        {"name": one.plural, "kind": one.kind, "namespaced": one.namespaced, "verbs": ["get"]}
        for one in RESOURCES
        if one.api_version == version and one.plural
    ]
    return {"groupVersion": version, "resources": resources}


class Handler(BaseHTTPRequestHandler):
    def reply(self, body, content_type="application/json"):
        self.send_response(200)
        self.send_header("Content-Type", content_type)
        self.end_headers()
        self.wfile.write(body if isinstance(body, bytes) else json.dumps(body).encode())

    def do_GET(self):
        path = self.path.partition("?")[0]
        if path == "/openapi/v2":
            self.reply(openapi.openapi_v2_protobuf(RESOURCES), openapi.OPENAPI_V2_CONTENT_TYPE)
        else:
            self.reply(document(path))

    def do_POST(self):
        self.reply(decode_protobuf(self.rfile.read(int(self.headers["Content-Length"]))))


@pytest.fixture(scope="module")
def kubectl(tmp_path_factory):
    environment = {"HOME": str(tmp_path_factory.mktemp("home"))}
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()

        def run(command, *arguments, stdin=None):
            argv = [
                KUBECTL,
                f"-s=http://127.0.0.1:{server.server_port}",
                *command.split(),
                *arguments,
            ]
            done = subprocess.run(
                argv,
                input=json.dumps(stdin),
                env=environment,
                text=True,
                capture_output=True,
                check=False,
            )
            return done.stdout + done.stderr

        yield run
        server.shutdown()


def test_explain(kubectl):
    assert "containerPort\t<integer> -required-" in kubectl("explain pods.spec.containers.ports")
    assert "size\t<integer> -required-" in kubectl("explain widgets.spec")


def test_client_side_validation(kubectl):
    pod = random_pod(random.Random(0))
    listed = {"apiVersion": "v1", "kind": "List", "items": [pod]}
    assert kubectl("create --dry-run=client -oname -f-", stdin=listed) == "pod/p\n"
    pod["spec"]["typo"] = 1
    assert 'unknown field "typo"' in kubectl("create --dry-run=client -f-", stdin=listed)


@pytest.mark.parametrize(
    "command",
    [
        "deployment a --image=b --port=80 --replicas=0",
        "secret generic a --from-literal=a=b",
        "quota a --hard=cpu=1500m",
        "service nodeport a --tcp=80:http",
        "cronjob a --image=b --schedule=@daily",
    ],
)
def test_protobuf_bodies_decode_to_the_json_form(kubectl, command):
    expected = json.loads(kubectl(f"create {command} -ojson --dry-run=client"))
    assert json.loads(kubectl(f"create {command} -ojson")) == expected


@pytest.mark.parametrize("seed", range(12))
def test_strategic_merge_matches_kubectl(kubectl, seed):
    generator = random.Random(seed)
    last, modified, current = (random_pod(generator) for _ in range(3))
    patch = three_way_patch(last, modified, current)
    expected = json.loads(kubectl("patch --local -ojson -f- -p", json.dumps(patch), stdin=current))
    assert strategic_merge_patch(current, patch) == expected
