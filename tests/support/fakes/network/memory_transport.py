"""gRPC over the in-memory network. Generated stubs and servicers work on it unchanged.

Each call uses its own connection, fails when that connection breaks, and carries the caller's
identity in place of a client certificate.
"""

import asyncio
from collections.abc import Callable
from typing import Any, Self, cast

import grpc

from swarmpy.errors import WrongState
from swarmpy.interfaces import RpcServer
from swarmpy.rpc.error_interceptor import ErrorInterceptor
from swarmpy.rpc.peer import Peer
from tests.support.fakes.network.connection import Socket
from tests.support.fakes.network.memory_network import ConnectFailed, MemoryNetwork
from tests.support.fakes.network.rpc_call import Call, Method
from tests.support.fakes.network.rpc_frames import Begin, pairs
from tests.support.fakes.network.rpc_server import MemoryServer

GRPC_CONNECT_S = 20.0
"""gRPC's timeout for connecting to an unresponsive host."""


class MemoryTransport:
    """Implements `interfaces.Transport` for one host."""

    identity_version = 0
    """Constant, because channels read the current identity on every call."""

    def __init__(self, network: MemoryNetwork, host: str, identity: Callable[[], Peer]) -> None:
        """`identity` is called for every RPC, because a node's role can change."""
        self._network = network
        self._host = host
        self._identity = identity

    def channel(self, address: str) -> grpc.aio.Channel:
        channel = MemoryChannel(self._network, self._host, address, self._identity)
        return cast("grpc.aio.Channel", channel)

    async def serve(self, address: str, register: Callable[[grpc.aio.Server], None]) -> RpcServer:
        server = MemoryServer([ErrorInterceptor()])
        register(cast("grpc.aio.Server", server))
        try:
            close = self._network.listen(address, server.accept)
        except OSError as error:
            raise WrongState(
                f"cannot listen on {address}",
                remedy="choose another address, or stop the program that uses it",
            ) from error
        return _ListeningServer(server, address, close)


class _ListeningServer:
    """Implements `interfaces.RpcServer`."""

    def __init__(self, server: MemoryServer, address: str, close: Callable[[], None]) -> None:
        self._server = server
        self._address = address
        self._close = close

    @property
    def address(self) -> str:
        return self._address

    async def stop(self, grace_s: float) -> None:
        self._close()
        await self._server.stop(grace_s)


class MemoryChannel:
    """A substitute for grpc.aio.Channel in generated stubs."""

    def __init__(
        self, network: MemoryNetwork, host: str, address: str, identity: Callable[[], Peer]
    ) -> None:
        self._network = network
        self._host = host
        self._address = address
        self._identity = identity
        self._calls: dict[Call, None] = {}
        self._closed = False
        self._state = grpc.ChannelConnectivity.IDLE
        self._state_changed = asyncio.Event()
        self._probe: asyncio.Task[None] | None = None

    def unary_unary(self, path: str, *serializers: Any, **options: Any) -> Callable[..., Any]:
        return _MultiCallable(self, (False, False), path, *serializers, **options)

    def unary_stream(self, path: str, *serializers: Any, **options: Any) -> Callable[..., Any]:
        return _MultiCallable(self, (False, True), path, *serializers, **options)

    def stream_unary(self, path: str, *serializers: Any, **options: Any) -> Callable[..., Any]:
        return _MultiCallable(self, (True, False), path, *serializers, **options)

    def stream_stream(self, path: str, *serializers: Any, **options: Any) -> Callable[..., Any]:
        return _MultiCallable(self, (True, True), path, *serializers, **options)

    async def close(self, grace: float | None = None) -> None:
        """Cancel all active calls, after the grace period if one is given."""
        if self._calls and grace:
            await asyncio.sleep(grace)
        self._closed = True
        for call in list(self._calls):
            call.cancel()
        if self._probe is not None:
            self._probe.cancel()
        self._set_state(grpc.ChannelConnectivity.SHUTDOWN)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_error: object) -> None:
        await self.close()

    # --- connectivity state

    def get_state(self, try_to_connect: bool = False) -> grpc.ChannelConnectivity:
        """Return the last known state. After a failure, the next call can reconnect."""
        state = self._state
        if try_to_connect and state is grpc.ChannelConnectivity.IDLE:
            self._set_state(grpc.ChannelConnectivity.CONNECTING)
            self._probe = asyncio.get_running_loop().create_task(self._try_connect())
        elif state is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
            self._state = grpc.ChannelConnectivity.IDLE
        return state

    async def wait_for_state_change(self, last_observed_state: grpc.ChannelConnectivity) -> None:
        while self._state is last_observed_state:
            self._state_changed.clear()
            await self._state_changed.wait()

    async def channel_ready(self) -> None:
        """Wait until the server is reachable, retrying indefinitely."""
        while (state := self.get_state(try_to_connect=True)) is not grpc.ChannelConnectivity.READY:
            if state is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
                await asyncio.sleep(1.0)
            else:
                await self.wait_for_state_change(state)

    async def _try_connect(self) -> None:
        try:
            socket = await self._connect()
        except ConnectFailed:
            self._set_state(grpc.ChannelConnectivity.TRANSIENT_FAILURE)
        else:
            socket.close()
            self._set_state(grpc.ChannelConnectivity.READY)

    async def _connect(self) -> Socket:
        return await self._network.connect(self._host, self._address, GRPC_CONNECT_S)

    def _set_state(self, state: grpc.ChannelConnectivity) -> None:
        self._state = state
        self._state_changed.set()

    # --- calls

    def start_call(self, path: str, method: Method, timeout_s: float | None, metadata: Any) -> Call:
        if self._closed:
            raise grpc.aio.UsageError("Channel is closed.")
        call = Call(
            method, Begin(path, pairs(metadata), self._identity(), timeout_s), self._connect
        )
        self._calls[call] = None
        call.add_done_callback(lambda _: self._calls.pop(call, None))
        return call


class _MultiCallable:
    """One method of a stub. A stub has up to 150 and uses few, so creating one does no work."""

    __slots__ = ("_channel", "_deserialize", "_path", "_serialize", "_streams")

    def __init__(
        self,
        channel: MemoryChannel,
        streams: tuple[bool, bool],
        path: str,
        request_serializer: Callable[[Any], bytes] | None = None,
        response_deserializer: Callable[[bytes], Any] | None = None,
        **_options: Any,
    ) -> None:
        self._channel = channel
        self._streams = streams
        self._path = path
        self._serialize = request_serializer or _passthrough
        self._deserialize = response_deserializer or _passthrough

    def __call__(
        self,
        request: Any = None,
        *,
        timeout: float | None = None,
        metadata: Any = None,
        **_options: Any,
    ) -> Call:
        method = Method(self._serialize, self._deserialize, *self._streams)
        call = self._channel.start_call(self._path, method, timeout, metadata)
        if request is not None:
            call.feed(request)
        return call


def _passthrough(data: bytes) -> bytes:
    return data
