"""Passes the frames within the swarm's bridges through netfilter. Everything here blocks.

Network policies need that, and so do replies from a VIP's tasks. Docker Engine 27.3 and later does
not load `br_netfilter` by default. Its sysctls would also subject the bridges of virtual machines
to the engine's `FORWARD` policy, so filtering is enabled for each bridge instead.
"""

import contextlib
import os
import socket
import subprocess
from collections.abc import Iterator
from typing import Final

from swarmpy.dataplane.host import sysctls
from swarmpy.dataplane.overlay.lan import is_swarm_bridge
from swarmpy.dataplane.rtnetlink import Interface, PortFlag, Rtnetlink

SYSCTLS: Final = tuple(f"bridge/bridge-nf-call-{kind}tables" for kind in ("ip", "ip6", "arp"))
TIMEOUT_S: Final = 20.0


def is_loaded() -> bool:
    return sysctls.read(SYSCTLS[0]) is not None


def load() -> None:
    """Try to load the module. If another program has loaded it, the sysctls stay as they are."""
    if not is_loaded():
        path = {"PATH": f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"}
        argv = ["modprobe", "--first-time", "br_netfilter"]
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            subprocess.run(argv, env=path, capture_output=True, timeout=TIMEOUT_S, check=True)
            sysctls.restore(dict.fromkeys(SYSCTLS, "0"))  # they start at 1


def filter_bridges() -> None:
    """Enable filtering on the bridge of every swarm network. Raises OSError."""
    with Rtnetlink() as netlink:
        for bridge in _swarm_bridges(netlink):
            netlink.filter_bridge(bridge)


def enable_hairpin() -> None:
    """Let these bridges send a frame back to the container that sent it. Raises OSError.

    With filtering, the translated reply of a task that has connected to itself is such a frame.
    """
    with Rtnetlink() as netlink:
        bridges = {bridge.index for bridge in _swarm_bridges(netlink)}
        for port in netlink.links():
            is_container = port.kind == "veth" and port.master in bridges
            if is_container and not port.port_flags.get(PortFlag.HAIRPIN):
                netlink.set_port_flags(port.index, {PortFlag.HAIRPIN: True})


def _swarm_bridges(netlink: Rtnetlink) -> Iterator[Interface]:
    for address in netlink.addresses(socket.AF_INET):
        link = netlink.link(address.interface)
        if link and link.kind == "bridge" and is_swarm_bridge(link.name, address.cidr):
            yield link
