"""Validates network policies, networks and load balancers."""

from __future__ import annotations

import ipaddress
import re

from swarmpy.core.allocator.addresses import PREFIX_MAX
from swarmpy.core.allocator.subnets import CUT_BITS
from swarmpy.core.model.events import port_name
from swarmpy.core.model.labels import label_of
from swarmpy.core.model.protocol import KNOWN
from swarmpy.core.network import dual_stack
from swarmpy.core.network.dual_stack import has_ipv6
from swarmpy.core.network.overlay import DRIVERS, is_overlay
from swarmpy.core.validation.errors import Faults
from swarmpy.pb.specs_pb2 import (
    CLIENT_ADDRESS_KEPT,
    CLIENT_ADDRESS_LOCAL_ONLY,
    BalancedPort,
    EndpointMode,
    LoadBalancerSpec,
    NetworkPolicySpec,
    NetworkSpec,
    PolicyPeer,
    PolicyPort,
)
from swarmpy.pb.types_pb2 import Protocol


def check_policy(spec: NetworkPolicySpec, faults: Faults) -> None:
    """Validate a network policy spec."""
    faults.check_name("name", spec.name)
    for field, rules in (("ingress", spec.ingress), ("egress", spec.egress)):
        for i, rule in enumerate(rules):
            at = faults.under(f"{field}[{i}]")
            for n, peer in enumerate(rule.peers):
                _check_peer(peer, at.under(f"peers[{n}]"))
            for n, port in enumerate(rule.ports):
                _check_policy_port(port, at.under(f"ports[{n}]"))


def _check_peer(peer: PolicyPeer, faults: Faults) -> None:
    exceptions = getattr(peer, "except")
    if peer.subnet and (peer.HasField("tasks") or peer.HasField("stacks")):
        faults.reject("subnet", "cannot be combined with a selector", "use two separate peers")
    for field, text in (("subnet", peer.subnet), *(("except", one) for one in exceptions)):
        try:
            ipaddress.IPv4Network(text or "0.0.0.0/0", strict=False)
        except ValueError as wrong:
            faults.add(field, f"is {text!r} ({wrong})", "an IPv4 network", "correct it")


def _check_policy_port(port: PolicyPort, faults: Faults) -> None:
    faults.check_number("port", port.port, 0, 65535)
    if port.last_port:
        faults.check_number("last_port", port.last_port, port.port, 65535)
    if port.protocol not in Protocol.values():
        faults.add("protocol", f"is {port.protocol}", KNOWN, "correct it")


MTU_MIN_BYTES = 576
"""The datagram size that every host must accept (RFC 791)."""
MTU_MAX_BYTES = 65_485


def check_network(spec: NetworkSpec, faults: Faults) -> None:
    faults.check_name("name", spec.name)
    if spec.driver not in DRIVERS:
        faults.add("driver", f"is {spec.driver!r}", "overlay, bridge or host", "correct it")
    if not is_overlay(spec):
        for name in ("encrypted", "mtu_bytes"):
            if getattr(spec, name):
                faults.reject(name, "is only allowed with the overlay driver", "remove it")
    if spec.driver == "host":
        for name in ("subnet", "ipv6", "ipv6_subnet"):
            if value := getattr(spec, name):
                faults.reject(
                    name, f"is {value!r}, but the host driver does not support it", "remove it"
                )
    least = dual_stack.MTU_MIN_BYTES if has_ipv6(spec) else MTU_MIN_BYTES
    if spec.mtu_bytes and not least <= spec.mtu_bytes <= MTU_MAX_BYTES:
        sizes = f"{least} to {MTU_MAX_BYTES}" + (" with IPv6" if has_ipv6(spec) else "")
        faults.add("mtu_bytes", f"is {spec.mtu_bytes}", sizes, "change or omit it")
    size = _check_subnet(spec, faults) if spec.subnet else CUT_BITS
    if spec.ipv6_subnet and size:
        _check_ipv6_subnet(spec, size, faults)


def _check_subnet(spec: NetworkSpec, faults: Faults) -> int:
    """Return the subnet's prefix length, or 0 if it cannot be parsed."""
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
        faults.add(
            "ipv6_subnet",
            f"is {text}",
            "a unicast prefix such as fd00:5::/64",
            "choose another one",
        )
    largest, smallest = dual_stack.BITS_MIN, 96 + ipv4_size
    if not largest <= subnet.prefixlen <= smallest:
        faults.add(
            "ipv6_subnet",
            f"is a /{subnet.prefixlen}",
            f"/{largest} to /{smallest}, at least as large as the IPv4 subnet (/{ipv4_size})",
            "change its size",
        )


PORTS_MAX = 100
WEIGHT_MAX = 100


def validate_balancer(spec: LoadBalancerSpec) -> None:
    """Raise InvalidInput if a load balancer spec is invalid."""
    faults = Faults()
    check_balancer(spec, faults)
    faults.raise_any()


_DOMAIN_NAME = re.compile(r"(?=.{1,253}$)[\w-]{1,63}(\.[\w-]{1,63})*\.?", re.ASCII)


def check_balancer(spec: LoadBalancerSpec, faults: Faults) -> None:
    """Validate a load balancer spec."""
    faults.check_name("name", spec.name)
    if spec.mode not in EndpointMode.values():
        faults.add("mode", f"is {spec.mode}", "a virtual IP or dns", "correct it")
    if spec.external_name:
        _check_external_name(spec, faults)
    _check_weights(spec, faults)
    if len(spec.ports) > PORTS_MAX:
        faults.add("ports", f"has {len(spec.ports)} entries", f"at most {PORTS_MAX}", "split it")
    for i, port in enumerate(spec.ports):
        _check_port(port, faults.under(f"ports[{i}]"))
    faults.check_unique("ports", (port_name(port.protocol, port.port) for port in spec.ports))
    published = (port_name(one.protocol, one.published) for one in spec.ports if one.published)
    faults.check_unique("ports", published)
    for i, address in enumerate(spec.external_addresses):
        faults.check_address(f"external_addresses[{i}]", address)
    faults.check_unique("external_addresses", spec.external_addresses)
    if spec.external_addresses and not spec.ports:
        faults.reject("ports", "is required when external_addresses is set", "add a port")
    if spec.client_address not in {CLIENT_ADDRESS_KEPT, CLIENT_ADDRESS_LOCAL_ONLY}:
        faults.add("client_address", f"is {spec.client_address}", "kept or local only", "change it")


def _check_external_name(spec: LoadBalancerSpec, faults: Faults) -> None:
    if not _DOMAIN_NAME.fullmatch(spec.external_name):
        expected = "a name such as db.example.com"
        faults.add("external_name", f"is {spec.external_name!r}", expected, "correct it")
    for field in ("selector", "external_addresses"):
        if getattr(spec, field):
            faults.reject(field, "cannot be combined with external_name", "remove one of them")


def _check_weights(spec: LoadBalancerSpec, faults: Faults) -> None:
    for i, one in enumerate(spec.weights):
        faults.check_number(f"weights[{i}].weight", one.weight, 0, WEIGHT_MAX)
    faults.check_unique("weights", (label_of(one.label, one.value) for one in spec.weights))
    if spec.weights and spec.affinity_s:
        faults.reject("weights", "cannot be combined with affinity_s", "remove one of them")


def _check_port(port: BalancedPort, faults: Faults) -> None:
    faults.check_number("port", port.port, 1, 65535)
    faults.check_number("target", port.target, 0, 65535)
    faults.check_number("published", port.published, 0, 65535)
    if port.protocol not in Protocol.values():
        faults.add("protocol", f"is {port.protocol}", KNOWN, "correct it")
    if port.target and port.target_name:
        faults.reject("target_name", "cannot be combined with target", "remove one of them")
    if port.addresses:
        faults.reject("addresses", "cannot be set on a port", "use external_addresses")
