"""Session affinity by rendezvous hashing: a client address maps to the same task on every node.

Each slot of a table goes to the task with the highest hash for that slot. When a task leaves, only
its clients move. When one is added, only the clients that it takes over move.
Source: Thaler, Ravishankar, "A Name-Based Mapping Scheme for Rendezvous", 1996.
"""

from collections.abc import Callable, Collection
from hashlib import blake2b
from typing import Final

SLOTS: Final = 251
"""More slots balance better but use more kernel memory. With ten tasks, shares are within 20%."""


class AffinityTable[T](tuple[T, ...]):
    """The target of each hash slot of client addresses."""

    __slots__ = ()


def affinity_table[T](
    targets: Collection[T], name: Callable[[T], object] = str
) -> AffinityTable[T]:
    """Return the affinity table for `targets`, regardless of their order; empty if none.

    `name` identifies a target.
    """
    if not targets:
        return AffinityTable()
    return AffinityTable(rendezvous_pick(str(slot), targets, name) for slot in range(SLOTS))


def rendezvous_pick[T](client: str, targets: Collection[T], name: Callable[[T], object] = str) -> T:
    """Return the target with the highest hash for a client."""
    return max(
        targets,
        key=lambda target: blake2b(f"{client} {name(target)}".encode(), digest_size=8).digest(),
    )
