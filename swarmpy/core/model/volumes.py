"""Says which data stays behind when a node gives its tasks away.

What is on one node keeps its tasks there: they wait. Of a volume of scope node each node has its
own, so tasks that go elsewhere begin with an empty one.

What a task's mounts mean: which volumes it uses, and which node they keep it on.

| scope  | the volume                                                            | its tasks run |
|--------|-----------------------------------------------------------------------|---------------|
| node   | each node's own of that name; also what nobody declared               | anywhere      |
| pinned | one, on the node where the first task with it was placed               | there         |
| slot   | one for each task of a stateful service: "data-db-0", made likewise    | where it is   |

A volume gets its node in the transaction that gives the first task with it its node (`claims`), so
there is no moment at which a second task could be placed elsewhere.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import TypeAlias

from swarmpy.core.model.events import Tell, of_node
from swarmpy.core.model.task import is_live, keeps_slot
from swarmpy.pb.objects_pb2 import Node, Task, Volume
from swarmpy.pb.specs_pb2 import (
    VOLUME_SCOPE_NODE,
    VOLUME_SCOPE_PINNED,
    VOLUME_SCOPE_SLOT,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME

Find: TypeAlias = Callable[[str], Volume | None]
"""Gives the volume of a name; none that is being removed."""


@dataclass(frozen=True, slots=True)
class Use:
    """One volume of one task."""

    source: str
    """What the task's mounts call it."""
    declared: Volume
    """The row that says how it is made."""
    name: str
    """The volume's own."""
    made: Volume | None
    """The volume; None while it was never made, of scope slot."""

    @property
    def node_id(self) -> str:
        """Where its tasks must run; "" is anywhere."""
        if self.made is None or not is_bound(self.made):
            return ""
        return self.made.node_ids[0]

    @property
    def is_another_s(self) -> bool:
        """Say whether what has its name was made for another: "a-b" + "c-0" is "a" + "b-c-0"."""
        return self.made is not None and self.made.made_like not in {"", self.source}

    @property
    def waits_for_a_node(self) -> bool:
        """Say whether the first task with it decides for others, too."""
        return self.declared.spec.scope == VOLUME_SCOPE_PINNED and not self.declared.node_ids


def is_bound(volume: Volume) -> bool:
    """Say whether it is on one node, and its tasks with it."""
    return volume.spec.scope != VOLUME_SCOPE_NODE and bool(volume.node_ids)


def is_made_for_a_slot(volume: Volume) -> bool:
    """Say whether it is one task's, rather than how such are made."""
    return bool(volume.service_id)


def mounted(spec: TaskSpec) -> Iterator[str]:
    """Yield the names of volumes that the containers of a task mount, each once."""
    seen: set[str] = set()
    # Slices: a repeated field ends a loop by raising, which costs more than a short list.
    for container in spec.containers[:] + spec.init_containers[:]:
        for mount in container.mounts[:]:
            if mount.type == MOUNT_TYPE_VOLUME and mount.source and mount.source not in seen:
                seen.add(mount.source)
                yield mount.source


def uses(task: Task, find: Find) -> list[Use]:
    """Return the declared volumes that a task uses; without a name it has none of a slot's."""
    found = []
    for source in mounted(task.spec):
        declared = find(source)
        if declared is None:
            continue
        if declared.spec.scope != VOLUME_SCOPE_SLOT:
            found.append(Use(source, declared, source, declared))
        elif task.name:
            name = f"{source}-{task.name}"
            found.append(Use(source, declared, name, find(name)))
    return found


def new_volume(use: Use, task: Task) -> Volume:
    """Return the volume of one task, to be made like its declaration. Its id is empty."""
    volume = Volume(
        stack_id=use.declared.stack_id,
        service_id=task.service_id,
        slot=task.slot,
        made_like=use.source,
    )
    volume.spec.CopyFrom(use.declared.spec)
    volume.spec.name = use.name
    return volume


@dataclass(frozen=True, slots=True)
class Home:
    """What a task's volumes ask of its node."""

    node_id: str = ""
    """Where they are; "" where any node will do."""
    bound_by: str = ""
    """Their names; "" when none is anywhere yet."""
    drivers: tuple[str, ...] = ()
    """Which a node's engine needs for them, but for its own."""
    conflict: str = ""
    """Why no node suits."""

    def ask_in(self, task: Task) -> None:
        """Let a task that has no node yet ask for this, so that the scheduler heeds it."""
        del task.volume_drivers[:]
        task.volume_drivers.extend(self.drivers)
        if self.node_id:
            task.node_id, task.bound_by = self.node_id, self.bound_by


ANYWHERE = Home()


def home_of(task: Task, used: list[Use]) -> Home:
    """Return which node a task's volumes keep it on, and what they need there."""
    drivers = tuple(sorted({use.declared.spec.driver for use in used} - {"", "local"}))
    for use in used:
        if use.is_another_s:
            return Home(
                conflict=f"volume {use.name} was made for another service; give volume "
                f"{use.source} or this service another name"
            )
        if use.made is not None and use.made.candidate_node_ids and not use.made.node_ids:
            return Home(
                conflict=f"volume {use.name} has no node, but its data exists (swarmpy volume ls): "
                f"swarmpy volume reattach {use.name} NODE"
            )
    bound = [use for use in used if use.node_id]
    if not bound:
        return Home(drivers=drivers)
    first = bound[0]
    for use in bound:
        if use.node_id != first.node_id:
            return Home(
                conflict=f"volume {first.name} is on node {first.node_id}, and volume {use.name} "
                f"on node {use.node_id}; if one node holds the data of both (swarmpy volume ls): "
                "swarmpy volume reattach VOLUME NODE; otherwise mount only one of them"
            )
    if task.node_id not in {"", first.node_id}:
        return Home(
            conflict=f"volume {first.name} is on node {first.node_id}, and this task is made for "
            f"node {task.node_id}; give the volume scope node, or run one task, not one a node"
        )
    return Home(first.node_id, ", ".join(use.name for use in bound), drivers)


def misused(spec: ServiceSpec, find: Find) -> list[str]:
    """Return the names of volumes for slots that a service mounts whose tasks have no names."""
    if spec.WhichOneof("mode") == "stateful":
        return []
    declared = ((name, find(name)) for name in mounted(spec.task))
    return [
        name
        for name, volume in declared
        if volume is not None and volume.spec.scope == VOLUME_SCOPE_SLOT
    ]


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
