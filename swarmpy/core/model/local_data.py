"""Says which data stays behind when a node gives its tasks away.

What is on one node keeps its tasks there: they wait. Of a volume of scope node each node has its
own, so tasks that go elsewhere begin with an empty one.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from swarmpy.core.model.events import Tell, of_node
from swarmpy.core.model.task import is_live, keeps_slot
from swarmpy.core.model.volumes import is_bound, mounted
from swarmpy.pb.objects_pb2 import Node, Task, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_NODE, VolumeSpec

SHARED = frozenset({"nfs", "nfs4", "cifs"})
"""Types of what the local driver mounts that are the same on every node."""


def what_stays(node: Node, volumes: Iterable[Volume], tasks: Iterable[Task]) -> Iterator[Tell]:
    """Yield an event for people; `volumes` and `tasks` are the node's."""
    rows = [row for row in volumes if not row.removing]
    said = [
        f"elsewhere {services} would begin with an empty volume {name}"
        for name, services in begin_anew(rows, tasks).items()
    ]
    if names := sorted(row.spec.name for row in rows if is_bound(row)):
        said.insert(0, f"tasks with {', '.join(names)} wait until it takes tasks again")
    if said:
        yield of_node(node, "DataStays", "; ".join(said), warning=True)


def begin_anew(volumes: Iterable[Volume], tasks: Iterable[Task]) -> Mapping[str, str]:
    """Return the names of the volumes that a node's tasks use and would find empty elsewhere, and
    whose tasks those are. Global services go nowhere else.
    """
    rows = {row.id: row for row in volumes}
    users: dict[str, set[str]] = {}
    for task in tasks:
        if not (task.slot and is_live(task) and keeps_slot(task)):
            continue
        for source in mounted(task.spec):
            row = rows.get(task.volumes.get(source, ""))
            is_undeclared = source not in task.volumes
            if is_undeclared or (row is not None and _is_each_node_s_own(row.spec)):
                users.setdefault(source, set()).add(task.service_name)
    return {name: " and ".join(sorted(services)) for name, services in sorted(users.items())}


def _is_each_node_s_own(spec: VolumeSpec) -> bool:
    is_shared = spec.driver not in {"", "local"} or spec.options.get("type") in SHARED
    return spec.scope == VOLUME_SCOPE_NODE and not is_shared
