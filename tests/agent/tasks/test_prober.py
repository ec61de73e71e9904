"""Single attempts of probes and hooks, over loopback."""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import grpc
import pytest
from grpc_health.v1 import health, health_pb2, health_pb2_grpc

from swarmpy.agent.tasks.prober import Target, attempt
from swarmpy.core.container.state import Container
from swarmpy.interfaces import Dependencies
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.pb.types_pb2 import (
    ExecAction,
    GrpcAction,
    Hook,
    HttpAction,
    PortBinding,
    Probe,
    TcpAction,
)
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.runtime.runtime import FakeRuntime


def target(port: int = 0, *, address: str = "127.0.0.1") -> Target:
    container = Container("t1", "c1", running=True, name="web", address=address)
    return Target("t1", container, (PortBinding(target=80, host_port=port),), "127.0.0.1")


@asynccontextmanager
async def fixed_response_server(answer: bytes) -> AsyncIterator[tuple[int, list[bytes]]]:
    """Send a fixed response to every client, and record the requests."""
    requests: list[bytes] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if answer:
            requests.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(answer)
        await writer.drain()
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    async with server:
        yield server.sockets[0].getsockname()[1], requests


async def run_probe(
    action: Probe | Hook, where: Target | None = None, timeout_s: float = 60
) -> str:
    runtime = FakeRuntime("n1", VirtualClock(asyncio.get_running_loop()))
    spec = TaskSpec(containers=[ContainerSpec(name="web"), ContainerSpec(name="log")])
    await runtime.prepare(Task(id="t1", spec=spec), Dependencies({}, {}, {}))
    await runtime.start("t1", "web")
    return await attempt(runtime, where or target(), action, timeout_s)


@pytest.mark.parametrize(
    ("answer", "message"),
    [
        (b"HTTP/1.1 200 OK\r\n\r\nfine", ""),
        (b"HTTP/1.0 302 Found\r\n\r\n", ""),
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "HTTP status 400"),
        (b"HTTP/1.1 503 Busy\r\n\r\n", "HTTP status 503"),
        (b"220 mail.example.org\r\n\r\n", "the response is not HTTP"),
        (b"x" * 100_000, "the response is not HTTP"),
        (b"HTTP/1.1 2", "the connection was closed unexpectedly"),
    ],
)
async def test_http_passes_with_200_to_399(answer: bytes, message: str) -> None:
    async with fixed_response_server(answer) as (port, requests):
        action = HttpAction(port=port, path="/healthz?x=1", headers={"Host": "shop", "X-A": "b"})
        assert await run_probe(Probe(http_get=action)) == message
    (request,) = requests
    lines = request.decode().split("\r\n")
    assert lines[0] == "GET /healthz?x=1 HTTP/1.1"
    assert {"host: shop", "x-a: b", "connection: close"} <= set(lines)
    assert sum(line.startswith("host:") for line in lines) == 1


async def test_a_hook_can_target_another_host() -> None:
    async with fixed_response_server(b"HTTP/1.1 200 OK\r\n\r\n") as (port, _):
        hook = Hook(http_get=HttpAction(port=port, host="127.0.0.1"))
        assert await run_probe(hook, target(address="192.0.2.1")) == ""


async def test_the_port_binding_is_used_when_a_container_has_no_address() -> None:
    async with fixed_response_server(b"") as (port, _):
        assert await run_probe(Probe(tcp_socket=TcpAction(port=80)), target(port, address="")) == ""


async def test_tcp_passes_when_it_accepts() -> None:
    async with fixed_response_server(b"") as (port, _):
        assert await run_probe(Probe(tcp_socket=TcpAction(port=port))) == ""
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        refused = Probe(tcp_socket=TcpAction(port=held.getsockname()[1]))
        assert "Connect call failed" in await run_probe(refused)


async def test_a_probe_fails_on_timeout() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        probe = Probe(http_get=HttpAction(port=silent.getsockname()[1]))
        message = await run_probe(probe, timeout_s=0.3)
        with silent.accept()[0] as connection:
            connection.setblocking(False)
            while await asyncio.get_running_loop().sock_recv(connection, 4096):
                pass  # until the probe has closed its connection
    assert message == "no response within 0.3 s"


@pytest.fixture
def dead_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("grpc_proxy", "https_proxy", "http_proxy"):
        monkeypatch.setenv(name, "http://127.0.0.1:1")
    for name in ("no_grpc_proxy", "no_proxy"):
        monkeypatch.delenv(name, raising=False)


@pytest.mark.usefixtures("dead_proxy")
async def test_grpc_passes_with_status_serving_and_uses_no_proxy() -> None:
    server = grpc.aio.server()
    servicer = health.aio.HealthServicer()  # type: ignore[attr-defined]
    health_pb2_grpc.add_HealthServicer_to_server(servicer, server)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    serving, not_serving = (
        health_pb2.HealthCheckResponse.SERVING,
        health_pb2.HealthCheckResponse.NOT_SERVING,
    )
    await servicer.set("db", not_serving)
    try:
        assert await run_probe(Probe(grpc=GrpcAction(port=port))) == ""
        assert (
            await run_probe(Probe(grpc=GrpcAction(port=port, service="db")))
            == "gRPC health status NOT_SERVING"
        )
        await servicer.set("db", serving)
        assert await run_probe(Probe(grpc=GrpcAction(port=port, service="db"))) == ""
        unknown = await run_probe(Probe(grpc=GrpcAction(port=port, service="no")))
        assert unknown.startswith("gRPC NOT_FOUND")
    finally:
        await server.stop(0)


async def test_exec_passes_with_exit_code_0() -> None:
    assert await run_probe(Probe(exec=ExecAction(command=["echo", "hi"]))) == ""
    message = await run_probe(Probe(exec=ExecAction(command=["sh", "-c", "exit 7"])))
    assert message == "exit code 7"
    assert "no program" in await run_probe(Probe(exec=ExecAction(command=["nothing"])))


async def test_an_unknown_action_fails_with_a_message() -> None:
    assert "does not support" in await run_probe(Probe())
