"""Formats individual nft commands. Pure."""

from collections.abc import Iterable, Iterator

from swarmpy.dataplane.nftables.skeleton import TABLE


def chain(name: str, rules: Iterable[str]) -> Iterator[str]:
    """Yield the commands that create a chain or replace its rules."""
    yield f"add chain {TABLE} {name}"
    yield f"flush chain {TABLE} {name}"
    yield from (f"add rule {TABLE} {name} {rule}" for rule in rules)


def elements(verb: str, name: str, items: Iterable[str]) -> Iterator[str]:
    listed = ", ".join(items)
    if listed:
        yield f"{verb} element {TABLE} {name} {{ {listed} }}"
