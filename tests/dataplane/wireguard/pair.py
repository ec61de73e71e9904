"""Two ends of a tunnel, without a socket: what one sends, the other gets when the test says so."""

from __future__ import annotations

from ipaddress import ip_address

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from swarmpy.dataplane.wireguard.handshake import public_of
from swarmpy.dataplane.wireguard.tunnel import Tunnel

ADDRESSES = ("192.0.2.1", "192.0.2.2")


def packet(sender: str, receiver: str, text: bytes = b"hello") -> bytes:
    """Return what looks like an IPv4 packet where a tunnel looks."""
    head = bytes([0x45, *bytes(11)])
    return head + ip_address(sender).packed + ip_address(receiver).packed + text


class Pair:
    def __init__(self) -> None:
        self.sent_types: set[int] = set()
        self.now = 1000.0
        self.ends = (Tunnel(), Tunnel())
        self.got: tuple[list[bytes], list[bytes]] = ([], [])
        """Texts of the packets that came out at each end."""
        self.keys = [X25519PrivateKey.generate() for _ in self.ends]
        for one, key in zip(self.ends, self.keys, strict=True):
            one.set_private_key(key.private_bytes_raw())
        for number in (0, 1):
            self.introduce(number)

    def introduce(self, number: int) -> None:
        """Tell one end of the other."""
        other = ADDRESSES[1 - number]
        key = public_of(self.keys[1 - number])
        self.ends[number].put(key, (other, 7949), ip_address(other).packed)

    def say(self, number: int, text: bytes = b"hello") -> list[bytes]:
        """Let one end send a packet. Returns the datagrams that it makes of it."""
        said = packet(ADDRESSES[number], ADDRESSES[1 - number], text)
        self.ends[number].send(said, self.now)
        return self.datagrams(number)

    def datagrams(self, number: int) -> list[bytes]:
        """Take what one end has to send."""
        out = [one for peer in self.ends[number].peers.values() for one in peer.outbox]
        for peer in self.ends[number].peers.values():
            peer.outbox.clear()
        self.sent_types.update(one[0] for one in out)
        return out

    def deliver(self, number: int, *datagrams: bytes) -> None:
        """Let datagrams come to one end, and the answers to the other, until all is said."""
        source = (ADDRESSES[1 - number], 7949)
        for datagram in datagrams:
            _, found = self.ends[number].receive(memoryview(datagram), source, self.now)
            if found is not None:
                self.got[number].append(found[20:])
        answers = self.datagrams(number)
        if answers:
            self.deliver(1 - number, *answers)

    def talk(self, number: int = 0, text: bytes = b"hello") -> None:
        """Let a packet through, with the handshake that it may need."""
        self.deliver(1 - number, *self.say(number, text))

    def pass_time(self, seconds: float, *, is_connected: bool = True) -> None:
        """Let whole seconds pass, each with its tick."""
        for _ in range(int(seconds)):
            self.now += 1
            for number in (0, 1):
                self.ends[number].tick(self.now)
                out = self.datagrams(number)
                if is_connected and out:
                    self.deliver(1 - number, *out)
