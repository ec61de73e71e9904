"""Request/response exchanges over TLS 1.3 streams, with size-limited frames.

    client                                                  server
    request ──────────────────────────────────────────────> state machine
    state machine <── response, response, ..., an empty frame as the end marker
    its output is the next request ───────────────────────> state machine
    ...

Responses are generated lazily as they are sent. Only the client counts outstanding requests, and it
closes the stream when there are none, so neither side waits for more data in vain. The client has
at most `MAX_OUTSTANDING_REQUESTS` of them and never blocks on a write, so one side is always
reading.
"""

import asyncio
import itertools
import ssl
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from enum import Enum, auto
from typing import Any, Final

from swarmpy.core.cluster.protocol_versions import GOSSIP, SUPPORTED, alpn_names
from swarmpy.errors import InvalidInput, PermissionDenied, Unavailable
from swarmpy.gossip.udp import sockaddr
from swarmpy.pb.gossip_pb2 import GossipFrame
from swarmpy.rpc.dial import DIAL_TIMEOUT_S, close_connection, open_tls
from swarmpy.rpc.frames import put_frame, read_frame
from swarmpy.rpc.stream_pair import streams_of
from swarmpy.security.tls_context import TlsCredentials, client_context, server_context

[PROTOCOL] = alpn_names(GOSSIP, SUPPORTED)  # a second version needs negotiation here
FRAME_MAX_BYTES: Final = 512 * 1024
"""Enough for 200 entries with dozens of ports each."""
FRAME_TIMEOUT_S: Final = 5.0
"""Timeout for receiving or sending one frame."""
STREAM_S: Final = 30.0
"""Timeout for a whole exchange: enough for 500,000 endpoints on a slow link."""
MAX_OUTSTANDING_REQUESTS: Final = 8
MAX_QUEUED_REQUESTS: Final = 1024
"""Limit on queued follow-up requests. The client closes the stream if it is exceeded."""

type Receive = Callable[[GossipFrame], Iterator[GossipFrame]]
type StreamPair = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class StreamResult(Enum):
    """The outcome of an exchange."""

    OK = auto()
    FAILED = auto()
    REFUSED = auto()
    """The connection was refused: the host is up, but nothing listens on the port."""


STREAM_ERRORS: Final = (
    OSError,
    asyncio.IncompleteReadError,
    InvalidInput,
    PermissionDenied,
    Unavailable,
)
"""Errors that abort a stream. They are only counted, because gossip retries with other peers."""


class StreamTransport:
    """The client and server side of streams. Without credentials TLS is off, for loopback tests."""

    def __init__(
        self, cluster_id: str, credentials: TlsCredentials | None, receive: Receive
    ) -> None:
        self._cluster_id = cluster_id
        self._receive = receive
        self._server_context: ssl.SSLContext | None = None
        self._client_context: ssl.SSLContext | None = None
        self.on_request: Callable[[str, str], None] = lambda _node_id, _source: None
        self.failures = 0
        """The number of streams that failed."""
        if credentials is not None:
            self.set_credentials(credentials)

    def set_credentials(self, credentials: TlsCredentials) -> None:
        """Use these credentials for all new streams."""
        self._server_context = server_context(credentials, [PROTOCOL])
        self._server_context.verify_mode = ssl.CERT_REQUIRED
        self._client_context = client_context(credentials, PROTOCOL)
        # The client knows only an address, so it accepts any node of this swarm. See `_peer`.
        self._client_context.check_hostname = False

    def server_context(self) -> ssl.SSLContext | None:
        return self._server_context

    # --- server

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one client until it closes the stream."""
        try:
            async with asyncio.timeout(STREAM_S):
                await self._serve_requests(reader, writer)
        except STREAM_ERRORS:
            self.failures += 1

    async def _serve_requests(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        peer = self._peer(writer)
        while (request := await _read(reader)) is not None:
            if peer and request.sender.node_id not in {"", peer}:
                raise PermissionDenied(f"node {peer} sent a frame with another node's id")
            for response in self._receive(request):
                await _send(writer, response)
                await asyncio.sleep(0)  # yield to other tasks before building the next response
            if source := writer.get_extra_info("peername"):
                self.on_request(peer, source[0])
            await _send(writer, GossipFrame())

    # --- client

    async def exchange(self, address: str, request: GossipFrame) -> StreamResult:
        """Run one exchange and return its outcome."""
        try:
            async with asyncio.timeout(STREAM_S), self._connect(address) as (reader, writer):
                await self._run_exchange(request, reader, writer)
        except STREAM_ERRORS as error:
            self.failures += 1
            is_refused = isinstance(error.__cause__ or error, ConnectionRefusedError)
            return StreamResult.REFUSED if is_refused else StreamResult.FAILED
        return StreamResult.OK

    async def request_once(self, address: str, request: GossipFrame) -> GossipFrame | None:
        """Return the first response, or None. It is not passed to the state machine."""
        try:
            async with asyncio.timeout(FRAME_TIMEOUT_S), self._connect(address) as (reader, writer):
                await _send(writer, request)
                return await _read(reader)
        except STREAM_ERRORS:
            return None

    async def _run_exchange(
        self, request: GossipFrame, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        queued: deque[Iterator[GossipFrame]] = deque([iter([request])])
        outstanding = 0
        while queued or outstanding:
            while queued and outstanding < MAX_OUTSTANDING_REQUESTS:
                frame = next(queued[0], None)
                if frame is None:
                    queued.popleft()
                else:
                    _put(writer, frame)
                    outstanding += 1
            if not outstanding:
                return
            response = await _read(reader)
            if response is None:
                raise Unavailable("the stream was closed before the response was complete")
            if response.WhichOneof("body") is None:
                outstanding -= 1
                continue
            follow_ups = self._receive(response)
            first = next(follow_ups, None)  # the generator may do nothing until it is advanced
            if first is not None:
                queued.append(itertools.chain([first], follow_ups))
            if len(queued) > MAX_QUEUED_REQUESTS:
                raise Unavailable("too many queued requests on one stream")
            await asyncio.sleep(0)

    @asynccontextmanager
    async def _connect(self, address: str) -> AsyncIterator[StreamPair]:
        if sockaddr(address) is None:
            raise InvalidInput(f"{address!r} is not an IP address and a port")
        reader, writer = await self._open(address)
        try:
            self._peer(writer)
            yield reader, writer
        finally:
            await close_connection(writer)

    async def _open(self, address: str) -> StreamPair:
        if self._client_context is not None:
            context = self._client_context
            return streams_of(await open_tls(address, context, PROTOCOL, None, safe_mss=True))
        target = sockaddr(address)
        assert target is not None
        async with asyncio.timeout(DIAL_TIMEOUT_S):
            return await asyncio.open_connection(*target)

    def _peer(self, writer: asyncio.StreamWriter) -> str:
        """Return the peer's node id, or "" without TLS.

        Raises:
            PermissionDenied: the peer is not a node of this swarm, or uses another protocol.
        """
        tls: ssl.SSLObject | None = writer.get_extra_info("ssl_object")
        if tls is None:
            assert self._server_context is None, "expected a TLS connection"
            return ""
        certificate: Any = tls.getpeercert() or {}
        subject = {name: value for ((name, value),) in certificate.get("subject", ())}
        is_same_cluster = subject.get("organizationName") == self._cluster_id
        if not is_same_cluster or tls.selected_alpn_protocol() != PROTOCOL:
            raise PermissionDenied("the peer is not a node of this swarm")
        return str(subject.get("commonName", ""))


async def _read(reader: asyncio.StreamReader) -> GossipFrame | None:
    """Return the next frame, or None if the peer has closed the stream."""
    try:
        async with asyncio.timeout(FRAME_TIMEOUT_S):
            return await read_frame(reader, GossipFrame, FRAME_MAX_BYTES)
    except asyncio.IncompleteReadError as error:
        if error.partial:
            raise
        return None


def _put(writer: asyncio.StreamWriter, frame: GossipFrame) -> None:
    if frame.ByteSize() > FRAME_MAX_BYTES:  # possible because frames relay entries from other nodes
        raise InvalidInput(f"a frame is longer than {FRAME_MAX_BYTES} bytes")
    put_frame(writer, frame, FRAME_MAX_BYTES)


async def _send(writer: asyncio.StreamWriter, frame: GossipFrame) -> None:
    _put(writer, frame)
    async with asyncio.timeout(FRAME_TIMEOUT_S):
        await writer.drain()
