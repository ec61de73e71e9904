"""The server on a real socket, in front of a fake engine that records what reaches it."""

import asyncio
import contextlib
import json
import socket
from dataclasses import dataclass, field
from urllib.parse import quote

import pytest

from swarmpy.dockerapi.context import Attachments, LocalNode
from swarmpy.dockerapi.engine.client import Engine
from swarmpy.dockerapi.request_body import BODY_MAX_BYTES
from swarmpy.dockerapi.server import serve_local
from swarmpy.errors import NotFound
from swarmpy.pb.dispatcher_pb2 import AttachNetworkResponse
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.specs_pb2 import NetworkSpec
from tests.e2e.loopback import state_directory

FRONT = Network(id="n1", spec=NetworkSpec(name="front"), subnet="10.1.0.0/24")


@dataclass
class World:
    """A worker whose engine supports the API versions 1.30 to 1.41."""

    path: str
    responses: dict = field(default_factory=dict)
    """Path without a version -> JSON value, or the raw bytes of a response."""
    requests: list = field(default_factory=list)
    attached: list = field(default_factory=list)
    settled: list = field(default_factory=list)
    is_manager: bool = False

    async def serve_engine(self, reader, writer):
        with contextlib.closing(writer):
            head = (await reader.readuntil(b"\r\n\r\n")).decode()
            target = head.split()[1]
            length = head.partition("content-length: ")[2].partition("\r")[0]
            body = await reader.readexactly(int(length or 0))
            if target in {"/_ping", "/version"}:
                response = {"MinAPIVersion": "1.30"}
            else:
                self.requests.append((target, json.loads(body or "null")))
                response = self.responses.get("/" + target.partition("?")[0].split("/", 2)[2])
            if isinstance(response, bytes):
                writer.write(response)
                if b"raw-stream" in response:
                    writer.write((await reader.read()).upper())
                return
            status, response = (404, {"message": "none"}) if response is None else (200, response)
            text = json.dumps(response)
            fields = f"Api-Version: 1.41\r\nContent-Length: {len(text)}"
            writer.write(f"HTTP/1.1 {status} X\r\n{fields}\r\n\r\n{text}".encode())

    async def exchange(self, request, *, half_close=False):
        reader, writer = await asyncio.open_unix_connection(self.path)
        with contextlib.closing(writer):
            writer.write(request)
            if half_close:
                writer.write_eof()
            return await reader.read()

    async def call(self, method, target, body=b""):
        content = body if isinstance(body, bytes) else json.dumps(body).encode()
        head = f"{method} {target} HTTP/1.0\r\nContent-Length: {len(content)}\r\n\r\n"
        head, _, text = (await self.exchange(head.encode() + content)).partition(b"\r\n\r\n")
        return int(head.split()[1]), json.loads(text or "null")

    async def attach(self, request):
        if request.network != "front":
            raise NotFound("no such network")
        self.attached.append(request)
        return AttachNetworkResponse(network=FRONT, address="10.1.0.253")

    async def settle(self, names):
        self.settled += names


def returning(value):
    return lambda: asyncio.sleep(0, value)


@pytest.fixture
async def world():
    with state_directory() as root, socket.socket(socket.AF_UNIX) as listener:
        world = World(str(root / "docker.sock"))
        listener.bind(world.path)
        listener.listen()
        node = LocalNode(
            id="node1",
            address="10.0.0.1",
            engine=Engine(f"unix://{root}/engine.sock"),
            attachments=Attachments(world.attach, world.settle, returning(None)),
            is_manager=lambda: world.is_manager,
            managers=returning(["10.0.0.2:2378"]),
            networks=returning([FRONT]),
        )
        world.engine = await asyncio.start_unix_server(world.serve_engine, root / "engine.sock")
        server = asyncio.create_task(serve_local(listener, node, root / "absent.sock"))
        yield world
        server.cancel()
        await asyncio.wait([server])
        world.engine.close()


SPELLINGS = [
    "/swarm/leave", "/v1.41/swarm/leave", "//swarm/leave", "/v1.41//swarm//leave/",
    "/%73warm/leave", "/swarm%2Fleave", "/v1%2E41/swarm/leave", "/containers/../swarm/leave",
    "/containers/%2e%2e/swarm/leave", "/v1.41/../v1.41/./swarm/leave", "/v1.41/v1.41/swarm/leave",
    "http://docker/v1.41/swarm/leave", "x:/swarm/leave", "/v1.41.0/swarm/leave", "/v1./swarm/leave",
    "/Swarm/leave", "swarm/leave", "/services/create", "/nodes/a/update", "/secrets/create",
    "/configs/create", "/tasks", "/swarm/unknown",
]  # fmt: skip


@pytest.mark.parametrize("is_manager", [False, True])
async def test_no_spelling_of_a_swarm_route_reaches_the_engine(world, is_manager):
    world.is_manager = is_manager
    for target in SPELLINGS:
        status, body = await world.call("POST", target)
        assert (status >= 400, list(body)) == (True, ["message"]), target
    assert world.requests == []


async def test_a_path_is_decoded_only_once(world):
    await world.call("POST", "/%2573warm/leave")
    await world.call("POST", "/networks/..%252Fswarm%252Fleave/x")
    assert [target for target, _ in world.requests] == [
        "/v1.41/%2573warm/leave",
        "/v1.41/networks/..%252Fswarm%252Fleave/x",
    ]


async def test_names_in_a_body_cannot_lead_to_a_swarm_route(world):
    await world.call("POST", "/containers/create", {"HostConfig": {"NetworkMode": "../swarm"}})
    await world.call("POST", "/networks/front/connect", {"Container": "../services"})
    assert [target for target, _ in world.requests if ".." in target] == []


async def test_a_worker_refuses_with_dockers_message(world):
    for method, target, body in (
        ("GET", "/services", b""),
        ("POST", "/networks/create", {"name": "a", "driver": "overlay"}),
    ):
        status, response = await world.call(method, target, body)
        assert status == 503
        assert response["message"].startswith("This node is not a swarm manager.")


@pytest.mark.parametrize(
    ("prefix", "sent"), [("/v1.24", "1.30"), ("/v1.35", "1.35"), ("/v1.52", "1.41"), ("", "1.41")]
)
async def test_the_engine_gets_the_nearest_version_that_it_supports(world, prefix, sent):
    world.responses["/images/json"] = [{"Id": "a"}]
    assert await world.call("GET", f"{prefix}/images/json?all=1") == (200, [{"Id": "a"}])
    assert world.requests == [(f"/v{sent}/images/json?all=1", None)]


@pytest.mark.parametrize(("version", "problem"), [("1.23", "too old"), ("1.53", "too new")])
async def test_other_versions_are_refused(world, version, problem):
    status, body = await world.call("GET", f"/v{version}/info")
    assert (status, problem in body["message"]) == (400, True)


@pytest.mark.parametrize(
    ("upgrade", "status"),
    [(b"Connection: Upgrade\r\nUpgrade: tcp\r\n", b"101 UPGRADED"), (b"", b"200 OK")],
)
async def test_a_hijacked_connection_gets_early_input_and_its_end(world, upgrade, status):
    head = b"HTTP/1.1 %s\r\nContent-Type: application/vnd.docker.raw-stream\r\n" % status
    world.responses["/exec/a/start"] = head + upgrade + b"\r\n"
    request = b"POST /exec/a/start HTTP/1.1\r\nHost: d\r\nContent-Length: 2\r\n%s\r\n{}" % upgrade
    response = await world.exchange(request + b"input", half_close=True)
    assert response == head + upgrade + b"\r\nINPUT"


async def test_a_request_after_a_refused_upgrade_is_routed_again(world):
    first = b"POST /exec/a/start HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
    second = b"POST /swarm/leave HTTP/1.1\r\nHost: d\r\nConnection: close\r\n\r\n"
    response = await world.exchange(first + second)
    assert response.startswith(b"HTTP/1.1 404")
    assert b"not a swarm manager" in response
    assert world.requests == [("/v1.41/exec/a/start", None)]


async def test_a_response_that_the_engine_breaks_off_stays_incomplete(world):
    cut = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\npart\r\n"
    world.responses["/images/get"] = cut
    response = await world.exchange(b"GET /images/get HTTP/1.1\r\nHost: d\r\n\r\n")
    assert response.endswith(b"4\r\npart\r\n")


@pytest.mark.parametrize("target", ["/containers/create", "/networks/create", "/services/create"])
async def test_invalid_and_oversized_bodies_change_nothing(world, target):
    world.is_manager = True
    for body in (b"{", b"[]", b"\xff", b"[" * 100_000):
        status, response = await world.call("POST", target, body)
        assert (status, list(response)) == (400, ["message"])
    head = f"POST {target} HTTP/1.0\r\nContent-Length: {BODY_MAX_BYTES + 1}\r\n\r\n"
    assert (await world.exchange(head.encode())).startswith(b"HTTP/1.1 413")
    assert world.requests == []


async def test_create_on_a_swarm_network_uses_the_address_of_an_attachment(world):
    world.responses |= {
        "/containers/create": {"Id": "c1"},
        "/networks/local": {"Scope": "local"},
        "/networks/local/connect": {},
    }
    body = {
        "hostconfig": {"networkmode": "front", "Dns": ["192.0.2.1"]},
        "NetworkingConfig": {"EndpointsConfig": {"front": {"Aliases": ["b"]}, "local": None}},
    }
    assert await world.call("POST", "/containers/create?name=a", body) == (201, {"Id": "c1"})
    [attachment] = world.attached
    assert (list(attachment.aliases), world.settled) == (["a", "b"], [attachment.name])
    (_, created), connected = world.requests[-2:]
    assert created["HostConfig"] == {
        "NetworkMode": "swarmpy-n1",
        "Dns": ["10.1.0.254", "192.0.2.1"],
    }
    [(name, endpoint)] = created["NetworkingConfig"]["EndpointsConfig"].items()
    assert (name, endpoint["IPAMConfig"]) == ("swarmpy-n1", {"IPv4Address": "10.1.0.253"})
    assert connected[0] == "/v1.41/networks/local/connect"  # this engine takes one at creation


async def test_inspect_shows_swarm_networks_in_the_shape_of_the_clients_version(world):
    settings = {"IPAddress": "", "Networks": {"swarmpy-n1": {"NetworkID": "abc"}}}
    container = {"HostConfig": {"NetworkMode": "swarmpy-n1"}, "NetworkSettings": settings}
    world.responses["/containers/a/json"] = container
    _, new = await world.call("GET", "/v1.52/containers/a/json")
    assert new["HostConfig"] == {"NetworkMode": "front"}
    assert new["NetworkSettings"] == {"Networks": {"front": {"NetworkID": "n1"}}}
    _, old = await world.call("GET", "/v1.51/containers/a/json")
    assert "IPAddress" in old["NetworkSettings"]


async def test_the_networks_of_a_docker_swarm_on_the_same_engine_are_hidden(world):
    world.responses["/networks"] = [
        {"Name": "bridge", "Scope": "local"},
        {"Name": "ingress", "Scope": "swarm"},
        {"Name": "swarmpy-n1", "Scope": "local", "Labels": {"swarmpy.network": "n1"}},
    ]
    _, listed = await world.call("GET", "/networks")
    assert [(item["Name"], item["Scope"]) for item in listed] == [
        ("bridge", "local"),
        ("front", "swarm"),
    ]


@pytest.mark.parametrize(
    ("target", "status"),
    [
        ("own?scope=local", 200), ("own?scope=global", 404), ("own?scope=swarm", 404),
        ("front?scope=swarm", 200), ("front?scope=local", 404), ("front?verbose=true", 200),
        ("own?verbose=maybe", 400),
    ],
)  # fmt: skip
async def test_inspecting_a_network_honors_its_parameters(world, target, status):
    world.responses["/networks/own"] = {"Name": "own", "Scope": "local"}
    assert (await world.call("GET", f"/networks/{target}"))[0] == status


@pytest.mark.parametrize(
    ("filters", "expected"),
    [
        ({"name": ["^front$"]}, ["front"]), ({"name": ["ron"]}, ["front"]),
        ({"name": ["^ron"]}, []),
        ({"name": ["("]}, []), ({"id": ["1$"]}, ["front"]), ({"scope": ["local"]}, []),
        ({"type": ["builtin"]}, []), ({"type": ["other"]}, 400), ({"dangling": ["maybe"]}, 400),
        ({"dangling": ["0", "1"]}, 400),
    ],
    ids=str,
)  # fmt: skip
async def test_the_filters_of_swarm_networks_work_as_in_docker(world, filters, expected):
    world.responses["/networks"] = []
    status, body = await world.call("GET", f"/networks?filters={quote(json.dumps(filters))}")
    assert ([item["Name"] for item in body] if status == 200 else status) == expected


async def test_the_node_is_described_while_the_engine_is_down(world):
    world.engine.close()
    ping = await world.exchange(b"GET /_ping HTTP/1.0\r\n\r\n", half_close=True)
    assert b"api-version: 1.52\r\n" in ping
    assert b"swarm: active/worker\r\n" in ping
    assert (await world.call("GET", "/version"))[1]["MinAPIVersion"] == "1.24"
    assert (await world.call("GET", "/info"))[1]["Swarm"]["NodeID"] == "node1"
    status, body = await world.call("GET", "/images/json")
    assert (status, "cannot connect to the Docker Engine" in body["message"]) == (503, True)
