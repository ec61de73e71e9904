"""The local socket of a locked node, and handlers that the other roles share.

A locked node reports its readiness and lock state, accepts the unlock key, and rejects all calls to
the control API.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing
from pathlib import Path
from typing import Any, Protocol

import grpc
import structlog

from swarmpy.daemon.diagnostics.conditions import Reason, condition
from swarmpy.daemon.diagnostics.status import NodeStatus
from swarmpy.errors import Locked, PermissionDenied, SwarmPyError, WrongState
from swarmpy.pb import control_pb2
from swarmpy.pb.local_pb2 import (
    LOCK_KIND_NONE,
    LOCK_KIND_UNLOCK_KEY,
    GetLockRequest,
    GetLockResponse,
    GetStatusRequest,
    GetStatusResponse,
    IgnoreRecoveryRequest,
    IgnoreRecoveryResponse,
    LocalLogsRequest,
    LocalLogsResponse,
    LockKind,
    NodeCondition,
    StartHeldTasksRequest,
    StartHeldTasksResponse,
    UnlockRequest,
    UnlockResponse,
)
from swarmpy.pb.local_pb2_grpc import LocalServicer, add_LocalServicer_to_server
from swarmpy.rpc.call_metadata import IMPERSONATE
from swarmpy.rpc.grpc_transport import serve_local
from swarmpy.rpc.peer import peer_of


def refuse_control(server: grpc.aio.Server, refusal: Callable[[], SwarmPyError]) -> None:
    """Register a Control service in which every call raises the error that `refusal` returns."""

    async def refuse(_request: bytes, _context: Any) -> bytes:
        raise refusal()

    async def refuse_stream(_requests: Any, _context: Any) -> None:
        raise refusal()

    service = control_pb2.DESCRIPTOR.services_by_name["Control"]
    handlers = {
        method.name: (
            grpc.stream_stream_rpc_method_handler(refuse_stream)
            if method.server_streaming
            else grpc.unary_unary_rpc_method_handler(refuse)
        )
        for method in service.methods
    }
    generic = grpc.method_handlers_generic_handler(service.full_name, handlers)
    server.add_generic_rpc_handlers((generic,))


class Lock(Protocol):
    @property
    def kind(self) -> LockKind.ValueType: ...

    async def unlock(self, key_text: str) -> None:
        """Raises PermissionDenied or InvalidInput if the key is wrong; nothing has changed then."""


class NotLocked:
    """Implements `Lock` for an unlocked node."""

    kind: LockKind.ValueType = LOCK_KIND_NONE

    async def unlock(self, key_text: str) -> None:
        del key_text
        raise WrongState("this node is not locked", remedy="swarmpy node ls shows its status")


class _Service(LocalServicer):
    def __init__(self, lock: Lock, status: NodeStatus) -> None:
        self._lock = lock
        self._status = status

    async def GetStatus(  # noqa: N802  gRPC names it
        self, request: GetStatusRequest, context: grpc.aio.ServicerContext[Any, Any]
    ) -> GetStatusResponse:
        del request, context
        return await self._status.get()

    async def GetLock(  # noqa: N802  gRPC names it
        self, request: GetLockRequest, context: grpc.aio.ServicerContext[Any, Any]
    ) -> GetLockResponse:
        del request, context
        return GetLockResponse(kind=self._lock.kind)

    async def LocalLogs(  # noqa: N802  gRPC names it
        self, request: LocalLogsRequest, context: grpc.aio.ServicerContext[Any, Any]
    ) -> AsyncIterator[LocalLogsResponse]:
        _require_administrator(context, "read logs")
        if self._status.has_leader or self._status.agent is None or self._lock.kind:
            raise WrongState("this node serves logs only while it is unlocked and has no leader")
        async with aclosing(self._status.agent.logs(request)) as responses:
            async for response in responses:
                yield response

    async def StartHeldTasks(  # noqa: N802  gRPC names it
        self, request: StartHeldTasksRequest, context: grpc.aio.ServicerContext[Any, Any]
    ) -> StartHeldTasksResponse:
        del request
        _require_administrator(context, "start tasks")
        if (agent := self._status.agent) is None:
            raise WrongState("this node's agent is not running", remedy="see swarmpy status")
        await agent.runtime.check()
        names = sorted(await agent.start_held_tasks())
        return StartHeldTasksResponse(service_names=names, held=self._status.held_tasks())

    async def IgnoreRecovery(  # noqa: N802  gRPC names it
        self, request: IgnoreRecoveryRequest, context: grpc.aio.ServicerContext[Any, Any]
    ) -> IgnoreRecoveryResponse:
        del request
        _require_administrator(context, "override a recovery")
        if self._status.override_recovery is None:
            if self._lock.kind:
                raise Locked.node("node")
            raise WrongState("no recovery has stopped this node", remedy="see swarmpy status")
        self._status.override_recovery()
        return IgnoreRecoveryResponse()

    async def Unlock(  # noqa: N802  gRPC names it
        self, request: UnlockRequest, context: grpc.aio.ServicerContext[Any, Any]
    ) -> UnlockResponse:
        if not peer_of(context).local:
            raise PermissionDenied("a node can be unlocked only from its own host")
        await self._lock.unlock(request.key)
        return UnlockResponse()


def _require_administrator(context: grpc.aio.ServicerContext[Any, Any], action: str) -> None:
    """Without a leader there are no permissions to check, so only the socket's owner may."""
    if not peer_of(context).local or IMPERSONATE in dict(context.invocation_metadata() or ()):
        raise PermissionDenied(f"without a leader, only a node's administrator can {action}")


def serve_lock(server: grpc.aio.Server, lock: Lock, status: NodeStatus) -> None:
    """Register the Local service. Use this only for the server on the Unix socket."""
    add_LocalServicer_to_server(_Service(lock, status), server)


log = structlog.get_logger()


STOP_GRACE_S = 0.5


class LockedRole[T]:
    """Serves only the local socket: a locked manager neither votes nor serves the API."""

    def __init__(
        self,
        socket_path: Path,
        kind: LockKind.ValueType,
        open_with: Callable[[str], T],
        status: NodeStatus,
    ) -> None:
        """`open_with` is called in a thread with the entered key. Its errors go to the client."""
        self.kind = kind
        self._socket_path = socket_path
        self._open_with = open_with
        self._status = status
        self._is_open = False
        self._opened: asyncio.Queue[T] = asyncio.Queue()

    async def run(self) -> T:
        """Serve until the right key is entered, and return the result of `open_with`."""
        log.warning("locked", waits_for=LockKind.Name(self.kind))
        with self._status.including(self._conditions):
            server = await serve_local(self._socket_path, self._register)
            try:
                return await self._opened.get()
            finally:
                await server.stop(STOP_GRACE_S)

    async def unlock(self, key_text: str) -> None:
        """Implements `Lock`."""
        try:
            opened = await asyncio.to_thread(self._open_with, key_text)
        except SwarmPyError as error:
            log.warning("unlock_refused", error=error.message)
            raise
        log.info("unlocked")
        self._is_open = True
        self._opened.put_nowait(opened)

    def _register(self, server: grpc.aio.Server) -> None:
        refuse_control(server, self._refusal)
        serve_lock(server, self, self._status)

    def _conditions(self) -> list[NodeCondition]:
        if self._is_open:
            return [condition(Reason.STARTING, "the node was unlocked and is starting")]
        locked = self._refusal()
        return [condition(Reason.LOCKED, locked.message, locked.remedy, needs_operator=True)]

    def _refusal(self) -> Locked:
        return Locked.node("manager" if self.kind == LOCK_KIND_UNLOCK_KEY else "node")
