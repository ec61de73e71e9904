"""Says why no node takes a task: what is missing on how many nodes, and the nearest miss.

The text is written down for each task that waits, so it says what is needed and leaves out what is
free: that changes with every task. `swarmpy why` has those numbers, for each node.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TypeAlias

from swarmpy.core.scheduler.filters.base import Filter, Need
from swarmpy.core.scheduler.filters.pipeline import FILTERS, asked
from swarmpy.core.scheduler.node_info import NodeTally

Miss: TypeAlias = tuple[NodeTally, Sequence[Filter]]
"""A node, and the filters that refuse it."""


def pending_reason(need: Need, nodes: Iterable[NodeTally]) -> str:
    """Return in one line what is missing on how many nodes, and what would help on the nearest."""
    misses = _misses(need, nodes)
    if not misses:
        return "the swarm has no nodes"
    missing = []
    for one in asked(FILTERS, need):
        count = sum(one in failed for _, failed in misses)
        if count:
            missing.append((-count, f"{one.wish(need)} (missing on {count} of {len(misses)})"))
    needs = ", ".join(text for _, text in sorted(missing))
    return f"no node takes it; needs {needs}; nearest is {_help(need, misses)}"


def nearest_miss(need: Need, nodes: Iterable[NodeTally]) -> str:
    """Return which node fails the fewest filters, and what would help; "" when one takes it."""
    misses = _misses(need, nodes)
    return _help(need, misses) if misses and all(failed for _, failed in misses) else ""


def _misses(need: Need, nodes: Iterable[NodeTally]) -> list[Miss]:
    filters = asked(FILTERS, need)
    return [(on, [one for one in filters if not one.passes(need, on)]) for on in nodes]


def _help(need: Need, misses: Iterable[Miss]) -> str:
    on, failed = min(misses, key=lambda miss: (len(miss[1]), miss[0].name, miss[0].id))
    return f"{on.name}: " + "; ".join(one.help(need, on) for one in failed)
