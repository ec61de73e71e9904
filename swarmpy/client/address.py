"""Parses the swarm's address: the local daemon's socket, or managers by host and port."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from swarmpy.errors import InvalidInput
from swarmpy.rpc.address import join_address, split_address

SYSTEM_SOCKET = Path("/run/swarmpy/swarmpy.sock")
"""Socket of a daemon that runs as root."""
API_PORT = 2378
"""Default port of a manager address."""
UNIX = "unix://"
ADDRESSES_LIMIT = 16


@dataclass(frozen=True, slots=True)
class LocalSocket:
    """The local daemon. The socket's file mode controls access."""

    path: Path

    @property
    def target(self) -> str:
        """The address in gRPC syntax."""
        return f"unix:{self.path}"


@dataclass(frozen=True, slots=True)
class Managers:
    """Remote managers, which are tried in order and require a client certificate."""

    targets: tuple[str, ...]


def default_socket(environment: Mapping[str, str], *, root: bool) -> Path:
    """Return the socket that a daemon of this user listens on."""
    if root:
        return SYSTEM_SOCKET
    state_home = environment.get("XDG_STATE_HOME") or Path.home() / ".local" / "state"
    return Path(state_home) / "swarmpy" / "swarmpy.sock"


def resolve(address: str | None) -> LocalSocket | Managers:
    """Parse `address`. None means SWARMPY_HOST, or the local socket if that is unset.

    Raises:
        InvalidInput: it is neither `unix:///path` nor `host[:port][,host[:port]...]`.
    """
    text = (address if address is not None else os.environ.get("SWARMPY_HOST", "")).strip()
    if not text:
        return LocalSocket(default_socket(os.environ, root=os.geteuid() == 0))
    if text.startswith(UNIX):
        path = Path(text.removeprefix(UNIX))
        if not path.is_absolute():
            raise _invalid_address(text)
        return LocalSocket(path)
    targets = tuple(_target(part.strip(), text) for part in text.split(","))
    if len(targets) > ADDRESSES_LIMIT:
        raise InvalidInput(f"{len(targets)} addresses given; the limit is {ADDRESSES_LIMIT}")
    return Managers(targets)


def _target(part: str, text: str) -> str:
    if not part or "/" in part or " " in part:
        raise _invalid_address(text)
    address = part if ":" in part.rpartition("]")[2] else f"{part}:{API_PORT}"
    try:
        host, port = split_address(address)
    except InvalidInput as error:
        raise _invalid_address(text) from error
    if not port:
        raise _invalid_address(text)
    return join_address(host, port)


def _invalid_address(text: str) -> InvalidInput:
    return InvalidInput(
        f"invalid swarm address {text!r}",
        remedy=f"use an address such as {UNIX}{SYSTEM_SOCKET} or manager.example:{API_PORT}",
    )
