"""The filter pipeline, in the order in which explanations list the filters."""

from collections.abc import Iterable

from swarmpy.core.scheduler.filters.base import Filter, TaskRequirements
from swarmpy.core.scheduler.filters.binds import BindSources
from swarmpy.core.scheduler.filters.node import (
    Capabilities,
    Constraints,
    ImagePlatforms,
    Nominations,
    Platforms,
    Plugins,
    Ready,
    Snapshots,
    Taints,
    UmaskEngine,
)
from swarmpy.core.scheduler.filters.pod_security import PodSecurity
from swarmpy.core.scheduler.filters.policies import NetworkPolicies
from swarmpy.core.scheduler.filters.resources import (
    DiskPressure,
    DiskReservations,
    GenericResources,
    HostPorts,
    MaxReplicas,
    Reservations,
)
from swarmpy.core.scheduler.filters.topology import Affinity, AntiAffinity, TopologySpread
from swarmpy.core.scheduler.node_info import NodeInfo

NODE_FILTERS: tuple[Filter, ...] = (
    Ready(),
    Nominations(),
    Constraints(),
    BindSources(),
    Taints(),
    Platforms(),
    ImagePlatforms(),
    Plugins(),
    Capabilities(),
    UmaskEngine(),
    Snapshots(),
    PodSecurity(),
    NetworkPolicies(),
    DiskPressure(),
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
RESTART_FILTERS = tuple(
    check for check in NODE_FILTERS + USAGE_FILTERS if not isinstance(check, Ready | DiskPressure)
)
"""What an operator has set, or protects data or access. It also applies on a task's last node."""


def applicable_filters(
    filters: Iterable[Filter], requirements: TaskRequirements
) -> tuple[Filter, ...]:
    """Return the filters that apply to a task."""
    return tuple(check for check in filters if check.applies(requirements))


def pass_all(filters: Iterable[Filter], requirements: TaskRequirements, info: NodeInfo) -> bool:
    """Return whether a node passes all these filters."""
    for check in filters:  # noqa: SIM110  hot path; all() is half as fast
        if not check.passes(requirements, info):
            return False
    return True
