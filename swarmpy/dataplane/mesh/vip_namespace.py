"""Where the mesh router has the virtual addresses of one network: beside its containers.

    container ─ the network's bridge ─ veth ─ a namespace with these addresses, and nothing else

So no port of the machine is taken or in the way, nobody but the network is answered, and nothing
stays when the daemon ends, however it does. All calls block.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Collection
from contextlib import AbstractContextManager, suppress
from hashlib import sha256
from typing import Self

import structlog
from pyroute2 import IPRoute

from swarmpy.core.network.overlay import gateway_of
from swarmpy.core.network.routing import Listener
from swarmpy.dataplane.mesh.callers import Callers, addresses_in
from swarmpy.dataplane.mesh.place import EVERY_PORT, Place
from swarmpy.dataplane.mesh.steering import Steering
from swarmpy.dataplane.overlay.namespace import inside, unnamed
from swarmpy.linux import claim

log = structlog.get_logger()

INNER = "eth0"
ARP_REQUEST = bytes.fromhex("0001 0800 06 04 0001")
TO_ALL = (INNER, 0x0806, 0, 0, b"\xff" * 6)


class Annex(Place):
    """Of the nodes that share a machine, one has it."""

    def __init__(self, subnet: str, held: socket.socket) -> None:
        super().__init__("")
        self._subnet = subnet
        self._claim = held
        self._namespace = unnamed()
        self._mark = sha256(subnet.encode()).digest()[:5]
        self._outer = f"swa{self._mark.hex()}"
        self._plugged: tuple[int, int] | None = None
        """The numbers of the outer end and of the bridge."""
        self._addresses: set[str] = set()
        self._callers: Callers | None = None
        self._steering: Steering | None = None
        try:
            self._steering = Steering(self._namespace)
        except OSError as error:
            log.warning("only_named_ports_carried", subnet=subnet, why=f"no sk_lookup: {error}")

    @classmethod
    def claimed(cls, subnet: str) -> Self | None:
        """Return that of a network; None while another node has it. Raises OSError."""
        try:
            held = claim(f"annex {subnet}")
        except OSError:
            return None
        return cls(subnet, held)

    def open(self, listener: Listener) -> socket.socket:
        with self._inside():
            return super().open(listener)

    def lead_to(self, sock: socket.socket, listener: Listener) -> None:
        if listener.port == EVERY_PORT and self._steering is not None:
            self._steering.lead_to(sock)

    def socket_for(self, client: str, family: int, kind: int) -> socket.socket:
        with inside(self._callers.namespace_of(client) if self._callers else None):
            return super().socket_for(client, family, kind)

    def keep(self, addresses: Collection[str]) -> None:
        """Have exactly these, once the bridge is there. Raises OSError, NetlinkError."""
        bridge = addresses_in(None).get(gateway_of(self._subnet))
        if bridge is None:
            return
        if self._callers is None or (self._outer_index(), bridge) != self._plugged:
            self._callers = Callers(bridge)
            with IPRoute() as route:
                self._plug(route, bridge)
        self._callers.forget_strangers()
        if changed := self._addresses.symmetric_difference(addresses):
            with self._inside(), IPRoute() as route:
                index = socket.if_nametoindex(INNER)
                for address in sorted(changed):
                    verb = "add" if address in addresses else "del"
                    route.addr(verb, index=index, address=address, prefixlen=32)
                    self._addresses ^= {address}
                route.route("replace", dst=self._subnet, oif=index, scope="link")
                _announce(changed & self._addresses)

    def close(self) -> None:
        """Leave it to another node; no port may be open in it. Raises as `keep`."""
        try:
            with IPRoute() as route:
                self._unplug(route)
        finally:
            if self._steering is not None:
                self._steering.close()
            os.close(self._namespace)
            self._claim.close()

    def _inside(self) -> AbstractContextManager[None]:
        return inside(f"/proc/self/fd/{self._namespace}")

    def _outer_index(self) -> int | None:
        with suppress(OSError):
            return socket.if_nametoindex(self._outer)
        return None

    def _plug(self, route: IPRoute, bridge: int) -> None:
        """The inner end has one MAC address whoever has it, for containers remember that; the
        outer one has a high one, for a bridge may take the lowest as its own.
        """
        self._unplug(route)
        [of_bridge] = route.get_links(bridge)
        mtu, mark = of_bridge.get_attr("IFLA_MTU"), self._mark.hex(":")
        inner = {"ifname": INNER, "net_ns_fd": self._namespace, "address": f"06:{mark}", "mtu": mtu}
        route.link(
            "add", ifname=self._outer, kind="veth", peer=inner, address=f"fe:{mark}", mtu=mtu
        )
        [outer] = route.link_lookup(ifname=self._outer)
        route.link("set", index=outer, master=bridge, state="up")
        with self._inside(), IPRoute() as there:
            there.link("set", index=socket.if_nametoindex(INNER), state="up")
        self._plugged, self._addresses = (outer, bridge), set()

    def _unplug(self, route: IPRoute) -> None:
        """Also what is left of a daemon that has just died."""
        if index := self._outer_index():
            route.link("del", index=index)


def _announce(addresses: Collection[str]) -> None:
    """Correct whoever asked for them in vain, or knew them as a task's.  Source: RFC 5227, 2.3."""
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as cable:
        cable.bind((INNER, 0))
        mac = cable.getsockname()[4]
        for packed in map(socket.inet_aton, addresses):
            cable.sendto(ARP_REQUEST + mac + packed + bytes(6) + packed, TO_ALL)


def may_build() -> bool:
    """Say whether this process has the rights that an annex takes."""
    try:
        os.close(unnamed())
    except OSError:
        return False
    return True
