"""Opens and serves a node's transfer streams.

caller ──OpenTransfer──> leader <──AttachTransfer── serving node
   └──────────── transfer port, if it is reachable ────────┘

The calls to the leader stay open beside a direct connection, so that the stream is interrupted
when a node or the leader is lost. Each has its own connection, so that data delays no heartbeat.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from typing import Final

import structlog

from swarmpy.agent.stream import Stream
from swarmpy.errors import SwarmPyError, Unavailable, WrongState
from swarmpy.interfaces import Clock, Transport
from swarmpy.interfaces.transfer import TransferHandler, TransferStream
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.pb.transfer_pb2 import TransferFrame, TransferOffer, TransferRequest
from swarmpy.rpc.transfer_port import TransferPort
from swarmpy.rpc.transfer_stream import FramedStream, closing_after, in_background

log = structlog.get_logger()

MAX_SERVED_STREAMS: Final = 64
RETRY_DIRECT_AFTER_S: Final = 300.0
"""How long streams to a node use the leader after its transfer port was unreachable."""


class NodeTransfers:
    """Implements `Transfers`. Without a `port`, all data passes through the leader."""

    def __init__(self, transport: Transport, clock: Clock, port: TransferPort | None) -> None:
        self._transport = transport
        self._clock = clock
        self._port = port
        self._handlers: dict[str, TransferHandler] = {}
        self._leader_address = ""
        self._served = asyncio.Semaphore(MAX_SERVED_STREAMS)
        self._retry_direct_at: dict[str, float] = {}

    def serve(self, kind: str, handler: TransferHandler) -> None:
        self._handlers[kind] = handler

    @contextmanager
    def using_leader(self, address: str) -> Iterator[None]:
        """Open streams through the manager at `address` during the block."""
        self._leader_address = address
        try:
            yield
        finally:
            self._leader_address = ""

    @asynccontextmanager
    async def open(self, node_id: str, kind: str, subject: str) -> AsyncIterator[TransferStream]:
        request = TransferRequest(node_id=node_id, kind=kind, subject=subject)
        async with AsyncExitStack() as stack:
            relayed = await stack.enter_async_context(self._call_leader(request))
            await stack.enter_async_context(closing_after(relayed))
            offer = TransferOffer.FromString(await relayed.receive() or b"")
            direct = await self._connect(stack, node_id, offer)
            await relayed.send(b"" if direct is None else offer.SerializeToString())
            if direct is not None:
                await stack.enter_async_context(in_background(_interrupt_with(relayed, direct)))
                await stack.enter_async_context(closing_after(direct))
            yield direct or relayed

    async def accept(self, request: TransferRequest) -> None:
        """Serve the stream that the leader has requested."""
        try:
            async with self._call_leader(TransferRequest(id=request.id)) as relayed:
                if request.caller_id:
                    await self._serve_node(relayed, request)
                else:
                    await self._handle(relayed, request)
                await relayed.close()
        except SwarmPyError as error:
            log.info("transfer_not_started", kind=request.kind, reason=error.message)

    async def _serve_node(self, relayed: FramedStream, request: TransferRequest) -> None:
        """Offer the transfer port, and run the handler on the connection that the caller chose."""
        direct = FramedStream(f"node {request.caller_id}")
        async with AsyncExitStack() as stack:
            port = self._port
            offer = stack.enter_context(port.expect(request, direct)) if port else TransferOffer()
            await relayed.send(offer.SerializeToString())
            if await relayed.receive():
                await stack.enter_async_context(in_background(_interrupt_with(relayed, direct)))
                await self._handle(direct, request)
                # The caller may not have read everything yet, and would take this for a failure.
                await relayed.wait_for_peer()
                return
        await self._handle(relayed, request)

    async def _handle(self, stream: FramedStream, request: TransferRequest) -> None:
        """Run the handler, and close the stream with its outcome."""
        error: SwarmPyError | None = None
        handler = self._handlers.get(request.kind)
        if handler is None:
            error = WrongState(
                f"the node does not support {request.kind} transfers",
                remedy="upgrade it (docs/operations/upgrades.md)",
            )
        elif self._served.locked():
            error = Unavailable(
                f"the node is already serving {MAX_SERVED_STREAMS} transfers",
                remedy="try again when some have finished",
            )
        else:
            async with self._served:
                error = await _error_from(handler, stream, request)
        await stream.close(error)

    async def _connect(
        self, stack: AsyncExitStack, node_id: str, offer: TransferOffer
    ) -> FramedStream | None:
        """Return a stream on a direct connection, or None if there can be none."""
        now = self._clock.monotonic()
        self._retry_direct_at = {key: at for key, at in self._retry_direct_at.items() if at > now}
        if self._port is None or not offer.address or node_id in self._retry_direct_at:
            return None
        direct = FramedStream(f"node {node_id}")
        try:
            await stack.enter_async_context(self._port.connect(offer, node_id, direct))
        except Unavailable as error:
            log.warning("transfer_relayed_by_leader", node=node_id, reason=error.message)
            self._retry_direct_at[node_id] = now + RETRY_DIRECT_AFTER_S
            return None
        return direct

    @asynccontextmanager
    async def _call_leader(self, request: TransferRequest) -> AsyncIterator[FramedStream]:
        """Make an AttachTransfer call for a request with an id, or else an OpenTransfer call."""
        if not self._leader_address:
            raise Unavailable("this node is not connected to the leader")
        channel = self._transport.channel(self._leader_address)
        stub = DispatcherStub(channel)
        method = stub.AttachTransfer if request.id else stub.OpenTransfer
        call: Stream[TransferFrame, TransferFrame] = Stream(method())  # type: ignore[call-arg]  # the stubs want an iterator
        try:
            await call.send(TransferFrame(request=request))
            stream = FramedStream("the leader")
            async with in_background(stream.run(call.read, call.send)):
                yield stream
        finally:
            call.cancel()
            await channel.close(None)


async def _error_from(
    handler: TransferHandler, stream: TransferStream, request: TransferRequest
) -> SwarmPyError | None:
    try:
        await handler(stream, request.subject)
    except SwarmPyError as error:
        return error
    except Exception:  # a bug in one transfer must not stop the agent
        log.exception("transfer_crashed", kind=request.kind, subject=request.subject)
        return SwarmPyError("internal error during the transfer", remedy="see the node's log")
    return None


async def _interrupt_with(relayed: FramedStream, direct: FramedStream) -> None:
    """Interrupt the direct stream when the call to the leader ends."""
    direct.interrupt(await relayed.wait_for_peer())
