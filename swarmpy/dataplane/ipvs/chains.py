"""Generates the iptables-restore input for access to VIPs and for source NAT. Pure.

IPVS runs after the filter table, and passes packets that match none of its services on to the host
itself. The filter therefore allows only the services that exist.

Requests to IPVS services pass `INPUT` and never `FORWARD`, so the filter also sends those for
published ports through the administrator's rules in `DOCKER-USER`.
"""

from collections.abc import Iterator
from ipaddress import IPv4Address
from typing import Final

from swarmpy.core.network.reserved_ports import VXLAN_PORT
from swarmpy.core.network.routing import Vip
from swarmpy.dataplane.nftables.desired import Rules
from swarmpy.dataplane.nftables.syn_queue import held_matches

CHAIN: Final = "SWARMPY-VIRTUAL"
ENTRIES: Final = (
    ("mangle", "PREROUTING"),
    ("mangle", "OUTPUT"),
    ("filter", "INPUT"),
    ("nat", "POSTROUTING"),
)
"""The (table, chain) pairs that jump to `CHAIN` before any other rule."""


def mark_of(address: str) -> int:
    """Return the firewall mark of packets to any port of a VIP."""
    return int(IPv4Address(address))


def chains(rules: Rules, user_chain: str = "", published_address: str = "") -> str:
    """Return the input that replaces SwarmPy's chains, atomically in each table.

    `user_chain` is the administrator's chain for published ports; empty if there is none.
    `published_address` is the only address on which ports are published; empty for all.
    """
    marks = [
        f"-s {vip.subnet} -d {vip.address} -j MARK --set-mark {mark_of(vip.address)}"
        for vip, tasks in rules.virtual.items()
        if tasks
    ]
    # Once IPVS has chosen a task, the mark must go. It may match a tunnel's routing rule, and IPVS
    # would also balance the VXLAN packet, which inherits it.
    marks += [f"-d {subnet} -m ipvs --ipvs -j MARK --set-mark 0" for subnet in _subnets(rules)]
    # IPVS would refuse new clients of a service that drains.
    drops = sorted(f"{match} -j DROP" for match in held_matches(rules.held, published_address))
    lines = ["*mangle", *_chain([*drops, *marks]), "*filter"]
    filters = [rule for vip in rules.virtual for rule in _vip_filter(rules, vip)]
    if user_chain:
        filters += [f"! -i lo {match} -j {user_chain}" for match in _published(rules)]
    lines += _chain(filters)
    lines += ["*nat", *_chain(list(_masquerade_exemptions(rules)))]
    return "\n".join(lines) + "\n"


def _masquerade_exemptions(rules: Rules) -> Iterator[str]:
    """Yield rules that accept what must keep its source. Other packets of IPVS are masqueraded.

    Every node has an overlay's gateway address, so a task on another node would reply to its own
    node. It must see the client's address. The reply is then bridged to the client, and IPVS
    restores the VIP in it because the bridge passes its frames through netfilter.
    """
    yield "-m ipvs ! --ipvs -j RETURN"
    # On older kernels, the match also applies to the VXLAN packet around a packet of IPVS.
    yield f"-p udp --dport {VXLAN_PORT} -m addrtype --src-type LOCAL -j ACCEPT"
    for address in sorted(rules.own):
        yield f"-d {address} -j RETURN"
    for subnet in _subnets(rules):
        yield f"-s {subnet} -d {subnet} -j ACCEPT"


def _subnets(rules: Rules) -> list[str]:
    return sorted({vip.subnet for vip in rules.virtual})


def _published(rules: Rules) -> Iterator[str]:
    """Yield a match for each published port."""
    for listener in sorted(rules.published):
        yield f"-p {listener.protocol} --dport {listener.port}"
    for port in sorted(rules.ports):
        if port.address in rules.external:
            yield f"-d {port.address} -p {port.listener.protocol} --dport {port.listener.port}"


def _chain(rules: list[str]) -> Iterator[str]:
    yield f":{CHAIN} - [0:0]"
    yield from (f"-A {CHAIN} {rule}" for rule in rules)
    yield "COMMIT"


def _vip_filter(rules: Rules, virtual: Vip) -> Iterator[str]:
    """Yield rules that allow a VIP's existing ports from its own network and reject the rest."""
    to = f"-d {virtual.address}"
    if rules.virtual[virtual]:
        yield f"-s {virtual.subnet} {to} -j ACCEPT"
    for port in rules.ports:
        if port.address == virtual.address:
            match = f"-p {port.listener.protocol} --dport {port.listener.port}"
            yield f"-s {virtual.subnet} {to} {match} -j ACCEPT"
    refused = f"{to} -m conntrack --ctstate NEW"
    yield f"{refused} -p tcp -j REJECT --reject-with tcp-reset"
    yield f"{refused} -p sctp -j REJECT --reject-with icmp-proto-unreachable"
    yield f"{refused} ! -p icmp -j REJECT"
