"""Client for the local daemon's own API: readiness and unlocking."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING

from swarmpy.client.transport.dialing import dial_local, reachable
from swarmpy.errors import TimedOut, Unavailable, WrongState
from swarmpy.pb.local_pb2 import (
    GetLockRequest,
    GetStatusRequest,
    GetStatusResponse,
    IgnoreRecoveryRequest,
    LockKind,
    StartHeldTasksRequest,
    StartHeldTasksResponse,
    UnlockRequest,
)
from swarmpy.pb.local_pb2_grpc import LocalStub
from swarmpy.rpc.grpc_errors import convert_grpc_errors

if TYPE_CHECKING:
    from swarmpy.pb.local_pb2_grpc import LocalAsyncStub


CALL_TIMEOUT_S = 15.0
OPEN_TIMEOUT_S = 30.0
POLL_S = 0.05


class LocalClient:
    """Opens a new connection for each call, because unlocking makes the daemon listen again."""

    def __init__(self, socket_path: Path) -> None:
        self._address = f"unix:{socket_path}"

    def lock(self) -> LockKind.ValueType:
        """Return the kind of key that the node is waiting for. Raises DaemonUnreachable."""
        return asyncio.run(self._lock())

    def status(self, timeout_s: float = CALL_TIMEOUT_S) -> GetStatusResponse:
        """Return whether the node is ready and why not.

        Raises:
            Unavailable, TimedOut: the daemon does not respond.
        """
        request = GetStatusRequest()
        return asyncio.run(self._call(lambda stub: stub.GetStatus(request, timeout=timeout_s)))

    def unlock(self, typed: str) -> None:
        """Unlock the node with a key or passphrase.

        Raises:
            PermissionDenied, InvalidInput: the key is wrong or malformed.
            DaemonUnreachable: the daemon does not respond.
        """
        request = UnlockRequest(key=typed)
        asyncio.run(self._call(lambda stub: stub.Unlock(request, timeout=CALL_TIMEOUT_S)))

    def start_held_tasks(self) -> StartHeldTasksResponse:
        """Do what `swarmpy start --without-leader` does. A new daemon first waits for a leader."""
        request = StartHeldTasksRequest()
        return asyncio.run(
            self._call(lambda stub: stub.StartHeldTasks(request, timeout=OPEN_TIMEOUT_S))
        )

    def ignore_recovery(self) -> None:
        """Do what `swarmpy start --ignore-recovery` does, without waiting for the node."""
        request = IgnoreRecoveryRequest()
        asyncio.run(self._call(lambda stub: stub.IgnoreRecovery(request, timeout=CALL_TIMEOUT_S)))

    def next_lock(self, opened: LockKind.ValueType) -> LockKind.ValueType:
        """Wait until the lock `opened` is released, and return the next lock, if any.

        Raises:
            TimedOut: the daemon does not respond again in time.
        """
        return asyncio.run(self._next_lock(opened))

    async def _lock(self) -> LockKind.ValueType:
        request = GetLockRequest()
        response = await self._call(lambda stub: stub.GetLock(request, timeout=CALL_TIMEOUT_S))
        return response.kind

    async def _next_lock(self, opened: LockKind.ValueType) -> LockKind.ValueType:
        give_up_at = time.monotonic() + OPEN_TIMEOUT_S
        while time.monotonic() < give_up_at:
            try:
                kind = await self._lock()
            except Unavailable, WrongState:
                kind = opened  # the daemon is reopening its socket
            if kind != opened:
                return kind
            await asyncio.sleep(POLL_S)
        raise TimedOut(
            f"the node was unlocked, but does not respond after {OPEN_TIMEOUT_S:.0f} s",
            remedy="check its log; swarmpy doctor shows the location",
        )

    async def _call[T](self, rpc: Callable[[LocalAsyncStub], Awaitable[T]]) -> T:
        channel = dial_local(self._address)
        try:
            await reachable(channel, self._address)
            with convert_grpc_errors():
                return await rpc(LocalStub(channel))
        finally:
            await channel.close(None)
