"""What to open, change and close to get from one routing table to another. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TypeAlias

from swarmpy.core.model.diff import changed_keys
from swarmpy.core.network.routing import Endpoint, Listener

Ports: TypeAlias = Mapping[Listener, tuple[Endpoint, ...]]


@dataclass(frozen=True, slots=True)
class Difference:
    """What is in neither stays as it is."""

    due: Ports
    """To be opened, or to lead to others."""
    closed: frozenset[Listener]


def difference(old: Ports, new: Ports) -> Difference:
    """Return the steps from `old` to `new`; the order of endpoints means nothing."""
    changed = changed_keys(old, new)
    due = {
        one: new[one]
        for one in changed
        if one in new and (one not in old or Counter(old[one]) != Counter(new[one]))
    }
    return Difference(due, frozenset(one for one in changed if one not in new))
