"""Checks which interface types the kernel supports, by creating and deleting one."""

from __future__ import annotations

import errno
import os
from typing import Any

from pyroute2 import IPRoute, NetlinkError

from swarmpy.dataplane.overlay.namespace import inside


def vxlan_error(netns: str | None = None) -> str:
    """Return why the kernel cannot create a VXLAN device, or "" if it can. Blocks."""
    # The device binds its UDP port only when it is up, so it conflicts with nothing.
    return link_error("vxlan", netns, vxlan_id=os.getpid(), vxlan_port=1)


def link_error(kind: str, netns: str | None = None, **options: Any) -> str:
    """Return why the kernel cannot create this type of interface, or "" if it can. Blocks."""
    name = f"swp{os.getpid()}"
    try:
        with inside(netns), IPRoute() as route:
            route.link("add", ifname=name, kind=kind, **options)
            for index in route.link_lookup(ifname=name):
                route.link("del", index=index)
    except NetlinkError as error:
        if error.code == errno.EOPNOTSUPP:
            return f"the kernel does not support {kind}; run modprobe {kind}"
        return f"the kernel cannot create a {kind} device: {error}"
    return ""
