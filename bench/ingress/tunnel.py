"""Generates WebSocket-style round trips over upgraded connections.

`python -m bench.ingress.tunnel PORT SECONDS` is the client; without arguments it is the server.
"""

import contextlib
import select
import socket
import sys
import time
from collections.abc import Iterator

TUNNEL_PORT = 18090
CONNECTIONS = 64
MESSAGE = b"x" * 32
UPGRADE_REQUEST = (
    b"GET /tunnel HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
    b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: MDEyMzQ1Njc4OTAxMjM0NQ==\r\n\r\n"
)
UPGRADE_RESPONSE = (
    b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
    b"Sec-WebSocket-Accept: NM2wMSB9sZL53yEpUIOpcfYKwpc=\r\n\r\n"
)
RESPONSES = {b"GET ": UPGRADE_RESPONSE, b"HEAD": b"HTTP/1.1 200 OK\r\n\r\n"}


def echo(sock: socket.socket) -> bool:
    """Echo the received data; return whether the connection is still open."""
    with contextlib.suppress(OSError):
        data = sock.recv(4096)
        return bool(sock.send(RESPONSES.get(data[:4], data)))
    return False


def serve() -> None:
    """Upgrade every GET, answer HEAD as a page, and echo all other data."""
    listener = socket.create_server(("127.0.0.1", TUNNEL_PORT), backlog=1024)
    poll = select.epoll()
    poll.register(listener, select.EPOLLIN)
    open_: dict[int, socket.socket] = {}
    while True:
        for fd, _ in poll.poll():
            if fd == listener.fileno():
                sock = listener.accept()[0]
                open_[sock.fileno()] = sock
                poll.register(sock, select.EPOLLIN)
            elif not echo(open_[fd]):
                poll.unregister(fd)
                open_.pop(fd).close()


@contextlib.contextmanager
def tunnels(port: int) -> Iterator[dict[int, socket.socket]]:
    """Open all connections, each with its tunnel."""
    with contextlib.ExitStack() as stack:
        open_ = {}
        for _ in range(CONNECTIONS):
            sock = stack.enter_context(socket.create_connection(("127.0.0.1", port), 5))
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.sendall(UPGRADE_REQUEST)
            response = sock.recv(4096)
            if not response.startswith(b"HTTP/1.1 101"):
                raise RuntimeError(f"no tunnel: {response!r}")
            open_[sock.fileno()] = sock
        yield open_


def main() -> None:
    """Print the number of round trips, with one in flight per connection."""
    port, seconds = int(sys.argv[1]), float(sys.argv[2])
    count = 0
    with tunnels(port) as open_, select.epoll() as poll:
        for sock in open_.values():
            poll.register(sock, select.EPOLLIN)
            sock.send(MESSAGE)
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            for fd, _ in poll.poll(1):
                open_[fd].recv(4096)
                open_[fd].send(MESSAGE)
                count += 1
    print(f"{count} requests in {seconds} s")


if __name__ == "__main__":
    main() if len(sys.argv) > 1 else serve()
