"""Checks which interface types the kernel supports, by creating and deleting one."""

import errno
import os

from swarmpy.dataplane.overlay.namespace import inside
from swarmpy.dataplane.rtnetlink import Rtnetlink, Vxlan, vxlan_options


def vxlan_error(netns: str | None = None) -> str:
    """Return why the kernel cannot create a VXLAN device, or "" if it can. Blocks."""
    # The device binds its UDP port only when it is up, so it conflicts with nothing.
    return link_error("vxlan", netns, vxlan_options(Vxlan(os.getpid(), "", port=1)))


def link_error(kind: str, netns: str | None = None, options: bytes = b"") -> str:
    """Return why the kernel cannot create this type of interface, or "" if it can. Blocks."""
    name = f"swp{os.getpid()}"
    try:
        with inside(netns), Rtnetlink() as route:
            route.add_link(name, kind, options)
            route.delete_link(name)
    except OSError as error:
        if error.errno == errno.EOPNOTSUPP:
            return f"the kernel does not support {kind}; on that host, run modprobe {kind}"
        return f"the kernel cannot create a {kind} device: {error}"
    return ""
