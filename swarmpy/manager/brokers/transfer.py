"""Opens transfer streams to agents, for the leader itself and on behalf of other nodes."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial

from swarmpy.core.model.events import node_display_name
from swarmpy.errors import NotFound, SwarmPyError, TimedOut, Unavailable
from swarmpy.manager.auth.transfers import require_transfer_allowed
from swarmpy.manager.cancel_scope import CancelScope
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
from swarmpy.manager.server import Send
from swarmpy.pb.dispatcher_pb2 import AssignmentSet, ManagerMessage
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.transfer_pb2 import TransferFrame, TransferRequest
from swarmpy.pb.volume_move_pb2 import SyncProgress
from swarmpy.rpc.peer import Peer
from swarmpy.rpc.transfer_stream import FramedStream, closing_after, in_background


@dataclass(eq=False, slots=True)
class _Pending:
    """A stream that was requested from a node."""

    node_id: str
    stream: FramedStream
    attached: asyncio.Event = field(default_factory=asyncio.Event)
    agent_scope: CancelScope = field(default_factory=CancelScope)


class TransferBroker:
    """Connects requests for streams with the AttachTransfer calls of the serving nodes."""

    def __init__(self, ctx: ManagerContext, sessions: SessionRegistry) -> None:
        self._ctx = ctx
        self._sessions = sessions
        self._pending: dict[str, _Pending] = {}

    @asynccontextmanager
    async def open(
        self, node_id: str, kind: str, subject: str, *, caller_id: str = ""
    ) -> AsyncIterator[FramedStream]:
        """Open a stream to a node, like `Transfers.open`.

        Raises:
            NotFound: there is no such node.
            Unavailable: its agent is not connected.
            TimedOut: its agent did not attach in time.
        """
        node = self._ctx.store.view.nodes.get(node_id)
        if node is None:
            raise NotFound.named("node", node_id)
        name = f"node {node_display_name(node)}"
        request = TransferRequest(
            id=self._ctx.ids.new_id(), kind=kind, subject=subject, caller_id=caller_id
        )
        pending = self._pending[request.id] = _Pending(node_id, FramedStream(name))
        try:
            self._sessions.send_request(node_id, ManagerMessage(transfer=request))
            await self._wait_for_agent(pending, name)
            async with closing_after(pending.stream):
                yield pending.stream
        finally:
            self._pending.pop(request.id, None)
            pending.agent_scope.cancel(_abandoned())

    async def run_step(
        self,
        node_id: str,
        kind: str,
        subject: str,
        request: Volume | AssignmentSet,
        on_progress: Callable[[SyncProgress], Awaitable[None]] | None = None,
    ) -> SyncProgress:
        """Have a node do one step of core/storage/volumes/transfers.py. Raises the node's error."""
        async with self.open(node_id, kind, subject) as stream:
            await stream.send(request.SerializeToString())
            while (frame := await stream.receive()) is not None:
                progress = SyncProgress.FromString(frame)
                if on_progress is not None:
                    await on_progress(progress)
                if progress.complete:
                    return progress
        raise Unavailable("the node ended the transfer without a result")

    async def attach(self, peer: Peer, frames: AsyncIterator[TransferFrame], send: Send) -> None:
        """Carry the serving node's side of a stream."""
        request_id = (await anext(frames, TransferFrame())).request.id
        pending = self._pending.get(request_id)
        if pending is None or pending.node_id != peer.node_id:
            raise _abandoned()
        del self._pending[request_id]
        pending.attached.set()
        async with pending.agent_scope.enter():
            await pending.stream.run(partial(_next_frame, frames), send)

    async def relay(self, peer: Peer, frames: AsyncIterator[TransferFrame], send: Send) -> None:
        """Authorize a node's stream to another node, and pass its frames in both directions."""
        request = (await anext(frames, TransferFrame())).request
        require_transfer_allowed(self._ctx.store.view, peer.node_id, request)
        caller = FramedStream(f"node {peer.node_id}")
        async with (
            self.open(
                request.node_id, request.kind, request.subject, caller_id=peer.node_id
            ) as served,
            in_background(caller.run(partial(_next_frame, frames), send)),
            in_background(_forward(served, caller)),
        ):
            await _forward(caller, served)
            await caller.close()

    async def _wait_for_agent(self, pending: _Pending, name: str) -> None:
        timeout_s = self._ctx.settings.agent_timeout_s
        try:
            async with asyncio.timeout(timeout_s):
                await pending.attached.wait()
        except TimeoutError:
            raise TimedOut(
                f"{name} did not start the transfer within {timeout_s:g} s",
                remedy="see swarmpy node ls, and try again",
            ) from None


def _abandoned() -> Unavailable:
    return Unavailable("the transfer was cancelled")


async def _next_frame(frames: AsyncIterator[TransferFrame]) -> TransferFrame | None:
    return await anext(frames, None)


async def _forward(source: FramedStream, target: FramedStream) -> None:
    """Pass on the source's frames, and then how it closed the stream."""
    try:
        while (data := await source.receive()) is not None:
            with suppress(SwarmPyError):  # the other direction reports why the target is gone
                await target.send(data)
        if not source.is_peer_gone():
            await target.end()
    except SwarmPyError as error:
        await target.close(error)
    else:
        await target.close(await source.wait_for_peer())
