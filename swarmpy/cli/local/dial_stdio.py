"""`swarmpy dial-stdio [SOCKET]`: connects standard input and output to the local node's socket.

Clients run it through ssh for every command (see client/transport/ssh.py), so it must start fast:
it imports only the standard library. Its name, argument and greeting must keep working for older
clients.
"""

import contextlib
import json
import os
import socket
import sys
import threading
from collections.abc import Sequence
from pathlib import Path

SYSTEM_SOCKET = Path("/run/swarmpy/swarmpy.sock")
SYSTEM_STATE_DIR = Path("/var/lib/swarmpy")
CHUNK_BYTES = 256 * 1024


def main(arguments: Sequence[str]) -> int:
    """Relay until either side closes, and return the exit code."""
    if len(arguments) > 1 or not all(argument.startswith("/") for argument in arguments):
        _fail("usage: swarmpy dial-stdio [SOCKET]", "clients run this command through ssh")
        return 2
    path = Path(arguments[0]) if arguments else _default_socket()
    with socket.socket(socket.AF_UNIX) as node:
        try:
            node.connect(str(path))
        except PermissionError:
            return _run_with_sudo(path)
        except OSError:
            return _fail(
                f"no node daemon is listening at {path}",
                "run swarmpy start on that host, or set it up with swarmpy machine init",
            )
        with contextlib.suppress(OSError):  # either side may disappear
            _write(f"swarmpy-dial-stdio 1 {_advertised_address(path)}\n".encode())
            threading.Thread(target=_forward_input, args=[node], daemon=True).start()
            while data := node.recv(CHUNK_BYTES):
                _write(data)
    return 0


def _default_socket() -> Path:
    """Return the socket of this user's own node if there is one, and otherwise the system's."""
    state_home = os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state"
    own = Path(state_home, "swarmpy", "swarmpy.sock")
    return own if os.geteuid() != 0 and own.exists() else SYSTEM_SOCKET


def _run_with_sudo(path: Path) -> int:
    """Run this command again as root. sudo cannot prompt, because there is no terminal."""
    import subprocess  # noqa: PLC0415  slow to import

    arguments = [] if path == SYSTEM_SOCKET else [str(path)]
    program = os.environ.get("SWARMPY_CALLED_AS", sys.argv[0])  # set by the installed launcher
    command = ["sudo", "-n", "--", program, "dial-stdio", *arguments]
    reason = ""
    with contextlib.suppress(OSError):  # sudo is not installed
        if os.geteuid() != 0:
            result = subprocess.run(command, stderr=subprocess.PIPE, check=False)
            messages = result.stderr.decode(errors="replace")
            if result.returncode == 0 or "\nhint: " in messages:  # sudo ran the command
                sys.stderr.write(messages)
                return result.returncode
            reason = f" ({messages.strip()})"
    return _fail(
        f"permission denied on {path}{reason}",
        f"log in as root, or let this user run {program} with sudo and without a password",
    )


def _advertised_address(path: Path) -> str:
    """Return the node's address, by which the client recognizes it; "" if it is unknown."""
    state_dir = SYSTEM_STATE_DIR if path == SYSTEM_SOCKET else path.parent
    try:
        return str(json.loads((state_dir / "node.json").read_bytes())["advertise_address"])
    except OSError, ValueError, KeyError:
        return ""


def _forward_input(node: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := os.read(0, CHUNK_BYTES):
            node.sendall(data)
    with contextlib.suppress(OSError):
        node.shutdown(socket.SHUT_RDWR)  # also ends the main thread's read


def _write(data: bytes) -> None:
    rest = memoryview(data)
    while rest:
        rest = rest[os.write(1, rest) :]


def _fail(message: str, remedy: str) -> int:
    sys.stderr.write(f"error: {message}\nhint: {remedy}\n")
    return 1
