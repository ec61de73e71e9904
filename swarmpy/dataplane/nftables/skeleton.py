"""The static part of the nftables table: its sets, maps and base chains. Pure.

The names of tables, chains and sets persist in the kernel across upgrades and must not change.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

TABLE: Final = "ip swarmpy"
"""Only SwarmPy writes to this table."""

PUBLISHED_MARK: Final = 0x00100000
"""Conntrack mark bit of connections to a published port. Firewalls can use it to accept them."""
VIRTUAL_MARK: Final = 0x00200000
"""Conntrack mark bit of connections to a VIP."""
FLOW_MARK: Final = 0x00400000
"""Conntrack mark bit of `FLOWS` to either, used to find them when their endpoint is removed."""
FLOWS: Final = "meta l4proto { udp, sctp }"
"""Protocols whose clients may reuse one source port for a long time: see `conntrack`."""

NODE_MARK: Final = 0x00800000
"""Conntrack mark bit of connections through the node tunnel. `NODE_BITS` identify the peer."""
NODE_BITS: Final = 0x000FFFFF
SNAT_MARK: Final = 0x01000000
"""Conntrack mark bit of connections whose source is translated to this node's address."""
INTERNAL_MARK: Final = 0x10000000
"""Conntrack mark bit of the swarm's own connections to the host, such as DNS from containers."""
TUNNEL: Final = "swarmpy-nodes"
"""The interface of the tunnel between nodes: see `tunnel_routes`."""

DSTNAT: Final = -110
"""Before the DNAT of Docker and others, which has priority -100."""
AFTER_DSTNAT: Final = -90
SRCNAT: Final = 90
"""Before their SNAT, which has priority 100."""

SETS: Final = {
    "map published": "type inet_proto . inet_service : verdict",
    "map tcp_hops": "typeof tcp dport . numgen random mod 2 : ip daddr . tcp dport",
    "map udp_hops": "typeof udp dport . numgen random mod 2 : ip daddr . udp dport",
    "map sctp_hops": "typeof sctp dport . numgen random mod 2 : ip daddr . sctp dport",
    "set virtual_addresses": "type ipv4_addr",
    "map virtual": "type ipv4_addr : verdict",
    "map tasks": "typeof ip daddr . numgen random mod 2 : ip daddr",
    "map virtual_ports": "type ipv4_addr . inet_proto . inet_service : verdict",
    "map tcp_targets": ("typeof ip daddr . tcp dport . numgen random mod 2 : ip daddr . tcp dport"),
    "map udp_targets": ("typeof ip daddr . udp dport . numgen random mod 2 : ip daddr . udp dport"),
    "map sctp_targets": (
        "typeof ip daddr . sctp dport . numgen random mod 2 : ip daddr . sctp dport"
    ),
    "set external": "type ipv4_addr",
    "set held_ports": "type inet_service",
    "set held_addresses": "type ipv4_addr",
    "set held_targets": "type ipv4_addr . inet_service",
    "set own": "type ipv4_addr",
    "set hairpin": "type ipv4_addr . ipv4_addr",
    "set bridges": "type ifname",
    "set in_our_name": "type inet_proto . inet_service",
    "map to_nodes": "type ipv4_addr : mark",
    "map from_nodes": "type ether_addr : mark",
}


@dataclass(frozen=True, slots=True)
class Options:
    """Settings that apply to all rules."""

    published_address: str = ""
    """The only address on which ports are published. Empty means all addresses of the host."""
    bridged: bool = True
    """Bridged frames pass through netfilter, so DNAT is reversed for replies within a bridge.

    If False, VIP traffic is masqueraded instead.
    """


def skeleton(options: Options) -> list[str]:
    """Return the commands that create the table, its sets and its base chains."""
    lines = [f"add table {TABLE}"]
    lines += [f"add {name.replace(' ', f' {TABLE} ')} {{ {kind}; }}" for name, kind in SETS.items()]
    lines.append(f"add chain {TABLE} networks")
    lines.append(f"add chain {TABLE} held")
    lines += [f"add rule {TABLE} held {match} drop" for match in _held(options)]
    for name, (hook, rules) in _chains(options).items():
        lines.append(f"add chain {TABLE} {name} {{ type {hook}; }}")
        lines += [f"add rule {TABLE} {name} {rule}" for rule in rules]
    return lines


def _chains(options: Options) -> Mapping[str, tuple[str, Sequence[str]]]:
    """Return (hook, rules) by name."""
    to_virtual = [
        f"ip daddr @virtual_addresses ct mark set ct mark | {VIRTUAL_MARK}",
        f"ip daddr @virtual_addresses {FLOWS} ct mark set ct mark | {FLOW_MARK}",
        "ip daddr @virtual_addresses ip protocol != icmp jump networks",
    ]
    # Translating a loopback address would open its ports to any host that routes it to this one.
    to_external = (
        "ip daddr != 127.0.0.0/8 "
        "ip daddr @external ip daddr . meta l4proto . th dport vmap @virtual_ports"
    )
    to_published = "meta l4proto . th dport vmap @published"
    mark_snat = (
        f"{_local(options)} meta l4proto . th dport @in_our_name ct mark set ct mark | {SNAT_MARK}"
    )
    refused = "ct state new ip daddr @virtual_addresses"
    # The table is for IPv4. The mesh router serves ports that are published on an IPv6 address.
    published = [] if ":" in options.published_address else [f"{_local(options)} {to_published}"]
    unfiltered = "iifname != @bridges " if options.bridged else ""
    return {
        "prerouting": (
            f"nat hook prerouting priority {DSTNAT}",
            [*to_virtual, to_external, *([mark_snat, *published] if published else [])],
        ),
        # Connections from the host itself. Those to 127.0.0.1 would leave with that source address,
        # so they are left to the local listener.
        "output": (
            f"nat hook output priority {DSTNAT}",
            [
                *to_virtual,
                to_external,
                *(f"ip daddr != 127.0.0.0/8 {rule}" for rule in published),
            ],
        ),
        # A task would reply directly to a client on its own bridge, and so bypass DNAT.
        "same_bridge": (
            f"filter hook prerouting priority {AFTER_DSTNAT + 1}",
            [
                f'ct state new {_marked(PUBLISHED_MARK)} meta iifkind "bridge" {unfiltered}'
                f"fib daddr . iif oif exists ct mark set ct mark | {SNAT_MARK}"
            ],
        ),
        "postrouting": (f"nat hook postrouting priority {SRCNAT}", _masquerade_rules(options)),
        # A packet to a VIP that reaches the host itself has no endpoint.
        "input": (
            "filter hook input priority 0",
            [
                "tcp flags & (syn | ack) == syn jump held",
                f"{refused} meta l4proto tcp reject with tcp reset",
                f"{refused} meta l4proto sctp reject with icmp prot-unreachable",
                f"{refused} ip protocol != icmp reject",
            ],
        ),
        "held_output": (
            "filter hook output priority 0",
            ["tcp flags & (syn | ack) == syn jump held"],
        ),
        # An ICMP redirect would make the client bypass DNAT.
        "redirects": (
            "filter hook output priority 0",
            [f"icmp type redirect {_marked(VIRTUAL_MARK)} drop"],
        ),
        **_between_nodes(),
        # Bridges accept the host's addresses as a source, for hairpin replies. No container may
        # open a connection with such an address.
        "spoofing": (
            "filter hook prerouting priority -150",
            ["ct state new iifname @bridges fib saddr type local drop"],
        ),
    }


def _between_nodes() -> Mapping[str, tuple[str, Sequence[str]]]:
    """Return the chains that preserve a client's address on the path to a remote task.

    Two kinds of client are masqueraded instead: containers, whose addresses the remote node does
    not know, and the task's own node, whose replies would not return through this one.
    """
    masked, both = f"ct mark & {NODE_MARK | PUBLISHED_MARK}", NODE_MARK | PUBLISHED_MARK
    set_route_mark = f"meta mark set ct mark & {NODE_MARK | NODE_BITS}"
    route_reply = f"ct direction reply {masked} == {NODE_MARK} {set_route_mark}"
    from_client = f'{_marked(PUBLISHED_MARK)} ct mark & {SNAT_MARK} == 0 meta iifkind != "bridge"'
    return {
        "from_nodes": (
            "filter hook prerouting priority -150",
            [
                f'iifname != "{TUNNEL}" accept',
                "ct direction reply accept",
                "ct state new ct mark set ether saddr map @from_nodes",
                f"ct mark & {NODE_MARK} == 0 drop",
                "fib daddr type != local drop",
            ],
        ),
        "to_nodes": (
            f"filter hook prerouting priority {AFTER_DSTNAT}",
            [
                f"ct state != new ct mark & {NODE_MARK} == 0 accept",  # nearly all packets
                f"ct state new {from_client} ip saddr . ip daddr != @hairpin "
                "ct mark set ip daddr map @to_nodes",
                f"ct state new {masked} == {both} {FLOWS} ct mark set ct mark | {FLOW_MARK}",
                f"ct direction original {masked} == {both} {set_route_mark}",
                route_reply,
            ],
        ),
        "own_answers": (f"route hook output priority {AFTER_DSTNAT}", [route_reply]),
        "into_tunnel": (
            "filter hook postrouting priority 300",
            [
                f'oifname != "{TUNNEL}" accept',
                "tcp flags syn tcp option maxseg size set rt mtu",
                "meta mark set 0",  # outer packets are routed normally
            ],
        ),
    }


def _held(options: Options) -> list[str]:
    """Return the matches for SYNs to held entries.

    They are dropped before conntrack has stored them, so a retransmission passes the DNAT rules.
    Most wait in `syn_queue` and do not get this far.
    """
    matches = ["ip daddr @held_addresses", "ip daddr . tcp dport @held_targets"]
    if ":" not in options.published_address:
        matches.append(f"tcp dport @held_ports ip daddr != 127.0.0.0/8 {_local(options)}")
    return matches


def _local(options: Options) -> str:
    """Return the match for packets to an address on which ports are published."""
    own = options.published_address
    return f"ip daddr {own}" if own else "fib daddr type local"


def _masquerade_rules(options: Options) -> list[str]:
    """Return the masquerade rules, for replies that would otherwise bypass this node."""
    rules = [
        "ct status dnat ip saddr . ip daddr @hairpin masquerade",
        "ct status dnat ip saddr @virtual_addresses masquerade",  # sent by the host itself
        f"{_marked(SNAT_MARK)} masquerade",
        f'{_marked(PUBLISHED_MARK)} ip daddr != @own oifname != "{TUNNEL}" masquerade',
    ]
    if not options.bridged:
        rules.append(f"{_marked(VIRTUAL_MARK)} masquerade")
    return rules


def _marked(mark: int) -> str:
    return f"ct mark & {mark} == {mark}"
