"""The network namespace in which the mesh router holds the VIPs of one network.

    container ─ the network's bridge ─ veth ─ a namespace that contains only the VIPs

It uses no host ports and cannot conflict with any, is reachable only from that network, and
disappears when the process exits for any reason. All calls block.
"""

import os
import socket
from collections.abc import Collection
from contextlib import AbstractContextManager, suppress
from hashlib import sha256
from ipaddress import IPv4Interface
from typing import Self

import structlog

from swarmpy.core.network.routing import Listener
from swarmpy.dataplane.mesh.client_namespaces import ClientNamespaces
from swarmpy.dataplane.mesh.socket_factory import EVERY_PORT, SocketFactory
from swarmpy.dataplane.mesh.steering import Steering
from swarmpy.dataplane.overlay.lan import is_swarm_bridge
from swarmpy.dataplane.overlay.namespace import create_anonymous, inside
from swarmpy.dataplane.rtnetlink import Rtnetlink, link_settings, veth_options
from swarmpy.system.linux import claim

log = structlog.get_logger()

INNER = "eth0"
ARP_REQUEST = bytes.fromhex("0001 0800 06 04 0001")
BROADCAST = (INNER, 0x0806, 0, 0, b"\xff" * 6)


class VipNamespace(SocketFactory):
    """One network's VIP namespace. If several nodes share a host, only one of them owns it."""

    def __init__(self, subnet: str, claim_socket: socket.socket) -> None:
        super().__init__("")
        self._subnet = subnet
        self._claim = claim_socket
        self._namespace = create_anonymous()
        self._mark = sha256(subnet.encode()).digest()[:5]
        self._outer = f"swa{self._mark.hex()}"
        self._attached: tuple[int, int] | None = None
        """Interface indexes of the veth's outer end and of the bridge."""
        self._addresses: set[str] = set()
        self._clients: ClientNamespaces | None = None
        self._steering: Steering | None = None
        try:
            self._steering = Steering(self._namespace)
        except OSError as error:
            log.warning(
                "vip_limited_to_declared_ports", subnet=subnet, why=f"no sk_lookup: {error}"
            )

    @classmethod
    def try_claim(cls, subnet: str) -> Self | None:
        """Return a network's namespace, or None while another node owns it. Raises OSError."""
        try:
            claim_socket = claim(f"annex {subnet}")
        except OSError:
            return None
        return cls(subnet, claim_socket)

    def open(self, listener: Listener) -> socket.socket:
        with self._inside():
            return super().open(listener)

    def steer_to(self, sock: socket.socket, listener: Listener) -> None:
        if listener.port == EVERY_PORT and self._steering is not None:
            self._steering.steer_to(sock)

    def socket_for(self, client: str, family: int, kind: int) -> socket.socket:
        with inside(self._clients.namespace_of(client) if self._clients else None):
            return super().socket_for(client, family, kind)

    def set_addresses(self, addresses: Collection[str]) -> None:
        """Assign exactly these VIPs, once the bridge exists. Raises OSError."""
        bridge = self._find_bridge()
        if bridge is None:
            return
        if self._clients is None or (self._outer_index(), bridge) != self._attached:
            self._clients = ClientNamespaces(bridge)
            with Rtnetlink() as route:
                self._attach(route, bridge)
        self._clients.clear_misses()
        if changed := self._addresses.symmetric_difference(addresses):
            with self._inside(), Rtnetlink() as route:
                index = socket.if_nametoindex(INNER)
                for address in sorted(changed):
                    change = route.set_address if address in addresses else route.delete_address
                    change(index, f"{address}/32")
                    self._addresses ^= {address}
                route.set_route(self._subnet, index)
                _announce(changed & self._addresses)

    def close(self) -> None:
        """Release the namespace, which must have no open ports. Raises as `set_addresses`."""
        try:
            with Rtnetlink() as route:
                route.delete_link(self._outer)
        finally:
            if self._steering is not None:
                self._steering.close()
            os.close(self._namespace)
            self._claim.close()

    def _inside(self) -> AbstractContextManager[None]:
        return inside(f"/proc/self/fd/{self._namespace}")

    def _find_bridge(self) -> int | None:
        """Return the interface index of the network's bridge, if it exists."""
        with Rtnetlink() as route:
            for own in route.addresses(socket.AF_INET):
                if str(IPv4Interface(own.cidr).network) != self._subnet:
                    continue
                link = route.link(own.interface)
                if link is not None and is_swarm_bridge(link.name, own.cidr):
                    return own.interface
        return None

    def _outer_index(self) -> int | None:
        with suppress(OSError):
            return socket.if_nametoindex(self._outer)
        return None

    def _attach(self, route: Rtnetlink, bridge: int) -> None:
        """Attach the namespace to the bridge.

        The inner end has the same MAC address for every owner, because containers cache it. The
        outer end has a high one, because a bridge may adopt the lowest MAC address of its ports.
        """
        route.delete_link(self._outer)  # possibly left by a process that has just died
        mtu, mark = route.existing_link(bridge).mtu_bytes, self._mark.hex(":")
        inner = link_settings(mac=f"06:{mark}", mtu_bytes=mtu, netns_fd=self._namespace)
        settings = link_settings(mac=f"fe:{mark}", mtu_bytes=mtu)
        route.add_link(self._outer, "veth", veth_options(INNER, inner), settings)
        outer = route.existing_link(self._outer).index
        route.set_link(outer, link_settings(master=bridge), up=True)
        with self._inside(), Rtnetlink() as inner_route:
            inner_route.set_link(socket.if_nametoindex(INNER), up=True)
        self._attached, self._addresses = (outer, bridge), set()


def _announce(addresses: Collection[str]) -> None:
    """Send gratuitous ARP to update failed or stale neighbour entries. Source: RFC 5227, 2.3."""
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as sock:
        sock.bind((INNER, 0))
        mac = sock.getsockname()[4]
        for packed in map(socket.inet_aton, addresses):
            sock.sendto(ARP_REQUEST + mac + packed + bytes(6) + packed, BROADCAST)


def can_create_vip_namespace() -> bool:
    """Return whether this process has the privileges to create a VIP namespace."""
    try:
        os.close(create_anonymous())
    except OSError:
        return False
    return True
