"""Keeps the SYNs of held connections in a netfilter queue, and passes them on when the hold ends.

A client repeats a dropped SYN after up to a minute. A queued one is answered at once. The queue is
in iptables' raw table, before conntrack and NAT, so a released SYN takes the path of a new one and
keeps the client's address. It serves nftables and IPVS alike.

Without iptables, NFQUEUE or the daemon, SYNs pass on to the rules that drop them. Those beyond the
queue's capacity are dropped too. The kernel empties the queue when any base chain is deleted.

Source: the kernel's uapi/linux/netfilter/nfnetlink_queue.h.
"""

import struct
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

import structlog

from swarmpy.core.network.routing import Listener, Vip, VirtualPort
from swarmpy.dataplane.netlink import NETFILTER, Message, Netlink, attribute, attributes
from swarmpy.dataplane.nftables import firewall
from swarmpy.errors import Unavailable

log = structlog.get_logger()

CHAIN: Final = "SWARMPY-HELD"
QUEUE: Final = 7946
CAPACITY: Final = 4096
GAP_S, RELEASE_S = 0.002, 0.4
"""The pause after each released SYN, because a listen backlog can be small; and their limit."""
_HOOKS: Final = ("PREROUTING", "OUTPUT")
_PACKET, _VERDICT, _CONFIG = 0x300, 0x301, 0x302
_PACKET_HEADER, _VERDICT_HEADER, _PAYLOAD = 1, 2, 10
_COMMAND, _PARAMETERS, _MAX_LENGTH = 1, 2, 3
_BIND, _COPY_PACKET = 1, 2
_DROP, _REPEAT = 0, 4
_OF_QUEUE: Final = struct.pack("!BBH", 0, 0, QUEUE)
_COPIED_BYTES: Final = 64
"""The longest IPv4 header, and the ports."""
_BUFFER_BYTES_PER_PACKET: Final = 1024


def held_matches(
    held: Iterable[Listener | Vip | VirtualPort], published_address: str
) -> Iterator[str]:
    """Yield an iptables match for the SYNs to each held entry."""
    for key in held:
        if isinstance(key, Vip):
            yield f"-d {key.address} -p tcp --syn"
        elif isinstance(key, VirtualPort):
            yield f"-d {key.address} -p tcp --dport {key.listener.port} --syn"
        elif not published_address:
            yield f"! -d 127.0.0.0/8 -m addrtype --dst-type LOCAL -p tcp --dport {key.port} --syn"
        elif ":" not in published_address:
            yield f"-d {published_address} -p tcp --dport {key.port} --syn"


class SynQueue:
    """The queue is open only during a hold. All calls block and must be made from one thread."""

    def __init__(self, published_address: str) -> None:
        self._published_address = published_address
        self._matches: frozenset[str] = frozenset()
        self._netlink: Netlink | None = None
        self._latest: dict[bytes, bytes] = {}
        """The addresses and ports of a connection -> the id of its latest SYN."""

    @property
    def is_open(self) -> bool:
        """Any thread may read it."""
        return self._netlink is not None

    @contextmanager
    def holding(self, held: Iterable[Listener | Vip | VirtualPort]) -> Iterator[None]:
        """Queue the SYNs to these entries. Release the others after the block has written rules."""
        matches = frozenset(held_matches(held, self._published_address))
        self._apply(self._matches | matches)
        try:
            yield
        finally:
            self._apply(matches)

    def _apply(self, matches: frozenset[str]) -> None:
        before, self._matches = self._matches, matches
        try:
            if self._matches != before:
                self._write_rules()
            if self._netlink is not None and before - self._matches:
                self._collect(self._netlink)
                self._release(self._netlink)
        except (Unavailable, OSError) as error:
            log.info("held_connections_not_queued", error=str(error))
            self.close()
        if not self._matches:
            self.close()

    def collect(self) -> None:
        """Free the places of SYNs that clients have repeated. Call it every few seconds."""
        if self._netlink is not None:
            with suppress(OSError):
                self._collect(self._netlink)

    def close(self) -> None:
        """Drop the queued SYNs. Rules that remain have no effect without the queue."""
        if self._netlink is not None:
            self._netlink.close()
        self._netlink, self._latest = None, {}

    def _write_rules(self) -> None:
        is_new = self._netlink is None
        if is_new:
            self._netlink = Netlink(NETFILTER)
            self._netlink.set_receive_buffer(CAPACITY * _BUFFER_BYTES_PER_PACKET)
            settings = (
                attribute(_COMMAND, struct.pack("!BxH", _BIND, 0)),
                attribute(_PARAMETERS, struct.pack("!IB", _COPIED_BYTES, _COPY_PACKET)),
                attribute(_MAX_LENGTH, struct.pack("!I", CAPACITY)),
            )
            self._netlink.execute([Message(_CONFIG, 0, _OF_QUEUE + b"".join(settings))])
        target = f"-j NFQUEUE --queue-num {QUEUE} --queue-bypass"
        rules = (f"-A {CHAIN} {match} {target}" for match in sorted(self._matches))
        firewall.restore("\n".join(["*raw", f":{CHAIN} - [0:0]", *rules, "COMMIT", ""]))
        for hook in _HOOKS if is_new else ():
            firewall.add("raw", hook, "-j", CHAIN)

    def _collect(self, netlink: Netlink) -> None:
        """Read the new SYNs, and keep only the latest of each connection."""
        for kind, body in netlink.notifications(2 * CAPACITY):
            if kind != _PACKET:
                continue  # an error for a SYN that the kernel has dropped meanwhile
            found = attributes(body[len(_OF_QUEUE) :])
            packet = found[_PAYLOAD]
            ports_at = (packet[0] & 0xF) * 4
            key = packet[12:20] + packet[ports_at : ports_at + 4]
            if (earlier := self._latest.get(key)) is not None:
                netlink.send(_verdict(_DROP, earlier))
            self._latest[key] = found[_PACKET_HEADER][:4]

    def _release(self, netlink: Netlink) -> None:
        """Send every SYN through the rules again. Those that are still held return to the queue."""
        packet_ids, self._latest = self._latest.values(), {}
        start_s, gap_s = time.monotonic(), min(GAP_S, RELEASE_S / max(1, len(packet_ids)))
        for number, packet_id in enumerate(packet_ids):
            if (early_s := start_s + number * gap_s - time.monotonic()) > 0:
                time.sleep(early_s)  # noqa: TID251  in the thread of a kernel backend
            netlink.send(_verdict(_REPEAT, packet_id))


def _verdict(verdict: int, packet_id: bytes) -> Message:
    header = attribute(_VERDICT_HEADER, struct.pack("!I", verdict) + packet_id)
    return Message(_VERDICT, 0, _OF_QUEUE + header)


def remove_queue_rules() -> None:
    """Remove the chain, if it exists."""
    for hook in _HOOKS:
        firewall.delete("raw", hook, "-j", CHAIN)
    firewall.remove_chain("raw", CHAIN)
