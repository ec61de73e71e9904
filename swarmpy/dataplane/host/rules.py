"""The nftables table that marks what the host's firewall must accept, and handles 1:1 NAT. Pure.

Behind 1:1 NAT, other nodes know only the advertised address, and the host has only its private
one. The NAT device cannot see inside tunnels, so this table does the same stateless translation
there, before and after all other rules. It also does so for connections from the host and its
containers to their own advertised address, which many NAT devices do not send back.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from swarmpy.dataplane.nftables.skeleton import INTERNAL_MARK, TUNNEL
from swarmpy.dataplane.overlay.task_port_rules import ENCRYPTED_INTERFACE, PLAIN_INTERFACE

TABLE: Final = "ip swarmpy-host"
REMOVAL: Final = f"add table {TABLE}\ndelete table {TABLE}\n"
HAIRPIN_MARK: Final = 0x20000000
"""Bit of the conntrack mark of connections to the node's own advertised address."""
TUNNELS: Final = f'{{ "{TUNNEL}", "{PLAIN_INTERFACE}", "{ENCRYPTED_INTERFACE}" }}'
BEFORE_CONNTRACK, AFTER_CONNTRACK, AFTER_NAT = -350, -160, 310


@dataclass(frozen=True, slots=True)
class HostRules:
    """The desired contents of the table."""

    gateways: frozenset[str] = frozenset()
    """The gateways of swarm networks on engine bridges. Overlay bridges are matched by name."""
    api_relay: tuple[str, int] | None = None
    """The address and port at which pods reach the Kubernetes API."""
    nat: tuple[str, str] | None = None
    """The advertised and the private address, if the node is behind NAT."""
    nodes: frozenset[str] = frozenset()
    """The other nodes' addresses. No rule uses them: `swarmpy doctor` reads them."""


def commands(rules: HostRules) -> str:
    """Return the commands that replace the table."""
    lines = [f"add table {TABLE}"]
    for name, kind, addresses in (
        ("gateways", "ipv4_addr", rules.gateways),
        ("nodes", "ipv4_addr", {node for node in rules.nodes if ":" not in node}),
        ("nodes6", "ipv6_addr", {node for node in rules.nodes if ":" in node}),
    ):
        lines.append(f"add set {TABLE} {name} {{ type {kind}; }}")
        if addresses:
            lines.append(f"add element {TABLE} {name} {{ {', '.join(sorted(addresses))} }}")
    chains = {
        "internal": (f"filter hook input priority {AFTER_CONNTRACK}", list(_internal(rules))),
        **(_nat_chains(*rules.nat) if rules.nat else {}),
    }
    for name, (hook, chain) in chains.items():
        lines.append(f"add chain {TABLE} {name} {{ type {hook}; }}")
        lines += [f"add rule {TABLE} {name} {rule}" for rule in chain]
    return REMOVAL + "".join(f"{line}\n" for line in lines)


def _internal(rules: HostRules) -> Iterator[str]:
    mark = f"ct mark set ct mark | {INTERNAL_MARK}"
    own_bridge = "fib daddr . iif type local"  # it arrived on the interface that has the address
    dns = f"meta l4proto {{ tcp, udp }} th dport 53 {own_bridge} {mark}"
    yield "ct state != new accept"
    yield f'iifname "swb*" {dns}'
    yield f"ip daddr @gateways {dns}"
    yield f"iifname {TUNNELS} icmp type echo-request {mark}"
    if rules.api_relay:
        yield f"ip daddr {rules.api_relay[0]} tcp dport {rules.api_relay[1]} {own_bridge} {mark}"


def _nat_chains(advertised: str, private: str) -> Mapping[str, tuple[str, Sequence[str]]]:
    inward = f"ip daddr {advertised} ip daddr set {private}"
    outward = f"ip saddr {private} ip saddr set {advertised}"
    # There is no conntrack entry yet, so the packet mark carries the information to the next chain.
    hairpin = f"{inward} meta mark set {HAIRPIN_MARK}"
    remember = f"meta mark {HAIRPIN_MARK} meta mark set 0 ct mark set ct mark | {HAIRPIN_MARK}"
    reply = f"ct direction reply ct mark & {HAIRPIN_MARK} != 0 {outward}"
    return {
        "nat_arriving": (
            f"filter hook prerouting priority {BEFORE_CONNTRACK}",
            [
                f"ip daddr != {advertised} accept",
                f"iifname {TUNNELS} {inward} accept",
                f'meta iifkind "bridge" {hairpin}',
            ],
        ),
        "nat_local": (f"route hook output priority {BEFORE_CONNTRACK}", [hairpin]),
        "hairpin_arriving": (f"filter hook prerouting priority {AFTER_CONNTRACK}", [remember]),
        "hairpin_local": (f"filter hook output priority {AFTER_CONNTRACK}", [remember]),
        "nat_input": (f"filter hook input priority {AFTER_NAT}", [reply]),
        "nat_leaving": (
            f"filter hook postrouting priority {AFTER_NAT}",
            [f"oifname {TUNNELS} {outward}", f'oifname != "lo" {reply}'],
        ),
    }
