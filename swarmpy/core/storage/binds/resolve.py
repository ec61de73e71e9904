"""Decides which case applies to a bind source: it travels, is on a node, or does not exist.

The first rule that matches applies:

1. A path that the stack already mounts keeps its meaning.
2. Data that the same relative path named earlier, in any checkout, is used again, also after
   its service or stack was removed.
3. A project file that travels keeps travelling, until it is marked as `local`.
4. A path that an eligible node has keeps its meaning, unless that is only the project's own copy of
   a file which other nodes need.
5. A small project file or read-only directory travels. A small writable directory or `local`
   file seeds a new one in the stack's own directory. Other local data is refused.
6. An empty source is created, unless it has existed before. absent.py decides about an absent one.

Under a Pod Security Standard, a path of the project is always in the stack's own directory.
"""

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from swarmpy.core.findings.catalogue import binds
from swarmpy.core.model.binds import is_below
from swarmpy.core.model.pod import mount_path
from swarmpy.core.storage.binds.absent import needs_placeholder
from swarmpy.core.storage.binds.directories import recorded
from swarmpy.core.storage.binds.sources import Source
from swarmpy.core.storage.binds.state import BindState
from swarmpy.core.storage.binds.tree import is_directory
from swarmpy.errors import InvalidInput, WrongState
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.specs_pb2 import DATA_POLICY_LOCAL, ServiceSpec


@dataclass(frozen=True, slots=True)
class Travels:
    """It is stored as a secret, and mounted read-only."""


@dataclass(frozen=True, slots=True)
class OnNodes:
    """It is a path on the nodes."""

    path: str
    findings: Sequence[Finding] = ()


@dataclass(frozen=True, slots=True)
class Placeholder:
    """It does not exist, and the tasks start without it."""


def resolve(
    source: Source, workloads: Mapping[str, ServiceSpec], state: BindState
) -> Travels | OnNodes | Placeholder:
    """Return the case that applies to a source.

    Raises:
        InvalidInput: it has local data that cannot travel, or it has travelled and is now absent.
        WrongState: a node that may have it does not respond.
    """
    case = _locate(source, [workloads[name] for name in source.workloads], state)
    if isinstance(case, OnNodes) and needs_placeholder(source, case.path, workloads, state):
        return Placeholder()
    return case


def _locate(source: Source, users: Sequence[ServiceSpec], state: BindState) -> Travels | OnNodes:
    path, eligible = source.path, state.eligible_for(users)
    in_use = state.in_use.get(path, ())
    has_copy = source.can_travel and source.has_local_data
    is_input = has_copy and not source.is_writable
    # An older version stored the path of the deploying machine, which no node may ever have had.
    is_replaceable = is_input or (has_copy and not any(mount.node_ids for mount in in_use))
    # Pod security would refuse every later update of a service that mounts a node's checkout.
    is_forbidden = is_input and not state.allows_host_paths
    if in_use and not (is_forbidden or (is_replaceable and eligible <= state.lacking(path))):
        return OnNodes(path)
    # The stable path also exists if it only contains another source.
    known = (*state.in_use, *(one.path for one in recorded(state.nodes.values(), source.stack)))
    is_parent = source.has_local_data and any(is_below(one, source.stable_path) for one in known)
    has_travelled = source.secret_name in state.secret_names
    # The file at its stable path then belongs to the directory above it.
    is_in_directory = has_copy and any(is_below(source.stable_path, one) for one in known)
    if has_travelled and (is_in_directory or _is_unchanged_local_file(source, state)):
        return Travels()
    if not is_input and (earlier := _earlier_data(source, eligible, state, is_parent=is_parent)):
        return earlier
    if source.can_travel and (has_travelled or not state.allows_host_paths):
        return Travels()
    if holders := state.holders(path) & eligible:
        travels = _is_needed_elsewhere(source, users, holders, state)
        return Travels() if travels else OnNodes(path)
    if has_travelled and not source.is_local:
        raise InvalidInput(
            f"{source.name} travels with the stack, but this copy of the project does not have it",
            remedy="add it to the project, or remove the mount",
        )
    return _without_holder(source, eligible, state, is_parent=is_parent)


def _is_unchanged_local_file(source: Source, state: BindState) -> bool:
    """Return whether 0.5 has mounted a `local` file read-only, in tasks that would keep running."""
    if not source.can_seed or is_directory(source.project.content):
        return False
    if source.stable_path in state.in_use:
        return False
    if any(state.restarts_anyway(use.workload, use.container) for use in source.uses):
        return False
    for workload, container, mount in (*source.uses, *source.declared):
        old = state.deployed_container(workload, container.name)
        if old.data.get(mount_path(mount.target)) == DATA_POLICY_LOCAL:
            return True
    return False


def _earlier_data(
    source: Source, eligible: set[str], state: BindState, *, is_parent: bool
) -> OnNodes | None:
    """Return the path at which the source was before, unless a node has data at its own path."""
    stable = source.stable_path
    earlier = [
        mount.source
        for name in source.workloads
        for mount in state.mounts_in_use(name)
        if source.is_same_in_other_checkout(name, mount)
    ]
    if stable in state.in_use:
        earlier = [stable]
    elif state.with_data(source.path) & eligible:
        if unused := state.with_data(stable):
            risk = binds.EARLIER_DIRECTORY_UNUSED(
                source.name, previous=stable, nodes=state.names(unused), path=source.path
            )
            return OnNodes(source.path, [risk])
        return None
    elif not earlier and (left := _left_behind(source, eligible, state)):
        return left
    elif not earlier and state.holders(stable) and not is_parent:
        earlier = [stable]
    if not earlier:
        return None
    return OnNodes(earlier[0])


def _left_behind(source: Source, eligible: set[str], state: BindState) -> OnNodes | None:
    """Return the directory that a removed service or stack had for the source, if it has data."""
    directories = state.directories_of(source) if source.project.name else []
    require_response(source, eligible.intersection(one.node_id for one in directories), state)
    for node_id, path, _ in directories:
        is_in_use = path in state.in_use
        if is_in_use or node_id in state.with_data(path):
            findings = []
            if not is_in_use and path not in {source.path, source.stable_path}:
                findings.append(
                    binds.EARLIER_DIRECTORY_REUSED(
                        source.name, path=path, node=state.names([node_id])
                    )
                )
            return OnNodes(path, findings)
    return None


def _is_needed_elsewhere(
    source: Source, users: Sequence[ServiceSpec], holders: set[str], state: BindState
) -> bool:
    """Return whether only the project's own host has a file that tasks on other nodes need."""
    if not (source.can_travel and holders <= state.holders(source.project.compose_file)):
        return False
    for user in users:
        eligible = state.eligible(user)
        # Tasks may write to the host's copy, so they stay with it if they can.
        can_stay = source.is_writable and eligible & holders and not is_global(user)
        if eligible & state.lacking(source.path) and not can_stay:
            return not any(state.eligible(one) & state.unable(source.path) for one in users)
    return False


def _without_holder(
    source: Source, eligible: set[str], state: BindState, *, is_parent: bool
) -> Travels | OnNodes:
    stable, is_confined = source.stable_path, not state.allows_host_paths
    is_unknown = not is_confined and eligible & state.unable(source.path)
    if is_unknown or (is_confined and not stable):
        return OnNodes(source.path)
    if source.can_travel:
        return Travels()
    if not (source.has_local_data or is_confined):
        return OnNodes(source.path)
    if source.has_local_data and (not source.can_seed or state.holders(stable)):
        require_response(source, eligible, state)
        raise _cannot_travel(source, state, is_parent=is_parent)
    return OnNodes(stable)


def _cannot_travel(source: Source, state: BindState, *, is_parent: bool) -> InvalidInput:
    problem = source.project.error or "is writable, and a directory in it is on a node already"
    destination = source.path if is_parent else source.stable_path or source.path
    remedies = [] if source.project.error else ["if no task writes to it, mount it with :ro"]
    if state.allows_host_paths:
        remedies.append(f"copy it to {shlex.quote(destination)} on a node")
    remedies += ["add it to the image with build:"] if source.project.error else []
    remedies += [] if source.looks_like_file else [source.upload_remedy()]
    return InvalidInput(
        f"{source.name} of {', '.join(source.workloads)} is on no eligible node, and cannot travel "
        f"with the stack: it {problem}",
        remedy="; or ".join(remedies),
    )


def is_global(workload: ServiceSpec) -> bool:
    return workload.WhichOneof("mode") in {"global", "global_job"}


def require_response(source: Source, eligible: set[str], state: BindState) -> None:
    """Raise WrongState if a node that may have the source has not responded."""
    if silent := eligible & state.silent():
        raise WrongState(
            f"cannot tell whether {source.name} already has data on a node: no response from "
            f"{state.names(silent)}",
            remedy="start the node, or exclude it with a placement constraint; if it is "
            "permanently lost, follow the steps of: swarmpy node what-if NODE",
        )
