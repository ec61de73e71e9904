"""Single commands of nft's language. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from swarmpy.dataplane.nftables.skeleton import TABLE


def chain(name: str, rules: Iterable[str]) -> Iterator[str]:
    """Yield a chain, whether it is there already or not."""
    yield f"add chain {TABLE} {name}"
    yield f"flush chain {TABLE} {name}"
    yield from (f"add rule {TABLE} {name} {rule}" for rule in rules)


def elements(verb: str, name: str, each: Iterable[str]) -> Iterator[str]:
    listed = ", ".join(each)
    if listed:
        yield f"{verb} element {TABLE} {name} {{ {listed} }}"
