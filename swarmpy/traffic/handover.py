"""The protocol with which a traffic process passes its listening sockets to its replacement.

The two may be different versions, so a change needs a new `GREETING`. Each message is one
packet on STATE_DIR/handover.sock:

    previous                          next
    GREETING                    ──>
    SOCKETS, with descriptors   ──>                   any number of times
    END                         ──>
                                <──   GOSSIP          its gossip process is ready to bind
    END                         ──>                   the gossip port is free
                                <──   DONE            it serves everything; the previous one drains

If the next one disconnects before DONE, the previous one keeps serving.
"""

import asyncio
import contextlib
import socket
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

from swarmpy.system.listening_sockets import ListeningSockets
from swarmpy.traffic.channel import short_path

SOCKET_NAME: Final = "handover.sock"
GREETING: Final = b"swarmpy-handover/1"
SOCKETS, END, GOSSIP, DONE = b"sockets", b"end", b"gossip", b"done"
MESSAGE_MAX_BYTES: Final = 64
DESCRIPTORS_MAX: Final = 250
"""Per message. The kernel's limit is 253."""
REPLY_TIMEOUT_S: Final = 10.0


async def serve_successor(
    connection: socket.socket, sockets: ListeningSockets, end_gossip: Callable[[], Awaitable[None]]
) -> bool:
    """Return whether the successor has taken over. Raises OSError."""
    loop, descriptors = asyncio.get_running_loop(), sockets.descriptors()
    await loop.sock_sendall(connection, GREETING)
    for start in range(0, len(descriptors), DESCRIPTORS_MAX):
        socket.send_fds(connection, [SOCKETS], descriptors[start : start + DESCRIPTORS_MAX])
    await loop.sock_sendall(connection, END)
    while (message := await loop.sock_recv(connection, MESSAGE_MAX_BYTES)) == GOSSIP:
        await end_gossip()
        await loop.sock_sendall(connection, END)
    return message == DONE


class Predecessor:
    """The next process's connection to the previous one. Its failures are never fatal."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection

    @staticmethod
    def connect(state_dir: Path, sockets: ListeningSockets) -> Predecessor | None:
        """Inherit the sockets of the previous process, if one is waiting. Blocks.

        Raises:
            OSError: it does not respond, or uses another version of the protocol.
        """
        with contextlib.ExitStack() as undo:
            connection = undo.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET))
            connection.settimeout(REPLY_TIMEOUT_S)
            try:
                with short_path(state_dir / SOCKET_NAME) as address:
                    connection.connect(address)
            except FileNotFoundError, ConnectionRefusedError:
                return None
            undo.callback(sockets.close_unused)
            _receive_sockets(connection, sockets)
            connection.setblocking(False)
            undo.pop_all()
        return Predecessor(connection)

    async def take_gossip_port(self) -> None:
        """Return once the previous process has stopped its gossip process, or has exited."""
        loop = asyncio.get_running_loop()
        with contextlib.suppress(OSError):
            async with asyncio.timeout(REPLY_TIMEOUT_S):
                await loop.sock_sendall(self._connection, GOSSIP)
                await loop.sock_recv(self._connection, MESSAGE_MAX_BYTES)

    def finish(self) -> None:
        """Let the previous process drain its connections and exit."""
        with self._connection, contextlib.suppress(OSError):
            self._connection.send(DONE)

    def close(self) -> None:
        self._connection.close()


def _receive_sockets(connection: socket.socket, sockets: ListeningSockets) -> None:
    if (greeting := connection.recv(MESSAGE_MAX_BYTES)) != GREETING:
        raise ConnectionError(f"unexpected greeting {greeting!r}")
    message = SOCKETS
    while message == SOCKETS:
        message, descriptors, _, _ = socket.recv_fds(connection, MESSAGE_MAX_BYTES, DESCRIPTORS_MAX)
        sockets.inherit(socket.socket(fileno=descriptor) for descriptor in descriptors)
    if message != END:
        raise ConnectionError("the previous process disconnected")
