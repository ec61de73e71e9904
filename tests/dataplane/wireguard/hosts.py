"""Two connected hosts with one overlay and a container each. Uses namespaces, not an engine."""

import asyncio
import contextlib
import socket
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass

from swarmpy.core.network.overlay import OverlayNetwork, mac_of
from swarmpy.dataplane.overlay.namespace import inside
from swarmpy.dataplane.overlay.tunnel import Tunnel
from swarmpy.dataplane.overlay.vxlan import RESYNC_S, VxlanOverlay
from swarmpy.dataplane.overlay.wireguard import WireGuardBackend
from swarmpy.interfaces import Bridge
from tests.manager.manual_clock import ManualClock
from tests.support import packets
from tests.support.netns_host import host_namespace, ip, vxlan_overlay

VXLAN_ID = 5000
PORT = 4000
PRESHARED = bytes(range(32))
RECEIVE_TIMEOUT_S = 0.5


@dataclass(slots=True)
class OverlayHost:
    """One host and its container."""

    machine: str
    address: str
    """The host's address on the underlay."""
    inner: str
    """The container's address on the overlay."""
    overlay: VxlanOverlay
    clock: ManualClock

    @property
    def container(self) -> str:
        return f"{self.machine}-c"

    def install(
        self, other: OverlayHost, *, is_encrypted: bool = True, preshared: bytes = PRESHARED
    ) -> Bridge | str:
        """Install the network on this host, with the other host's container as a peer."""
        network = OverlayNetwork(
            network_id="net",
            vxlan_id=VXLAN_ID,
            gateway="10.128.0.254/24",
            peers={other.inner: other.address},
            is_encrypted=is_encrypted,
            keys={other.address: other.overlay.public_key} if is_encrypted else {},
            preshared={other.overlay.public_key: preshared} if preshared else {},
        )
        asyncio.run(self.clock.jump(RESYNC_S))
        return asyncio.run(self.overlay.install([network]))["net"]

    def start_container(self, mtu_bytes: int) -> None:
        ip("netns", "add", self.container)
        ip("-n", self.machine, "link", "add", "veth0", "mtu", str(mtu_bytes), "type", "veth",
           "peer", "name", "eth0", "mtu", str(mtu_bytes), "address", mac_of(self.inner),
           "netns", self.container)  # fmt: skip
        ip("-n", self.machine, "link", "set", "veth0", "master", f"swb{VXLAN_ID}", "up")
        ip("-n", self.container, "addr", "add", f"{self.inner}/24", "dev", "eth0")
        ip("-n", self.container, "link", "set", "eth0", "up")

    def socket(self) -> socket.socket:
        """Return a socket in the container."""
        with inside(self.container):
            sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        sock.bind((self.inner, PORT))
        sock.settimeout(RECEIVE_TIMEOUT_S)
        return sock

    def receives_from(self, other: OverlayHost, text: bytes) -> bool:
        """Return whether a datagram from the other host's container reaches this one's."""
        with self.socket() as receiver, other.socket() as sender:
            sender.sendto(text, (self.inner, PORT))
            try:
                return receiver.recv(65_535) == text
            except TimeoutError:
                return False

    def listening(self) -> AbstractContextManager[list[bytes]]:
        """Capture the frames on the underlay until the end of the block."""
        return packets.capture_frames(self.machine)

    def inject(self, other: OverlayHost, count: int) -> int:
        """Send unencrypted VXLAN frames to the other host. Returns how many its container gets."""
        frame = packets.udp_frame((self.inner, PORT), (other.inner, PORT), b"injected")
        with other.socket() as victim:
            victim.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 << 20)
            packets.inject_frames(self.machine, other.address, [VXLAN_ID], count, frame)
            got = 0
            with contextlib.suppress(TimeoutError):
                while True:
                    got += victim.recv(100) == b"injected"
            return got


def _masquerade(outside: str, machine: str, private: str, public: str) -> None:
    ip("-n", outside, "route", "add", public, "via", private)
    rule = f"ip saddr {private} oifname eth0 snat to {public}"
    chain = f"chain out {{ type nat hook postrouting priority 100; {rule}; }}"
    ip("netns", "exec", machine, "nft", f"table ip router {{ {chain}; }}")


@contextlib.contextmanager
def two_hosts(
    first: tuple[WireGuardBackend, ...], second: tuple[WireGuardBackend, ...], public: str = ""
) -> Iterator[tuple[OverlayHost, OverlayHost]]:
    """Provide two connected hosts with no overlay installed yet.

    With `public`, the second one is behind NAT, which maps only the flows that it starts.
    """
    with host_namespace() as a, host_namespace() as b:
        for machine in (a, b):
            ip("-n", machine, "link", "del", "eth0")
        ip("-n", a, "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", b)
        ends = []
        for number, (machine, backends) in enumerate(((a, first), (b, second)), 1):
            address, clock = f"192.0.2.{number}", ManualClock()
            ip("-n", machine, "addr", "add", f"{address}/24", "dev", "eth0")
            ip("-n", machine, "link", "set", "eth0", "up")
            if public and machine == b:
                _masquerade(a, b, address, public)
                tunnel = Tunnel(f"node-{b}", public, b, backends, address)
                overlay = VxlanOverlay(f"node-{b}", public, clock, tunnel, b, address)
                address = public
            else:
                overlay = vxlan_overlay(machine, clock, "node", address, backends)
            ends.append(OverlayHost(machine, address, f"10.128.0.{number}", overlay, clock))
        one, other = ends
        try:
            yield one, other
        finally:
            for end in ends:
                with contextlib.suppress(subprocess.CalledProcessError):
                    ip("netns", "del", end.container)
