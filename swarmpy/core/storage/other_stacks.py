"""Finds the host paths that a deployment would share with another stack."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from itertools import product

from swarmpy.core.container.images import repository_of
from swarmpy.core.findings.catalogue.storage import PATH_OF_OTHER_STACK
from swarmpy.core.findings.finding import demoted
from swarmpy.core.model.pod import all_containers, mount_path
from swarmpy.core.scheduler.constraint import matches
from swarmpy.core.storage.host_paths import PathState, PathUse, path_uses
from swarmpy.core.storage.model import overlaps
from swarmpy.errors import WrongState
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_DISPOSABLE, VOLUME_BINDING_SHARED, Volume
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
            yield WrongState(
                f"{name} would write to {path}, where {other.key[0]} of stack {stack} keeps its "
                "data with the same image and mount path",
                remedy="use another path or a named volume; to share the data on its node, add at "
                f"the top of the file: x-swarmpy: {{share_paths_with: [{stack}]}}",
            )
        elif use.data.is_written or other.data.is_written:
            found = PATH_OF_OTHER_STACK(name, path=path, stack=stack)
            yield demoted(found, unless=use.key not in stored)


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
