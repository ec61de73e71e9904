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

from __future__ import annotations

import asyncio
import itertools
import ssl
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from enum import Enum, auto
from typing import Any, Final, TypeAlias

from swarmpy.core.cluster.protocol_versions import GOSSIP, SUPPORTED, alpn_names
from swarmpy.errors import InvalidInput, PermissionDenied, Unavailable
from swarmpy.gossip.udp import sockaddr
from swarmpy.pb.gossip_pb2 import GossipFrame
from swarmpy.rpc.dial import DIAL_TIMEOUT_S, hang_up, open_tls
from swarmpy.rpc.frames import put_frame, read_frame
from swarmpy.rpc.stream_pair import streams_of
from swarmpy.security.tls_context import Papers, client_context, server_context

[PROTOCOL] = alpn_names(GOSSIP, SUPPORTED)  # a second version needs negotiation here
FRAME_MAX_BYTES: Final = 512 * 1024
"""Enough for 200 entries with dozens of ports each."""
FRAME_S: Final = 5.0
"""Timeout for receiving or sending one frame."""
STREAM_S: Final = 30.0
"""Timeout for a whole exchange: enough for 500,000 endpoints on a slow link."""
QUESTIONS_OPEN: Final = 8
QUESTIONS_WAITING: Final = 1024
"""Limit on queued follow-up requests. The client closes the stream if it is exceeded."""

Receive: TypeAlias = Callable[[GossipFrame], Iterator[GossipFrame]]
Pair: TypeAlias = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Ending(Enum):
    """The outcome of an exchange."""

    WELL = auto()
    BROKEN = auto()
    REFUSED = auto()
    """The connection was refused: the host is up, but nothing listens on the port."""


BROKEN: Final = (OSError, asyncio.IncompleteReadError, InvalidInput, PermissionDenied, Unavailable)
"""Errors that abort a stream. They are only counted, because gossip retries with other peers."""


class Streams:
    """The client and server side of streams. Without credentials TLS is off, for loopback tests."""

    def __init__(self, cluster_id: str, papers: Papers | None, receive: Receive) -> None:
        self._cluster_id = cluster_id
        self._receive = receive
        self._listening: ssl.SSLContext | None = None
        self._dialling: ssl.SSLContext | None = None
        self.broken = 0
        """The number of streams that failed."""
        if papers is not None:
            self.set_papers(papers)

    def set_papers(self, papers: Papers) -> None:
        """Use these credentials for all new streams."""
        self._listening = server_context(papers, [PROTOCOL])
        self._listening.verify_mode = ssl.CERT_REQUIRED
        self._dialling = client_context(papers, PROTOCOL)
        # The client knows only an address, so it accepts any node of this swarm. See `_peer`.
        self._dialling.check_hostname = False

    def server_context(self) -> ssl.SSLContext | None:
        return self._listening

    # --- server

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one client until it closes the stream."""
        try:
            async with asyncio.timeout(STREAM_S):
                await self._answer_all(reader, writer)
        except BROKEN:
            self.broken += 1

    async def _answer_all(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        peer = self._peer(writer)
        while (question := await _read(reader)) is not None:
            if peer and question.sender.node_id not in {"", peer}:
                raise PermissionDenied(f"node {peer} sent a frame with another node's id")
            for answer in self._receive(question):
                await _send(writer, answer)
                await asyncio.sleep(0)  # yield to other tasks before building the next response
            await _send(writer, GossipFrame())

    # --- client

    async def ask(self, address: str, question: GossipFrame) -> Ending:
        """Run one exchange and return its outcome."""
        try:
            async with asyncio.timeout(STREAM_S), self._dialled(address) as (reader, writer):
                await self._ask_all(question, reader, writer)
        except BROKEN as error:
            self.broken += 1
            is_refused = isinstance(error.__cause__ or error, ConnectionRefusedError)
            return Ending.REFUSED if is_refused else Ending.BROKEN
        return Ending.WELL

    async def ask_once(self, address: str, question: GossipFrame) -> GossipFrame | None:
        """Return the first response, or None. It is not passed to the state machine."""
        try:
            async with asyncio.timeout(FRAME_S), self._dialled(address) as (reader, writer):
                await _send(writer, question)
                return await _read(reader)
        except BROKEN:
            return None

    async def _ask_all(
        self, question: GossipFrame, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        waiting: deque[Iterator[GossipFrame]] = deque([iter([question])])
        is_open = 0
        while waiting or is_open:
            while waiting and is_open < QUESTIONS_OPEN:
                frame = next(waiting[0], None)
                if frame is None:
                    waiting.popleft()
                else:
                    _put(writer, frame)
                    is_open += 1
            if not is_open:
                return
            answer = await _read(reader)
            if answer is None:
                raise Unavailable("the stream was closed before the response was complete")
            if answer.WhichOneof("body") is None:
                is_open -= 1
                continue
            made = self._receive(answer)
            first = next(made, None)  # the generator may do nothing until it is advanced
            if first is not None:
                waiting.append(itertools.chain([first], made))
            if len(waiting) > QUESTIONS_WAITING:
                raise Unavailable("too many queued requests on one stream")
            await asyncio.sleep(0)

    @asynccontextmanager
    async def _dialled(self, address: str) -> AsyncIterator[Pair]:
        if sockaddr(address) is None:
            raise InvalidInput(f"{address!r} is not an IP address and a port")
        reader, writer = await self._open(address)
        try:
            self._peer(writer)
            yield reader, writer
        finally:
            await hang_up(writer)

    async def _open(self, address: str) -> Pair:
        if self._dialling is not None:
            return streams_of(await open_tls(address, self._dialling, PROTOCOL, None))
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
            assert self._listening is None, "expected a TLS connection"
            return ""
        certificate: Any = tls.getpeercert() or {}
        subject = {name: value for ((name, value),) in certificate.get("subject", ())}
        is_ours = subject.get("organizationName") == self._cluster_id
        if not is_ours or tls.selected_alpn_protocol() != PROTOCOL:
            raise PermissionDenied("the peer is not a node of this swarm")
        return str(subject.get("commonName", ""))


async def _read(reader: asyncio.StreamReader) -> GossipFrame | None:
    """Return the next frame, or None if the peer has closed the stream."""
    try:
        async with asyncio.timeout(FRAME_S):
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
    async with asyncio.timeout(FRAME_S):
        await writer.drain()
