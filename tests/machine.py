"""A test host: a network namespace with one interface, 192.0.2.1/24."""

from __future__ import annotations

import contextlib
import os
import secrets
import shutil
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from swarmpy.dataplane.overlay.namespace import DIRECTORY as NAMESPACES
from swarmpy.dataplane.overlay.tunnel import Tunnel
from swarmpy.dataplane.overlay.vxlan import VxlanOverlay
from swarmpy.dataplane.overlay.wireguard import CARRIERS, Carrier
from swarmpy.interfaces import Clock


def ip(*argv: str) -> str:
    done = subprocess.run(["ip", *argv], capture_output=True, text=True, timeout=20, check=True)
    return done.stdout


@contextlib.contextmanager
def one_machine() -> Iterator[str]:
    """Create an isolated network namespace and yield its name."""
    if os.geteuid() != 0 or not shutil.which("ip"):
        pytest.skip("namespaces need root and iproute2: run scripts/test as root")
    name = f"sp-{secrets.token_hex(4)}"
    ip("netns", "add", name)
    try:
        ip("-n", name, "link", "set", "lo", "up")
        ip("-n", name, "link", "add", "eth0", "type", "bridge")
        ip("-n", name, "addr", "add", "192.0.2.1/24", "dev", "eth0")
        ip("-n", name, "link", "set", "eth0", "up")
        yield name
    finally:
        for path in NAMESPACES.glob(f"swarmpy-*-{name}"):
            tunnel_of(path.name.removeprefix("swarmpy-"), name).remove()
        ip("netns", "del", name)


def vxlan_overlay(
    machine: str,
    clock: Clock,
    node_id: str = "n1",
    address: str = "192.0.2.1",
    carriers: tuple[Carrier, ...] = CARRIERS,
) -> VxlanOverlay:
    """Create a node's overlay in the namespace, as its daemon does at each start."""
    node_id = f"{node_id}-{machine}"
    tunnel = tunnel_of(node_id, machine, address, carriers)
    return VxlanOverlay(node_id, address, clock, tunnel, machine)


def tunnel_of(
    node_id: str,
    machine: str,
    address: str = "192.0.2.1",
    carriers: tuple[Carrier, ...] = CARRIERS,
) -> Tunnel:
    """Create the tunnel in a separate thread, because it queries the kernel and this thread may be
    running an event loop.
    """
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(Tunnel, node_id, address, machine, carriers).result()
