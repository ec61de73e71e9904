"""Installs the two tunnels for task ports, and the rules that use them.

Both tunnels are VXLAN devices with one route per peer. The encrypted one is created in the
WireGuard namespace, like the device of an encrypted overlay. Everything here blocks.
"""

import socket
from contextlib import closing
from dataclasses import dataclass
from typing import Final

import structlog

from swarmpy.core.network.task_ports import TaskPorts
from swarmpy.dataplane.netlink import NETFILTER, Netlink
from swarmpy.dataplane.nftables.fingerprint import fingerprint, generation
from swarmpy.dataplane.nftables.libnftables import Libnftables
from swarmpy.dataplane.nftables.tunnel_routes import Device, TunnelRoutes
from swarmpy.dataplane.overlay import task_port_rules as rules
from swarmpy.dataplane.overlay.namespace import inside
from swarmpy.dataplane.overlay.tunnel import overhead_bytes
from swarmpy.system import linux

log = structlog.get_logger()

PLAIN: Final = Device(rules.PLAIN_INTERFACE, 4095, rules.PLAIN_MARK, 3)
ENCRYPTED: Final = Device(rules.ENCRYPTED_INTERFACE, 4094, rules.ENCRYPTED_MARK, 6)


@dataclass(frozen=True, slots=True)
class TunnelEnd:
    """A node's addresses for task ports. Behind NAT, the bind addresses are its private one."""

    address: str
    data_address: str
    bind_address: str
    data_bind_address: str


class TaskPortTunnels:
    """For one thread at a time. Every method may raise Unavailable or OSError."""

    def __init__(self, end: TunnelEnd, underlay: str, netns: str | None) -> None:
        """Claim the host's tunnels, which only one node can own.

        `underlay` is the name of the WireGuard namespace. `netns` is the host's namespace, if it is
        not this thread's.
        """
        self._end = end
        self._address = end.address
        self._underlay = underlay
        self._netns = netns
        with inside(netns):
            self._nft = Libnftables()
            self._claim: socket.socket = linux.claim("task-ports")
        self._elements: rules.Elements | None = None
        """The table's contents; None if unknown, and empty if there is no table."""
        self._generation = self._fingerprint = 0
        self._table = rules.table_of(end.address)

    def close(self) -> None:
        """Give up the claim. The kernel's state stays."""
        self._claim.close()

    def check(self) -> None:
        """Raise if the kernel rejects the rules. Nothing is changed."""
        commands = rules.full_ruleset({}, self._end.bind_address)
        self._nft.run((commands + rules.REMOVAL).replace(rules.NAME, f"{rules.NAME}-trial"))

    def route(self, ports: TaskPorts) -> None:
        """Create both devices, and routes to all peers. The WireGuard namespace must exist."""
        peers = {
            peer.host: peer.data_address for peer in rules.routable_peers(ports, self._address)
        }
        with inside(self._netns):
            for device in (PLAIN, ENCRYPTED):
                with closing(self._routes(device)) as routes:
                    routes.set_nodes(peers, peers)

    def remove_devices(self, *devices: Device) -> None:
        """Remove these devices and their routes."""
        with inside(self._netns):
            for device in devices:
                with closing(self._routes(device)) as routes:
                    routes.remove()

    def write_rules(self, ports: TaskPorts, *, repair: bool) -> None:
        """Update the table. With `repair`, also undo what others have changed in it."""
        is_needed = ports.has_tunnels or ports.local
        new = rules.elements_of(ports, self._address) if is_needed else {}
        if new == self._elements and not repair:
            return
        with inside(self._netns), closing(Netlink(NETFILTER)) as netfilter:
            old, self._elements = self._elements, None
            if old is not None and self._was_changed(netfilter):
                log.warning("rules_restored", table=self._table)
                old = None
            if old != new:
                if not new:
                    self._nft.run(rules.REMOVAL)
                else:
                    self._nft.run(
                        rules.changes(old, new, self._table)
                        if old
                        else rules.full_ruleset(new, self._end.bind_address)
                    )
                self._generation = generation(netfilter)
                self._fingerprint = fingerprint(netfilter, self._table)
            self._elements = new

    def remove(self) -> None:
        """Remove the table and both devices."""
        self.write_rules(TaskPorts(), repair=True)
        self.remove_devices(PLAIN, ENCRYPTED)

    def _was_changed(self, netfilter: Netlink) -> bool:
        before, self._generation = self._generation, generation(netfilter)
        if before == self._generation:
            return False
        return fingerprint(netfilter, self._table) != self._fingerprint

    def _routes(self, device: Device) -> TunnelRoutes:
        address, bind_address = self._end.data_address, self._end.data_bind_address
        family = socket.AF_INET6 if ":" in self._address else socket.AF_INET
        if device is PLAIN:
            return TunnelRoutes(address, device, bind_address=bind_address, family=family)
        overhead = overhead_bytes(address)
        return TunnelRoutes(address, device, self._underlay, overhead, bind_address, family)
