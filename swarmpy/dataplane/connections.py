"""Reads the TCP connections that the programs in a network namespace have accepted or opened.

Source: sock_diag(7), and the kernel's uapi/linux/inet_diag.h and uapi/linux/tcp.h.
"""

import asyncio
import socket
import struct
import sys
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from swarmpy.core.container.requests import ServerSockets, TcpConnection
from swarmpy.core.network.lost_tasks import Destination
from swarmpy.dataplane.netlink import Message, Netlink, attributes
from swarmpy.dataplane.overlay.namespace import inside

_SOCK_DIAG: Final = 4
_BY_FAMILY: Final = 20
_ESTABLISHED, _SYN_RECV, _CLOSE_WAIT, _LISTEN = 1, 3, 8, 10
_SYN_SENT, _FIN_WAIT1, _FIN_WAIT2 = 2, 4, 5
_INFO: Final = 2
_REQUEST: Final = struct.Struct("=BBBxI48s")
_SOCKET: Final = struct.Struct("!BB2xHH16s48x")
"""The family, state, local port, remote port and local address in `inet_diag_msg`."""
_SOCKET_ID, _PEER_ADDRESS, _INODE = slice(4, 52), slice(24, 40), slice(68, 72)
_TCP_INFO: Final = struct.Struct("=44xI4xII84xI4xII")
"""last_data_sent, last_data_recv, last_ack_recv, notsent_bytes, data_segs_in and data_segs_out."""


@dataclass(frozen=True, slots=True)
class ClientSocket:
    local: Destination
    peer: Destination
    silent_s: float
    """The time since it last received data or an acknowledgement; 0 while it connects."""
    inode: int
    request: bytes
    """Identifies it in a request to the kernel."""


async def server_sockets(pid: int) -> ServerSockets:
    """Implements `ConnectionReader`."""
    return await asyncio.to_thread(_read, pid)


def open_sock_diag(namespace: str | Path | None) -> Netlink:
    """Return a socket for requests about the sockets of a namespace. Raises OSError."""
    with inside(namespace):
        return Netlink(_SOCK_DIAG)


def client_sockets(netlink: Netlink) -> Iterator[ClientSocket]:
    """Yield the outgoing connections that their peers have not closed. Raises OSError."""
    listening = set(map(_port, _dump(netlink, _LISTEN)))
    for body in _dump(netlink, _SYN_SENT, _ESTABLISHED, _FIN_WAIT1, _FIN_WAIT2):
        family, state, port, peer_port, packed = _SOCKET.unpack_from(body)
        info = attributes(body[_SOCKET.size :]).get(_INFO, b"")
        if port not in listening and len(info) >= _TCP_INFO.size:
            _, received_ms, acknowledged_ms, *_ = _TCP_INFO.unpack_from(info)
            yield ClientSocket(
                local=Destination(_address(family, packed), port),
                peer=Destination(_address(family, body[_PEER_ADDRESS]), peer_port),
                silent_s=0 if state == _SYN_SENT else min(received_ms, acknowledged_ms) / 1000,
                inode=int.from_bytes(body[_INODE], sys.byteorder),
                request=_REQUEST.pack(family, socket.IPPROTO_TCP, 0, 0, body[_SOCKET_ID]),
            )


def _address(family: int, packed: bytes) -> str:
    address = socket.inet_ntop(family, packed[:4] if family == socket.AF_INET else packed)
    return address.removeprefix("::ffff:")


def _read(pid: int) -> ServerSockets:
    with closing(open_sock_diag(f"/proc/{pid}/ns/net" if pid else None)) as netlink:
        listening = set(map(_port, _dump(netlink, _LISTEN)))
        # In the order of the states, so that a socket that advances meanwhile is not missed.
        opening, established, half_closed = (
            list(_dump(netlink, state)) for state in (_SYN_RECV, _ESTABLISHED, _CLOSE_WAIT)
        )
    found = map(_connection, established)
    return ServerSockets(
        connections=[one for one in found if one is not None and one.port in listening],
        idle_ports=listening.difference(map(_port, (*opening, *established, *half_closed))),
    )


def _port(body: bytes) -> int:
    return int(_SOCKET.unpack_from(body)[2])


def _dump(netlink: Netlink, *states: int) -> Iterator[bytes]:
    mask = sum(1 << state for state in states)
    for family in (socket.AF_INET, socket.AF_INET6):
        request = _REQUEST.pack(family, socket.IPPROTO_TCP, 1 << (_INFO - 1), mask, b"")
        yield from netlink.dump(Message(_BY_FAMILY, 0, request))


def _connection(body: bytes) -> TcpConnection | None:
    """Return None if the statistics are incomplete, as before Linux 4.6."""
    family, _, port, client_port, packed = _SOCKET.unpack_from(body)
    info = attributes(body[_SOCKET.size :]).get(_INFO, b"")
    if len(info) < _TCP_INFO.size:
        return None
    sent_ms, received_ms, acknowledged_ms, unsent, data_in, data_out = _TCP_INFO.unpack_from(info)
    return TcpConnection(
        address=_address(family, packed),
        port=port,
        client_port=client_port,
        segments_in=data_in,
        segments_out=data_out,
        received_ago_s=received_ms / 1000,
        sent_ago_s=sent_ms / 1000,
        acknowledged_ago_s=acknowledged_ms / 1000,
        unsent_bytes=unsent,
    )
