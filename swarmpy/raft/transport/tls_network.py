"""Raft links between managers over the cluster port, with mutual TLS 1.3.

The node with the greater id dials, so that a pair of nodes has only one link. A new manager may not
know its peers yet, so the other node also dials after a delay. If both succeed at once, the link
dialled by the greater id is kept.

The Raft protocol version is part of the ALPN name. A node listens for every version that it
supports and dials with the newest first, so a link uses the highest version of both ends.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final, Protocol

import structlog

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.cluster.protocol_versions import (
    RAFT,
    SUPPORTED,
    UPGRADE_REMEDY,
    Supported,
    alpn_names,
)
from swarmpy.errors import InvalidInput, Unavailable
from swarmpy.interfaces import Clock
from swarmpy.raft.transport.peer_link import PeerLink
from swarmpy.rpc.dial import ProtocolNotSupported
from swarmpy.rpc.peer import Peer

log = structlog.get_logger()

REDIAL_S: Final = 0.5
"""Interval between dial attempts. Higher: a manager that comes back is reconnected later."""
FALLBACK_DIAL_S: Final = 2.0
"""How long the node with the lesser id waits for a connection before it dials."""

type Handler = Callable[[asyncio.Transport, Peer | None], Awaitable[None]]


class ClusterPort(Protocol):
    """The part of `rpc.cluster_port.ClusterPort` that this module needs."""

    def register(self, protocol: str, handler: Handler, /) -> None:
        """Register a protocol's handler. The connection is closed when the handler returns."""

    async def dial(self, address: str, protocol: str, expected_node_id: str) -> asyncio.Transport:
        """Connect to a node, with reading paused until `resume_reading`. Raises Unavailable."""


class TlsPeerNetwork:
    """Implements `interfaces.PeerNetwork`. Run `run` in the owner's TaskGroup.

    Before the first `set_peers`, and while `open_to_others` is set, any manager of the swarm may
    connect. A new or returning member learns the membership from its leader.
    """

    def __init__(
        self, node_id: str, port: ClusterPort, clock: Clock, supported: Supported = SUPPORTED
    ) -> None:
        self._node_id = node_id
        self._port = port
        self._clock = clock
        self._protocols = alpn_names(RAFT, supported)
        self._incompatible: set[str] = set()
        """Peers that were logged as having no version in common."""
        self._peers: dict[str, str] | None = None
        self._open_to_others = False
        self._links: dict[str, PeerLink] = {}
        self._dial_tasks: dict[str, asyncio.Task[None]] = {}
        self._tasks: TaskGroup | None = None
        self._on_frames: Callable[[str, Sequence[bytes]], None] = lambda _peer, _frames: None
        self._on_link: Callable[[str, bool], None] = lambda _peer, _up: None

    # --- PeerNetwork

    def set_handlers(
        self,
        on_frames: Callable[[str, Sequence[bytes]], None],
        on_link: Callable[[str, bool], None],
    ) -> None:
        self._on_frames = on_frames
        self._on_link = on_link

    async def start(self) -> None:
        for protocol in self._protocols:
            self._port.register(protocol, self._serve)

    def set_peers(self, peers: Mapping[str, str], *, open_to_others: bool = False) -> None:
        wanted = {peer: address for peer, address in peers.items() if peer != self._node_id}
        known, is_change = self._peers or {}, self._peers is not None
        for peer in [p for p in self._dial_tasks if wanted.get(p) != known.get(p)]:
            self._dial_tasks.pop(peer).cancel()
        for peer in [p for p in self._links if p not in wanted and not open_to_others]:
            self._close_link(self._links[peer])
        self._peers, self._open_to_others = wanted, open_to_others
        self._start_dial_tasks(are_new=is_change)

    def send(self, peer_id: str, frame: bytes) -> bool:
        link = self._links.get(peer_id)
        return link is not None and link.send(frame)

    async def close(self) -> None:
        """Close all links and refuse new ones."""
        self.set_peers({})

    # --- dialling

    async def run(self) -> None:
        """Keep links to all peers until cancelled."""
        async with TaskGroup() as tasks:
            self._tasks = tasks
            try:
                self._start_dial_tasks(are_new=False)
                await asyncio.Event().wait()
            finally:
                self._tasks = None

    def _start_dial_tasks(self, *, are_new: bool) -> None:
        if self._tasks is None:
            return
        for peer, address in (self._peers or {}).items():
            if peer not in self._dial_tasks:
                self._dial_tasks[peer] = self._tasks.create_task(
                    self._keep_connected(peer, address, is_new=are_new)
                )

    async def _keep_connected(self, peer: str, address: str, *, is_new: bool) -> None:
        """Dial a peer whenever there is no link to it. A new peer may not know this node yet."""
        pause_s = REDIAL_S if self._node_id > peer else FALLBACK_DIAL_S
        if self._node_id < peer and not is_new:
            await self._clock.sleep(FALLBACK_DIAL_S)
        while True:
            if peer not in self._links:
                await self._dial(peer, address)
            await self._clock.sleep(pause_s)

    async def _dial(self, peer: str, address: str) -> None:
        try:
            transport = await self._connect(peer, address)
        except Unavailable as error:
            log.debug("raft_peer_unreachable", peer=peer, address=address, error=str(error))
            return
        try:
            await self._run_link(PeerLink(peer, transport, preferred=self._node_id > peer))
        finally:
            transport.abort()

    async def _connect(self, peer: str, address: str) -> asyncio.Transport:
        """Connect with the highest version that the peer supports. Raises Unavailable."""
        for protocol in self._protocols:
            with contextlib.suppress(ProtocolNotSupported):
                return await self._port.dial(address, protocol, peer)
        error = f"manager {peer} at {address} supports none of {', '.join(self._protocols)}"
        if peer not in self._incompatible:
            self._incompatible.add(peer)
            log.error("raft_peer_incompatible", peer=peer, error=error, remedy=UPGRADE_REMEDY)
        raise Unavailable(error, remedy=UPGRADE_REMEDY)

    # --- links

    async def _serve(self, transport: asyncio.Transport, peer: Peer | None) -> None:
        """Handle an incoming connection."""
        if peer is None or not peer.is_manager or not self._is_wanted(peer.node_id):
            log.warning("raft_peer_refused", peer=peer.node_id if peer else None)
            return
        await self._run_link(
            PeerLink(peer.node_id, transport, preferred=peer.node_id > self._node_id)
        )

    def _is_wanted(self, peer: str) -> bool:
        is_open = self._peers is None or self._open_to_others
        return peer != self._node_id and (is_open or peer in (self._peers or {}))

    async def _run_link(self, link: PeerLink) -> None:
        """Register a link and deliver its frames until it closes."""
        old = self._links.get(link.peer_id)
        if old is not None:
            if old.preferred and not link.preferred:
                return
            self._close_link(old)
        self._links[link.peer_id] = link
        self._incompatible.discard(link.peer_id)
        self._on_link(link.peer_id, True)
        try:
            await link.run(self._on_frames)
        except (OSError, InvalidInput) as error:
            log.info("raft_link_failed", peer=link.peer_id, error=str(error))
        finally:
            self._close_link(link)

    def _close_link(self, link: PeerLink) -> None:
        if self._links.get(link.peer_id) is link:
            del self._links[link.peer_id]
            self._on_link(link.peer_id, False)
        link.abort()
