"""A test host: a network namespace with one interface, 192.0.2.1/24."""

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
from swarmpy.dataplane.overlay.wireguard import WIREGUARD_BACKENDS, WireGuardBackend
from swarmpy.interfaces import Clock


def ip(*argv: str) -> str:
    result = subprocess.run(["ip", *argv], capture_output=True, text=True, timeout=20, check=True)
    return result.stdout


@contextlib.contextmanager
def host_namespace() -> Iterator[str]:
    """Create an isolated network namespace and yield its name."""
    if os.geteuid() != 0 or not shutil.which("ip"):
        pytest.skip("namespaces need root and iproute2: run scripts/test --ci as root")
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
            create_tunnel(path.name.removeprefix("swarmpy-"), name).remove()
        ip("netns", "del", name)


def vxlan_overlay(
    namespace: str,
    clock: Clock,
    node_id: str = "n1",
    address: str = "192.0.2.1",
    carriers: tuple[WireGuardBackend, ...] = WIREGUARD_BACKENDS,
) -> VxlanOverlay:
    """Create a node's overlay in the namespace, as its daemon does at each start."""
    node_id = f"{node_id}-{namespace}"
    tunnel = create_tunnel(node_id, namespace, address, carriers)
    return VxlanOverlay(node_id, address, clock, tunnel, namespace)


def create_tunnel(
    node_id: str,
    namespace: str,
    address: str = "192.0.2.1",
    carriers: tuple[WireGuardBackend, ...] = WIREGUARD_BACKENDS,
) -> Tunnel:
    """Create the tunnel in a separate thread, because it queries the kernel and this thread may be
    running an event loop.
    """
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(Tunnel, node_id, address, namespace, carriers).result()
