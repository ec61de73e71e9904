"""Two ends of a tunnel without sockets. The test decides when datagrams are delivered."""

from ipaddress import ip_address

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from swarmpy.dataplane.wireguard.handshake import public_of
from swarmpy.dataplane.wireguard.tunnel import Tunnel

ADDRESSES = ("192.0.2.1", "192.0.2.2")


def packet(sender: str, receiver: str, text: bytes = b"hello") -> bytes:
    """Return an IPv4 packet with only the header fields that the tunnel reads."""
    head = bytes([0x45, *bytes(11)])
    return head + ip_address(sender).packed + ip_address(receiver).packed + text


class Pair:
    def __init__(self) -> None:
        self.sent_types: set[int] = set()
        self.now = 1000.0
        self.ends = (Tunnel(), Tunnel())
        self.received: tuple[list[bytes], list[bytes]] = ([], [])
        """The payloads delivered at each end."""
        self.keys = [X25519PrivateKey.generate() for _ in self.ends]
        for end, key in zip(self.ends, self.keys, strict=True):
            end.set_private_key(key.private_bytes_raw())
        for number in (0, 1):
            self.add_peer(number)

    def add_peer(self, number: int) -> None:
        """Configure the other end as this end's peer."""
        other = ADDRESSES[1 - number]
        key = public_of(self.keys[1 - number])
        self.ends[number].put_peer(key, (other, 7949), ip_address(other).packed)

    def send(self, number: int, text: bytes = b"hello") -> list[bytes]:
        """Send a packet from one end, and return the resulting datagrams."""
        plaintext = packet(ADDRESSES[number], ADDRESSES[1 - number], text)
        self.ends[number].send(plaintext, self.now)
        return self.datagrams(number)

    def datagrams(self, number: int) -> list[bytes]:
        """Drain one end's outgoing datagrams."""
        out = [datagram for peer in self.ends[number].peers.values() for datagram in peer.outbox]
        for peer in self.ends[number].peers.values():
            peer.outbox.clear()
        self.sent_types.update(datagram[0] for datagram in out)
        return out

    def deliver(self, number: int, *datagrams: bytes) -> None:
        """Deliver datagrams to one end, and exchange replies until there are no more."""
        source = (ADDRESSES[1 - number], 7949)
        for datagram in datagrams:
            _, found = self.ends[number].receive(memoryview(datagram), source, self.now)
            if found is not None:
                self.received[number].append(found[20:])
        replies = self.datagrams(number)
        if replies:
            self.deliver(1 - number, *replies)

    def exchange(self, number: int = 0, text: bytes = b"hello") -> None:
        """Send and deliver a packet, including any handshake that it needs."""
        self.deliver(1 - number, *self.send(number, text))

    def pass_time(self, seconds: float, *, is_connected: bool = True) -> None:
        """Advance the clock by whole seconds, with a tick for each."""
        for _ in range(int(seconds)):
            self.now += 1
            for number in (0, 1):
                self.ends[number].tick(self.now)
                out = self.datagrams(number)
                if is_connected and out:
                    self.deliver(1 - number, *out)
