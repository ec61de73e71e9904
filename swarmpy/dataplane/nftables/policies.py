"""Generates the nftables rules that enforce network policies. Pure.

```
first forwarded packet ─▶ leaving: does a policy select the source? ─▶ allow rules, else drop
                       ─▶ arriving: does one select the destination? ─▶ allow rules, else drop
```

The rules have their own table, which is replaced atomically, so enforcement has no gaps. Frames
within a bridge also pass through it (`br_netfilter`). Traffic from the host itself is allowed.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from swarmpy.core.model.protocol import PROTOCOLS
from swarmpy.pb.dispatcher_pb2 import Guard, Opening

TABLE: Final = "inet swarmpy-policies"
REMOVAL: Final = f"add table {TABLE}\ndelete table {TABLE}\n"
FAMILIES: Final = ("ip", "ip6")
ALLOW_NEIGHBOUR_DISCOVERY: Final = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept"
"""Neighbour discovery, IPv6's equivalent of ARP. Allowed traffic depends on it."""


def policy_commands(guards: Sequence[Guard]) -> str:
    """Return the commands that replace the table, or delete it if there are no policies."""
    lines = list(_table(guards)) if guards else []
    return REMOVAL + "".join(f"{line}\n" for line in lines)


def _table(guards: Sequence[Guard]) -> Iterator[str]:
    yield f"add table {TABLE}"
    incoming = [(guard.addresses, guard.ingress) for guard in guards if guard.limits_ingress]
    outgoing = [(guard.addresses, guard.egress) for guard in guards if guard.limits_egress]
    yield from _direction("leaving", "saddr", "daddr", outgoing, priority=-2)
    yield from _direction("arriving", "daddr", "saddr", incoming, priority=-1)


def _direction(
    name: str,
    subject_field: str,
    peer_field: str,
    limits: Sequence[tuple[Sequence[str], Sequence[Opening]]],
    *,
    priority: int,
) -> Iterator[str]:
    """Yield the chains for one direction. Addresses with the same policies share a chain."""
    policies_by_address: dict[str, list[int]] = defaultdict(list)
    for number, (addresses, _) in enumerate(limits):
        for address in addresses:
            policies_by_address[address].append(number)
    if not policies_by_address:
        return
    chains: dict[tuple[int, ...], int] = {}
    verdicts: dict[str, list[str]] = {family: [] for family in FAMILIES}
    for address, policies in sorted(policies_by_address.items()):
        key = tuple(policies)
        if key not in chains:
            chains[key] = len(chains)
            chain = f"{name}/{chains[key]}"
            yield f"add chain {TABLE} {chain}"
            for opening in (opening for number in policies for opening in limits[number][1]):
                yield from (
                    f"add rule {TABLE} {chain} {rule}" for rule in _rules(opening, peer_field)
                )
            yield f"add rule {TABLE} {chain} drop"
        verdicts[_family(address)].append(f"{address} : goto {name}/{chains[key]}")
    yield f"add chain {TABLE} {name} {{ type filter hook forward priority {priority}; }}"
    yield f"add rule {TABLE} {name} ct state established,related accept"
    yield f"add rule {TABLE} {name} {ALLOW_NEIGHBOUR_DISCOVERY}"
    for family, to_chains in verdicts.items():
        if to_chains:
            members = (
                address for address in sorted(policies_by_address) if _family(address) == family
            )
            self_pairs = ", ".join(f"{address} . {address}" for address in members)
            yield (
                f"add rule {TABLE} {name} {family} saddr . {family} daddr {{ {self_pairs} }} accept"
            )
            yield (
                f"add rule {TABLE} {name} {family} {subject_field} "
                f"vmap {{ {', '.join(to_chains)} }}"
            )


def _rules(opening: Opening, peer_field: str) -> Iterator[str]:
    for family in FAMILIES:
        if subnets := [subnet for subnet in opening.subnets if _family(subnet) == family]:
            yield from _to_ports(opening, f"{family} {peer_field} {{ {', '.join(subnets)} }}")


def _family(address: str) -> str:
    return FAMILIES[":" in address]


def _to_ports(opening: Opening, match: str) -> Iterator[str]:
    """Yield one rule for each protocol."""
    if not opening.ports:
        yield f"{match} accept"
    for protocol, number in PROTOCOLS.items():
        ranges = sorted((p.first, p.last) for p in opening.ports if p.protocol == number)
        if ranges:
            spans = ", ".join(f"{first}-{last}" for first, last in _merged(ranges))
            yield f"{match} {protocol} dport {{ {spans} }} accept"


def _merged(ranges: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    """Merge sorted port ranges, because the kernel rejects overlapping ones."""
    merged: list[tuple[int, int]] = []
    for first, last in ranges:
        if merged and first <= merged[-1][1] + 1:
            merged[-1] = (merged[-1][0], max(last, merged[-1][1]))
        else:
            merged.append((first, last))
    return merged
