"""Generates the nft maps that load-balance VIPs, VIP ports and published ports. Pure.

Each of the three has a verdict map that selects how a slot is chosen, and maps from slots to
endpoints. Adding a verdict makes the kernel revalidate all others, so one verdict serves a range of
endpoint counts:

    one of 16 slots ─ empty? ─▶ one of 15 ─ empty? ─▶ ... ─▶ one of 1

This is rejection sampling: a rule whose lookup misses is skipped. Each draw is uniform over the
filled slots, and with n endpoints the draw among n always hits.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Sized
from dataclasses import dataclass
from itertools import product
from math import ceil
from typing import Final

from swarmpy.core.model.protocol import PROTOCOLS
from swarmpy.core.network.routing import Listener, Vip, VirtualPort
from swarmpy.core.network.session_affinity import SLOTS, AffinityTable
from swarmpy.dataplane.nftables.commands import chain, elements
from swarmpy.dataplane.nftables.desired import Hop
from swarmpy.dataplane.nftables.skeleton import FLOW_MARK, FLOWS, PUBLISHED_MARK

DRAWS: Final = 16
"""Draws per chain. More make verdicts change less often, but add lookups for first packets."""


@dataclass(frozen=True)
class BalancingMap[K, V]:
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
        self, old: Mapping[K, Sequence[V]], new: Mapping[K, Sequence[V]], changed: Iterable[K]
    ) -> Iterator[str]:
        """Yield the commands that turn `old` into `new`, which differ in the `changed` keys."""
        removed, added = defaultdict[str, list[str]](list), defaultdict[str, list[str]](list)
        pickers: set[str] = set()
        for key in changed:
            before, after = old.get(key, ()), new.get(key, ())
            name, head = self.slots(key)
            removed[name] += [f"{head} . {slot}" for slot in _differing_slots(before, after)]
            added[name] += [
                f"{head} . {n} : {self.value(after[n])}" for n in _differing_slots(after, before)
            ]
            old_picker, picker = _picker(before), _picker(after)
            if before and old_picker != picker:
                removed[self.name].append(self.key(key))
            if after and old_picker != picker:
                added[self.name].append(f"{self.key(key)} : goto {self.name}/{picker}")
                pickers.add(picker)
        for picker in sorted(pickers and pickers - _existing_pickers(old)):
            yield from chain(f"{self.name}/{picker}", self.rules(_draws(picker)))
        for verb, maps in (("delete", removed), ("add", added)):
            for name, items in maps.items():
                yield from elements(verb, name, items)


def _differing_slots[V](these: Sequence[V], others: Sequence[V]) -> list[int]:
    """Return the slots of `these` in which `others` differs or has no entry."""
    both = enumerate(zip(these, others, strict=False))
    return [*(slot for slot, (a, b) in both if a != b), *range(len(others), len(these))]


def _picker(slots: Sized) -> str:
    """Return the name of the chain that picks among these slots, such as "16" or "client"."""
    if slots and isinstance(slots, AffinityTable):
        return "client"
    return str(ceil(len(slots) / DRAWS) * DRAWS)


def _existing_pickers[K](written: Mapping[K, Sized]) -> set[str]:
    """Return pickers whose chain is known to exist, checking one entry per slot count."""
    by_size = dict(zip(map(len, written.values()), written.values(), strict=True))
    return set(map(_picker, by_size.values()))


def _draws(picker: str) -> list[str]:
    if picker == "client":
        return [f"jhash ip saddr mod {SLOTS} seed 0x5350"]  # the same on every node
    return [f"numgen random mod {int(picker) - missed}" for missed in range(DRAWS)]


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


VIRTUAL: Final = BalancingMap[Vip, str](
    "virtual",
    key=lambda vip: vip.address,
    slots=lambda vip: ("tasks", vip.address),
    value=str,
    rules=lambda draws: (f"dnat to ip daddr . {slot} map @tasks" for slot in draws),
)
PUBLISHED: Final = BalancingMap[Listener, Hop](
    "published",
    key=lambda listener: f"{listener.protocol} . {listener.port}",
    slots=lambda listener: (f"{listener.protocol}_hops", str(listener.port)),
    value=lambda hop: f"{hop.address} . {hop.port}",
    rules=_to_hops,
)
VIRTUAL_PORTS: Final = BalancingMap[VirtualPort, tuple[str, int]](
    "virtual_ports",
    key=lambda port: f"{port.address} . {PUBLISHED.key(port.listener)}",
    slots=lambda port: (
        f"{port.listener.protocol}_targets",
        f"{port.address} . {port.listener.port}",
    ),
    value=lambda target: f"{target[0]} . {target[1]}",
    rules=_to_targets,
)
