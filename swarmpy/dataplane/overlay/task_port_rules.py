"""The nftables table that closes task ports and steers traffic for them into the tunnels. Pure.

```
new connection to another node's task port ─▶ ct mark: plain or encrypted ─▶ packet mark ─▶ tunnel
new connection from a tunnel ─▶ ct mark: the sending node ─▶ replies return through that tunnel
new connection to a private port from anywhere else ─▶ dropped
```

The rules see packets after the data plane has chosen a backend, so they work for every data plane
and for the ingress. The choice is stored in the connection: open connections keep their path.
"""

from collections.abc import Iterator, Mapping, Sequence
from ipaddress import ip_address
from typing import Final

from swarmpy.core.network.overlay import mac_of
from swarmpy.core.network.task_ports import RELAYED_MARK, Peer, TaskPorts
from swarmpy.dataplane.nftables.node_marks import mark_of, uniquely_marked_peers
from swarmpy.dataplane.nftables.skeleton import (
    AFTER_DSTNAT,
    INTERNAL_MARK,
    NODE_BITS,
    NODE_MARK,
    SRCNAT,
    TUNNEL,
)

NAME: Final = "swarmpy-task-ports"
REMOVAL: Final = "".join(
    f"add table {family} {NAME}\ndelete table {family} {NAME}\n" for family in ("ip", "ip6", "inet")
)
"""An IPv6 node of release 0.7 leaves a table of the family inet."""
PLAIN_INTERFACE, ENCRYPTED_INTERFACE = "swarmpy-plain", "swarmpy-secure"
PLAIN_MARK, ENCRYPTED_MARK = 0x02000000, 0x04000000
"""Bits of the conntrack mark and the packet mark that select a tunnel."""
INBOUND_MARK: Final = 0x08000000
"""Bit of the conntrack mark of connections that arrived through a tunnel."""
RELAY_PREFIX: Final = "192.88.99"
"""The range of the former 6to4 relays (RFC 7526). No host has it, and no rule takes it for private.

A task sees an address in it for the IPv6 clients that the userspace proxy relays.
"""

type Elements = Mapping[str, frozenset[str]]
"""The contents of the table's sets and maps, by name."""

_PORT, _ADDRESS_PORT = "inet_proto . inet_service", "ipv4_addr . inet_proto . inet_service"
SETS: Final = {
    "set private": _PORT,
    "set encrypted_only": _PORT,
    "set local": _PORT,
    "set containers": _ADDRESS_PORT,
    "set direct": "ipv4_addr",
    "set direct_macs": "ether_addr",
    "set remote_plain": _ADDRESS_PORT,
    "set remote_encrypted": _ADDRESS_PORT,
    "map bindings": f"{_PORT} : ipv4_addr . inet_service",
    "map from_plain": "ether_addr : mark",
    "map from_encrypted": "ether_addr : mark",
    "map to_plain": "ipv4_addr : mark",
    "map to_encrypted": "ipv4_addr : mark",
}


def table_of(address: str) -> str:
    """Return the table of the node with this address."""
    return f"{_family(address)} {NAME}"


def routable_peers(ports: TaskPorts, address: str) -> list[Peer]:
    """Return the peers that have a packet mark of their own. The others connect directly."""
    hosts = uniquely_marked_peers({address, *(peer.host for peer in ports.peers)}, address)
    return sorted(peer for peer in ports.peers if peer.host in hosts)


def elements_of(ports: TaskPorts, address: str) -> Elements:
    """Return the contents of the table of the node with this advertised address."""
    peers = routable_peers(ports, address)
    unroutable = {peer.host for peer in ports.peers.difference(peers)}
    direct = {host for host in ports.direct | unroutable if _is_like(host, address)}
    ready = {peer.host for peer in peers if peer.is_ready}
    private = [port for port in ports.local if port.is_private]
    remote: dict[bool, list[str]] = {False: [], True: []}
    for (host, protocol, port), must_encrypt in ports.remote.items():
        if host in ready:
            remote[must_encrypt].append(f"{host} . {protocol} . {port}")
    found = {
        "private": [f"{port.protocol} . {port.port}" for port in private],
        "local": [f"{port.protocol} . {port.port}" for port in ports.local],
        "encrypted_only": [
            f"{port.protocol} . {port.port}" for port in private if port.is_encrypted
        ],
        "containers": [
            f"{container_address} . {port.protocol} . {port.target}"
            for port in private
            for container_address in port.addresses
            if _is_like(container_address, address)
        ],
        "bindings": {
            (port.protocol, port.port): f"{port.protocol} . {port.port} : "
            f"{port.bound_address} . {port.target}"
            for port in sorted(private)
            if _is_like(port.bound_address, address)
        }.values(),
        "direct": direct,
        "direct_macs": map(mac_of, direct),
        "remote_plain": remote[False],
        "remote_encrypted": remote[True],
    }
    senders = {mac_of(peer.data_address): peer.host for peer in peers}
    for name, bit in (("plain", PLAIN_MARK), ("encrypted", ENCRYPTED_MARK)):
        found[f"to_{name}"] = [f"{peer.host} : {mark_of(peer.host, bit)}" for peer in peers]
        found[f"from_{name}"] = [
            f"{mac} : {mark_of(host, bit) | INBOUND_MARK}" for mac, host in senders.items()
        ]
    return {name: frozenset(items) for name, items in found.items()}


def full_ruleset(elements: Elements, address: str) -> str:
    """Return the commands that replace the table. `address` is the node's bind address."""
    table = table_of(address)
    address_type = "ipv6_addr" if ":" in address else "ipv4_addr"
    lines = [f"add table {table}"]
    for name, kind in SETS.items():
        key = kind.replace("ipv4_addr", address_type)
        lines.append(f"add {name.replace(' ', f' {table} ')} {{ type {key}; }}")
    for name, (hook, rules) in _chains(address).items():
        lines.append(f"add chain {table} {name}" + (f" {{ type {hook}; }}" if hook else ""))
        lines += [f"add rule {table} {name} {rule}" for rule in rules]
    return REMOVAL + "".join(f"{line}\n" for line in lines) + changes({}, elements, table)


def changes(old: Elements, new: Elements, table: str) -> str:
    """Return the commands that turn the old contents into the new; "" if they are equal."""
    return "".join(_changes(old, new, table))


def _changes(old: Elements, new: Elements, table: str) -> Iterator[str]:
    for name, desired in new.items():
        current = old.get(name, frozenset())
        for verb, items in (("delete", current - desired), ("add", desired - current)):
            if items:
                yield f"{verb} element {table} {name} {{ {', '.join(sorted(items))} }}\n"


def _relayed_sources(address: str, tunnels: str) -> list[str]:
    """Return the rules that give relayed IPv6 clients their source address.

    It differs between nodes, so that their connections to one task do. It is used only where
    replies return to this node: toward a local container, and in a tunnel.
    """
    if ":" in address:
        return []  # there, the engine's own proxy makes the connection to the container
    source = f"snat to {RELAY_PREFIX}.{1 + int(ip_address(address)) % 254}"
    relayed = f"ct mark & {RELAYED_MARK} != 0"
    return [
        f"{relayed} oifname {tunnels} {source}",
        f'{relayed} meta oifkind "bridge" ct status dnat {source}',
    ]


def _chains(address: str) -> Mapping[str, tuple[str, Sequence[str]]]:
    """Return (hook, rules) by name. A chain comes before those that jump to it."""
    tunnels = f'{{ "{PLAIN_INTERFACE}", "{ENCRYPTED_INTERFACE}" }}'
    ip, port = _family(address), "meta l4proto . th dport"
    either = PLAIN_MARK | ENCRYPTED_MARK
    unrelated = f"ct state != new ct mark & {either} == 0 accept"  # nearly all packets
    return {
        "arriving": (
            "filter hook prerouting priority -150",
            [
                "ct state != new accept",
                'iifname "lo" accept',
                f"iifname {tunnels} {ip} daddr != {address} drop",
                f'iifname "{PLAIN_INTERFACE}" {port} @encrypted_only drop',
                f'iifname "{PLAIN_INTERFACE}" ct mark set ether saddr map @from_plain accept',
                f'iifname "{ENCRYPTED_INTERFACE}" '
                "ct mark set ether saddr map @from_encrypted accept",
                f"iifname {tunnels} drop",
                # Docker also accepts these ports from any host with a route to the container.
                f"{ip} daddr . {port} @containers fib daddr . iif oif missing drop",
                f"{ip} daddr != {address} accept",
                f"{ip} saddr @direct accept",
                f'iifname "{TUNNEL}" ether saddr @direct_macs accept',
                f"{port} @private drop",
            ],
        ),
        # Tasks on the host's network are behind its firewall.
        "to_host": (
            "filter hook input priority -150",
            [
                f"ct state new ct mark & {INBOUND_MARK | NODE_MARK} != 0 {port} @local "
                f"ct mark set ct mark | {INTERNAL_MARK}"
            ],
        ),
        # Comes after Docker's own DNAT rules, which are missing while the engine restarts. The
        # chain "arriving" has admitted only other nodes.
        "engine_fallback": (
            f"nat hook prerouting priority {AFTER_DSTNAT}",
            [
                f"{ip} daddr {address} meta l4proto {{ tcp, udp, sctp }} "
                f"dnat {ip} to {port} map @bindings"
            ],
        ),
        "choose_tunnel": (
            "",
            [
                f"{ip} daddr . {port} @remote_encrypted ct mark set ct mark | {ENCRYPTED_MARK}",
                f"{ip} daddr . {port} @remote_plain ct mark set ct mark | {PLAIN_MARK}",
            ],
        ),
        "mark_packet": (
            "",
            [
                f"ct direction reply ct mark & {INBOUND_MARK} != 0 "
                f"meta mark set ct mark & {either | NODE_BITS}",
                "ct direction reply accept",
                f"ct mark & {INBOUND_MARK} != 0 accept",
                f"ct mark & {ENCRYPTED_MARK} != 0 "
                f"meta mark set {ip} daddr map @to_encrypted accept",
                f"ct mark & {PLAIN_MARK} != 0 meta mark set {ip} daddr map @to_plain",
            ],
        ),
        # Only what the data plane has translated: containers get no tunnel to task ports.
        "forwarded": (
            f"filter hook prerouting priority {AFTER_DSTNAT + 5}",
            [unrelated, "ct state new ct status dnat jump choose_tunnel", "goto mark_packet"],
        ),
        "local": (
            f"route hook output priority {AFTER_DSTNAT + 5}",
            [
                unrelated,
                f"meta mark {RELAYED_MARK} ct mark set ct mark | {RELAYED_MARK}",
                "ct state new jump choose_tunnel",
                "goto mark_packet",
            ],
        ),
        # Comes before the data plane's masquerading. NODE_MARK means: keep the client's address.
        "source": (
            f"nat hook postrouting priority {SRCNAT - 10}",
            [
                *_relayed_sources(address, tunnels),
                f"oifname {tunnels} ct mark & {NODE_MARK} != 0 snat to {ip} saddr",
                f"oifname {tunnels} snat to {address}",
            ],
        ),
        "leaving": (
            "filter hook postrouting priority 300",
            [
                f"oifname {tunnels} tcp flags syn tcp option maxseg size set rt mtu",
                f"oifname {tunnels} meta mark set 0 accept",  # outer packets are routed normally
                # Without its route, encrypted traffic must not leave in clear.
                f"ct mark & {ENCRYPTED_MARK} != 0 meta mark & {ENCRYPTED_MARK} != 0 drop",
            ],
        ),
    }


def _family(address: str) -> str:
    return "ip6" if ":" in address else "ip"


def _is_like(host: str, address: str) -> bool:
    """Return whether a host is given by an address of the same family."""
    try:
        return ip_address(host).version == ip_address(address).version
    except ValueError:
        return False
