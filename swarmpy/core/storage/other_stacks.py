"""Finds the host paths, volumes and exports that a deployment would share with another stack."""

import posixpath
from collections.abc import Collection, Iterable, Iterator
from itertools import product

from swarmpy.core.container.images import repository_of
from swarmpy.core.findings.catalogue.storage import PATH_OF_OTHER_STACK
from swarmpy.core.findings.finding import demoted
from swarmpy.core.model.pod import all_containers, mount_path
from swarmpy.core.model.volumes import export_of, is_per_node, is_single
from swarmpy.core.scheduler.constraint import matches
from swarmpy.core.storage.host_paths import PathState, PathUse, Workload, path_uses
from swarmpy.core.storage.model import Location, data_of, overlaps
from swarmpy.errors import WrongState
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_DISPOSABLE, VOLUME_BINDING_SHARED, Node, Volume
from swarmpy.pb.specs_pb2 import StackSpec


def shared_paths(
    spec: StackSpec, state: PathState, rows: Iterable[Volume], written: Collection[str]
) -> Iterator[WrongState | Finding]:
    """Yield an error for a second copy of a writer, and a note for any other sharing.

    `state` and `rows` are as planned. `written` has the paths that the stack already writes to.
    """
    kept = (row for row in rows if row.binding != VOLUME_BINDING_DISPOSABLE)
    row_of = {(one.workload, one.source): row for row in kept for one in row.host_path.users}
    stored = {(one.workload, one.source) for row in state.rows for one in row.host_path.users}
    uses = [use for key, use in path_uses(state).items() if key in row_of]
    own = [use for use in uses if use.workload.stack == spec.name]
    exempt = {"", spec.name, *spec.share_paths_with}

    def nodes(use: PathUse) -> set[str]:
        row = row_of[use.key]
        rules = () if row.binding == VOLUME_BINDING_SHARED else use.entry.constraints
        return set(row.node_ids or (x.id for x in state.nodes.values() if matches(rules, x)))

    for use, other in product(own, (one for one in uses if one.workload.stack not in exempt)):
        name, path, stack = use.key[0], use.data.path, other.workload.stack
        if not (overlaps(path, other.data.path) and nodes(use) & nodes(other)):
            continue
        if path == other.data.path and path not in written and _writers(use) & _writers(other):
            yield _second_writer(use, other, "use another path or a named volume")
        elif use.data.is_written or other.data.is_written:
            found = PATH_OF_OTHER_STACK(name, path=path, stack=stack)
            yield demoted(found, unless=use.key not in stored)


def shared_volume_errors(
    spec: StackSpec, row: Volume, users: Iterable[Workload], nodes: Iterable[Node]
) -> Iterator[WrongState]:
    """Yield an error for a second copy of a writer, given a volume that is new to the stack."""
    name, exempt = row.spec.name, {"", spec.name, *spec.share_paths_with}
    uses = _written_uses(row, users)
    own = (use for use in uses if use.workload.stack == spec.name)
    for use, other in product(own, (one for one in uses if one.workload.stack not in exempt)):
        stacks = (x for x in (spec.name, other.workload.stack) if name.startswith(f"{x}_"))
        if max(stacks, key=len, default="") == spec.name:
            continue  # its own volume, which the other stack has chosen to share
        rules = (*use.entry.constraints, *other.entry.constraints)
        is_shared = use.data.location is Location.SHARED or row.binding == VOLUME_BINDING_SHARED
        may_meet = is_per_node(row) and any(matches(rules, node) for node in nodes)
        is_same = use.data.mount.sub_path == other.data.mount.sub_path
        if (
            (is_single(row) or is_shared or may_meet)
            and is_same
            and _writers(use) & _writers(other)
        ):
            yield _second_writer(use, other, "declare the volume without name and external")


def shared_export_errors(
    spec: StackSpec, volumes: Iterable[tuple[Volume, Iterable[Workload]]], new: Collection[str]
) -> Iterator[WrongState]:
    """Yield an error for a second copy of a writer on an NFS or CIFS export.

    `volumes` are those on such servers, with their users. `new` names those new to the stack.
    """
    exempt = {"", spec.name, *spec.share_paths_with}
    own, others = [], []
    for row, users in volumes:
        for use in _written_uses(row, users):
            place = posixpath.join(export_of(row.spec), use.data.mount.sub_path).rstrip("/")
            if use.workload.stack not in exempt:
                others.append((place, use))
            elif use.workload.stack == spec.name and row.spec.name in new:
                own.append((place, use))
    for (place, use), (other_place, other) in product(own, others):
        is_one_volume = use.data.key == other.data.key  # see `shared_volume_errors`
        if place == other_place and not is_one_volume and _writers(use) & _writers(other):
            yield _second_writer(use, other, "give its volume another device", place)


def _written_uses(row: Volume, users: Iterable[Workload]) -> list[PathUse]:
    name = row.spec.name
    uses = (
        PathUse(one, x) for one in users for x in data_of(one.service.spec.task, {name: row}.get)
    )
    return [use for use in uses if use.data.key == name and use.data.is_written]


def _second_writer(use: PathUse, other: PathUse, remedy: str, place: str = "") -> WrongState:
    stack = other.workload.stack
    return WrongState(
        f"{use.key[0]} would write to {place or use.data.key}, where {other.key[0]} of stack "
        f"{stack} keeps its data with the same image and mount path",
        remedy=f"{remedy}; to share the data, add at the top of the file: "
        f"x-swarmpy: {{share_paths_with: [{stack}]}}",
    )


def _writers(use: PathUse) -> set[tuple[str, str]]:
    """Return image names with mount paths. A built image's name starts with that of its stack."""
    return {
        (name, mount_path(mount.target))
        for one in all_containers(use.workload.service.spec.task)
        for image in [repository_of(one.image).rpartition("/")[2]]
        for name in (image, image.removeprefix(use.workload.stack))
        for mount in one.mounts
        if mount.source == use.key[1] and not mount.read_only
    }
