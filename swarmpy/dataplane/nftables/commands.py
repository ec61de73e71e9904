"""Single commands of nft's language, and what of two mappings they have to be about. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sized
from typing import TypeVar

from swarmpy.core.affinity import SLOTS, ByClient
from swarmpy.core.routing import Listener, Virtual, VirtualPort
from swarmpy.dataplane.nftables.skeleton import TABLE

K = TypeVar("K", Listener, Virtual, VirtualPort)


def way(slots: Sized) -> str:
    """Return how one of these is chosen, as the name of the chain that does it: "3", "client"."""
    return "client" if isinstance(slots, ByClient) else str(len(slots))


def chosen(by: str) -> str:
    """Return the number of a slot, chosen in a way."""
    if by == "client":
        return f"jhash ip saddr mod {SLOTS} seed 0x5350"  # the same on every node
    return f"numgen random mod {by}"


def new_ways(
    changed: Iterable[K], old: Mapping[K, Sized], new: Mapping[K, Sized]
) -> Collection[str]:
    """Return the ways for which there may be no chain yet."""
    wanted = {way(new[one]) for one in changed if new.get(one)}
    unlike = dict(zip(map(len, old.values()), old.values(), strict=True)) if wanted else {}
    return sorted(wanted - set(map(way, unlike.values())))


def chain(name: str, rules: Iterable[str]) -> Iterator[str]:
    """Yield a chain, whether it is there already or not."""
    yield f"add chain {TABLE} {name}"
    yield f"flush chain {TABLE} {name}"
    yield from (f"add rule {TABLE} {name} {rule}" for rule in rules)


def elements(verb: str, name: str, each: Iterable[str]) -> Iterator[str]:
    listed = ", ".join(each)
    if listed:
        yield f"{verb} element {TABLE} {name} {{ {listed} }}"
