"""Captures traffic between test nodes and injects forged overlay frames."""

import contextlib
import socket
import struct
from collections.abc import Iterator, Sequence
from ipaddress import ip_address

from swarmpy.core.network.overlay import mac_of
from swarmpy.dataplane.overlay.diff import VXLAN_PORT
from swarmpy.dataplane.overlay.namespace import inside

type SocketAddress = tuple[str, int]
"""IPv4 address and port."""
ETH_P_ALL = 3
DEFAULT_PAYLOAD_BYTES = 60


@contextlib.contextmanager
def capture_frames(namespace: str, device: str = "eth0") -> Iterator[list[bytes]]:
    """Capture the frames on a namespace's device. The list is filled when the block exits."""
    frames: list[bytes] = []
    with inside(namespace):
        raw_socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
    with raw_socket:
        raw_socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 << 20)
        raw_socket.bind((device, 0))
        raw_socket.setblocking(False)
        yield frames
        with contextlib.suppress(BlockingIOError):
            while True:
                frames.append(raw_socket.recv(65_535))


def inject_frames(
    namespace: str, victim: str, vxlan_ids: Sequence[int], count: int, frame: bytes = b""
) -> None:
    """Send unencrypted VXLAN frames for these networks to a node from another namespace."""
    frame = frame or udp_frame(("10.128.0.1", 1), ("10.128.0.2", 1), bytes(DEFAULT_PAYLOAD_BYTES))
    with inside(namespace):
        attacker = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    with attacker:
        for _ in range(count):
            for vxlan_id in vxlan_ids:
                header = struct.pack(">II", 0x0800_0000, vxlan_id << 8)
                attacker.sendto(header + frame, (victim, VXLAN_PORT))


def udp_frame(sender: SocketAddress, receiver: SocketAddress, payload: bytes) -> bytes:
    """Build an Ethernet frame with a UDP datagram from one container to another."""
    macs = b"".join(bytes.fromhex(mac_of(one).replace(":", "")) for one, _ in (receiver, sender))
    udp = struct.pack(">4H", sender[1], receiver[1], 8 + len(payload), 0) + payload
    addresses = ip_address(sender[0]).packed + ip_address(receiver[0]).packed
    header = struct.pack(">BBHHHBBH", 0x45, 0, 20 + len(udp), 0, 0, 64, 17, 0) + addresses
    total = sum(struct.unpack(">10H", header))
    total = (total & 0xFFFF) + (total >> 16)
    checked = header[:10] + struct.pack(">H", ~total & 0xFFFF) + header[12:]
    return macs + b"\x08\x00" + checked + udp
