"""Checks what a spec says about a load balancer."""

from __future__ import annotations

import re

from swarmpy.core.model.events import port_name
from swarmpy.core.model.labels import label_of
from swarmpy.core.model.protocol import KNOWN
from swarmpy.core.validation.errors import Faults
from swarmpy.pb.specs_pb2 import (
    CLIENT_ADDRESS_KEPT,
    CLIENT_ADDRESS_LOCAL_ONLY,
    BalancedPort,
    EndpointMode,
    LoadBalancerSpec,
)
from swarmpy.pb.types_pb2 import Protocol

PORTS_MAX = 100
WEIGHT_MAX = 100


def validate_balancer(spec: LoadBalancerSpec) -> None:
    """Raise InvalidInput, one line per fault, unless the load balancer can be made."""
    faults = Faults()
    check_balancer(spec, faults)
    faults.raise_any()


_DOMAIN_NAME = re.compile(r"(?=.{1,253}$)[\w-]{1,63}(\.[\w-]{1,63})*\.?", re.ASCII)


def check_balancer(spec: LoadBalancerSpec, faults: Faults) -> None:
    """Note everything that is wrong with a load balancer's spec."""
    faults.check_name("name", spec.name)
    if spec.mode not in EndpointMode.values():
        faults.add("mode", f"is {spec.mode}", "a virtual address, or dns", "correct it")
    if spec.external_name:
        _check_external_name(spec, faults)
    _check_weights(spec, faults)
    if len(spec.ports) > PORTS_MAX:
        faults.add("ports", f"has {len(spec.ports)}", f"at most {PORTS_MAX}", "split it")
    for i, port in enumerate(spec.ports):
        _check_port(port, faults.under(f"ports[{i}]"))
    faults.check_unique("ports", (port_name(port.protocol, port.port) for port in spec.ports))
    published = (port_name(one.protocol, one.published) for one in spec.ports if one.published)
    faults.check_unique("ports", published)
    for i, address in enumerate(spec.external_addresses):
        faults.check_address(f"external_addresses[{i}]", address)
    faults.check_unique("external_addresses", spec.external_addresses)
    if spec.external_addresses and not spec.ports:
        faults.add("ports", "are none", "those that answer at external_addresses", "name them")
    if spec.client_address not in {CLIENT_ADDRESS_KEPT, CLIENT_ADDRESS_LOCAL_ONLY}:
        faults.add("client_address", f"is {spec.client_address}", "kept or local only", "change it")


def _check_external_name(spec: LoadBalancerSpec, faults: Faults) -> None:
    if not _DOMAIN_NAME.fullmatch(spec.external_name):
        expected = "a name such as db.example.com"
        faults.add("external_name", f"is {spec.external_name!r}", expected, "correct it")
    for field in ("selector", "external_addresses"):
        if getattr(spec, field):
            why = "none beside external_name"
            faults.add(field, "is given", why, "remove one of the two")


def _check_weights(spec: LoadBalancerSpec, faults: Faults) -> None:
    for i, one in enumerate(spec.weights):
        faults.check_number(f"weights[{i}].weight", one.weight, 0, WEIGHT_MAX)
    faults.check_unique("weights", (label_of(one.label, one.value) for one in spec.weights))
    if spec.weights and spec.affinity_s:
        faults.add("weights", "are given", "none beside affinity_s", "remove one of the two")


def _check_port(port: BalancedPort, faults: Faults) -> None:
    faults.check_number("port", port.port, 1, 65535)
    faults.check_number("target", port.target, 0, 65535)
    faults.check_number("published", port.published, 0, 65535)
    if port.protocol not in Protocol.values():
        faults.add("protocol", f"is {port.protocol}", KNOWN, "correct it")
    if port.target and port.target_name:
        faults.add("target_name", "is given", "none beside target", "remove one of the two")
    if port.addresses:
        faults.add("addresses", "are given", "none", "name them in external_addresses")
