"""Generates the nft maps that load-balance VIPs, VIP ports and published ports. Pure.

Each of the three has a verdict map that selects how a slot is chosen, and maps from slots to
endpoints. Adding a verdict makes the kernel revalidate all others, so one verdict serves a range of
endpoint counts:

    one of 16 slots ─ empty? ─▶ one of 15 ─ empty? ─▶ ... ─▶ one of 1

This is rejection sampling: a rule whose lookup misses is skipped. Each draw is uniform over the
filled slots, and with n endpoints the draw among n always hits.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Sized
from dataclasses import dataclass
from itertools import product
from math import ceil
from typing import Final, Generic, TypeVar

from swarmpy.core.model.protocol import PROTOCOLS
from swarmpy.core.network.routing import Listener, Virtual, VirtualPort
from swarmpy.core.network.session_affinity import SLOTS, ByClient
from swarmpy.dataplane.nftables.commands import chain, elements
from swarmpy.dataplane.nftables.skeleton import FLOW_MARK, FLOWS, PUBLISHED_MARK
from swarmpy.dataplane.nftables.wanted import Hop

DRAWS: Final = 16
"""Draws per chain. More make verdicts change less often, but add lookups for first packets."""

K = TypeVar("K")
V = TypeVar("V")


@dataclass(frozen=True)
class Spread(Generic[K, V]):
    """One of the three load-balancing maps, from a key K to its endpoints V."""

    name: str
    """The name of its verdict map, and the prefix of its chain names."""
    key: Callable[[K], str]
    """Formats a key of the verdict map."""
    slots: Callable[[K], tuple[str, str]]
    """Returns the name of the slot map and the prefix of its keys."""
    value: Callable[[V], str]
    rules: Callable[[Sequence[str]], Iterable[str]]
    """Builds a chain's rules from the expressions that each draw a slot."""

    def steps(
        self, old: Mapping[K, Sequence[V]], new: Mapping[K, Sequence[V]], moved: Iterable[K]
    ) -> Iterator[str]:
        """Yield the commands that turn `old` into `new`, which differ in the `changed` keys."""
        gone, added = defaultdict[str, list[str]](list), defaultdict[str, list[str]](list)
        ways: set[str] = set()
        for key in moved:
            had, has = old.get(key, ()), new.get(key, ())
            name, head = self.slots(key)
            gone[name] += [f"{head} . {slot}" for slot in _unlike(had, has)]
            added[name] += [f"{head} . {n} : {self.value(has[n])}" for n in _unlike(has, had)]
            was, way = _way(had), _way(has)
            if had and was != way:
                gone[self.name].append(self.key(key))
            if has and was != way:
                added[self.name].append(f"{self.key(key)} : goto {self.name}/{way}")
                ways.add(way)
        for way in sorted(ways and ways - _some_ways(old)):
            yield from chain(f"{self.name}/{way}", self.rules(_draws(way)))
        for verb, maps in (("delete", gone), ("add", added)):
            for name, each in maps.items():
                yield from elements(verb, name, each)


def _unlike(ours: Sequence[V], theirs: Sequence[V]) -> list[int]:
    """Return the slots of `these` in which `others` differs or has no entry."""
    both = enumerate(zip(ours, theirs, strict=False))
    return [*(slot for slot, (a, b) in both if a != b), *range(len(theirs), len(ours))]


def _way(slots: Sized) -> str:
    """Return the name of the chain that picks among these slots, such as "16" or "client"."""
    if slots and isinstance(slots, ByClient):
        return "client"
    return str(ceil(len(slots) / DRAWS) * DRAWS)


def _some_ways(written: Mapping[K, Sized]) -> set[str]:
    """Return pickers whose chain is known to exist, checking one entry per slot count."""
    unlike = dict(zip(map(len, written.values()), written.values(), strict=True))
    return set(map(_way, unlike.values()))


def _draws(way: str) -> list[str]:
    if way == "client":
        return [f"jhash ip saddr mod {SLOTS} seed 0x5350"]  # the same on every node
    return [f"numgen random mod {int(way) - missed}" for missed in range(DRAWS)]


def _to_hops(draws: Sequence[str]) -> Iterator[str]:
    yield f"ct mark set ct mark | {PUBLISHED_MARK}"
    yield f"{FLOWS} ct mark set ct mark | {FLOW_MARK}"
    for protocol, slot in product(PROTOCOLS, draws):
        yield f"dnat ip to {protocol} dport . {slot} map @{protocol}_hops"


def _to_targets(draws: Sequence[str]) -> Iterator[str]:
    yield f"ip daddr @external ct mark set ct mark | {PUBLISHED_MARK}"
    yield f"ip daddr @external {FLOWS} ct mark set ct mark | {FLOW_MARK}"
    for protocol, slot in product(PROTOCOLS, draws):
        yield f"dnat ip to ip daddr . {protocol} dport . {slot} map @{protocol}_targets"


VIRTUAL: Final = Spread[Virtual, str](
    "virtual",
    key=lambda vip: vip.address,
    slots=lambda vip: ("tasks", vip.address),
    value=str,
    rules=lambda draws: (f"dnat to ip daddr . {slot} map @tasks" for slot in draws),
)
PUBLISHED: Final = Spread[Listener, Hop](
    "published",
    key=lambda listener: f"{listener.protocol} . {listener.port}",
    slots=lambda listener: (f"{listener.protocol}_hops", str(listener.port)),
    value=lambda hop: f"{hop.address} . {hop.port}",
    rules=_to_hops,
)
VIRTUAL_PORTS: Final = Spread[VirtualPort, tuple[str, int]](
    "virtual_ports",
    key=lambda port: f"{port.address} . {PUBLISHED.key(port.listener)}",
    slots=lambda port: (
        f"{port.listener.protocol}_targets",
        f"{port.address} . {port.listener.port}",
    ),
    value=lambda lead: f"{lead[0]} . {lead[1]}",
    rules=_to_targets,
)
