"""Generates the iptables-restore input that controls access to VIPs. Pure.

IPVS runs after the filter table, and passes packets that match none of its services on to the host
itself. The filter therefore allows only the services that exist.

Requests to IPVS services pass `INPUT` and never `FORWARD`, so the filter also sends those for
published ports through the administrator's rules in `DOCKER-USER`.
"""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Address
from typing import Final

from swarmpy.core.network.routing import Vip, VirtualPort
from swarmpy.dataplane.nftables.desired import Rules

CHAIN: Final = "SWARMPY-VIRTUAL"
ENTRIES: Final = (("mangle", "PREROUTING"), ("mangle", "OUTPUT"), ("filter", "INPUT"))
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
    drops = sorted(f"{match} --syn -j DROP" for match in _held(rules, published_address))
    lines = ["*mangle", *_chain([*drops, *marks]), "*filter"]
    filters = [rule for vip in rules.virtual for rule in _vip_filter(rules, vip)]
    if user_chain:
        filters += [f"! -i lo {match} -j {user_chain}" for match in _published(rules)]
    lines += _chain(filters)
    return "\n".join(lines) + "\n"


def _held(rules: Rules, published_address: str) -> Iterator[str]:
    """Yield a match for each held entry. IPVS refuses new clients of a service that drains."""
    for key in rules.held:
        if isinstance(key, Vip):
            yield f"-d {key.address} -p tcp"
        elif isinstance(key, VirtualPort):
            yield f"-d {key.address} -p tcp --dport {key.listener.port}"
        elif not published_address:
            yield f"! -d 127.0.0.0/8 -m addrtype --dst-type LOCAL -p tcp --dport {key.port}"
        elif ":" not in published_address:
            yield f"-d {published_address} -p tcp --dport {key.port}"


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
