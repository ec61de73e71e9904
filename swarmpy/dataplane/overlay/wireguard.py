"""The two WireGuard backends: the kernel module, and SwarmPy's userspace process.

They use the same protocol and interoperate. The kernel's needs no process and is faster. The
userspace one is for kernels without WireGuard.
"""

from __future__ import annotations

import base64
import contextlib
import errno
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from ipaddress import ip_address
from pathlib import Path
from typing import Any, Final, Protocol

from pyroute2 import IPRoute, WireGuard

from swarmpy.dataplane.overlay.namespace import inside
from swarmpy.dataplane.overlay.probe import link_fault
from swarmpy.dataplane.wireguard.control import SOCKETS, UNPRIVILEGED

TUNNEL_PORT: Final = 7949
"""UDP, between all nodes."""
START_S: Final = 60.0
"""Startup takes seconds on a busy host, and half a minute on an emulated one."""
ANSWER_S: Final = 5.0
ANSWER_MAX_BYTES: Final = 4 << 20


class Carrier(Protocol):
    """A WireGuard implementation. All calls block, and may raise OSError or NetlinkError."""

    kind: str
    """The kernel's link type for its interface."""
    words: str

    def is_here(self, netns: str | None) -> bool:
        """Return whether this host supports the backend."""

    def make(self, interface: str, address: str, netns: str | None) -> None:
        """Create an interface in a namespace, listening on an address of that namespace."""

    def private_key(self, interface: str, netns: str) -> bytes:
        """Return the private key of an existing interface."""

    def begin(self, interface: str, netns: str, private_key: bytes) -> None:
        """Set the private key. The interface has no peers afterwards."""

    def peers(self, interface: str, netns: str) -> dict[str, bytes]:
        """Return public keys by address."""

    def put(
        self, interface: str, netns: str, address: str, public_key: bytes, preshared: bytes
    ) -> None:
        """Add or update a peer, keeping its sessions. An empty `preshared` keeps its key."""

    def remove(self, interface: str, netns: str, public_key: bytes) -> None: ...

    def is_outdated(self, interface: str) -> bool:
        """Return whether an earlier release started it, and it has to be replaced."""

    def preshared_keys(self, interface: str, netns: str) -> dict[bytes, bytes]:
        """Return each peer's preshared key by its public key."""

    def clean_up(self, interface: str) -> None:
        """Remove what remains after the interface has been deleted."""


class KernelWireGuard:
    kind = "wireguard"
    words = "WireGuard in the kernel"

    def is_here(self, netns: str | None) -> bool:
        return not link_fault(self.kind, netns)

    def make(self, interface: str, address: str, netns: str | None) -> None:
        """Create the interface. The kernel always listens on all addresses."""
        with inside(netns), IPRoute() as route:
            route.link("add", ifname=interface, kind=self.kind)

    def private_key(self, interface: str, netns: str) -> bytes:
        for message in self._ask(interface, netns):
            return base64.b64decode(message.get_attr("WGDEVICE_A_PRIVATE_KEY") or b"")
        return b""

    def begin(self, interface: str, netns: str, private_key: bytes) -> None:
        key = base64.b64encode(private_key).decode()
        self._set(interface, netns, private_key=key, listen_port=TUNNEL_PORT)

    def peers(self, interface: str, netns: str) -> dict[str, bytes]:
        return {
            allowed["addr"].partition("/")[0]: base64.b64decode(
                peer.get_attr("WGPEER_A_PUBLIC_KEY")
            )
            for message in self._ask(interface, netns)
            for peer in message.get_attr("WGDEVICE_A_PEERS") or ()
            for allowed in peer.get_attr("WGPEER_A_ALLOWEDIPS") or ()
        }

    def put(
        self, interface: str, netns: str, address: str, public_key: bytes, preshared: bytes
    ) -> None:
        peer = {
            "public_key": base64.b64encode(public_key).decode(),
            "endpoint_addr": address,
            "endpoint_port": TUNNEL_PORT,
            "replace_allowed_ips": True,
            "allowed_ips": [f"{address}/{ip_address(address).max_prefixlen}"],
        }
        if preshared:
            peer["preshared_key"] = base64.b64encode(preshared).decode()
        self._set(interface, netns, peer=peer)

    def remove(self, interface: str, netns: str, public_key: bytes) -> None:
        peer = {"public_key": base64.b64encode(public_key).decode(), "remove": True}
        self._set(interface, netns, peer=peer)

    def is_outdated(self, interface: str) -> bool:
        return False

    def preshared_keys(self, interface: str, netns: str) -> dict[bytes, bytes]:
        return {
            base64.b64decode(peer.get_attr("WGPEER_A_PUBLIC_KEY")): base64.b64decode(secret)
            for message in self._ask(interface, netns)
            for peer in message.get_attr("WGDEVICE_A_PEERS") or ()
            if (secret := peer.get_attr("WGPEER_A_PRESHARED_KEY"))
        }

    def clean_up(self, interface: str) -> None:
        """The kernel leaves nothing behind."""

    def _ask(self, interface: str, netns: str) -> list[Any]:
        with inside(netns), WireGuard() as device:
            return list(device.info(interface))

    def _set(self, interface: str, netns: str, **wanted: Any) -> None:
        with inside(netns), WireGuard() as device:
            device.set(interface, **wanted)


class WireGuardProgram:
    kind = "tun"
    words = "WireGuard in a process of its own"

    def is_here(self, netns: str | None) -> bool:
        return os.access("/dev/net/tun", os.R_OK | os.W_OK)

    def make(self, interface: str, address: str, netns: str | None) -> None:
        with contextlib.suppress(OSError):
            _tell(interface, "stop=true")  # a process left over from a deleted namespace
        argv = [sys.executable, "-m", "swarmpy.dataplane.wireguard"]
        try:
            with inside(netns):  # a child process inherits the namespace of its parent thread
                done = subprocess.run(
                    [*argv, interface, address, str(TUNNEL_PORT)],
                    stdin=subprocess.DEVNULL, capture_output=True, text=True,
                    timeout=START_S, check=False,
                )  # fmt: skip
        except subprocess.TimeoutExpired:
            raise OSError(errno.ETIMEDOUT, "the WireGuard process did not start in time") from None
        if done.returncode:
            lines = done.stderr.strip().splitlines() or ["it exited immediately"]
            raise OSError(errno.EIO, f"the WireGuard process failed to start: {lines[-1]}")

    def private_key(self, interface: str, netns: str) -> bytes:
        return next((bytes.fromhex(v) for k, v in _ask(interface) if k == "private_key"), b"")

    def begin(self, interface: str, netns: str, private_key: bytes) -> None:
        _tell(interface, f"private_key={private_key.hex()}")

    def peers(self, interface: str, netns: str) -> dict[str, bytes]:
        found, key = {}, b""
        for word, value in _ask(interface):
            if word == "public_key":
                key = bytes.fromhex(value)
            elif word == "allowed_ip":
                found[value.partition("/")[0]] = key
        return found

    def put(
        self, interface: str, netns: str, address: str, public_key: bytes, preshared: bytes
    ) -> None:
        host = f"[{address}]" if ":" in address else address
        _tell(
            interface,
            f"public_key={public_key.hex()}",
            f"endpoint={host}:{TUNNEL_PORT}",
            f"allowed_ip={address}/{ip_address(address).max_prefixlen}",
            *([f"preshared_key={preshared.hex()}"] if preshared else []),
        )

    def remove(self, interface: str, netns: str, public_key: bytes) -> None:
        _tell(interface, f"public_key={public_key.hex()}", "remove=true")

    def is_outdated(self, interface: str) -> bool:
        """The first release's program runs as root, and outlives an upgrade of the daemon."""
        return UNPRIVILEGED not in dict(_ask(interface))

    def preshared_keys(self, interface: str, netns: str) -> dict[bytes, bytes]:
        found, key = {}, b""
        for word, value in _ask(interface):
            if word == "public_key":
                key = bytes.fromhex(value)
            elif word == "preshared_key":
                found[key] = bytes.fromhex(value)
        return found

    def clean_up(self, interface: str) -> None:
        """Remove the control socket, which the unprivileged process cannot remove itself."""
        _socket_path(interface).unlink(missing_ok=True)


CARRIERS: Final[tuple[Carrier, ...]] = (KernelWireGuard(), WireGuardProgram())
"""In order of preference."""


def best_of(carriers: tuple[Carrier, ...], netns: str | None = None) -> Carrier | None:
    """Return the first backend that this host supports."""
    return next((candidate for candidate in carriers if candidate.is_here(netns)), None)


def _socket_path(interface: str) -> Path:
    return SOCKETS / f"{interface}.sock"


def _tell(interface: str, *lines: str) -> None:
    list(_say(interface, "set=1", *lines))


def _ask(interface: str) -> Iterator[tuple[str, str]]:
    return _say(interface, "get=1")


def _say(interface: str, *lines: str) -> Iterator[tuple[str, str]]:
    """Send a request and yield the response's key-value pairs.

    Raises OSError if the process is not running or rejects the request.
    """
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(ANSWER_S)
        connection.connect(str(_socket_path(interface)))
        connection.sendall("".join(f"{line}\n" for line in (*lines, "")).encode())
        answer = b""
        while not answer.endswith(b"\n\n") and len(answer) < ANSWER_MAX_BYTES:
            more = connection.recv(1 << 16)
            if not more:
                raise OSError(errno.EPIPE, "the WireGuard process closed the control socket")
            answer += more
    for line in answer.decode().split():
        word, _, value = line.partition("=")
        if word == "errno" and value != "0":
            raise OSError(int(value), "the WireGuard process rejected the request")
        yield word, value
