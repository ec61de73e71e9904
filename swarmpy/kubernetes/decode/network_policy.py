"""Decodes NetworkPolicy."""

from collections.abc import Iterator

from swarmpy.core.findings.catalogue.manifest import NO_EFFECT
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.metadata import Metadata, read_selector
from swarmpy.kubernetes.decode.pod.container import PROTOCOLS
from swarmpy.kubernetes.decode.pod.scope import read_port
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.specs_pb2 import (
    NetworkPolicySpec,
    PolicyPeer,
    PolicyPort,
    PolicyRule,
)
from swarmpy.pb.types_pb2 import PROTOCOL_TCP

INGRESS, EGRESS = "Ingress", "Egress"


def read_network_policy(
    item: Reader, metadata: Metadata, _context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    section = item.section("spec")
    if section is None:
        item.error("spec", "is missing", "a podSelector")
        return []
    types = section.texts("policyTypes")
    if not types:
        types = [INGRESS, EGRESS] if section.has("egress") else [INGRESS]
    for unknown in set(types) - {INGRESS, EGRESS}:
        section.error("policyTypes", f"has {unknown!r}", f"{INGRESS} and {EGRESS}")
    spec = NetworkPolicySpec(
        name=metadata.stored_name,
        labels=metadata.labels,
        tasks=read_selector(section, "podSelector"),
        limits_ingress=INGRESS in types,
        limits_egress=EGRESS in types,
        ingress=_rules(section, "ingress", "from"),
        egress=_rules(section, "egress", "to"),
    )
    section.done()
    builder.stack(metadata).network_policies.append(spec)
    return [ObjectName(kind="network policy", name=spec.name)]


def _rules(section: Reader, key: str, peers: str) -> Iterator[PolicyRule]:
    for rule in section.readers(key):
        listed = [_peer(entry) for entry in rule.readers(peers)]
        ports = [_port(entry) for entry in rule.readers("ports")]
        supported = [peer for peer in listed if ":" not in peer.subnet]
        if supported != listed:
            message = "an IPv6 ipBlock has no effect: it allows no traffic"
            rule.problems.warn(rule.position_of(peers), rule.path_of(peers), message, NO_EFFECT)
        if supported or not listed:  # A rule without peers would allow all of them.
            yield PolicyRule(peers=supported, ports=ports)


def _peer(item: Reader) -> PolicyPeer:
    """Read one peer. It selects pods in the policy's namespace unless it has a
    namespaceSelector.
    """
    peer = PolicyPeer()
    block = item.section("ipBlock")
    if block is not None:
        peer.subnet = block.text("cidr")
        getattr(peer, "except").extend(block.texts("except"))  # `except` is a Python keyword
        block.done()
        return peer
    peer.tasks.CopyFrom(read_selector(item, "podSelector"))
    if item.has("namespaceSelector"):
        peer.stacks.CopyFrom(read_selector(item, "namespaceSelector"))
    return peer


def _port(item: Reader) -> PolicyPort:
    number, name = read_port(item, "port")
    return PolicyPort(
        protocol=item.choice("protocol", PROTOCOLS, PROTOCOL_TCP),
        port=number,
        last_port=item.integer("endPort"),
        name=name,
    )
