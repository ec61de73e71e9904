"""Parses the swarm's address into the target that a client connects to."""

import os
import re
import sys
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
SSH = "ssh://"
ADDRESSES_LIMIT = 16
DEFAULT_CONTEXT = "default"
"""The built-in context: SWARMPY_HOST if that is set, and otherwise the local daemon."""
_SSH_ADDRESS = (
    r"(?:(?P<user>\w[\w.@-]{0,255})@)?"
    r"(?:(?P<name>\w[\w.-]{0,254})|\[(?P<ipv6>[0-9a-fA-F:.]{2,45})\])"
    r"(?::(?P<port>[0-9]{1,5}))?(?P<socket>/[\w./+@-]{0,106})?"
)
"""No part can start with "-" or contain a character that a shell interprets: ssh would read the
former as an option, and passes the latter to a ProxyCommand.
"""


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


@dataclass(frozen=True, slots=True)
class SshAddress:
    """A host that is reached with ssh. Empty fields are left to the ssh configuration."""

    host: str
    user: str = ""
    port: int = 0
    socket: str = ""
    """The node's socket on the host, if it is not the default one."""

    @classmethod
    def parse(cls, text: str) -> SshAddress:
        """Parse `[ssh://][user@]host[:port][/socket]`. Raises InvalidInput."""
        match = re.fullmatch(_SSH_ADDRESS, text.removeprefix(SSH), re.ASCII)
        if match is None or not 0 < int(match["port"] or 22) <= 65535:
            raise InvalidInput(
                f"invalid SSH address {text!r}",
                remedy="use ssh://[USER@]HOST[:PORT], with an IPv6 address in brackets; other "
                "settings belong in ~/.ssh/config",
            )
        return cls(
            match["name"] or match["ipv6"],
            match["user"] or "",
            int(match["port"] or 0),
            (match["socket"] or "").rstrip("/"),
        )

    def __str__(self) -> str:
        user = f"{self.user}@" if self.user else ""
        host = f"[{self.host}]" if ":" in self.host else self.host
        port = f":{self.port}" if self.port else ""
        return f"{SSH}{user}{host}{port}{self.socket}"


@dataclass(frozen=True, slots=True)
class SshManagers:
    """Managers whose local sockets are reached with ssh. They are tried in order."""

    targets: tuple[str, ...]


def default_socket(environment: Mapping[str, str], *, root: bool) -> Path:
    """Return the socket that a daemon of this user listens on."""
    if root:
        return SYSTEM_SOCKET
    state_home = environment.get("XDG_STATE_HOME") or Path.home() / ".local" / "state"
    return Path(state_home) / "swarmpy" / "swarmpy.sock"


def resolve(address: str | None) -> LocalSocket | Managers | SshManagers:
    """Parse `address`. None means SWARMPY_HOST, or the local socket if that is unset.

    Contexts are not considered, so the commands that act on this host can rely on it.

    Raises:
        InvalidInput: it is not `unix:///path`, a list of `host[:port]` or a list of
            `ssh://[user@]host[:port]`.
    """
    text = (address if address is not None else os.environ.get("SWARMPY_HOST", "")).strip()
    if not text:
        return LocalSocket(default_socket(os.environ, root=is_root()))
    if text.startswith(UNIX):
        path = Path(text.removeprefix(UNIX))
        if not path.is_absolute():
            raise _invalid_address(text)
        return LocalSocket(path)
    parts = [part.strip() for part in text.split(",")]
    if len(parts) > ADDRESSES_LIMIT:
        raise InvalidInput(f"{len(parts)} addresses given; the limit is {ADDRESSES_LIMIT}")
    if all(part.startswith(SSH) for part in parts):
        return SshManagers(tuple(str(SshAddress.parse(part)) for part in parts))
    return Managers(tuple(_target(part, text) for part in parts))


def is_root() -> bool:
    """Return whether this process runs as root, on any operating system."""
    return sys.platform != "win32" and os.geteuid() == 0


def contexts_file() -> Path:
    """Return the path of the file that stores this user's contexts."""
    config_home = os.environ.get("XDG_CONFIG_HOME", "")
    if not Path(config_home).is_absolute():
        config_home = os.path.expanduser("~/.config")  # noqa: PTH111  Path raises without a home
    return Path(config_home, "swarmpy", "contexts.json")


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
        remedy=f"use an address such as {SSH}root@manager.example, {UNIX}{SYSTEM_SOCKET} or "
        f"manager.example:{API_PORT}",
    )
