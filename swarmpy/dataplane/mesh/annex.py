"""Where the mesh router has the virtual addresses of one network: beside its containers.

    container ─ the network's bridge ─ veth ─ a namespace with these addresses, and nothing else

So no port of the machine is taken or in the way, nobody but the network is answered, and nothing
stays when the daemon ends, however it does. All calls block.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Collection
from contextlib import AbstractContextManager
from hashlib import sha256
from typing import Self

from pyroute2 import IPRoute

from swarmpy.core.overlay import gateway_of
from swarmpy.dataplane.overlay.namespace import inside, unnamed

INNER = "eth0"
ARP_REQUEST = bytes.fromhex("0001 0800 06 04 0001")
TO_ALL = (INNER, 0x0806, 0, 0, b"\xff" * 6)


class Annex:
    """Of the nodes that share a machine, one has it."""

    def __init__(self, subnet: str, claim: socket.socket) -> None:
        self._subnet = subnet
        self._claim = claim
        self._namespace = unnamed()
        self._mark = sha256(subnet.encode()).digest()[:5]
        self._outer = f"swa{self._mark.hex()}"
        self._plugged: tuple[int, int] | None = None
        """The numbers of the outer end and of the bridge."""
        self._addresses: set[str] = set()

    @classmethod
    def claimed(cls, subnet: str) -> Self | None:
        """Return that of a network; None while another node has it."""
        claim = socket.socket(socket.AF_UNIX)
        try:
            claim.bind(f"\0swarmpy-annex {subnet}")
            return cls(subnet, claim)
        except OSError:
            claim.close()
            return None

    def inside(self) -> AbstractContextManager[None]:
        """Give a block whose new sockets are in there."""
        return inside(f"/proc/self/fd/{self._namespace}")

    def keep(self, addresses: Collection[str]) -> None:
        """Have exactly these, once the engine has made the bridge. Raises OSError, NetlinkError."""
        with IPRoute() as route:
            bridges = [one["index"] for one in route.get_addr(address=gateway_of(self._subnet))]
            if not bridges:
                return
            if (*route.link_lookup(ifname=self._outer), bridges[0]) != self._plugged:
                self._plug(route, bridges[0])
        if changed := self._addresses.symmetric_difference(addresses):
            with self.inside(), IPRoute() as route:
                index = socket.if_nametoindex(INNER)
                for address in sorted(changed):
                    verb = "add" if address in addresses else "del"
                    route.addr(verb, index=index, address=address, prefixlen=32)
                    self._addresses ^= {address}
                route.route("replace", dst=self._subnet, oif=index, scope="link")
                _announce(changed & self._addresses)

    def close(self) -> None:
        """Leave it to another node. Raises as `keep`."""
        try:
            with IPRoute() as route:
                self._unplug(route)
        finally:
            os.close(self._namespace)
            self._claim.close()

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
        with self.inside(), IPRoute() as there:
            there.link("set", index=socket.if_nametoindex(INNER), state="up")
        self._plugged, self._addresses = (outer, bridge), set()

    def _unplug(self, route: IPRoute) -> None:
        """Also what is left of a daemon that has just died."""
        for index in route.link_lookup(ifname=self._outer):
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
