"""The control socket. It uses WireGuard's userspace API, so `wg show` also works.

    set=1                      get=1
    private_key=HEX            (empty line)
    public_key=HEX
    endpoint=192.0.2.7:7949
    allowed_ip=192.0.2.7/32
    preshared_key=HEX
    (empty line)

Only the keys that the daemon needs are implemented; others are rejected.
Source: https://www.wireguard.com/xplatform/.
"""

import errno
import socket
from collections.abc import Iterable, Iterator
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from swarmpy.dataplane.wireguard.tunnel import Tunnel
from swarmpy.rpc.address import join_address

SOCKETS: Final = Path("/run/wireguard")
"""Where `wg` looks for userspace implementations."""
REQUEST_MAX_BYTES: Final = 1 << 20
"""About 6,000 peers."""
TIMEOUT_S: Final = 1.0
DONE: Final = "errno=0\n\n"
UNPRIVILEGED, HAS_KEEPALIVE = "unprivileged", "has_keepalive"
"""SwarmPy extensions in the response to `get`. The program of the first release runs as root, and
that of 0.3 has no persistent keepalive.
"""
BIND_ADDRESS: Final = "bind_address"
"""Another one: the address that the process listens on."""
STOP: Final = "set=1\nstop=true\n\n"
"""A SwarmPy extension that makes the process exit."""


def serve(connection: socket.socket, tunnel: Tunnel, address: str = "") -> bool:
    """Handle one request, dropping slow clients. Returns False if the process must exit."""
    with connection:
        connection.settimeout(TIMEOUT_S)
        request = b""
        try:
            while not request.endswith(b"\n\n") and len(request) < REQUEST_MAX_BYTES:
                chunk = connection.recv(1 << 16)
                if not chunk:
                    return True
                request += chunk
            text = request.decode("ascii", "replace")
            if text == STOP:
                connection.sendall(DONE.encode())
                return False
            extension = f"{BIND_ADDRESS}={address}\n" if address and text.startswith("get=") else ""
            connection.sendall((extension + handle_request(text, tunnel)).encode())
        except OSError:
            pass
        return True


def handle_request(request: str, tunnel: Tunnel) -> str:
    """Execute a request and return the response."""
    first, *lines = request.strip().splitlines() or [""]
    try:
        if first == "get=1":
            return "".join(f"{line}\n" for line in _state(tunnel)) + DONE
        if first != "set=1":
            return f"errno={errno.EPROTO}\n\n"
        _change(tunnel, lines)
    except ValueError:
        return f"errno={errno.EINVAL}\n\n"
    return DONE


def _state(tunnel: Tunnel) -> Iterator[str]:
    yield from (f"{UNPRIVILEGED}=true", f"{HAS_KEEPALIVE}=true")
    if tunnel.private_key:
        yield f"private_key={tunnel.private_key.hex()}"
    for public, peer in tunnel.peers.items():
        address = ip_address(peer.address)
        seconds, nanoseconds = divmod(peer.handshake_at_ns, 10**9)
        yield f"public_key={public.hex()}"
        yield f"preshared_key={peer.preshared.hex()}"
        yield f"endpoint={join_address(*peer.endpoint)}"
        yield f"allowed_ip={address}/{address.max_prefixlen}"
        yield f"last_handshake_time_sec={seconds}"
        yield f"last_handshake_time_nsec={nanoseconds}"
        yield f"rx_bytes={peer.received_bytes}"
        yield f"tx_bytes={peer.sent_bytes}"


def _change(tunnel: Tunnel, lines: Iterable[str]) -> None:
    """Apply a `set` request. Raises ValueError for an unknown or misplaced key."""
    public, endpoint = b"", ("", 0)
    for line in lines:
        field, _, value = line.partition("=")
        match field:
            case "private_key":
                tunnel.set_private_key(bytes.fromhex(value))
            case "public_key":
                public = bytes.fromhex(value)
            case "endpoint":
                host, _, port = value.rpartition(":")
                endpoint = host.strip("[]"), int(port)
            case "allowed_ip":
                tunnel.put_peer(public, endpoint, ip_address(value.partition("/")[0]).packed)
            case "preshared_key" if public in tunnel.peers:
                tunnel.peers[public].preshared = bytes.fromhex(value)
            case "persistent_keepalive_interval" if public in tunnel.peers:
                tunnel.peers[public].persistent_keepalive_s = int(value)
            case "remove" if value == "true":
                tunnel.remove_peer(public)
            case _:
                raise ValueError(field)
