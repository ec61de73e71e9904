"""Raft peer links over the in-memory network."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from swarmpy.rpc.address import split_address
from tests.support.fakes.network.connection import Socket
from tests.support.fakes.network.memory_network import ConnectFailed, MemoryNetwork

REDIAL_S = 0.5
"""Interval between dial attempts. A lower value reconnects sooner but dials more often."""

PATIENCE_S = 2.0
"""How long the node with the lower id waits for an inbound link before it dials."""


@dataclass(frozen=True, slots=True)
class _Link:
    socket: Socket
    preferred: bool
    """Whether the node with the higher id dialled it."""
    closed: asyncio.Event


class MemoryPeerNetwork:
    """Implements `interfaces.PeerNetwork`.

    The node with the higher id dials first, and the other dials if no link comes up. As in the real
    implementation, all peers are accepted until the first `set_peers`.
    """

    def __init__(self, network: MemoryNetwork, node_id: str, address: str) -> None:
        self._network = network
        self._node_id = node_id
        self._address = address
        self._host = split_address(address)[0]
        self._on_frames: Callable[[str, Sequence[bytes]], None] = lambda _peer, _frames: None
        self._on_link: Callable[[str, bool], None] = lambda _peer, _up: None
        self._peers: dict[str, str] | None = None
        self._open_to_others = False
        self._links: dict[str, _Link] = {}
        self._dial_tasks: dict[str, asyncio.Task[None]] = {}
        self._stop_listening: Callable[[], None] | None = None

    def set_handlers(
        self,
        on_frames: Callable[[str, Sequence[bytes]], None],
        on_link: Callable[[str, bool], None],
    ) -> None:
        self._on_frames = on_frames
        self._on_link = on_link

    async def start(self) -> None:
        self._stop_listening = self._network.listen(self._address, self._accept)
        self._start_dialling()

    def set_peers(self, peers: Mapping[str, str], *, open_to_others: bool = False) -> None:
        wanted = {peer: address for peer, address in peers.items() if peer != self._node_id}
        known = self._peers or {}
        for peer in [p for p in self._dial_tasks if wanted.get(p) != known.get(p)]:
            self._dial_tasks.pop(peer).cancel()
        for peer in [p for p in self._links if p not in wanted and not open_to_others]:
            self._drop(peer)
        self._peers, self._open_to_others = wanted, open_to_others
        self._start_dialling()

    def send(self, peer_id: str, frame: bytes) -> bool:
        link = self._links.get(peer_id)
        return link is not None and link.socket.send(frame)

    async def close(self) -> None:
        self.set_peers({})
        if self._stop_listening is not None:
            self._stop_listening()
            self._stop_listening = None

    # --- dialling

    def _start_dialling(self) -> None:
        if self._stop_listening is None:
            return
        for peer, address in (self._peers or {}).items():
            if peer not in self._dial_tasks:
                dial_loop = self._maintain_link(peer, address)
                self._dial_tasks[peer] = asyncio.get_running_loop().create_task(dial_loop)

    async def _maintain_link(self, peer: str, address: str) -> None:
        """Dial a peer whenever there is no link to it, until cancelled."""
        greater = self._node_id > peer
        if not greater:
            await asyncio.sleep(PATIENCE_S)
        while True:
            if peer not in self._links:
                await self._dial(peer, address, preferred=greater)
            if (link := self._links.get(peer)) is not None:
                await link.closed.wait()
            await asyncio.sleep(REDIAL_S if greater else PATIENCE_S)

    async def _dial(self, peer: str, address: str, *, preferred: bool) -> None:
        try:
            socket = await self._network.connect(self._host, address)
        except ConnectFailed:
            return
        socket.send(self._node_id)
        self._adopt(peer, socket, preferred=preferred)

    def _accept(self, socket: Socket) -> None:
        """Read the peer's id from its first message, and disconnect it if it is not allowed."""

        def on_name(name: str) -> None:
            if not self._is_allowed(name):
                socket.close()
            else:
                self._adopt(name, socket, preferred=name > self._node_id)

        socket.on_message = on_name

    def _is_allowed(self, peer: str) -> bool:
        return self._peers is None or self._open_to_others or peer in self._peers

    # --- links

    def _adopt(self, peer: str, socket: Socket, *, preferred: bool) -> None:
        """Use the connection as the link to a peer, unless a preferred link already exists."""
        old = self._links.get(peer)
        if old is not None and old.preferred and not preferred:
            socket.close()
            return
        self._drop(peer)
        socket.on_message = lambda frame: self._on_frames(peer, [frame])
        socket.on_close = lambda: self._on_closed(peer, socket)
        self._links[peer] = _Link(socket, preferred, asyncio.Event())
        self._on_link(peer, True)

    def _on_closed(self, peer: str, socket: Socket) -> None:
        link = self._links.get(peer)
        if link is not None and link.socket is socket:
            del self._links[peer]
            link.closed.set()
            self._on_link(peer, False)

    def _drop(self, peer: str) -> None:
        link = self._links.get(peer)
        if link is not None:
            link.socket.close()
            self._on_closed(peer, link.socket)
