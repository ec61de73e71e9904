"""Simulates connected hosts with network namespaces. Requires root."""

import contextlib
import ctypes
import itertools
import os
import socket
import subprocess
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

CLONE_NEWNET = 0x40000000
_NUMBERS = itertools.count(1)
_LIBC = ctypes.CDLL(None, use_errno=True)


def require_namespaces() -> None:
    """Skip the test if network namespaces cannot be created."""
    if os.geteuid() != 0:
        if os.environ.get("SWARMPY_NO_SKIPS"):
            pytest.fail("network namespaces need root")
        pytest.skip("network namespaces need root")


def run(*argv: str) -> str:
    done = subprocess.run(argv, capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 0, f"{' '.join(argv)}: {done.stderr.strip()}"
    return done.stdout


class NetnsHost:
    """One network namespace."""

    def __init__(self, name: str) -> None:
        self.name = f"spt{os.getpid() % 10000}-{next(_NUMBERS)}-{name}"
        run("ip", "netns", "add", self.name)
        self.ip("link", "set", "lo", "up")

    @classmethod
    def existing(cls, name: str) -> NetnsHost:
        """Wrap an existing namespace, which the caller creates and removes."""
        host = cls.__new__(cls)
        host.name = name
        return host

    def ip(self, *argv: str) -> str:
        return run("ip", "-n", self.name, *argv)

    def run(self, *argv: str) -> str:
        return run("nsenter", f"--net=/run/netns/{self.name}", *argv)

    def plug(self, other: NetnsHost, bridge: str, port: str, address: str) -> None:
        """Connect this host's eth0 to a bridge on another host."""
        other.ip("link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", self.name)
        other.ip("link", "set", port, "master", bridge, "up")
        self.ip("addr", "add", address, "dev", "eth0")
        self.ip("link", "set", "eth0", "up")

    def add_bridge(self, name: str, address: str = "") -> None:
        self.ip("link", "add", name, "type", "bridge")
        self.ip("link", "set", name, "up")
        if address:
            self.ip("addr", "add", address, "dev", name)

    def socket(
        self,
        kind: socket.SocketKind = socket.SOCK_STREAM,
        protocol: int = 0,
        family: socket.AddressFamily = socket.AF_INET,
    ) -> socket.socket:
        """Return a socket in this namespace, usable from any thread."""
        sock = self.inside(lambda: socket.socket(family, kind, protocol))
        sock.setblocking(False)
        return sock

    def inside[T](self, work: Callable[[], T]) -> T:
        """Run a function in a thread inside this namespace, and return its result."""
        found: list[T] = []

        def enter() -> None:
            self._enter()
            found.append(work())

        thread = threading.Thread(target=enter)
        thread.start()
        thread.join()
        return found[0]

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Enter this namespace for the block. Threads started in the block inherit it."""
        before = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        try:
            self._enter()
            yield
        finally:
            _setns(before)
            os.close(before)

    def remove(self) -> None:
        run("ip", "netns", "del", self.name)

    def _enter(self) -> None:
        file = os.open(Path("/run/netns") / self.name, os.O_RDONLY)
        try:
            _setns(file)
        finally:
            os.close(file)


def _setns(file: int) -> None:
    if _LIBC.setns(file, CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "setns")
