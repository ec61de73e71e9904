"""Runs one attempt of a probe or hook: exec, HTTP, TCP or gRPC.

core/container/probe.py applies the thresholds to the results.
"""

import asyncio
from contextlib import aclosing
from dataclasses import dataclass

import grpc
from grpc_health.v1 import health_pb2, health_pb2_grpc

from swarmpy.core.container.state import Container
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import Runtime
from swarmpy.pb.types_pb2 import GrpcAction, Hook, PortBinding, Probe
from swarmpy.rpc.address import join_address
from swarmpy.rpc.http_get import http_get

PROBE_RUNS_MAX = 3
OUTPUT_MAX_BYTES = 8192
MESSAGE_MAX_CHARS = 200
"""The maximum number of characters of output in an error message."""


@dataclass(frozen=True, slots=True)
class Target:
    """The container to probe."""

    task_id: str
    container: Container
    ports: tuple[PortBinding, ...]
    """Where the task's ports are bound on `host`."""
    host: str
    """The node's own address."""

    def address_of(self, port: int) -> tuple[str, int]:
        """Return the host and port at which a container port is reachable."""
        if self.container.address:
            return self.container.address, port
        bound = next((binding.host_port for binding in self.ports if binding.target == port), port)
        return self.host, bound


async def attempt(runtime: Runtime, target: Target, action: Probe | Hook, timeout_s: float) -> str:
    """Return "" on success, otherwise an error message.

    It waits while the task is paused. A probe that fails across a pause is run again.
    """
    error, pauses = "", -1
    for _ in range(PROBE_RUNS_MAX if isinstance(action, Probe) else 1):
        try:
            before, pauses = pauses, await runtime.resumed(target.task_id)
        except SwarmPyError as failure:
            return _error_message(failure)
        if pauses == before or not (error := await _timed(runtime, target, action, timeout_s)):
            break
    return error


async def _timed(runtime: Runtime, target: Target, action: Probe | Hook, timeout_s: float) -> str:
    try:
        async with asyncio.timeout(timeout_s):
            return await _attempt(runtime, target, action)
    except TimeoutError:
        return f"no response within {timeout_s:g} s"
    except (SwarmPyError, OSError, ValueError, asyncio.IncompleteReadError) as error:
        return _error_message(error)


async def _attempt(runtime: Runtime, target: Target, action: Probe | Hook) -> str:
    match action.WhichOneof("action"):
        case "exec":
            return await _exec(runtime, target, action)
        case "http_get":
            request = action.http_get
            host, port = (
                (request.host, request.port) if request.host else target.address_of(request.port)
            )
            return await http_get(host, port, request)
        case "tcp_socket":
            assert isinstance(action, Probe), "hooks have no such action"
            return await _tcp(target, action.tcp_socket.port)
        case "grpc":
            assert isinstance(action, Probe), "hooks have no such action"
            return await _grpc(target, action.grpc)
        case None:
            return "this version of swarmpy does not support the action"


async def _exec(runtime: Runtime, target: Target, action: Probe | Hook) -> str:
    hook = action if isinstance(action, Hook) else Hook()
    captured = b""
    running = runtime.exec(
        target.task_id,
        list(action.exec.command),
        None,
        tty=False,
        container=target.container.name,
        user=hook.user,
        privileged=hook.privileged,
        kill_on_close=isinstance(action, Probe),  # a hook may have started the application
    )
    async with aclosing(running) as outputs:
        async for output in outputs:
            captured = (captured + output.stdout + output.stderr)[:OUTPUT_MAX_BYTES]
            if output.exited:
                text = " ".join(captured.decode(errors="replace").split())[:MESSAGE_MAX_CHARS]
                code = output.exit_code
                return "" if code == 0 else f"exit code {code}" + (f": {text}" if text else "")
    return "the command ended without an exit code"


async def _tcp(target: Target, port: int) -> str:
    _, writer = await asyncio.open_connection(*target.address_of(port))
    writer.close()
    return ""


async def _grpc(target: Target, action: GrpcAction) -> str:
    channel = grpc.aio.insecure_channel(
        join_address(*target.address_of(action.port)), options=[("grpc.enable_http_proxy", 0)]
    )
    try:
        response = await health_pb2_grpc.HealthStub(channel).Check(
            health_pb2.HealthCheckRequest(service=action.service)
        )
    except grpc.aio.AioRpcError as error:
        return f"gRPC {error.code().name}: {error.details()}"[:MESSAGE_MAX_CHARS]
    finally:
        await channel.close(None)
    status: int = response.status
    if status == health_pb2.HealthCheckResponse.SERVING:
        return ""
    return f"gRPC health status {health_pb2.HealthCheckResponse.ServingStatus.Name(status)}"


def _error_message(error: BaseException) -> str:
    if isinstance(error, SwarmPyError):
        return error.message
    if isinstance(error, asyncio.IncompleteReadError):
        return "the connection was closed unexpectedly"
    return getattr(error, "strerror", None) or str(error) or type(error).__name__
