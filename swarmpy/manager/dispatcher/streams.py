"""Handles the streams that agents open for logs, exec and transfers."""

from collections.abc import AsyncIterator, Callable

from swarmpy.manager.auth.permission import require_node
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.server import Send
from swarmpy.pb.dispatcher_pb2 import ExecOutput, LogChunk, PublishLogsResponse
from swarmpy.pb.transfer_pb2 import TransferFrame
from swarmpy.rpc.peer import Peer


class AgentStreams:
    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state

    async def publish_logs(
        self, peer: Peer, chunks: AsyncIterator[LogChunk]
    ) -> PublishLogsResponse:
        require_node(self._ctx.store.view, peer)
        return await self._leader_state().logs.publish(peer, chunks)

    async def attach_exec(self, peer: Peer, frames: AsyncIterator[ExecOutput], send: Send) -> None:
        require_node(self._ctx.store.view, peer)
        await self._leader_state().execs.attach(peer, frames, send)

    async def open_transfer(
        self, peer: Peer, frames: AsyncIterator[TransferFrame], send: Send
    ) -> None:
        require_node(self._ctx.store.view, peer)
        await self._leader_state().transfers.relay(peer, frames, send)

    async def attach_transfer(
        self, peer: Peer, frames: AsyncIterator[TransferFrame], send: Send
    ) -> None:
        require_node(self._ctx.store.view, peer)
        await self._leader_state().transfers.attach(peer, frames, send)
