"""Decides whether a plain volume is bound to one node, and applies a change of scope in place.

A plain volume is a local one of scope node that is not `per_node`.

    undecided ── its users can share a node ─────────────────────────────── BOUND
        ├─────── they need several nodes, or already use it on several ──── PER_NODE
        └─────── the file or the nodes say that it needs no node ────────── SHARED, DISPOSABLE

The first two decisions are final, so that scaling neither separates tasks from their data nor
gathers a service on one node. Only the volume's scope, a data policy or the cluster setting
`per_node_volumes` changes them. A new volume is bound to the node that already has one of its name.
Binding copies and removes nothing: the other nodes that have a copy become the volume's candidates.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass
from itertools import product
from typing import Final, NamedTuple

from swarmpy.core.model.actions import Action, BindVolume
from swarmpy.core.model.binds import all_constraints
from swarmpy.core.model.events import node_name, volume_event
from swarmpy.core.model.service import REPLICATED_JOB, desired_replicas, mode_of, rules_of
from swarmpy.core.model.slots import oldest_first
from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.task import has_node, is_live, occupies_slot
from swarmpy.core.model.volumes import (
    ANY_IDENTITY,
    EXTERNAL_IDENTITY,
    data_kind,
    engine_name,
    is_moving,
    is_per_node,
    mounted_volumes,
    nonlocal_data_reason,
)
from swarmpy.core.scheduler.affinity import required_anti_terms, skew_rules
from swarmpy.core.scheduler.constraint import matches
from swarmpy.core.scheduler.node_info import host_ports
from swarmpy.core.storage.model import Data, Location, classify, data_of
from swarmpy.core.storage.survey import Survey, copies_in
from swarmpy.core.storage.volumes.hold import check_available
from swarmpy.core.storage.volumes.identity import is_discarded_data
from swarmpy.errors import StateConflict
from swarmpy.pb.objects_pb2 import (
    VOLUME_BINDING_BOUND,
    VOLUME_BINDING_DISPOSABLE,
    VOLUME_BINDING_PER_NODE,
    VOLUME_BINDING_SHARED,
    VOLUME_BINDING_UNSPECIFIED,
    Node,
    Service,
    Task,
    Volume,
    VolumeBinding,
)
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_NODE, VOLUME_SCOPE_PINNED, VolumeSpec
from swarmpy.pb.storage_pb2 import DataFacts
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME, Mount


@dataclass(frozen=True, slots=True)
class VolumeUsers:
    """What mounts one volume."""

    name: str
    services: Sequence[Service]
    """Those that are not being removed. A one-off task has no part in the decision."""
    all_tasks: Iterable[Task]
    """The tasks of these services, and one-off tasks."""

    def tasks(self) -> list[Task]:
        """Return the tasks that mount the volume, including history."""
        return [task for task in self.all_tasks if self.name in mounted_volumes(task.spec)]

    def node_ids(self) -> list[str]:
        """Return the nodes on which tasks use the volume now."""
        live = (task for task in self.tasks() if is_live(task) and occupies_slot(task))
        return sorted({task.node_id for task in live if has_node(task)})

    def deciding(self) -> list[Service]:
        """Return the services that can bind it."""
        services = (x for x in self.services if not expects_copies_per_node(x, self.all_tasks))
        return [item for item in services if concurrency(item) != 0]

    def writers(self) -> list[Service]:
        return [item for item in self.deciding() if any(self._written(item))]

    def stated_location(self) -> Location:
        """Return SHARED if any mount says so, and NOWHERE if all that write to it say so."""
        mounts = [data for item in self.services for data in self._mounts(item)]
        if any(data.location is Location.SHARED for data in mounts):
            return Location.SHARED
        deciding = [data for data in mounts if not data.mount.read_only] or mounts
        return (
            Location.NOWHERE
            if {x.location for x in deciding} == {Location.NOWHERE}
            else Location.NODE
        )

    def _mounts(self, service: Service) -> Iterator[Data]:
        return (data for data in data_of(service.spec.task) if data.key == self.name)

    def _written(self, service: Service) -> Iterator[bool]:
        return (data.is_written for data in self._mounts(service))


BINDINGS: Final = {
    Location.SHARED: VOLUME_BINDING_SHARED,
    Location.NOWHERE: VOLUME_BINDING_DISPOSABLE,
}
"""The bindings of data that ties no task to a node."""


class Choice(NamedTuple):
    binding: VolumeBinding.ValueType
    reason: str = ""
    """Why it has one copy per node."""


def is_plain(spec: VolumeSpec) -> bool:
    """Return whether the leader decides if a volume is bound."""
    if spec.scope != VOLUME_SCOPE_NODE or spec.per_node:
        return False
    data = classify(Mount(type=MOUNT_TYPE_VOLUME, source=spec.name), declared=spec)
    return data.location is Location.NODE and not data.path  # else see host_paths.py


def _is_busy(volume: Volume) -> bool:
    is_subvolume_bound = volume.binding and is_subvolume(volume)  # only that can be converted back
    is_held = volume.HasField("hold") or (volume.HasField("restore") and not volume.node_ids)
    return bool(volume.removing or is_moving(volume) or is_held or is_subvolume_bound)


def choose(users: VolumeUsers, nodes: Collection[Node], copies: int = 0) -> Choice:
    """Return the binding for a local volume that has none yet, and has this many copies."""
    if not (deciding := users.deciding()):
        return Choice(VOLUME_BINDING_UNSPECIFIED)
    for service in deciding:
        if concurrency(service) is None:
            return Choice(VOLUME_BINDING_PER_NODE, f"{service.spec.name} is a global service")
    if reason := sharing_obstacle(users.services, nodes):
        return Choice(VOLUME_BINDING_PER_NODE, reason)
    if len(users.node_ids()) > 1 or (copies > 1 and not users.writers()):
        return Choice(VOLUME_BINDING_PER_NODE, "its tasks already use it on several nodes")
    return Choice(VOLUME_BINDING_BOUND)


@dataclass(frozen=True, slots=True)
class BindingState:
    nodes: Mapping[str, Node]
    survey: Survey
    now_ms: int = 0
    is_enabled: bool = True
    """False if the cluster setting `per_node_volumes` is on."""


def undeclared_volume(name: str) -> Volume:
    """Return the row, without an id, for a name that is mounted and that no volume declares."""
    return Volume(spec=VolumeSpec(name=name), implicit=True, has_sub_paths=True)


def decided(volume: Volume, users: VolumeUsers, state: BindingState) -> Volume:
    """Return the volume with the binding that it should have, or the same object if unchanged."""
    if _is_busy(volume) or not data_kind(volume).is_plain:
        return volume
    if not (state.is_enabled and is_plain(volume.spec)):
        is_bound = volume.binding == VOLUME_BINDING_BOUND
        if not (is_bound or (volume.implicit and not volume.id)):
            return volume
        return _unbound(volume) if is_bound else _with_existing_data(volume, users, state)
    stated = BINDINGS.get(users.stated_location())
    is_final = volume.binding in {VOLUME_BINDING_BOUND, VOLUME_BINDING_PER_NODE}
    is_of_driver = volume.implicit and volume.binding == VOLUME_BINDING_SHARED
    if not users.services or (stated == volume.binding if stated else is_final or is_of_driver):
        return volume
    changed = _unbound(volume)
    if stated:
        changed.binding = stated
        return changed
    is_new = not (changed.node_ids or any(map(has_node, users.tasks())))
    if (not volume.id and volume.implicit) or (is_new and users.deciding()):
        changed = _with_existing_data(changed, users, state)
    if not changed.binding:
        changed.binding = choose(users, state.nodes.values(), len(changed.node_ids)).binding
    if changed.binding == VOLUME_BINDING_BOUND:
        _keep_one_node(changed, users, state.now_ms)
        changed.identity = ANY_IDENTITY if is_new and changed.node_ids else changed.identity
    return volume if volume.id and changed == volume else changed


def _with_existing_data(volume: Volume, users: VolumeUsers, state: BindingState) -> Volume:
    """Return a new volume with one node for each copy that the nodes have under its name.

    Constraints choose among several copies. A driver's volume makes an undeclared name SHARED.
    """
    changed = deepcopy(volume)
    facts = {
        node_id: one
        for node_id, one in state.survey.of(engine_name(volume), state.nodes).items()
        if not is_discarded_data(one.identity, state.survey.discarded)
    }
    mount = Mount(type=MOUNT_TYPE_VOLUME, source=volume.spec.name)
    if volume.implicit and classify(mount, facts=facts.values()).location is Location.SHARED:
        changed.binding = VOLUME_BINDING_SHARED
        return changed
    used = sorted({task.node_id for task in users.tasks() if has_node(task)})
    changed.node_ids[:] = used or existing_copies(facts, users, state.nodes)
    return changed


def existing_copies(
    facts: Mapping[str, DataFacts], users: VolumeUsers, nodes: Mapping[str, Node]
) -> list[str]:
    """Return a node for each copy of a volume: of those that its users can reach, if any."""
    rules = [rule for item in users.services for rule in all_constraints(item.spec.task)]
    eligible = {key: one for key, one in facts.items() if matches(rules, nodes[key])}
    return [copy[0] for copy in copies_in(eligible) or copies_in(facts)]


def with_compose_data(volume: Volume, users: VolumeUsers, state: BindingState) -> Volume:
    """Return a new pinned volume that uses what the engines have under its plain name, if any."""
    is_new = not (volume.node_ids or volume.candidate_node_ids or volume.engine_name)
    if not is_new or not data_kind(volume).is_pinned or nonlocal_data_reason(volume.spec):
        return volume
    facts = state.survey.of(volume.spec.name, state.nodes).items()
    external = {
        key: one
        for key, one in facts
        if one.identity.startswith(EXTERNAL_IDENTITY) and not one.shared
    }
    if _is_busy(volume) or not (node_ids := existing_copies(external, users, state.nodes)):
        return volume
    changed = deepcopy(volume)
    changed.engine_name, changed.node_ids[:] = volume.spec.name, node_ids
    _keep_one_node(changed, users, state.now_ms)
    changed.identity = ANY_IDENTITY
    return changed


def reconcile(volume: Volume, users: VolumeUsers, state: BindingState) -> tuple[Action, ...]:
    """Return the actions that store a volume's binding. A volume without an id is created."""
    changed, nodes = decided(volume, users, state), state.nodes
    if changed is volume:
        return ()
    tasks = users.tasks()
    written = {task.node_id for task in tasks if task.status.started_at_ms}
    is_elsewhere = changed.node_ids and written.isdisjoint(changed.node_ids)
    if is_elsewhere and written.intersection(changed.candidate_node_ids):
        return ()  # a task waits to start on an empty copy, and may never do so
    running = [task for task in tasks if is_live(task) and has_node(task)]
    is_of_driver = changed.implicit and changed.binding == VOLUME_BINDING_SHARED
    unaware = (task.id for task in running if users.name not in task.volumes and not is_of_driver)
    action = BindVolume(changed, tuple(unaware))
    if not (volume.id and changed.binding == VOLUME_BINDING_BOUND and changed.candidate_node_ids):
        return (action,)
    names = ", ".join(node_name(nodes.get(key), key) for key in changed.candidate_node_ids)
    where = "".join(f" to {node_name(nodes.get(key), key)}" for key in changed.node_ids)
    message = f"bound{where}; the copies on {names} are not used, and are kept"
    return (action, volume_event(changed, "VolumeBound", message))


def redeclared(volume: Volume, spec: VolumeSpec, users: VolumeUsers, now_ms: int) -> Volume:
    """Return the volume with a new spec. Its data stays where it is, under the same name.

    Raises:
        StateConflict: it is to be pinned, but tasks use it on several nodes; or it is to have
            a copy on each node, but is a subvolume.
        InUse: its scope changes during a move, backup or restore.
    """
    changed = deepcopy(volume)
    changed.spec.CopyFrom(spec)
    changed.implicit, changed.backup_stack = False, ""
    if (spec.scope, spec.per_node) == (volume.spec.scope, volume.spec.per_node):
        return changed
    check_available(volume)
    changed.binding = VOLUME_BINDING_UNSPECIFIED
    has_data = volume.node_ids or volume.candidate_node_ids
    if has_data and engine_name(changed) != engine_name(volume):
        changed.engine_name = engine_name(volume)
    if is_per_node(volume):
        if spec.scope == VOLUME_SCOPE_PINNED:
            _check_one_node(users)
            _keep_one_node(changed, users, now_ms)
    elif is_plain(spec):
        changed.binding = VOLUME_BINDING_BOUND
    elif spec.scope == VOLUME_SCOPE_NODE:
        if is_subvolume(volume) and has_data:
            raise StateConflict(
                f"volume {spec.name!r} cannot get a copy on each node while it is a subvolume",
                remedy="first remove only its standby setting, deploy with "
                "--accept LessProtection, and wait for the conversion",
            )
        changed.ClearField("storage")
        return _unbound(changed)
    return changed


def _check_one_node(users: VolumeUsers) -> None:
    if len(node_ids := users.node_ids()) > 1:
        raise StateConflict(
            f"volume {users.name!r} cannot be pinned: tasks use separate copies of it on "
            f"{len(node_ids)} nodes",
            remedy="first stop the tasks whose copy you do not need, by scaling down or with a "
            "constraint; the copies are kept",
        )


def _keep_one_node(volume: Volume, users: VolumeUsers, now_ms: int) -> None:
    """Make the copy that tasks use, or have used last, the only one.

    If that is unknown, the volume gets no node, and its tasks wait for `volume reattach`.
    """
    copies = list(volume.node_ids)
    ran = [task for task in users.tasks() if task.status.started_at_ms and task.node_id in copies]
    latest = last_nodes(ran) if len(last_nodes(ran)) == 1 else []
    volume.node_ids[:] = users.node_ids() or latest or (copies if len(copies) == 1 else [])
    volume.candidate_node_ids[:] = [key for key in copies if key not in volume.node_ids]
    has_run = any(task.node_id in volume.node_ids for task in ran)
    volume.identity = ANY_IDENTITY if has_run else volume.identity
    if volume.candidate_node_ids:
        volume.confirmed_at_ms = now_ms  # so that none is reattached automatically


def last_nodes(tasks: Sequence[Task]) -> list[str]:
    """Return the nodes on which the slots of the service with the newest task ran last."""
    newest = max(tasks, key=oldest_first, default=Task())
    own = (task for task in sorted(tasks, key=oldest_first) if task.service_id == newest.service_id)
    return sorted(set({task.slot: task.node_id for task in own}.values()))


def _unbound(volume: Volume) -> Volume:
    changed = deepcopy(volume)
    changed.node_ids.extend(volume.candidate_node_ids)
    for name in (
        "binding",
        "candidate_node_ids",
        "confirmed_at_ms",
        "copy_check",
        "identity",
        "missing",
        "found_identities",
    ):
        changed.ClearField(name)
    return changed


def concurrency(service: Service) -> int | None:
    """Return how many tasks of a service run at a time, or None for one on each node."""
    if mode_of(service) != REPLICATED_JOB:
        return desired_replicas(service)
    job = service.spec.replicated_job
    return min(job.completions, job.parallelism or job.completions)


def expects_copies_per_node(service: Service, tasks: Iterable[Task] = ()) -> bool:
    """Return whether a service keeps Swarm's model: it has several replicas, from the Docker API.

    With its `tasks`, that lasts until a scale-down has shown which replica stays.
    """
    if not rules_of(service.spec).is_docker:
        return False
    count = concurrency(service)
    slots = {task.slot for task in tasks if task.service_id == service.id and occupies_slot(task)}
    return count is None or max(count, len(slots)) > 1


def sharing_obstacle(services: Sequence[Service], nodes: Collection[Node]) -> str:
    """Return why the tasks of these services cannot all run on one node, or ""."""
    ports: Counter[tuple[int, int]] = Counter()
    allowed: set[str] | None = None
    for service in services:
        count, placement = concurrency(service), service.spec.task.placement
        if count is None or 0 < placement.max_replicas_per_node < count:
            return f"{service.spec.name} needs several nodes"
        if count > 1 and any(rule.is_required for rule in skew_rules(placement)):
            return f"{service.spec.name} must spread its replicas"
        others = (item for item in services if item is not service or count > 1)
        for term, other in product(required_anti_terms(placement), others):
            if term.selects(other):
                return f"{service.spec.name} must not share a node with {other.spec.name}"
        ports.update(dict.fromkeys(host_ports(service.spec.endpoint.ports), count))
        # A service that matches no node is waiting for one, which may suit the others too.
        if (constraints := all_constraints(service.spec.task)) and (
            matching := {node.id for node in nodes if matches(constraints, node)}
        ):
            allowed = matching if allowed is None else allowed & matching
    if allowed == set():
        return "no node satisfies the constraints of all its services"
    taken = [number for (_, number), count in ports.items() if count > 1]
    return f"several of its tasks publish the host port {taken[0]}" if taken else ""
