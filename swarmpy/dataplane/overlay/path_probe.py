"""Probes the path to other nodes with the packet marks and tunnels of real traffic. Blocks.

The probes are ICMP echo requests, which the other node's kernel answers. A reply alone proves too
little: if a foreign routing rule takes precedence, the request bypasses the tunnel and is answered,
while real traffic is dropped. The route is therefore checked first.
"""

import socket
from collections.abc import Collection, Mapping
from typing import Final

from swarmpy.core.network.paths.in_use import Traffic
from swarmpy.core.network.ports import MISROUTED, NO_ANSWER, TOO_LARGE
from swarmpy.dataplane.host.path_routes import limited, marked_route_interface
from swarmpy.dataplane.nftables.node_marks import mark_of
from swarmpy.dataplane.nftables.tunnel_routes import CLIENTS
from swarmpy.dataplane.overlay import diff, tunnel
from swarmpy.dataplane.overlay.echo import echo
from swarmpy.dataplane.overlay.namespace import inside
from swarmpy.dataplane.overlay.task_ports import ENCRYPTED, PLAIN
from swarmpy.dataplane.rtnetlink import Rtnetlink

SMALL_BYTES: Final = 100
_DEVICES: Final = {
    Traffic.ENCRYPTED_PORTS: (ENCRYPTED, diff.OVERHEAD_BYTES + tunnel.OVERHEAD_BYTES),
    Traffic.PLAIN_PORTS: (PLAIN, diff.OVERHEAD_BYTES),
    Traffic.PLAIN_OVERLAY: (CLIENTS, diff.OVERHEAD_BYTES),  # it shares the overlays' UDP port
}


def probe_paths(node_id: str, traffic: Traffic, addresses: Collection[str]) -> dict[str, str]:
    """Return the error or "" for each address that this node has such a path to. Raises OSError."""
    if traffic is Traffic.ENCRYPTED_OVERLAY:
        netns, interface = tunnel.names_of(node_id)
        with inside(netns), Rtnetlink() as netlink:
            mtu_bytes = netlink.existing_link(interface).mtu_bytes
        mtu_bytes = limited(mtu_bytes, tunnel.overhead_bytes(min(addresses)))
        with inside(netns):
            return _echo(dict.fromkeys(addresses, 0), mtu_bytes)
    device, overhead_bytes = _DEVICES[traffic]
    marks, errors = {}, {}
    with Rtnetlink() as netlink:
        link = netlink.existing_link(device.interface)
        for address in (one for one in addresses if ":" not in one):
            mark = mark_of(address, device.mark)
            index = marked_route_interface(netlink, address, mark)
            if index == link.index:
                marks[address] = mark
            elif device is not CLIENTS and address in netlink.permanent_neighbours(link.index):
                errors[address] = f"{MISROUTED}{socket.if_indextoname(index)}"
    return errors | _echo(marks, limited(link.mtu_bytes, overhead_bytes))


def _echo(marks: Mapping[str, int], mtu_bytes: int) -> dict[str, str]:
    errors, lost = dict.fromkeys(marks, ""), marks
    for size_bytes, error in ((mtu_bytes, TOO_LARGE), (SMALL_BYTES, NO_ANSWER)):
        answered = echo(lost, size_bytes) if lost else {}
        lost = {address: mark for address, mark in lost.items() if address not in answered}
        errors |= dict.fromkeys(lost, error)
    return errors
