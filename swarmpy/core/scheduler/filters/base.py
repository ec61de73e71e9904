"""A task's scheduling requirements, and the interface of the filters that check them.

A filter runs only if it applies to the task. `passes` is on the hot path and builds no strings.
`explain` builds the user-facing message, for passing and failing nodes alike.
"""

import re
from abc import ABC, abstractmethod
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import ClassVar

from swarmpy.core.cluster.capabilities import Capability, capabilities_for
from swarmpy.core.container.devices import plugins_of
from swarmpy.core.model.binds import BindLocation, bind_locations
from swarmpy.core.model.requests import reservations_of
from swarmpy.core.scheduler.affinity import AffinityTerm, SkewRule, affinity_terms, skew_rules
from swarmpy.core.scheduler.node_info import HostPort, NodeInfo, host_ports
from swarmpy.core.scheduler.taint import TolerationRule, toleration_rules
from swarmpy.core.scheduler.topology import GroupTopology, TopologyIndex
from swarmpy.core.storage.model import overlaps
from swarmpy.pb.objects_pb2 import Task

_ARCHITECTURE_ALIASES = {"x86_64": "amd64", "aarch64": "arm64"}
"""Architecture names that some engines report -> canonical names."""


@dataclass(frozen=True, slots=True)
class TaskRequirements:
    """What a task requires of a node. It is the same for all tasks of one service version."""

    service_id: str
    nano_cpus: int
    memory_bytes: int
    disk_bytes: int
    generic: tuple[tuple[str, int], ...]
    """Pairs of (resource kind, count)."""
    constraints: tuple[str, ...]
    platforms: frozenset[tuple[str, str]]
    max_replicas_per_node: int
    ports: frozenset[HostPort]
    tolerated: tuple[TolerationRule, ...]
    terms: tuple[AffinityTerm, ...]
    skews: tuple[SkewRule, ...]
    plugins: frozenset[str] = frozenset()
    """Engine plugins, such as "log/journald" or "volume/nfs"."""
    priority: int = 0
    pod_security: str = ""
    """The Pod Security Standard that the task was admitted under, if any."""
    capabilities: frozenset[Capability] = frozenset()
    binds: tuple[BindLocation, ...] = ()
    image_platforms: tuple[str, ...] = ()
    """The node platforms that can run the images, if their registries have reported any."""
    needs_snapshots: bool = False
    needs_policies: bool = False
    group_topology: GroupTopology | None = field(default=None, compare=False)

    @property
    def topology(self) -> GroupTopology:
        """The group's view of the topology. Only available after `with_topology`."""
        assert self.group_topology is not None, "the requirements have no topology yet"
        return self.group_topology

    def with_topology(
        self, domains: TopologyIndex, feasible: Iterable[NodeInfo]
    ) -> TaskRequirements:
        """Return a copy that is bound to the cluster's topology.

        The nodes are those that pass the node filters.
        """
        topology = GroupTopology(self.service_id, self.terms, self.skews, feasible, domains)
        return replace(self, group_topology=topology)

    @classmethod
    def of(cls, task: Task) -> TaskRequirements:
        placement = task.spec.placement
        reserved = reservations_of(task.spec)
        return cls(
            task.service_id,
            reserved.nano_cpus,
            reserved.memory_bytes,
            reserved.disk_bytes,
            tuple(sorted(reserved.generic.items())),
            (*placement.constraints[:], *task.volume_constraints[:]),
            frozenset(platform_key(p.os, p.architecture) for p in placement.platforms[:]),
            placement.max_replicas_per_node,
            host_ports(task.ports[:]),
            toleration_rules(placement),
            affinity_terms(placement),
            skew_rules(placement),
            plugins_of(task),
            task.spec.priority,
            task.pod_security,
            capabilities_for(task.spec),
            _unlocated(task),
            tuple(task.image_platforms[:]),
            task.needs_snapshots,
            task.needs_policies,
        )


class Filter(ABC):
    """One condition on a node."""

    name: ClassVar[str]

    @abstractmethod
    def applies(self, requirements: TaskRequirements) -> bool:
        """Return whether the filter applies to the task."""

    @abstractmethod
    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        """Return whether the node meets the requirement."""

    @abstractmethod
    def describe(self, requirements: TaskRequirements) -> str:
        """Describe the requirement, independent of any node: "2.0 cpus"."""

    @abstractmethod
    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        """Describe the requirement and what this node has, with numbers."""

    @abstractmethod
    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        """Suggest how to make a failing node pass."""


def _unlocated(task: Task) -> tuple[BindLocation, ...]:
    """Where a host path is recorded is newer than the nodes on which a deployment found it."""
    if not (locations := bind_locations(task.spec)):
        return ()
    paths = [re.sub(r"@\d+$", "", name) for name in task.bound_by.split(", ") if name[:1] == "/"]
    return tuple(one for one in locations if not any(overlaps(one.source, path) for path in paths))


def platform_key(system: str, architecture: str) -> tuple[str, str]:
    """Return a platform in canonical form, for comparison."""
    architecture = architecture.casefold()
    return system.casefold(), _ARCHITECTURE_ALIASES.get(architecture, architecture)
