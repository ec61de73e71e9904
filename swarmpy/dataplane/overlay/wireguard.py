"""The two WireGuard backends: the kernel module, and SwarmPy's userspace process.

They use the same protocol and interoperate. The kernel's needs no process and is faster. The
userspace one is for kernels without WireGuard.
"""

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

import psutil

from swarmpy.core.network.reserved_ports import WIREGUARD_PORT
from swarmpy.dataplane.overlay.namespace import inside
from swarmpy.dataplane.overlay.probe import link_error
from swarmpy.dataplane.rtnetlink import Rtnetlink
from swarmpy.dataplane.wireguard.control import BIND_ADDRESS, HAS_KEEPALIVE, SOCKETS, UNPRIVILEGED
from swarmpy.system.replaced_code import python_processes, replaced_files

PROGRAM: Final = ("-m", "swarmpy.dataplane.wireguard")
TUNNEL_PORT: Final = WIREGUARD_PORT
"""UDP, between all nodes."""
START_TIMEOUT_S: Final = 60.0
"""Startup takes seconds on a busy host, and half a minute on an emulated one."""
RESPONSE_TIMEOUT_S: Final = 5.0
RESPONSE_MAX_BYTES: Final = 4 << 20


class WireGuardBackend(Protocol):
    """A WireGuard implementation. All calls block, and may raise OSError."""

    kind: str
    """The kernel's link type for its interface."""
    description: str

    def is_available(self, netns: str | None) -> bool:
        """Return whether this host supports the backend."""

    def create(self, interface: str, address: str, netns: str | None) -> None:
        """Create an interface in a namespace, listening on an address of that namespace."""

    def private_key(self, interface: str, netns: str) -> bytes:
        """Return the private key of an existing interface."""

    def set_private_key(self, interface: str, netns: str, private_key: bytes) -> None:
        """Set the private key. The interface has no peers afterwards."""

    def peers(self, interface: str, netns: str) -> dict[str, bytes]:
        """Return public keys by address."""

    def put_peer(
        self, interface: str, netns: str, address: str, public_key: bytes, preshared: bytes,
        keepalive_s: int = 0,
    ) -> None:  # fmt: skip
        """Add or update a peer, keeping its sessions. An empty `preshared` keeps its key."""

    def remove_peer(self, interface: str, netns: str, public_key: bytes) -> None: ...

    def is_outdated(self, interface: str, address: str, keepalive_s: int = 0) -> bool:
        """Return whether it runs outdated code, or does not listen on this address."""

    def preshared_keys(self, interface: str, netns: str) -> dict[bytes, bytes]:
        """Return each peer's preshared key by its public key."""

    def clean_up(self, interface: str) -> None:
        """Remove what remains after the interface has been deleted."""


class KernelWireGuard:
    kind = "wireguard"
    description = "WireGuard in the kernel"

    def is_available(self, netns: str | None) -> bool:
        return not link_error(self.kind, netns)

    def create(self, interface: str, address: str, netns: str | None) -> None:
        """Create the interface. The kernel always listens on all addresses."""
        with inside(netns), Rtnetlink() as route:
            route.add_link(interface, self.kind)

    def private_key(self, interface: str, netns: str) -> bytes:
        for message in self._get(interface, netns):
            return base64.b64decode(message.get_attr("WGDEVICE_A_PRIVATE_KEY") or b"")
        return b""

    def set_private_key(self, interface: str, netns: str, private_key: bytes) -> None:
        key = base64.b64encode(private_key).decode()
        self._set(interface, netns, private_key=key, listen_port=TUNNEL_PORT)

    def peers(self, interface: str, netns: str) -> dict[str, bytes]:
        return {
            allowed["addr"].partition("/")[0]: base64.b64decode(
                peer.get_attr("WGPEER_A_PUBLIC_KEY")
            )
            for message in self._get(interface, netns)
            for peer in message.get_attr("WGDEVICE_A_PEERS") or ()
            for allowed in peer.get_attr("WGPEER_A_ALLOWEDIPS") or ()
        }

    def put_peer(
        self, interface: str, netns: str, address: str, public_key: bytes, preshared: bytes,
        keepalive_s: int = 0,
    ) -> None:  # fmt: skip
        peer = {
            "public_key": base64.b64encode(public_key).decode(),
            "endpoint_addr": address,
            "endpoint_port": TUNNEL_PORT,
            "persistent_keepalive": keepalive_s,
            "replace_allowed_ips": True,
            "allowed_ips": [f"{address}/{ip_address(address).max_prefixlen}"],
        }
        if preshared:
            peer["preshared_key"] = base64.b64encode(preshared).decode()
        self._set(interface, netns, peer=peer)

    def remove_peer(self, interface: str, netns: str, public_key: bytes) -> None:
        peer = {"public_key": base64.b64encode(public_key).decode(), "remove": True}
        self._set(interface, netns, peer=peer)

    def is_outdated(self, interface: str, address: str, keepalive_s: int = 0) -> bool:
        return False

    def preshared_keys(self, interface: str, netns: str) -> dict[bytes, bytes]:
        return {
            base64.b64decode(peer.get_attr("WGPEER_A_PUBLIC_KEY")): base64.b64decode(secret)
            for message in self._get(interface, netns)
            for peer in message.get_attr("WGDEVICE_A_PEERS") or ()
            if (secret := peer.get_attr("WGPEER_A_PRESHARED_KEY"))
        }

    def clean_up(self, interface: str) -> None:
        """The kernel leaves nothing behind."""

    def _get(self, interface: str, netns: str) -> list[Any]:
        with _kernel_device(netns) as device:
            return list(device.info(interface))

    def _set(self, interface: str, netns: str, **settings: Any) -> None:
        with _kernel_device(netns) as device:
            device.set(interface, **settings)


@contextlib.contextmanager
def _kernel_device(netns: str) -> Iterator[Any]:
    """Yield the kernel's WireGuard API in a namespace, and raise its errors as OSError."""
    from pyroute2 import NetlinkError, WireGuard  # noqa: PLC0415  large; only for encrypted networks

    try:
        with inside(netns), WireGuard() as device:
            yield device
    except NetlinkError as error:
        raise OSError(error.code, os.strerror(error.code)) from error


class UserspaceWireGuard:
    kind = "tun"
    description = "WireGuard in a process of its own"

    def is_available(self, netns: str | None) -> bool:
        return os.access("/dev/net/tun", os.R_OK | os.W_OK)

    def create(self, interface: str, address: str, netns: str | None) -> None:
        argv = [sys.executable, *PROGRAM]
        with contextlib.suppress(OSError):
            try:
                _uapi_set(interface, "stop=true")  # a process left over from a deleted namespace
            except TimeoutError, BlockingIOError:
                _kill_frozen(interface)
        try:
            with inside(netns):  # a child process inherits the namespace of its parent thread
                result = subprocess.run(
                    [*argv, interface, address, str(TUNNEL_PORT)],
                    stdin=subprocess.DEVNULL, capture_output=True, text=True,
                    timeout=START_TIMEOUT_S, check=False,
                )  # fmt: skip
        except subprocess.TimeoutExpired:
            raise OSError(errno.ETIMEDOUT, "the WireGuard process did not start in time") from None
        if result.returncode:
            lines = result.stderr.strip().splitlines() or ["it exited immediately"]
            raise OSError(errno.EIO, f"the WireGuard process failed to start: {lines[-1]}")

    def private_key(self, interface: str, netns: str) -> bytes:
        return next((bytes.fromhex(v) for k, v in _uapi_get(interface) if k == "private_key"), b"")

    def set_private_key(self, interface: str, netns: str, private_key: bytes) -> None:
        _uapi_set(interface, f"private_key={private_key.hex()}")

    def peers(self, interface: str, netns: str) -> dict[str, bytes]:
        found, key = {}, b""
        for field, value in _uapi_get(interface):
            if field == "public_key":
                key = bytes.fromhex(value)
            elif field == "allowed_ip":
                found[value.partition("/")[0]] = key
        return found

    def put_peer(
        self, interface: str, netns: str, address: str, public_key: bytes, preshared: bytes,
        keepalive_s: int = 0,
    ) -> None:  # fmt: skip
        host = f"[{address}]" if ":" in address else address
        _uapi_set(
            interface,
            f"public_key={public_key.hex()}",
            f"endpoint={host}:{TUNNEL_PORT}",
            f"allowed_ip={address}/{ip_address(address).max_prefixlen}",
            *([f"preshared_key={preshared.hex()}"] if preshared else []),
            *([f"persistent_keepalive_interval={keepalive_s}"] if keepalive_s else []),
        )

    def remove_peer(self, interface: str, netns: str, public_key: bytes) -> None:
        _uapi_set(interface, f"public_key={public_key.hex()}", "remove=true")

    def is_outdated(self, interface: str, address: str, keepalive_s: int = 0) -> bool:
        """The first release's program runs as root, and outlives an upgrade of the daemon."""
        if any(replaced_files(process.pid) for process, _ in python_processes(*PROGRAM, interface)):
            return True
        state = dict(_uapi_get(interface))
        needed = HAS_KEEPALIVE if keepalive_s else UNPRIVILEGED
        return needed not in state or state.get(BIND_ADDRESS, address) != address

    def preshared_keys(self, interface: str, netns: str) -> dict[bytes, bytes]:
        found, key = {}, b""
        for field, value in _uapi_get(interface):
            if field == "public_key":
                key = bytes.fromhex(value)
            elif field == "preshared_key":
                found[key] = bytes.fromhex(value)
        return found

    def clean_up(self, interface: str) -> None:
        """Remove the control socket, which the unprivileged process cannot remove itself."""
        _socket_path(interface).unlink(missing_ok=True)


WIREGUARD_BACKENDS: Final[tuple[WireGuardBackend, ...]] = (KernelWireGuard(), UserspaceWireGuard())
"""In order of preference."""


def first_available(
    backends: tuple[WireGuardBackend, ...], netns: str | None = None
) -> WireGuardBackend | None:
    """Return the first backend that this host supports."""
    return next((candidate for candidate in backends if candidate.is_available(netns)), None)


def _kill_frozen(interface: str) -> None:
    """Free the port of a process that does not respond. It has forked, so its pid is unknown."""
    for process, _ in python_processes(*PROGRAM, interface):
        with contextlib.suppress(psutil.Error):
            process.kill()


def _socket_path(interface: str) -> Path:
    return SOCKETS / f"{interface}.sock"


def _uapi_set(interface: str, *lines: str) -> None:
    list(_uapi_request(interface, "set=1", *lines))


def _uapi_get(interface: str) -> Iterator[tuple[str, str]]:
    return _uapi_request(interface, "get=1")


def _uapi_request(interface: str, *lines: str) -> Iterator[tuple[str, str]]:
    """Send a request and yield the response's key-value pairs.

    Raises OSError if the process is not running or rejects the request.
    """
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(RESPONSE_TIMEOUT_S)
        connection.connect(str(_socket_path(interface)))
        connection.sendall("".join(f"{line}\n" for line in (*lines, "")).encode())
        response = b""
        while not response.endswith(b"\n\n") and len(response) < RESPONSE_MAX_BYTES:
            chunk = connection.recv(1 << 16)
            if not chunk:
                raise OSError(errno.EPIPE, "the WireGuard process closed the control socket")
            response += chunk
    for line in response.decode().split():
        field, _, value = line.partition("=")
        if field == "errno" and value != "0":
            raise OSError(int(value), "the WireGuard process rejected the request")
        yield field, value
