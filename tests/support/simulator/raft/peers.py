"""A member's endpoint on the unreliable network. It buffers events while the member is paused."""

import asyncio
from collections.abc import Callable, Mapping, Sequence

from tests.support.simulator.raft.network import HostileNetwork


class HostilePeers:
    """Implements `interfaces.PeerNetwork` and `network.End`."""

    def __init__(self, network: HostileNetwork, name: str, before_send: Callable[[], None]) -> None:
        self._network = network
        self._name = name
        self._before_send = before_send
        """Called synchronously before each frame that the member sends."""
        self._on_frames: Callable[[str, Sequence[bytes]], None] = lambda _peer, _frames: None
        self._on_link: Callable[[str, bool], None] = lambda _peer, _up: None
        self._peers: Mapping[str, str] | None = None
        self._open_to_others = False
        self._buffered: list[Callable[[], None]] | None = None
        """Events buffered during a pause; None when not paused."""

    @property
    def name(self) -> str:
        return self._name

    # --- interfaces.PeerNetwork

    def set_handlers(
        self,
        on_frames: Callable[[str, Sequence[bytes]], None],
        on_link: Callable[[str, bool], None],
    ) -> None:
        self._on_frames = on_frames
        self._on_link = on_link

    async def start(self) -> None:
        self._network.open(self)

    def set_peers(self, peers: Mapping[str, str], *, open_to_others: bool = False) -> None:
        self._peers, self._open_to_others = dict(peers), open_to_others
        self._network.review(self._name)

    def send(self, peer_id: str, frame: bytes) -> bool:
        self._before_send()
        return self._network.send(self._name, peer_id, frame)

    async def close(self) -> None:
        self._network.close(self._name)

    # --- network.End

    def wants(self, peer: str) -> bool:
        return self._peers is None or self._open_to_others or peer in self._peers

    def knows(self, peer: str) -> bool:
        return self._peers is not None and peer in self._peers

    def arrived(self, peer: str, frame: bytes) -> None:
        self._deliver(lambda: self._on_frames(peer, [frame]))

    def link_changed(self, peer: str, *, up: bool) -> None:
        self._deliver(lambda: self._on_link(peer, up))

    # --- pauses

    def pause(self) -> None:
        if self._buffered is None:
            self._buffered = []

    def resume(self, delay_s: float) -> None:
        """Deliver the buffered events after a delay.

        A resumed process may run timers and serve clients before it reads its peers' messages.
        """
        asyncio.get_running_loop().call_later(delay_s, self._deliver_buffered)

    def _deliver_buffered(self) -> None:
        waiting, self._buffered = self._buffered or [], None
        for event in waiting:
            event()

    def _deliver(self, event: Callable[[], None]) -> None:
        if self._buffered is None:
            event()
        else:
            self._buffered.append(event)
