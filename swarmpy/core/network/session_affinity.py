"""Lets a client's address decide which task it meets, the same on every node.

Each slot of a table goes to the task that wins it in a draw of its own. So when a task leaves, only
its clients move, and when one comes, only as many as it gets.
Source: Thaler, Ravishankar, "A Name-Based Mapping Scheme for Rendezvous", 1996.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from hashlib import blake2b
from typing import Final, TypeVar

T = TypeVar("T")

SLOTS: Final = 251
"""More share clients more evenly, and cost the kernel memory: among ten tasks, within a fifth."""


class ByClient(tuple[T, ...]):
    """A slot for each group of clients, and what these meet."""

    __slots__ = ()


def by_client(targets: Collection[T], name: Callable[[T], object] = str) -> ByClient[T]:
    """Return the table for these, whatever their order; empty for none. `name` tells them apart."""
    if not targets:
        return ByClient()
    return ByClient(drawn(str(slot), targets, name) for slot in range(SLOTS))


def drawn(client: str, targets: Collection[T], name: Callable[[T], object] = str) -> T:
    """Return the one of `targets` that is for a client."""
    return max(
        targets,
        key=lambda target: blake2b(f"{client} {name(target)}".encode(), digest_size=8).digest(),
    )
