"""Connects the pure SWIM state machine to real sockets and timers.

UDP ──> decrypt ──> Gossip.receive ───┐
streams ────> Gossip.receive_stream ──┼──> outbox ──> encrypt ──> UDP; streams
loop.call_at(wake_at) ──> tick ───────┘    events ──> on_events

Nothing in this module blocks the event loop.
"""

import asyncio
import itertools
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from google.protobuf.message import DecodeError

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.gossip.listener import Listener
from swarmpy.gossip.streams import StreamResult, StreamTransport
from swarmpy.gossip.swim import fingerprint
from swarmpy.gossip.swim.events import Event
from swarmpy.gossip.swim.gossip import Gossip
from swarmpy.gossip.udp import UdpSocket, sockaddr
from swarmpy.gossip.wire import DropReason, PacketCodec
from swarmpy.pb.gossip_pb2 import GossipFrame, GossipMember, GossipPacket, GossipPing
from swarmpy.security.tls_context import TlsCredentials

MAX_OUTGOING_STREAMS: Final = 16
"""Limit on concurrent outgoing streams. Further requests are dropped; the state machine retries."""
PROBE_TIMEOUT_S: Final = 2.0
DIAGNOSTIC_PING_BASE: Final = 1 << 31
"""Diagnostic pings use sequence numbers from here on, apart from the state machine's own."""
GREETING_INTERVAL_S: Final = 20.0
TICK_MIN_S: Final = 0.001


class GossipNode:
    """One gossip member on real sockets. It binds when created; `run` lasts until cancelled."""

    def __init__(
        self,
        address: str,
        codec: PacketCodec,
        credentials: TlsCredentials | None,
        cluster_id: str,
        create_core: Callable[[str, float], Gossip],
    ) -> None:
        """`create_core` is called with the bound address and the current time.

        Without `credentials` TLS is disabled, which is only for tests on loopback.

        Raises:
            WrongState: the address is in use or not on this host.
        """
        self._loop = asyncio.get_running_loop()
        self._udp = UdpSocket(address)
        try:
            self._listener = Listener(self._udp.address)
        except BaseException:
            self._udp.close()
            raise
        self.codec: Final = codec
        self.streams: Final = StreamTransport(cluster_id, credentials, self._receive_stream)
        self.core: Final = create_core(self._udp.address, self.now())
        self.on_events: Callable[[tuple[Event, ...]], None] = lambda _events: None
        self.sources: dict[str, str] = {}
        """As in `GossipSnapshot`."""
        self.streams.on_request = self._record_source
        self._clones: dict[str, set[str]] = {}
        """The node ids that each host must not use."""
        self._greeted: set[str] = set()
        self._greet_again_at = 0.0
        self._timer: asyncio.TimerHandle | None = None
        self._outgoing: set[asyncio.Task[None]] = set()
        self._tasks: TaskGroup | None = None
        self._probes: dict[int, asyncio.Future[None]] = {}
        self._probe_numbers = itertools.count(DIAGNOSTIC_PING_BASE)

    @property
    def address(self) -> str:
        """The bound host:port, for both datagrams and streams."""
        return self._udp.address

    def now(self) -> float:
        """Return the time on the state machine's clock."""
        return self._loop.time()

    async def run(self) -> None:
        """Run the protocol until cancelled."""
        try:
            async with TaskGroup() as self._tasks:
                self._udp.open(self._on_datagram)
                self._tasks.create_task(
                    self._listener.run(self.streams.serve, self.streams.server_context)
                )
                self.flush()
        finally:
            self.close()

    def close(self) -> None:
        """Close the sockets. Safe to call more than once."""
        self._tasks = None
        if self._timer is not None:
            self._timer.cancel()
        self._udp.close()
        self._listener.close()

    def ignore_clones(self, clones: Iterable[GossipMember]) -> None:
        """Drop the messages of these members, and open no stream to their hosts.

        The original of each then refutes what its clone has written in its name.
        """
        self._clones = {}
        for clone in clones:
            if host := _host_of(clone.address):
                self._clones.setdefault(host, set()).add(clone.node_id)

    def _is_clone(self, node_id: str, host: str) -> bool:
        return node_id in self._clones.get(host, ())

    # --- incoming messages

    def _on_datagram(self, data: bytes, source: tuple[str, int]) -> int:
        now = self.now()
        plain = self.codec.decrypt(data, source, now)
        if plain is None:
            return 1
        try:
            packet = GossipPacket.FromString(plain)
        except DecodeError:
            self.codec.count_drop(DropReason.MEANINGLESS)
            return 1
        if self._is_clone(packet.sender_id, source[0]):
            self.codec.count_drop(DropReason.FOREIGN)
            return 1
        if not (self._probes and self._handle_diagnostic_ack(packet)):
            self.core.receive(packet, now)
            self._record_source(packet.sender_id, source[0])
            self.flush()
        return 1 + len(packet.rumours) + len(packet.endpoints)

    def _record_source(self, node_id: str, host: str) -> None:
        if self._is_clone(node_id, host):
            return
        sender = self.core.member(node_id, self.now())
        if sender and not sender.member.address.startswith((f"{host}:", f"[{host}]")):
            self.sources[node_id] = host

    def _receive_stream(self, frame: GossipFrame) -> Iterator[GossipFrame]:
        if self._is_clone(frame.sender.node_id, _host_of(frame.sender.address)):
            return
        responses = self.core.receive_stream(frame, self.now())
        first = next(responses, None)
        self.flush()
        if first is not None:
            yield first
            yield from responses

    def _tick(self) -> None:
        self._timer = None
        self.core.tick(self.now())
        self.flush()

    # --- outgoing messages

    def flush(self) -> None:
        """Send the state machine's output and deliver its events. Call this after each
        call to it.
        """
        outbox = self.core.outbox()
        for datagram in outbox.datagrams:
            self._send(datagram.address, datagram.packet)
            self._greet(datagram.address)
        for stream in outbox.streams:
            self._dial(stream.address, stream.frame)
        events = self.core.events()
        if events:
            self.on_events(events)
        self._set_timer()

    def _send(self, address: str, packet: GossipPacket) -> None:
        data = self.codec.encrypt(packet.SerializeToString())
        if data is not None and not self._udp.send(address, data):
            self.codec.count_drop(DropReason.UNSENT)

    def _greet(self, address: str) -> None:
        """Show a member the source address that NAT gives to new flows, such as those of VXLAN."""
        if self.now() >= self._greet_again_at:
            self._greeted, self._greet_again_at = set(), self.now() + GREETING_INTERVAL_S
        if address not in self._greeted and self.codec.has_key:
            packet = GossipPacket(sender_id=self.core.me.node_id)
            if data := self.codec.encrypt(packet.SerializeToString()):
                self._greeted.add(address)
                self._udp.send_from_second_port(address, data)

    def _dial(self, address: str, frame: GossipFrame) -> None:
        # A node that has no gossip key yet must not fetch cluster state.
        if (
            self._tasks is None
            or not self.codec.has_key
            or _host_of(address) in self._clones
            or len(self._outgoing) >= MAX_OUTGOING_STREAMS
        ):
            self.codec.count_drop(DropReason.UNSENT)
            return
        task = self._tasks.create_task(self._exchange(address, frame))
        self._outgoing.add(task)
        task.add_done_callback(self._outgoing.discard)

    async def _exchange(self, address: str, frame: GossipFrame) -> None:
        if await self.streams.exchange(address, frame) is StreamResult.REFUSED:
            self.core.refused(frame, self.now())
            self.flush()

    def _set_timer(self) -> None:
        """Schedule the next `tick`, replacing one that is no longer needed, as after an ack."""
        if self._tasks is None:
            return
        wake_at = self.core.wake_at
        due = max(wake_at, self.now() + TICK_MIN_S)
        if self._timer is not None:
            if wake_at <= self._timer.when() <= due:
                return
            self._timer.cancel()
        self._timer = self._loop.call_at(due, self._tick)

    # --- diagnostic probes

    async def probe(self, member: GossipMember) -> tuple[float | None, float | None]:
        """Return the UDP and the TCP round-trip time in seconds; None means no response."""
        number = next(self._probe_numbers) % (1 << 32) | DIAGNOSTIC_PING_BASE
        ping = GossipPing(number=number, target=fingerprint.of_node(member.node_id))
        return (
            await self._probe_by_datagram(member.address, ping),
            await self._probe_by_stream(member.address, ping),
        )

    async def _probe_by_datagram(self, address: str, ping: GossipPing) -> float | None:
        acked = self._probes[ping.number] = self._loop.create_future()
        start = self.now()
        self._send(address, GossipPacket(sender_id=self.core.me.node_id, ping=ping))
        try:
            async with asyncio.timeout(PROBE_TIMEOUT_S / 2):
                await acked
        except TimeoutError:
            return None
        finally:
            del self._probes[ping.number]
        return self.now() - start

    async def _probe_by_stream(self, address: str, ping: GossipPing) -> float | None:
        start = self.now()
        try:
            async with asyncio.timeout(PROBE_TIMEOUT_S / 2):
                request = GossipFrame(sender=self.core.me, ping=ping)
                response = await self.streams.request_once(address, request)
        except TimeoutError:
            return None
        is_acked = response is not None and response.ack.number == ping.number
        return self.now() - start if is_acked else None

    def _handle_diagnostic_ack(self, packet: GossipPacket) -> bool:
        if packet.WhichOneof("body") != "ack" or packet.ack.number not in self._probes:
            return False
        acked = self._probes[packet.ack.number]
        if not acked.done():
            acked.set_result(None)
        return True


def _host_of(address: str) -> str:
    """Return the IP address in "host:port", or "" if there is none."""
    target = sockaddr(address)
    return "" if target is None else target[0]
