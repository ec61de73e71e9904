"""What a node does while a key is missing: it answers that it is locked, and waits for the key.

Serves the node's readiness and lock state on its own socket, and accepts the unlock key.

Answers every call of the control API with one error: this node cannot speak for the swarm.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any, Generic, Protocol, TypeVar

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
    LockKind,
    NodeCondition,
    UnlockRequest,
    UnlockResponse,
)
from swarmpy.pb.local_pb2_grpc import LocalServicer, add_LocalServicer_to_server
from swarmpy.rpc.grpc_transport import serve_local
from swarmpy.rpc.peer import peer_of


def refuse_control(server: grpc.aio.Server, refusal: Callable[[], SwarmPyError]) -> None:
    """Serve Control so that each call raises what `refusal` returns."""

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

    async def unlock(self, typed: str) -> None:
        """Raises PermissionDenied, InvalidInput: it is another key; nothing has changed."""


class NotLocked:
    """Implements `Lock` for a node whose keys are open."""

    kind: LockKind.ValueType = LOCK_KIND_NONE

    async def unlock(self, typed: str) -> None:
        del typed
        raise WrongState("this node is not locked", remedy="swarmpy node ls shows how it is")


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

    async def Unlock(  # noqa: N802  gRPC names it
        self, request: UnlockRequest, context: grpc.aio.ServicerContext[Any, Any]
    ) -> UnlockResponse:
        if not peer_of(context).local:
            raise PermissionDenied("a node is unlocked on its own machine only")
        await self._lock.unlock(request.key)
        return UnlockResponse()


def serve_lock(server: grpc.aio.Server, lock: Lock, status: NodeStatus) -> None:
    """Serve service Local; for the server on the socket file only."""
    add_LocalServicer_to_server(_Service(lock, status), server)


log = structlog.get_logger()

T = TypeVar("T")

STOP_GRACE_S = 0.5


class LockedPart(Generic[T]):
    """Serves the local socket alone: neither votes nor API come from a locked manager."""

    def __init__(
        self,
        socket_path: Path,
        kind: LockKind.ValueType,
        open_with: Callable[[str], T],
        status: NodeStatus,
    ) -> None:
        """`open_with` gets what was typed, in a thread; what it raises the caller hears."""
        self.kind = kind
        self._socket_path = socket_path
        self._open_with = open_with
        self._status = status
        self._is_open = False
        self._opened: asyncio.Queue[T] = asyncio.Queue()

    async def run(self) -> T:
        """Serve until somebody brings the key, and return what it opened."""
        log.warning("locked", waits_for=LockKind.Name(self.kind))
        with self._status.including(self._conditions):
            server = await serve_local(self._socket_path, self._register)
            try:
                return await self._opened.get()
            finally:
                await server.stop(STOP_GRACE_S)

    async def unlock(self, typed: str) -> None:
        """Implements `Lock`."""
        try:
            opened = await asyncio.to_thread(self._open_with, typed)
        except SwarmPyError as error:
            log.warning("unlock_refused", why=error.message)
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
