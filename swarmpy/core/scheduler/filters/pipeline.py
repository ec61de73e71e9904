"""The filter pipeline, in the order in which explanations list the filters."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.scheduler.filters.base import Filter, Need
from swarmpy.core.scheduler.filters.node import Constraints, Kept, Platforms, Plugins, Ready, Taints
from swarmpy.core.scheduler.filters.pod_security import PodSecurity
from swarmpy.core.scheduler.filters.resources import (
    DiskReservations,
    DiskRoom,
    GenericResources,
    HostPorts,
    MaxReplicas,
    Reservations,
)
from swarmpy.core.scheduler.filters.topology import Affinity, AntiAffinity, TopologySpread
from swarmpy.core.scheduler.node_info import NodeTally

NODE_FILTERS: tuple[Filter, ...] = (
    Ready(),
    Kept(),
    Constraints(),
    Taints(),
    Platforms(),
    Plugins(),
    PodSecurity(),
    DiskRoom(),
)
USAGE_FILTERS: tuple[Filter, ...] = (
    Reservations(),
    DiskReservations(),
    GenericResources(),
    MaxReplicas(),
    HostPorts(),
    Affinity(),
    AntiAffinity(),
)
BALANCE_FILTERS: tuple[Filter, ...] = (TopologySpread(),)
"""Filters whose result can change in both directions during placement. spread.py enforces them."""
FILTERS = NODE_FILTERS + USAGE_FILTERS + BALANCE_FILTERS


def asked(filters: Iterable[Filter], need: Need) -> tuple[Filter, ...]:
    """Return the filters that apply to a task."""
    return tuple(one for one in filters if one.asked(need))


def pass_all(filters: Iterable[Filter], need: Need, on: NodeTally) -> bool:
    """Return whether a node passes all these filters."""
    for one in filters:  # noqa: SIM110  hot path; all() is half as fast
        if not one.passes(need, on):
            return False
    return True
