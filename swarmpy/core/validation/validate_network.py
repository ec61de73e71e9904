"""Says whether a network can be made as its spec asks."""

from __future__ import annotations

import ipaddress

from swarmpy.core.allocator.addresses import PREFIX_MAX
from swarmpy.core.allocator.subnets import CUT_BITS
from swarmpy.core.network import dual_stack
from swarmpy.core.network.dual_stack import has_ipv6
from swarmpy.core.network.overlay import DRIVERS, is_overlay
from swarmpy.core.validation.errors import Faults
from swarmpy.pb.specs_pb2 import NetworkSpec

MTU_MIN_BYTES = 576
"""What every host must be able to take (RFC 791)."""
MTU_MAX_BYTES = 65_485


def check_network(spec: NetworkSpec, faults: Faults) -> None:
    faults.check_name("name", spec.name)
    if spec.driver not in DRIVERS:
        faults.add("driver", f"is {spec.driver!r}", "overlay, bridge or host", "correct it")
    if not is_overlay(spec):
        for name in ("encrypted", "mtu_bytes"):
            if getattr(spec, name):
                faults.add(name, "is set", "none but for driver overlay", "remove it")
    if spec.driver == "host":
        for name in ("subnet", "ipv6", "ipv6_subnet"):
            if value := getattr(spec, name):
                faults.add(name, f"is {value!r}", "none for driver host", "remove it")
    least = dual_stack.MTU_MIN_BYTES if has_ipv6(spec) else MTU_MIN_BYTES
    if spec.mtu_bytes and not least <= spec.mtu_bytes <= MTU_MAX_BYTES:
        sizes = f"{least} to {MTU_MAX_BYTES}" + (" with IPv6" if has_ipv6(spec) else "")
        faults.add("mtu_bytes", f"is {spec.mtu_bytes}", sizes, "change it, or leave it out")
    size = _check_subnet(spec, faults) if spec.subnet else CUT_BITS
    if spec.ipv6_subnet and size:
        _check_ipv6_subnet(spec, size, faults)


def _check_subnet(spec: NetworkSpec, faults: Faults) -> int:
    """Return how many bits all its addresses share; 0 when it is none."""
    try:
        size = ipaddress.IPv4Network(spec.subnet).prefixlen
    except ValueError as wrong:
        faults.add("subnet", f"is {spec.subnet!r} ({wrong})", "an IPv4 network", "correct it")
        return 0
    if not 8 <= size <= PREFIX_MAX:
        faults.add("subnet", f"is a /{size}", f"/8 to /{PREFIX_MAX}", "change its size")
    return size


def _check_ipv6_subnet(spec: NetworkSpec, ipv4_size: int, faults: Faults) -> None:
    text = spec.ipv6_subnet
    try:
        subnet = ipaddress.IPv6Network(text)
    except ValueError as wrong:
        faults.add("ipv6_subnet", f"is {text!r} ({wrong})", "an IPv6 network", "correct it")
        return
    if subnet.is_link_local or subnet.is_multicast or subnet.is_loopback:
        faults.add("ipv6_subnet", f"is {text}", "one such as fd00:5::/64", "choose another one")
    largest, smallest = dual_stack.BITS_MIN, 96 + ipv4_size
    if not largest <= subnet.prefixlen <= smallest:
        faults.add(
            "ipv6_subnet",
            f"is a /{subnet.prefixlen}",
            f"/{largest} to /{smallest}, as large as the IPv4 subnet (/{ipv4_size}) at least",
            "change its size",
        )
