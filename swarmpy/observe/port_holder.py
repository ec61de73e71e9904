"""Finds the program that is using a port, as far as this process's permissions allow."""

import contextlib
import functools
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from swarmpy.core.network.reserved_ports import RESOLVED, SWARMPY

_PROC: Final = Path("/proc")
_LISTENS, _UNCONNECTED = "0A", "07"
"""The states of listening TCP and bound UDP sockets in /proc/net; see proc_pid_net(5)."""
_NAME_LENGTH_MAX: Final = 15
"""The kernel truncates the name of a process."""


class Program(NamedTuple):
    name: str
    pid: int


def port_holder(port: int, protocol: str = "tcp") -> str:
    """Describe the program that is bound to a port, such as "nginx (pid 4711)"."""
    program = program_on(port, protocol)
    return f"{program.name} (pid {program.pid})" if program else "another program"


def program_on(port: int, protocol: str) -> Program | None:
    """Return the program that is bound to a port in this network namespace, if it is known."""
    return next(filter(None, map(_program, _sockets(port, protocol))), None)


def _sockets(port: int, protocol: str) -> Iterator[str]:
    """Yield the inodes of the sockets that are bound to the port."""
    for table in (protocol, f"{protocol}6"):
        with contextlib.suppress(OSError):  # the kernel has no table for this protocol
            for line in (_PROC / "thread-self/net" / table).read_text().splitlines():
                _, local, _, state, *_, inode = line.split()[:10]
                if local.endswith(f":{port:04X}") and state in {_LISTENS, _UNCONNECTED}:
                    yield inode


@functools.lru_cache(maxsize=256)
def _program(inode: str) -> Program | None:
    """Scan all processes for a socket's owner. The result is cached because binds are retried."""
    for file in _PROC.glob("[0-9]*/fd/*"):
        with contextlib.suppress(OSError):  # the file was closed, or belongs to another user
            if str(file.readlink()) == f"socket:[{inode}]":
                process = file.parents[1]
                return Program(_name(process), int(process.name))
    return None


def _name(process: Path) -> str:
    """Return the name by which an operator knows a process. Raises OSError."""
    if b"\0-m\0swarmpy." in (process / "cmdline").read_bytes():
        return SWARMPY
    name = (process / "comm").read_text().strip()
    return RESOLVED if name == RESOLVED[:_NAME_LENGTH_MAX] else name
