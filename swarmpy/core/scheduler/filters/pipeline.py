"""All filters, in the order in which people read of them."""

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
"""Whose answer goes back and forth while tasks are placed; leaf.py keeps to them by itself."""
FILTERS = NODE_FILTERS + USAGE_FILTERS + BALANCE_FILTERS


def asked(filters: Iterable[Filter], need: Need) -> tuple[Filter, ...]:
    """Return the filters that a task needs something of."""
    return tuple(one for one in filters if one.asked(need))


def pass_all(filters: Iterable[Filter], need: Need, on: NodeTally) -> bool:
    """Say whether a node passes every one of these filters."""
    for one in filters:  # noqa: SIM110  half as fast with all(): this is asked most of all
        if not one.passes(need, on):
            return False
    return True
