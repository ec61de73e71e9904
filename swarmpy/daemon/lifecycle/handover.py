"""The protocol with which a restarting daemon hands its traffic over to the next one.

The two daemons may be different versions, so a change needs a new `GREETING`. Each message is one
packet on the Unix socket STATE_DIR/handover.sock:

    previous                          next
    GREETING                    ──>
    SOCKETS, with descriptors   ──>                   any number of times
    END                         ──>
                                <──   GOSSIP          its gossip process is ready to bind
    END                         ──>                   the gossip port is free
                                <──   DONE            it serves everything; the previous one drains

If the next daemon disconnects before DONE, the previous one resumes gossip and waits for another.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Final, Protocol

import structlog

from swarmpy.listening_sockets import ListeningSockets

log = structlog.get_logger()

SOCKET_NAME: Final = "handover.sock"
GREETING: Final = b"swarmpy-handover/1"
SOCKETS, END, GOSSIP, DONE = b"sockets", b"end", b"gossip", b"done"
MESSAGE_MAX_BYTES: Final = 64
DESCRIPTORS_MAX: Final = 250
"""Per message. The kernel's limit is 253."""
REPLY_TIMEOUT_S: Final = 10.0
SUCCESSOR_TIMEOUT_S: Final = 120.0
"""How long the previous daemon serves while no successor is connected."""


class Gossip(Protocol):
    """The previous daemon's gossip process. Both methods are idempotent."""

    async def suspend(self) -> None:
        """Return once the gossip port is free."""

    def resume(self) -> None: ...


@contextlib.contextmanager
def _short_path(state_dir: Path) -> Iterator[str]:
    """Yield a path of the socket that fits the length limit, whatever the state directory."""
    directory = os.open(state_dir, os.O_PATH | os.O_DIRECTORY)
    try:
        yield f"/proc/self/fd/{directory}/{SOCKET_NAME}"
    finally:
        os.close(directory)


@contextlib.contextmanager
def listen(state_dir: Path) -> Iterator[socket.socket]:
    """Yield the socket on which the previous daemon awaits its successor. Raises OSError."""
    path = state_dir / SOCKET_NAME
    path.unlink(missing_ok=True)
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        with _short_path(state_dir) as address:
            listener.bind(address)
        try:
            path.chmod(0o600)
            listener.listen()
            listener.setblocking(False)
            yield listener
        finally:
            path.unlink(missing_ok=True)


async def serve_successors(
    listener: socket.socket,
    sockets: ListeningSockets,
    gossip: Gossip,
    timeout_s: float = SUCCESSOR_TIMEOUT_S,
) -> bool:
    """Return True once a successor has taken over, or False if none connects for `timeout_s`."""
    loop = asyncio.get_running_loop()
    while True:
        try:
            async with asyncio.timeout(timeout_s):
                connection, _ = await loop.sock_accept(listener)
        except TimeoutError:
            return False
        with connection, contextlib.suppress(OSError):
            if await _serve_successor(connection, sockets, gossip):
                return True
        log.warning("successor_exited")
        gossip.resume()


async def _serve_successor(
    connection: socket.socket, sockets: ListeningSockets, gossip: Gossip
) -> bool:
    loop, descriptors = asyncio.get_running_loop(), sockets.descriptors()
    await loop.sock_sendall(connection, GREETING)
    for start in range(0, len(descriptors), DESCRIPTORS_MAX):
        socket.send_fds(connection, [SOCKETS], descriptors[start : start + DESCRIPTORS_MAX])
    await loop.sock_sendall(connection, END)
    while (message := await loop.sock_recv(connection, MESSAGE_MAX_BYTES)) == GOSSIP:
        await gossip.suspend()
        await loop.sock_sendall(connection, END)
    return message == DONE


class Predecessor:
    """The next daemon's connection to the previous one. Its failures are never fatal."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection

    @staticmethod
    def connect(state_dir: Path, sockets: ListeningSockets) -> Predecessor | None:
        """Inherit the sockets of the previous daemon, if one is waiting. Blocks.

        Raises:
            OSError: it does not respond, or uses another version of the protocol.
        """
        with contextlib.ExitStack() as undo:
            connection = undo.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET))
            connection.settimeout(REPLY_TIMEOUT_S)
            try:
                with _short_path(state_dir) as address:
                    connection.connect(address)
            except (FileNotFoundError, ConnectionRefusedError):
                return None
            undo.callback(sockets.close_unused)
            _receive_sockets(connection, sockets)
            connection.setblocking(False)
            undo.pop_all()
        return Predecessor(connection)

    async def take_gossip_port(self) -> None:
        """Return once the previous daemon has stopped its gossip process, or has exited."""
        loop = asyncio.get_running_loop()
        with contextlib.suppress(OSError):
            async with asyncio.timeout(REPLY_TIMEOUT_S):
                await loop.sock_sendall(self._connection, GOSSIP)
                await loop.sock_recv(self._connection, MESSAGE_MAX_BYTES)

    def finish(self) -> None:
        """Let the previous daemon drain its connections and exit."""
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
        raise ConnectionError("the previous daemon disconnected")
