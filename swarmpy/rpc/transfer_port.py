"""The transfer port: direct mutual TLS connections between nodes for transfer streams.

It listens only while this node serves a stream that the leader has authorized, renews the lease
of a volume as its standby, or knows of a recovery of the swarm.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, closing, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

import structlog

from swarmpy.errors import PermissionDenied, Unavailable, WrongState
from swarmpy.interfaces.fence import RenewalHandler
from swarmpy.interfaces.transfer import MAX_FRAME_BYTES
from swarmpy.pb.leases_pb2 import LeaseRenewal
from swarmpy.pb.transfer_pb2 import TransferFrame, TransferOffer, TransferRequest
from swarmpy.rpc.cluster_port import HANDSHAKE_TIMEOUT_S, ClusterPort, Handler
from swarmpy.rpc.dial import close_connection
from swarmpy.rpc.frames import put_frame, read_frame, write_frame
from swarmpy.rpc.peer import Peer
from swarmpy.rpc.stream_pair import Streams, streams_of
from swarmpy.rpc.transfer_stream import FramedStream, in_background
from swarmpy.security.node_identity import NodeIdentity

log = structlog.get_logger()

PROTOCOL: Final = "swarmpy-transfer/1"
LEASE_PROTOCOL: Final = "swarmpy-lease/1"
MAX_WIRE_BYTES: Final = MAX_FRAME_BYTES + 16
"""A full data frame with its protobuf header."""
RETRY_S: Final = 2.0


@dataclass(frozen=True, slots=True)
class _Expected:
    caller_id: str
    stream: FramedStream


class TransferPort:
    """Accepts the connections that were announced with `expect`, while `run` is running.

    It also implements `LeasePort`.
    """

    def __init__(
        self, identity: Callable[[], NodeIdentity], listen_address: str, advertised_address: str
    ) -> None:
        """Both addresses are host:port. If they are empty, this node only dials."""
        self._port = ClusterPort(identity)
        self._port.register(PROTOCOL, self._serve)
        self._port.register(LEASE_PROTOCOL, self._serve_renewal)
        self._renew: RenewalHandler | None = None
        self._listen_address = listen_address
        self._advertised_address = advertised_address
        self._expected: dict[str, _Expected] = {}
        self._users = 0
        self._is_bound = False
        self._error = ""
        self._changed = asyncio.Event()
        self.on_error: Callable[[str], object] = lambda _reason: None
        """Called with the reason why the port cannot be bound, and with "" once it can."""

    async def run(self) -> None:
        """Accept connections whenever the port is bound, and close it when it is unused."""
        try:
            while True:
                await self._until_bound()
                async with in_background(self._port.run()):
                    await self._until(lambda: not self._users)
                if not self._users:
                    self._unbind()
        finally:
            self._unbind()

    @contextmanager
    def expect(self, request: TransferRequest, stream: FramedStream) -> Iterator[TransferOffer]:
        """Let the request's caller connect to `stream` once, and yield the offer to send to it."""
        address = self._advertised_address if self._bind() else ""
        self._expected[request.id] = _Expected(request.caller_id, stream)
        self._users += 1
        try:
            yield TransferOffer(address=address, id=request.id)
        finally:
            self._expected.pop(request.id, None)
            self._users -= 1
            self._changed.set()

    @asynccontextmanager
    async def connect(
        self, offer: TransferOffer, node_id: str, stream: FramedStream
    ) -> AsyncIterator[None]:
        """Carry `stream` over a connection to another node during the block.

        Raises:
            Unavailable: the connection failed or reached a different node.
        """
        transport = await self._port.dial(offer.address, PROTOCOL, node_id)
        streams = streams_of(transport, MAX_WIRE_BYTES)
        try:
            put_frame(streams[1], TransferFrame(request=TransferRequest(id=offer.id)))
            async with in_background(_carry(stream, streams)):
                yield
        finally:
            await close_connection(transport)

    @contextmanager
    def renewing(self, handler: RenewalHandler) -> Iterator[None]:
        self._renew = handler
        try:
            with self._listening():
                yield
        finally:
            self._renew = None

    @contextmanager
    def serving(self, protocol: str, handler: Handler) -> Iterator[None]:
        """Add a protocol whose handler authenticates the caller, and listen during the block."""
        self._port.register(protocol, handler, needs_certificate=False)
        with self._listening():
            yield

    @contextmanager
    def _listening(self) -> Iterator[None]:
        self._bind()
        self._users += 1
        try:
            yield
        finally:
            self._users -= 1
            self._changed.set()

    async def renew(self, address: str, node_id: str, request: LeaseRenewal) -> LeaseRenewal:
        if not address:
            raise Unavailable(f"the address of node {node_id} is unknown")
        transport = await self._port.dial(address, LEASE_PROTOCOL, node_id)
        reader, writer = streams_of(transport, MAX_WIRE_BYTES)
        try:
            await write_frame(writer, request)
            return await read_frame(reader, LeaseRenewal)
        except (OSError, asyncio.IncompleteReadError) as error:
            raise Unavailable(f"lost the connection to {address}") from error
        finally:
            writer.close()
            await close_connection(transport)

    async def _serve_renewal(self, transport: asyncio.Transport, peer: Peer | None) -> None:
        reader, writer = streams_of(transport, MAX_WIRE_BYTES)
        with closing(writer):
            async with asyncio.timeout(HANDSHAKE_TIMEOUT_S):
                request = await read_frame(reader, LeaseRenewal)
                if self._renew is None or peer is None:
                    raise PermissionDenied("this node renews no lease")
                await write_frame(writer, self._renew(peer.node_id, request))

    async def _serve(self, transport: asyncio.Transport, peer: Peer | None) -> None:
        streams = streams_of(transport, MAX_WIRE_BYTES)
        with closing(streams[1]):
            async with asyncio.timeout(HANDSHAKE_TIMEOUT_S):
                first = await read_frame(streams[0], TransferFrame)
            await _carry(self._claim(first.request.id, peer), streams)

    def _claim(self, request_id: str, peer: Peer | None) -> FramedStream:
        expected = self._expected.get(request_id)
        if expected is None or peer is None or peer.node_id != expected.caller_id:
            raise PermissionDenied("the leader has not authorized this transfer")
        del self._expected[request_id]
        return expected.stream

    def _bind(self) -> bool:
        if self._listen_address and not self._is_bound:
            try:
                self._port.bind(self._listen_address)
            except WrongState as error:
                if not self._error:
                    log.warning("transfer_port_not_opened", error=error.message)
                self._error = error.message
            else:
                self._is_bound, self._error = True, ""
            self.on_error(self._error)
            self._changed.set()
        return self._is_bound

    async def _until_bound(self) -> None:
        """After a failure, keep trying without a transfer, so that the error is withdrawn."""
        await self._until(lambda: self._is_bound or bool(self._error))
        while not self._is_bound:
            with suppress(TimeoutError):
                async with asyncio.timeout(RETRY_S):
                    await self._until(lambda: self._is_bound)
            self._bind()

    def _unbind(self) -> None:
        self._port.close()
        self._is_bound = False

    async def _until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            self._changed.clear()
            await self._changed.wait()


async def _carry(stream: FramedStream, streams: Streams) -> None:
    reader, writer = streams
    await stream.run(
        partial(read_frame, reader, TransferFrame, MAX_WIRE_BYTES),
        partial(write_frame, writer, max_bytes=MAX_WIRE_BYTES),
    )
