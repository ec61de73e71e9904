"""Validates network policies, networks and load balancers."""

import ipaddress
import re

from swarmpy.core.allocator.addresses import PREFIX_MAX
from swarmpy.core.allocator.subnets import SUBNET_PREFIX_LENGTH
from swarmpy.core.model.events import port_name
from swarmpy.core.model.labels import format_label
from swarmpy.core.model.protocol import SUPPORTED_PROTOCOLS_TEXT
from swarmpy.core.network import dual_stack
from swarmpy.core.network.dual_stack import has_ipv6
from swarmpy.core.network.overlay import DRIVERS, is_overlay
from swarmpy.core.validation.errors import LONG_HOST_NAME, ErrorList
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


def check_policy(spec: NetworkPolicySpec, errors: ErrorList) -> None:
    """Validate a network policy spec."""
    errors.check_name("name", spec.name)
    for field, rules in (("ingress", spec.ingress), ("egress", spec.egress)):
        for i, rule in enumerate(rules):
            at = errors.under(f"{field}[{i}]")
            for n, peer in enumerate(rule.peers):
                _check_peer(peer, at.under(f"peers[{n}]"))
            for n, port in enumerate(rule.ports):
                _check_policy_port(port, at.under(f"ports[{n}]"))


def _check_peer(peer: PolicyPeer, errors: ErrorList) -> None:
    exceptions = getattr(peer, "except")
    if peer.subnet and (peer.HasField("tasks") or peer.HasField("stacks")):
        errors.reject("subnet", "cannot be combined with a selector", "use two separate peers")
    for field, text in (("subnet", peer.subnet), *(("except", item) for item in exceptions)):
        try:
            ipaddress.IPv4Network(text or "0.0.0.0/0", strict=False)
        except ValueError as error:
            errors.add(field, f"is {text!r} ({error})", "an IPv4 network", "correct it")


def _check_policy_port(port: PolicyPort, errors: ErrorList) -> None:
    errors.check_number("port", port.port, 0, 65535)
    if port.last_port:
        errors.check_number("last_port", port.last_port, port.port, 65535)
    if port.protocol not in Protocol.values():
        errors.add("protocol", f"is {port.protocol}", SUPPORTED_PROTOCOLS_TEXT, "correct it")


MTU_MIN_BYTES = 576
"""The datagram size that every host must accept (RFC 791)."""
MTU_MAX_BYTES = 65_485


def check_network(spec: NetworkSpec, errors: ErrorList) -> None:
    errors.check_name("name", spec.name)
    if spec.driver not in DRIVERS:
        errors.add("driver", f"is {spec.driver!r}", "overlay, bridge or host", "correct it")
    if not is_overlay(spec):
        for name in ("encrypted", "mtu_bytes"):
            if getattr(spec, name):
                errors.reject(name, "is only allowed with the overlay driver", "remove it")
    if spec.driver == "host":
        for name in ("subnet", "ipv6", "ipv6_subnet"):
            if value := getattr(spec, name):
                errors.reject(
                    name, f"is {value!r}, but the host driver does not support it", "remove it"
                )
    mtu_min = dual_stack.MTU_MIN_BYTES if has_ipv6(spec) else MTU_MIN_BYTES
    if spec.mtu_bytes and not mtu_min <= spec.mtu_bytes <= MTU_MAX_BYTES:
        sizes = f"{mtu_min} to {MTU_MAX_BYTES}" + (" with IPv6" if has_ipv6(spec) else "")
        errors.add("mtu_bytes", f"is {spec.mtu_bytes}", sizes, "change or omit it")
    size = _check_subnet(spec, errors) if spec.subnet else SUBNET_PREFIX_LENGTH
    if spec.ipv6_subnet and size:
        _check_ipv6_subnet(spec, size, errors)
    _check_gateway(spec, errors)


def _check_gateway(spec: NetworkSpec, errors: ErrorList) -> None:
    if spec.gateway and not is_host_address(spec.gateway, spec.subnet):
        expected = f"a host address in {spec.subnet or 'an explicit subnet'}"
        errors.add("gateway", f"is {spec.gateway!r}", expected, "correct or omit it")


def is_host_address(address: str, subnet: str) -> bool:
    """Return whether both are valid, and a host in the IPv4 subnet can have the address."""
    try:
        host, network = ipaddress.IPv4Address(address), ipaddress.IPv4Network(subnet)
    except ValueError:
        return False
    return network.network_address < host < network.broadcast_address


def _check_subnet(spec: NetworkSpec, errors: ErrorList) -> int:
    """Return the subnet's prefix length, or 0 if it cannot be parsed."""
    try:
        size = ipaddress.IPv4Network(spec.subnet).prefixlen
    except ValueError as error:
        errors.add("subnet", f"is {spec.subnet!r} ({error})", "an IPv4 network", "correct it")
        return 0
    if not 8 <= size <= PREFIX_MAX:
        errors.add("subnet", f"is a /{size}", f"/8 to /{PREFIX_MAX}", "change its size")
    return size


def _check_ipv6_subnet(spec: NetworkSpec, ipv4_size: int, errors: ErrorList) -> None:
    text = spec.ipv6_subnet
    try:
        subnet = ipaddress.IPv6Network(text)
    except ValueError as error:
        errors.add("ipv6_subnet", f"is {text!r} ({error})", "an IPv6 network", "correct it")
        return
    if subnet.is_link_local or subnet.is_multicast or subnet.is_loopback:
        errors.add(
            "ipv6_subnet",
            f"is {text}",
            "a unicast prefix such as fd00:5::/64",
            "choose another one",
        )
    largest, smallest = dual_stack.BITS_MIN, 96 + ipv4_size
    if not largest <= subnet.prefixlen <= smallest:
        errors.add(
            "ipv6_subnet",
            f"is a /{subnet.prefixlen}",
            f"/{largest} to /{smallest}, at least as large as the IPv4 subnet (/{ipv4_size})",
            "change its size",
        )


PORTS_MAX = 100
WEIGHT_MAX = 100


def validate_balancer(spec: LoadBalancerSpec) -> None:
    """Raise InvalidInput if a load balancer spec is invalid."""
    errors = ErrorList()
    check_balancer(spec, errors)
    errors.raise_any()


_DOMAIN_NAME = re.compile(r"(?=.{1,253}$)[\w-]{1,63}(\.[\w-]{1,63})*\.?", re.ASCII)


def check_balancer(spec: LoadBalancerSpec, errors: ErrorList) -> None:
    """Validate a load balancer spec."""
    errors.check_name("name", spec.name, LONG_HOST_NAME)
    if spec.mode not in EndpointMode.values():
        errors.add("mode", f"is {spec.mode}", "a virtual IP or dns", "correct it")
    if spec.external_name:
        _check_external_name(spec, errors)
    _check_weights(spec, errors)
    if len(spec.ports) > PORTS_MAX:
        errors.add("ports", f"has {len(spec.ports)} entries", f"at most {PORTS_MAX}", "split it")
    for i, port in enumerate(spec.ports):
        _check_port(port, errors.under(f"ports[{i}]"))
    errors.check_unique("ports", (port_name(port.protocol, port.port) for port in spec.ports))
    published = (port_name(item.protocol, item.published) for item in spec.ports if item.published)
    errors.check_unique("ports", published)
    for i, address in enumerate(spec.external_addresses):
        errors.check_address(f"external_addresses[{i}]", address)
    errors.check_unique("external_addresses", spec.external_addresses)
    if spec.external_addresses and not spec.ports:
        errors.reject("ports", "is required when external_addresses is set", "add a port")
    if spec.client_address not in {CLIENT_ADDRESS_KEPT, CLIENT_ADDRESS_LOCAL_ONLY}:
        errors.add("client_address", f"is {spec.client_address}", "kept or local only", "change it")


def _check_external_name(spec: LoadBalancerSpec, errors: ErrorList) -> None:
    if not _DOMAIN_NAME.fullmatch(spec.external_name):
        expected = "a name such as db.example.com"
        errors.add("external_name", f"is {spec.external_name!r}", expected, "correct it")
    for field in ("selector", "external_addresses"):
        if getattr(spec, field):
            errors.reject(field, "cannot be combined with external_name", "remove one of them")


def _check_weights(spec: LoadBalancerSpec, errors: ErrorList) -> None:
    for i, item in enumerate(spec.weights):
        errors.check_number(f"weights[{i}].weight", item.weight, 0, WEIGHT_MAX)
    errors.check_unique("weights", (format_label(item.label, item.value) for item in spec.weights))
    if spec.weights and spec.affinity_s:
        errors.reject("weights", "cannot be combined with affinity_s", "remove one of them")


def _check_port(port: BalancedPort, errors: ErrorList) -> None:
    errors.check_number("port", port.port, 1, 65535)
    errors.check_number("target", port.target, 0, 65535)
    errors.check_number("published", port.published, 0, 65535)
    if port.protocol not in Protocol.values():
        errors.add("protocol", f"is {port.protocol}", SUPPORTED_PROTOCOLS_TEXT, "correct it")
    if port.target and port.target_name:
        errors.reject("target_name", "cannot be combined with target", "remove one of them")
    if port.addresses:
        errors.reject("addresses", "cannot be set on a port", "use external_addresses")
