"""Handlers that create, list, inspect, reattach and remove volumes."""

import posixpath
from collections.abc import Callable

from swarmpy.core.model.events import node_display_name, task_name
from swarmpy.core.model.kubernetes.claims import outlives_claim, release
from swarmpy.core.model.references import task_spec
from swarmpy.core.model.service import desired_slots, phase
from swarmpy.core.model.task import is_live, occupies_slot
from swarmpy.core.model.volumes import (
    data_kind,
    is_before_switch,
    is_bound,
    is_derived,
    is_discarded,
    is_slot_volume,
    mounted_volumes,
    with_template_changes,
)
from swarmpy.core.stack.volumes import reject_immutable_change
from swarmpy.core.storage.anonymous import may_mount
from swarmpy.core.storage.policy_changes import keeps_less
from swarmpy.core.storage.recovery.rewinds import record_rewind
from swarmpy.core.storage.standby.leftovers import prune_diverged
from swarmpy.core.storage.survey import Survey
from swarmpy.core.storage.volumes.binding import redeclared
from swarmpy.core.storage.volumes.hold import check_available
from swarmpy.core.storage.volumes.identity import accept_found, replacement_for
from swarmpy.core.storage.volumes.reattach import (
    can_be_reattached,
    check_reattach,
    has_copy_from_before_move,
    owner_id,
    reattach,
)
from swarmpy.core.storage.volumes.sizes import holder_ids
from swarmpy.core.validation.volumes import validate_volume
from swarmpy.errors import AlreadyExists, InUse, WrongState
from swarmpy.manager.api.lookup import assign_namespace, find_node
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.events import record_user_action
from swarmpy.manager.queries.volumes import volume_finder, with_free_engine_name
from swarmpy.manager.storage.choices import choose_copy, return_to_anonymous
from swarmpy.manager.storage.quorum_warnings import warn_of_new_source
from swarmpy.manager.storage.recovery.migrations import undated_data_warnings
from swarmpy.manager.storage.users import volume_users, workloads_mounting
from swarmpy.pb.binds_pb2 import PATH_STATE_EMPTY, PATH_STATE_PRESENT
from swarmpy.pb.control_pb2 import (
    CreateVolumeRequest,
    GetVolumeRequest,
    ListVolumesRequest,
    ListVolumesResponse,
    ReattachVolumeRequest,
    RemoveVolumeRequest,
    RemoveVolumeResponse,
    VolumeSummary,
)
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_BOUND, Node, Service, Task, Volume
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.pb.standby_pb2 import PruneDivergedCopiesRequest, PruneDivergedCopiesResponse
from swarmpy.pb.storage_pb2 import DataFacts
from swarmpy.pb.types_pb2 import (
    NODE_STATE_READY,
    TASK_STATE_NEW,
    TASK_STATE_PENDING,
    TASK_STATE_SHUTDOWN,
)
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

_WAITING = (TASK_STATE_NEW, TASK_STATE_PENDING)


class Volumes:
    def __init__(
        self,
        ctx: ManagerContext,
        broker: Callable[[], StorageBroker] | None = None,
        visible: Callable[[View, list[Volume]], list[Volume]] | None = None,
    ) -> None:
        """Without the leader's `broker`, only the copies that nodes have reported are known.

        A measurement needs `broker`, and `visible`, which selects the volumes that the caller sees.
        """
        self._ctx = ctx
        self._broker = broker
        self._visible = visible

    async def create_volume(self, request: CreateVolumeRequest) -> Volume:
        validate_volume(request.spec)
        volume = Volume(id=self._ctx.ids.new_id(), spec=request.spec, has_sub_paths=True)

        def decide(tx: Transaction) -> str:
            stored = volume_finder(tx.view)(request.spec.name)
            assign_namespace(tx.view, [volume])
            if stored is None:
                return tx.volumes.create(with_free_engine_name(tx.view, volume)).id
            if not stored.implicit:
                raise AlreadyExists.named("volume", request.spec.name)
            reject_immutable_change(stored.spec, request.spec)
            redeclare_volume(tx, stored, request.spec, self._ctx.now_ms)
            with tx.volumes.edit(stored.id) as declared:
                declared.stack_id, declared.standalone = volume.stack_id, volume.standalone
                declared.origin_stack = ""
            return stored.id

        volume_id = await self._ctx.write(decide)
        return self._ctx.store.view.volumes.get(volume_id)

    async def list_volumes(self, request: ListVolumesRequest) -> ListVolumesResponse:
        """Return the volumes that match every filter, with their users."""
        view = await self._ctx.read()
        rows = [
            row for row in view.volumes if request.host_paths or not data_kind(row).is_host_path
        ]
        rows = [row for row in rows if not is_discarded(row)]
        if request.stack:
            stack_id = view.stacks.resolve(request.stack).id
            rows = [row for row in rows if row.stack_id == stack_id]
        node_id = find_node(view, request.node).id if request.node else ""
        if request.measure:
            return await self._measured(view, rows, node_id)
        if node_id:
            rows = [row for row in rows if node_id in row.node_ids]
        return ListVolumesResponse(volumes=[_summary(view, row) for row in rows])

    async def _measured(self, view: View, rows: list[Volume], node_id: str) -> ListVolumesResponse:
        """Return the volumes with their sizes. No node works for one that the caller cannot see."""
        assert self._broker is not None, "the leader serves this call"
        assert self._visible is not None
        rows = self._visible(view, rows)
        if node_id:
            rows = [row for row in rows if node_id in holder_ids(row)]
        summaries = [_summary(view, row) for row in rows]
        sizes = await self._broker().volume_sizes(rows, node_id)
        for summary in summaries:
            summary.sizes.extend(sizes[summary.volume.id])
        return ListVolumesResponse(volumes=summaries)

    async def get_volume(self, request: GetVolumeRequest) -> VolumeSummary:
        view = await self._ctx.read()
        return _summary(view, find_volume(view, request.volume))

    async def remove_volume(self, request: RemoveVolumeRequest) -> RemoveVolumeResponse:
        """Have the volume's nodes remove it. A node that is down does so when it reconnects.

        Raises:
            InUse: the volume is in use; with `force`, only if a running task mounts it.
        """

        def decide(tx: Transaction) -> None:
            row = find_volume(tx.view, request.volume)
            summary = _summary(tx.view, row)
            if request.force:
                _reject_if_running(tx.view, row)
            elif summary.users or summary.tasks:
                _raise_in_use(summary)
            mark_volume_removing(tx, row)
            if not row.removing:
                record_user_action(self._ctx, tx, row, "Removed")
            if summary.users and not (is_slot_volume(row) or is_derived(row)):
                empty = replacement_for(row, self._ctx.ids.new_id())
                record_rewind(empty, 0, self._ctx.now_ms)
                tx.volumes.create(empty)

        await self._ctx.write(decide)
        return RemoveVolumeResponse()

    async def prune_diverged_copies(
        self, request: PruneDivergedCopiesRequest
    ) -> PruneDivergedCopiesResponse:
        """Have nodes remove a volume's diverged copies. One that is down does so when it returns.

        Raises:
            WrongState: the volume's own node is not ready or has lost it.
        """

        def decide(tx: Transaction) -> PruneDivergedCopiesResponse:
            row = find_volume(tx.view, request.volume)
            if not row.standby.diverged:
                return PruneDivergedCopiesResponse()
            with tx.volumes.edit(row.id) as volume:
                prune_diverged(volume, tx.view.nodes.by_id())
                return PruneDivergedCopiesResponse(copies=volume.standby.diverged)

        return await self._ctx.write(decide)

    async def reattach_volume(self, request: ReattachVolumeRequest) -> Volume:
        """Bind a volume to another node that holds its data. Repeating the call changes nothing.

        For a missing volume, the node can be its own, if that has another volume of its name. For a
        superseded anonymous volume it is its own. A host path or a name need not be recorded yet.
        If the node's tasks wait for the disk of a host path, they start on what it has now.

        Raises:
            WrongState: the volume is not on a single node, or the node does not report its data.
            InUse: a task may still write the volume on its current node.
        """
        if accepted := await self._accept_source(request):
            return accepted
        return await self._reattach(request)

    async def _reattach(self, request: ReattachVolumeRequest) -> Volume:
        found = await self._ask_for_copy(request)

        def decide(tx: Transaction) -> str:
            view = tx.view
            if found is not None:
                return choose_copy(tx, request.volume, found, self._ctx)
            row = find_volume(view, request.volume)
            if not can_be_reattached(row):
                raise WrongState(
                    f"volume {row.spec.name!r} cannot be reattached: it must be bound to one "
                    "node, and not be being removed",
                    remedy="choose one that has a NODE in swarmpy volume ls",
                )
            node, owner = _find_holder(view, row, request.node), owner_id(row)
            if node.id == owner and row.anonymous.superseded:
                return_to_anonymous(tx, row)
            elif node.id == owner and row.missing:
                apply_actions(tx, accept_found(row, node), self._ctx.ids, self._ctx.now_ms)
            elif node.id != owner:
                if is_before_switch(row.move) or row.HasField("hold"):
                    check_available(row)
                tasks = view.tasks.by("node_id", owner) if owner else []
                check_reattach(row, node, view.nodes.find(owner), tasks)
                holders = (owner, *row.candidate_node_ids)
                members = [node_id for node_id in holders if node_id in view.nodes]
                now_ms = self._ctx.now_ms
                apply_actions(
                    tx, reattach(row, node, members, tasks, now_ms), self._ctx.ids, now_ms
                )
                with tx.volumes.edit(row.id) as volume:
                    volume.ClearField("restore")  # it must not replace the chosen data
                    if has_copy_from_before_move(row, node):
                        record_rewind(volume, row.move.switched_at_ms, now_ms)
            return row.id

        volume_id = await self._ctx.write(decide)
        view = self._ctx.store.view
        attached = view.volumes.get(volume_id)
        for finding in undated_data_warnings(view, attached, "chosen copy"):
            warn(finding)
        warn_of_new_source(view, [attached], owner_id(attached))
        return attached

    async def _accept_source(self, request: ReattachVolumeRequest) -> Volume | None:
        """Return the row of a host path, if its node has ended a wait for its disk."""
        if self._broker is None or not request.volume.startswith("/"):
            return None
        view, path = await self._ctx.read(), posixpath.normpath(request.volume)
        row = volume_finder(view)(path) or Volume(spec=VolumeSpec(name=path))
        node = _find_holder(view, row, request.node)
        is_elsewhere = is_bound(row) and node.id != owner_id(row)
        tasks = filter(is_live, view.tasks.by("node_id", node.id))
        if is_elsewhere and not any(path in task.status.changed_sources for task in tasks):
            return None
        return row if await self._broker().accept_source(node.id, path) else None

    async def _ask_for_copy(self, request: ReattachVolumeRequest) -> Node | None:
        """Return the node if it has data that no inventory tells of.

        That is a host path, a name without a volume, or the anonymous volume of a removed node.

        Raises:
            WrongState: it does not have the host path.
        """
        view, survey = await self._ctx.read(), Survey()
        row = volume_finder(view)(request.volume) or view.volumes.find(request.volume)
        key = request.volume if row is None else row.host_path.path
        if row is not None and data_kind(row).is_anonymous and owner_id(row) not in view.nodes:
            key = row.engine_name
        if self._broker is None or not key:
            return None
        node = _find_holder(view, row or Volume(), request.node)
        survey.unasked.add(key)
        await self._broker().complete(survey)
        state = survey.of(key, [node.id]).get(node.id, DataFacts()).state
        if key.startswith("/") and state not in {PATH_STATE_EMPTY, PATH_STATE_PRESENT}:
            raise WrongState(
                f"node {node_display_name(node)} does not have {key}, or cannot tell",
                remedy="copy the data to that path, or start and upgrade the node",
            )
        return node if key.startswith("/") or state == PATH_STATE_PRESENT else None


def _find_holder(view: View, row: Volume, reference: str) -> Node:
    """Return the node that `reference` names. A rejoined host shares its hostname with its old
    node, so a hostname is looked up among the candidates first, and then the owner.
    """
    for ids in (row.candidate_node_ids, row.node_ids):
        nodes = (view.nodes.find(node_id) for node_id in ids)
        named = [
            node for node in nodes if node is not None and node.description.hostname == reference
        ]
        ready = [node for node in named if node.status.state == NODE_STATE_READY]
        if len(ready) == 1:
            return ready[0]
    return find_node(view, reference)


def find_volume(view: View, reference: str) -> Volume:
    """Resolve a volume by name or id, preferring one that is not being removed."""
    return volume_finder(view)(reference) or view.volumes.resolve(reference)


def redeclare_volume(tx: Transaction, row: Volume, spec: VolumeSpec, now_ms: int) -> None:
    """Give a volume a new spec. A template's retention also applies to its existing volumes.

    Raises as `binding.redeclared`.
    """
    with tx.volumes.edit(row.id) as volume:  # the transaction may have changed it already
        volume.CopyFrom(redeclared(volume, spec, volume_users(tx.view, spec.name), now_ms))
        if keeps_less(row.spec, spec):
            volume.backup.keep_lowered_at_ms = now_ms
    for made in tx.view.volumes.by("made_like", spec.name):
        inherited = with_template_changes(made.spec, row.spec, spec)
        owner = tx.view.services.find(made.service_id)
        if owner is None or owner.removing:  # "delete" would erase what its former service retained
            inherited.when_deleted = made.spec.when_deleted
        if inherited != made.spec:
            with tx.volumes.edit(made.id) as volume:
                volume.spec.CopyFrom(inherited)
                if keeps_less(made.spec, inherited):
                    volume.backup.keep_lowered_at_ms = now_ms


def mark_volume_removing(tx: Transaction, row: Volume) -> None:
    """Mark a volume for removal, and replace the pending tasks that wait for its node."""
    with tx.volumes.edit(row.id) as volume:
        volume.removing = True
        if row.binding == VOLUME_BINDING_BOUND:  # its name must not lead to an unused copy later
            volume.node_ids.extend(row.candidate_node_ids)
            del volume.candidate_node_ids[:]
    for node_id in row.node_ids:
        for task in tx.view.tasks.by("node_id", node_id):
            is_waiting = task.status.state in _WAITING and task.desired_state < TASK_STATE_SHUTDOWN
            if is_waiting and row.spec.name in task.bound_by.split(", "):
                with tx.tasks.edit(task.id) as stopped:
                    stopped.desired_state = TASK_STATE_SHUTDOWN


def reclaim_volume(tx: Transaction, row: Volume) -> None:
    """Apply the reclaim policy of a volume whose claim is deleted: release it, or remove it."""
    with tx.volumes.edit(row.id) as volume:
        if outlives_claim(volume):
            release(volume)
        else:
            mark_volume_removing(tx, row)


def remove_service_volumes(tx: Transaction, service_id: str) -> None:
    """Mark a service's slot volumes and anonymous volumes for removal."""
    name = tx.view.services.get(service_id).spec.name if service_id in tx.view.services else ""
    anonymous = (
        row
        for row in tx.view.volumes.by("workload", name)
        if row.anonymous.workload and users_of(tx.view, row) <= {name}
    )
    for row in (*tx.view.volumes.by("service_id", service_id), *anonymous):
        if service_id and not row.removing:
            mark_volume_removing(tx, row)


def _summary(view: View, row: Volume) -> VolumeSummary:
    """Return a volume with its users. A volume that is being removed has none."""
    tasks = sorted(task_name(task) for task in _tasks(view, row))
    users = [] if row.removing else sorted(users_of(view, row))
    return VolumeSummary(volume=row, users=users, tasks=tasks)


def users_of(view: View, row: Volume) -> set[str]:
    """Return the names of the services and cron jobs that mount a volume."""
    if is_derived(row):
        one = row.anonymous
        users = () if one.superseded else workloads_mounting(view, row)
        return {
            user.spec.name
            for user in users
            if not (one.slot and one.optional)
            or _has_slot(view, user, row)
            or row.spec.name in mounted_volumes(user.spec.task)
        }
    if is_slot_volume(row):
        service = view.services.find(row.service_id)
        if service is None or row.slot not in desired_slots(service):
            return set()
        return {service.spec.name}
    return {
        user.spec.name
        for user in (*view.services, *view.cron_jobs)
        if row.spec.name in mounted_volumes(task_spec(user))
    }


def _has_slot(view: View, user: Service, row: Volume) -> bool:
    """Return whether a workload still has the slot and the mount of an anonymous volume."""
    slots = {task.slot for task in view.tasks.by("service_id", user.id) if occupies_slot(task)}
    is_idle = phase(user).is_stopped or user.id not in view.services  # a cron job is not a service
    return (is_idle or row.anonymous.slot in slots) and may_mount(
        user.spec.task, row.anonymous.target
    )


def _tasks(view: View, row: Volume) -> list[Task]:
    """Return the live tasks that mount a volume."""
    return [
        task
        for node_id in row.node_ids
        for task in view.tasks.by("node_id", node_id)
        if is_live(task) and row.id in task.volumes.values()
    ]


def _raise_in_use(summary: VolumeSummary) -> None:
    name = summary.volume.spec.name
    users = ", ".join(summary.users or summary.tasks)
    first = "scale or remove" if is_slot_volume(summary.volume) else "update or remove"
    remedy = (
        f"{first} these first; to have them start empty and lose the data, save it with swarmpy "
        f"volume backup, then: swarmpy volume rm --force {name}"
    )
    raise InUse(f"volume {name!r} is used by {users}", remedy=remedy)


def _reject_if_running(view: View, row: Volume) -> None:
    """Raise InUse if a task mounts the volume on a ready node: the engine could not remove it."""
    for task in _tasks(view, row):
        node = view.nodes.find(task.node_id)
        if node is not None and node.status.state == NODE_STATE_READY:
            raise InUse(
                f"volume {row.spec.name!r} is used by running task {task_name(task)}",
                remedy=f"stop it first: swarmpy service scale {task.service_name}=0",
            )
