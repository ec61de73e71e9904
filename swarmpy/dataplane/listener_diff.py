"""Computes which listeners to open, update and close between two routing tables. Pure."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

from swarmpy.core.model.diff import changed_keys
from swarmpy.core.network.routing import Endpoint, Listener

type Ports = Mapping[Listener, tuple[Endpoint, ...]]


@dataclass(frozen=True, slots=True)
class ListenerDiff:
    """Listeners that are in neither field are unchanged."""

    updated: Ports
    """Listeners to open, or whose endpoints have changed."""
    closed: frozenset[Listener]


def diff_listeners(old: Ports, new: Ports) -> ListenerDiff:
    """Return the changes from `old` to `new`, ignoring the order of endpoints."""
    changed = changed_keys(old, new)
    updated = {
        listener: new[listener]
        for listener in changed
        if listener in new
        and (listener not in old or Counter(old[listener]) != Counter(new[listener]))
    }
    return ListenerDiff(updated, frozenset(listener for listener in changed if listener not in new))
