"""What is known about a stack's bind sources before a deployment."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from swarmpy.core.model.binds import TIMEZONE_PATH, bind_mounts
from swarmpy.core.model.events import node_name
from swarmpy.core.model.file_versions import secret_references
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.volumes import workloads_using
from swarmpy.core.scheduler.constraint import matches
from swarmpy.core.storage.anonymous import path_of
from swarmpy.core.storage.binds.directories import Directory, recorded
from swarmpy.core.storage.binds.sources import Source
from swarmpy.pb.binds_pb2 import (
    PATH_STATE_EMPTY,
    PATH_STATE_MISSING,
    PATH_STATE_PRESENT,
    PATH_STATE_UNKNOWN,
    PathState,
)
from swarmpy.pb.objects_pb2 import Node, Secret, Volume
from swarmpy.pb.specs_pb2 import ContainerSpec, ServiceSpec, StackSpec, TaskSpec
from swarmpy.pb.types_pb2 import FileReference, Mount

NAMES_MAX = 5
_STORED_AS_WRITTEN = (
    *("image", "command", "args", "environment", "devices"),
    *("user", "working_dir", "labels", "cap_add", "cap_drop"),
)


@dataclass(frozen=True)
class BindState:
    nodes: Mapping[str, Node]
    """The nodes that run containers, by id."""
    paths: Mapping[str, Mapping[str, PathState.ValueType]]
    """Node id -> the state of each path. A node that did not respond is absent."""
    deployed: Mapping[str, TaskSpec]
    """The stack's current services and cron jobs, by name."""
    started: Collection[str]
    """The sources that a task of the stack has started with."""
    root: str
    """The stack's own directory."""
    allows_host_paths: bool = True
    """False under a Pod Security Standard. Paths that the stack may not mount are unknown then."""
    host_paths: Sequence[Volume] = ()
    """The rows that record where the data at host paths is."""
    file: StackSpec | None = None
    """The whole file, if only some of its services are deployed."""
    anonymous_volumes: Sequence[Volume] = ()
    """The rows of the anonymous volumes, which include those that an image declares."""
    find_secret: Callable[[str], Secret | None] = lambda _id: None
    _eligible: dict[tuple[str, ...], set[str]] = field(default_factory=dict, init=False)

    def eligible(self, workload: ServiceSpec) -> set[str]:
        """Return the nodes that match the constraints. A drained or down node may have data."""
        constraints = tuple(workload.task.placement.constraints[:])
        if constraints not in self._eligible:
            nodes = self.nodes.values()
            self._eligible[constraints] = {node.id for node in nodes if matches(constraints, node)}
        return set(self._eligible[constraints])

    def eligible_for(self, workloads: Iterable[ServiceSpec]) -> set[str]:
        """Return the nodes that are eligible for any of the workloads."""
        return set[str]().union(*map(self.eligible, workloads))

    def holders(self, path: str) -> set[str]:
        """Return the nodes that have a path, or do not need it."""
        return self._with(path, PATH_STATE_EMPTY, PATH_STATE_PRESENT) | self.omitting(path)

    def with_data(self, path: str) -> set[str]:
        return self._with(path, PATH_STATE_PRESENT)

    def lacking(self, path: str) -> set[str]:
        return self._with(path, PATH_STATE_MISSING) - self.omitting(path)

    def omitting(self, path: str) -> set[str]:
        """Return the nodes that do not have a path, and start tasks without its mount."""
        return self._with(path, PATH_STATE_MISSING) if path == TIMEZONE_PATH else set()

    def unable(self, path: str) -> set[str]:
        """Return the nodes that cannot tell, or that were not asked."""
        return self._with(path, PATH_STATE_UNKNOWN)

    def silent(self) -> set[str]:
        return self.nodes.keys() - self.paths.keys()

    def deployed_container(self, workload: str, name: str) -> ContainerSpec:
        """Return an empty spec for a new container."""
        deployed = all_containers(self.deployed.get(workload, TaskSpec()))
        return next((one for one in deployed if one.name == name), ContainerSpec())

    def anonymous_targets(self, workload: str) -> set[str]:
        rows = (row.anonymous for row in self.anonymous_volumes)
        return {path_of(one.target) for one in rows if one.workload == workload}

    def restarts_anyway(self, workload: str, new: ContainerSpec) -> bool:
        """Compare only fields that are stored as written, so that True is certain."""
        old = self.deployed_container(workload, new.name)
        return any(getattr(old, key) != getattr(new, key) for key in _STORED_AS_WRITTEN)

    def task_restarts_anyway(self, workload: str, new: TaskSpec) -> bool:
        """Like `restarts_anyway`, for all containers and the resources of a task."""
        old = self.deployed.get(workload, TaskSpec())
        if (old.limits, old.reservations) != (new.limits, new.reservations):
            return True
        return any(self.restarts_anyway(workload, one) for one in all_containers(new))

    def references_to(self, secret_name: str) -> dict[str, FileReference]:
        """Return a reference of each deployed workload that mounts a secret."""
        return {
            workload: reference
            for workload, spec in sorted(self.deployed.items())
            for reference in secret_references(spec)
            if reference.target and reference.name == secret_name
        }

    def mounts_in_use(self, workload: str) -> list[Mount]:
        """Return the deployed bind mounts of a workload whose source has existed."""
        mounts = bind_mounts(self.deployed.get(workload, TaskSpec()))
        return [mount for mount in mounts if mount.node_ids or mount.source in self.started]

    @cached_property
    def in_use(self) -> Mapping[str, Sequence[Mount]]:
        """The `mounts_in_use` of all workloads, by source."""
        found: dict[str, list[Mount]] = {}
        for workload in self.deployed:
            for mount in self.mounts_in_use(workload):
                found.setdefault(mount.source, []).append(mount)
        return found

    @cached_property
    def secret_names(self) -> Collection[str]:
        """The secrets that the deployed workloads mount."""
        found = (one for spec in self.deployed.values() for one in secret_references(spec))
        return {one.name for one in found if one.target}

    def recorded_node(self, workload: str, path: str) -> str:
        """Return the node of the copy that a workload uses, or of the only recorded one, or ""."""
        rows = [row for row in self.host_paths if row.host_path.path == path and row.node_ids]
        rows = [row for row in rows if workload in workloads_using(row)] or rows
        return rows[0].node_ids[0] if len(rows) == 1 else ""

    def directories_of(self, source: Source) -> list[Directory]:
        """Return where the latest deployment that had this source kept its data."""
        found = recorded(self.nodes.values(), source.stack)
        return sorted(one for one in found if one.name == source.name)

    def has_new_files(self, source: Source) -> bool:
        """Return whether a source has local files that the last deployment may not have had."""
        is_known = source.can_seed and source.digest in self.digests_of(source)
        return source.has_local_data and not is_known

    def digests_of(self, source: Source) -> set[str]:
        records = (one for node in self.nodes.values() for one in node.bind_directories)
        return {
            one.local_digest
            for one in records
            if (one.stack, one.name) == (source.stack, source.name)
        } - {""}

    def has_existed(self, path: str) -> bool:
        return path in self.started or path in self.in_use

    def names(self, node_ids: Iterable[str]) -> str:
        names = sorted(node_name(self.nodes.get(key), key) for key in node_ids)
        more = f" and {len(names) - NAMES_MAX} more" if len(names) > NAMES_MAX else ""
        return ", ".join(names[:NAMES_MAX]) + more

    def _with(self, path: str, *states: PathState.ValueType) -> set[str]:
        return {
            key
            for key, paths in self.paths.items()
            if key in self.nodes and paths.get(path, PATH_STATE_UNKNOWN) in states
        }
