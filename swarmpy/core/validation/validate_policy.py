"""Checks what a spec says about who may talk to whom."""

from __future__ import annotations

import ipaddress

from swarmpy.core.model.protocol import KNOWN
from swarmpy.core.validation.errors import Faults
from swarmpy.pb.specs_pb2 import NetworkPolicySpec, PolicyPeer, PolicyPort
from swarmpy.pb.types_pb2 import Protocol


def check_policy(spec: NetworkPolicySpec, faults: Faults) -> None:
    """Note everything that is wrong with a network policy's spec."""
    faults.check_name("name", spec.name)
    for field, rules in (("ingress", spec.ingress), ("egress", spec.egress)):
        for i, rule in enumerate(rules):
            at = faults.under(f"{field}[{i}]")
            for n, peer in enumerate(rule.peers):
                _check_peer(peer, at.under(f"peers[{n}]"))
            for n, port in enumerate(rule.ports):
                _check_port(port, at.under(f"ports[{n}]"))


def _check_peer(peer: PolicyPeer, faults: Faults) -> None:
    exceptions = getattr(peer, "except")
    if peer.subnet and (peer.HasField("tasks") or peer.HasField("stacks")):
        faults.add("subnet", "is given", "none beside a selector", "make two peers of it")
    for field, text in (("subnet", peer.subnet), *(("except", one) for one in exceptions)):
        try:
            ipaddress.IPv4Network(text or "0.0.0.0/0", strict=False)
        except ValueError as wrong:
            faults.add(field, f"is {text!r} ({wrong})", "an IPv4 network", "correct it")


def _check_port(port: PolicyPort, faults: Faults) -> None:
    faults.check_number("port", port.port, 0, 65535)
    if port.last_port:
        faults.check_number("last_port", port.last_port, port.port, 65535)
    if port.protocol not in Protocol.values():
        faults.add("protocol", f"is {port.protocol}", KNOWN, "correct it")
