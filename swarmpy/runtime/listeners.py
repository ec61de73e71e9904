"""Reads the listening TCP sockets of a network namespace. Source: proc_net(5).

Unlike a connection attempt, this is invisible to the program, and it needs no privileges.
"""

import asyncio
import struct
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

from swarmpy.core.container.state import Container, Listeners
from swarmpy.pb.types_pb2 import PROTOCOL_TCP

_LISTEN = "0A"


async def container_listeners(container: Container) -> Listeners | None:
    """Return those of a container on this host; None if its process is not visible."""

    def read() -> Listeners | None:
        process = Path("/proc", str(container.pid))
        if container.container_id not in (process / "cgroup").read_text():
            return None  # the engine is on another host or in another PID namespace
        found = list(_listening(process))
        return Listeners(
            reachable=frozenset(port for port, is_loopback in found if not is_loopback),
            loopback=frozenset(port for port, is_loopback in found if is_loopback),
        )

    try:
        return await asyncio.to_thread(read)
    except OSError:
        return None


async def process_listeners(container: Container) -> Listeners | None:
    """Return the target ports of a process whose host ports listen; None without procfs."""
    try:
        ports = await asyncio.to_thread(lambda: dict(_listening(Path("/proc/self"))))
    except OSError:
        return None
    bindings = (*container.ports, *container.loopback_targets)
    return Listeners(
        frozenset(
            one.target
            for one in bindings
            if one.protocol == PROTOCOL_TCP and one.host_port in ports
        )
    )


def _listening(process: Path) -> Iterator[tuple[int, bool]]:
    yield from _parse(process / "net/tcp")
    with suppress(FileNotFoundError):  # IPv6 is disabled
        yield from _parse(process / "net/tcp6")


def _parse(path: Path) -> Iterator[tuple[int, bool]]:
    """Yield the port of each listening socket, and whether its address is a loopback address."""
    with path.open() as lines:
        next(lines, None)
        for line in lines:
            _, local, _, state, *_ = line.split()
            if state != _LISTEN:
                return  # the listening sockets come first
            words, _, port = local.partition(":")
            count = len(words) // 8
            packed = struct.pack(f"={count}I", *struct.unpack(f"!{count}I", bytes.fromhex(words)))
            address = ip_address(packed)
            yield int(port, 16), (getattr(address, "ipv4_mapped", None) or address).is_loopback
