"""HTTP requests to the API server, backed by a manager that stores the sample swarm."""

import asyncio
import json
import socket
import urllib.error
import urllib.request
from collections.abc import AsyncIterator, Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest
import uvicorn

from swarmpy.client.client import Client
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.kubernetes.apiserver.server import ApiServer
from tests.cli.kubectl.sample import NOON_MS, sample_swarm

pytestmark = pytest.mark.slow

PODS = "/api/v1/namespaces/default/pods"
TABLE = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io,application/json"}
JSON = {"Content-Type": "application/json"}


class HttpClient:
    def __init__(self, port: int) -> None:
        self._root = f"http://127.0.0.1:{port}"

    async def __call__(
        self,
        path: str,
        *,
        method: str = "GET",
        headers: Mapping[str, str] | None = None,
        body: object = None,
    ) -> tuple[int, Any]:
        """Return the status code and the JSON body, or the list of events for a watch."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(
            self._root + path, data, headers={**JSON, **(headers or {})}, method=method
        )
        return await asyncio.to_thread(self._send, request)

    @staticmethod
    def _send(request: urllib.request.Request) -> tuple[int, Any]:
        try:
            with urllib.request.urlopen(request, timeout=10) as response:
                code, text = response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            with error:
                code, text = error.code, error.read().decode()
        found = [json.loads(line) for line in text.splitlines() if line.startswith("{")]
        return code, found[0] if "watch=" not in request.full_url else found


@pytest.fixture
def address(tmp_path: Path) -> Iterator[str]:
    with sample_swarm() as swarm, swarm.listening(tmp_path / "s.sock") as endpoint:
        yield endpoint.address


@pytest.fixture
async def call(address: str) -> AsyncIterator[HttpClient]:
    async with (
        await Client.connect(address) as client,
        TaskGroup() as group,
    ):
        with socket.create_server(("127.0.0.1", 0)) as listening:
            app = ApiServer(client, lambda: NOON_MS / 1000).app()
            server = uvicorn.Server(uvicorn.Config(app, lifespan="off", ws="wsproto"))
            running = group.create_task(server.serve([listening]))
            yield HttpClient(listening.getsockname()[1])
            server.should_exit = True
            await running


async def test_pods_can_be_listed_and_read(call: HttpClient) -> None:
    code, found = await call(PODS)
    assert (code, found["kind"]) == (200, "PodList")
    assert "db-0" in [item["metadata"]["name"] for item in found["items"]]
    assert {item["metadata"]["namespace"] for item in found["items"]} == {"default"}
    code, pod = await call(f"{PODS}/db-0")
    assert (code, pod["kind"], pod["spec"]["nodeName"]) == (200, "Pod", "beta")


async def test_selectors_filter_a_list(call: HttpClient) -> None:
    _, found = await call(f"{PODS}?labelSelector=color%3Dblue&fieldSelector=status.phase%3DRunning")
    assert found["items"]
    assert all(item["metadata"]["labels"]["color"] == "blue" for item in found["items"])


async def test_kubectl_gets_a_table(call: HttpClient) -> None:
    _, found = await call("/api/v1/nodes", headers=TABLE)
    assert [item["name"] for item in found["columnDefinitions"]][:3] == ["NAME", "STATUS", "ROLES"]
    assert found["rows"][0]["cells"][:3] == ["alpha", "Ready", "control-plane"]
    assert found["rows"][0]["object"]["kind"] == "PartialObjectMetadata"


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("path", "headers", "code", "message"),
    [
        (f"{PODS}/nothing", {}, 404, 'pods "nothing" not found'),
        ("/apis/example.com/v1/things", {}, 404, "could not find the requested resource"),
        (f"{PODS}?labelSelector=a+b", {}, 400, "invalid label selector"),
        (PODS, {"Origin": "http://example.com"}, 403, "cross-origin requests"),
    ],
)
async def test_an_error_is_returned_as_a_status(
    call: HttpClient, path: str, headers: Mapping[str, str], code: int, message: str
) -> None:
    found, status = await call(path, headers=headers)
    assert (found, status["kind"], status["code"]) == (code, "Status", code)
    assert message in status["message"]


async def test_an_unknown_host_header_is_rejected(call: HttpClient) -> None:
    """Otherwise a web page could read the responses through DNS rebinding to 127.0.0.1."""
    with pytest.raises(IndexError):
        await call(PODS, headers={"Host": "example.com"})


async def test_a_watch_resumes_from_a_list(call: HttpClient) -> None:
    _, listed = await call(PODS)
    since = listed["metadata"]["resourceVersion"]
    _, events = await call(f"{PODS}?watch=true&timeoutSeconds=0.2&resourceVersion={since}")
    assert events == []
    _, events = await call(f"{PODS}?watch=true&timeoutSeconds=0.2&resourceVersion=1")
    assert [(item["type"], item["object"]["code"]) for item in events] == [("ERROR", 410)]
    _, events = await call(f"{PODS}?watch=true&timeoutSeconds=0.2&sendInitialEvents=true")
    assert [item["type"] for item in events] == ["ADDED"] * len(listed["items"]) + ["BOOKMARK"]


async def test_the_scale_subresource_can_be_read_and_patched(call: HttpClient) -> None:
    path = "/apis/apps/v1/namespaces/default/deployments/webserver-blue/scale"
    _, scale = await call(path)
    assert (scale["kind"], scale["spec"]["replicas"]) == ("Scale", 3)
    patch = {"Content-Type": "application/merge-patch+json"}
    _, scale = await call(path, method="PATCH", headers=patch, body={"spec": {"replicas": 5}})
    assert scale["spec"]["replicas"] == 5
    _, item = await call(path.removesuffix("/scale"))
    assert item["spec"]["replicas"] == 5


async def test_create_rejects_duplicates_and_invalid_bodies(call: HttpClient) -> None:
    body = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "new"},
        "spec": {
            "selector": {"matchLabels": {"app": "new"}},
            "template": {
                "metadata": {"labels": {"app": "new"}},
                "spec": {"containers": [{"name": "new", "image": "nginx"}]},
            },
        },
    }
    path = "/apis/apps/v1/namespaces/default/deployments"
    code, created = await call(path, method="POST", body=body)
    assert (code, created["metadata"]["name"]) == (201, "new")
    code, status = await call(path, method="POST", body=body)
    assert (code, status["reason"]) == (409, "AlreadyExists")
    body["metadata"] = {"name": "new", "namespace": "other"}
    code, status = await call(path, method="POST", body=body)
    assert (code, status["message"]) == (
        400,
        "namespace is 'other' in the body but 'default' in the URL",
    )
    code, status = await call(PODS, method="POST", body=body)
    assert (code, "kind is 'Deployment' in the body" in status["message"]) == (400, True)
    body["metadata"], body["spec"] = {"name": "wrong"}, {"nonsense": 1}
    code, status = await call(f"{path}?fieldValidation=Strict", method="POST", body=body)
    assert (code, 'unknown field "spec.nonsense"' in status["message"]) == (400, True)
    code, _ = await call(f"{path}/new", method="DELETE")
    assert code == 200
    assert (await call(f"{path}/new"))[0] == 404


@pytest.mark.sample(3)
@pytest.mark.parametrize(
    "body",
    [
        1,
        ["x"],
        {"metadata": 1},
        {"metadata": {"labels": [1]}},
        {"spec": ["x"]},
        {"spec": {"template": 1}},
        {"spec": {"template": {"metadata": 1}}},
        {"spec": {"template": {"spec": {"containers": ["x"]}}}},
        {"spec": {"replicas": "x"}},
    ],
    ids=str,
)
@pytest.mark.parametrize("part", ["", "/scale"])
async def test_a_malformed_body_is_rejected(call: HttpClient, body: object, part: str) -> None:
    path = f"/apis/apps/v1/namespaces/default/deployments/webserver-blue{part}"
    for method, kind in (("PATCH", "strategic-merge-patch+json"), ("PUT", "json")):
        headers = {"Content-Type": f"application/{kind}"}
        code, status = await call(path, method=method, headers=headers, body=body)
        assert code in ({200, 400} if part else {400}), status
