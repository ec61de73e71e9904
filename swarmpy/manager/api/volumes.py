"""Handlers that create, list, inspect, reattach and remove volumes."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.allocator.volume_reattach import (
    can_be_reattached,
    check_reattach,
    owner_id,
    reattach,
)
from swarmpy.core.model.events import task_name
from swarmpy.core.model.references import task_spec
from swarmpy.core.model.service import wanted_slots
from swarmpy.core.model.task import is_live
from swarmpy.core.model.volumes import is_made_for_a_slot, mounted
from swarmpy.core.validation.files import validate_volume
from swarmpy.errors import AlreadyExists, InUse, WrongState
from swarmpy.manager.api.lookup import find_node
from swarmpy.manager.context import Seat
from swarmpy.manager.controllers.apply_actions import finder, perform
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
from swarmpy.pb.objects_pb2 import Node, Task, Volume
from swarmpy.pb.types_pb2 import (
    NODE_STATE_READY,
    TASK_STATE_NEW,
    TASK_STATE_PENDING,
    TASK_STATE_SHUTDOWN,
)
from swarmpy.store.transaction import Editor
from swarmpy.store.view import View

_WAITING = (TASK_STATE_NEW, TASK_STATE_PENDING)


class Volumes:
    def __init__(self, seat: Seat) -> None:
        self._seat = seat

    async def create_volume(self, request: CreateVolumeRequest) -> Volume:
        validate_volume(request.spec)
        volume = Volume(id=self._seat.ids.new_id(), spec=request.spec)

        def decide(tx: Editor) -> None:
            if finder(tx.view)(request.spec.name) is not None:
                raise AlreadyExists.named("volume", request.spec.name)
            tx.volumes.create(volume)

        await self._seat.write(decide)
        return self._seat.store.view.volumes.get(volume.id)

    async def list_volumes(self, request: ListVolumesRequest) -> ListVolumesResponse:
        """Return the volumes that match every filter, with their users."""
        view = await self._seat.read()
        rows: Iterable[Volume] = view.volumes
        if request.stack:
            stack_id = view.stacks.resolve(request.stack).id
            rows = [row for row in rows if row.stack_id == stack_id]
        if request.node:
            node_id = find_node(view, request.node).id
            rows = [row for row in rows if node_id in row.node_ids]
        return ListVolumesResponse(volumes=[_summary(view, row) for row in rows])

    async def get_volume(self, request: GetVolumeRequest) -> VolumeSummary:
        view = await self._seat.read()
        return _summary(view, find_volume(view, request.volume))

    async def remove_volume(self, request: RemoveVolumeRequest) -> RemoveVolumeResponse:
        """Have the volume's nodes remove it. A node that is down does so when it reconnects.

        Raises:
            InUse: the volume is in use; with `force`, only if a running task mounts it.
        """

        def decide(tx: Editor) -> None:
            row = find_volume(tx.view, request.volume)
            summary = _summary(tx.view, row)
            if request.force:
                _refuse_running(tx.view, row)
            elif summary.users or summary.tasks:
                _refuse_used(summary)
            let_go(tx, row)
            if summary.users and not is_made_for_a_slot(row):
                anew = Volume(id=self._seat.ids.new_id(), spec=row.spec, stack_id=row.stack_id)
                tx.volumes.create(anew)

        await self._seat.write(decide)
        return RemoveVolumeResponse()

    async def reattach_volume(self, request: ReattachVolumeRequest) -> Volume:
        """Bind a volume to another node that holds its data. Repeating the call changes nothing.

        Raises:
            WrongState: the volume is not on a single node, or the node does not report its data.
            InUse: a task may still write the volume on its current node.
        """

        def decide(tx: Editor) -> str:
            view = tx.view
            row = find_volume(view, request.volume)
            if not can_be_reattached(row):
                raise WrongState(
                    f"volume {row.spec.name!r} cannot be reattached: it must be a pinned or "
                    "per-slot volume that is not being removed",
                    remedy="choose one that has a NODE in swarmpy volume ls",
                )
            node, owner = _find_holder(view, row, request.node), owner_id(row)
            if node.id != owner:
                tasks = view.tasks.by("node_id", owner) if owner else []
                check_reattach(row, node, view.nodes.find(owner), tasks)
                members = [one for one in row.candidate_node_ids if one in view.nodes]
                now_ms = self._seat.now_ms
                perform(tx, reattach(row, node, members, tasks, now_ms), self._seat.ids, now_ms)
            return row.id

        volume_id = await self._seat.write(decide)
        return self._seat.store.view.volumes.get(volume_id)


def _find_holder(view: View, row: Volume, reference: str) -> Node:
    """Return the node that `reference` names. A rejoined host shares its hostname with its old
    node, so a hostname is looked up among the candidates first, and then the owner.
    """
    for ids in (row.candidate_node_ids, row.node_ids):
        nodes = (view.nodes.find(node_id) for node_id in ids)
        named = [one for one in nodes if one is not None and one.description.hostname == reference]
        ready = [one for one in named if one.status.state == NODE_STATE_READY]
        if len(ready) == 1:
            return ready[0]
    return find_node(view, reference)


def find_volume(view: View, reference: str) -> Volume:
    """Resolve a volume by name or id, preferring one that is not being removed."""
    return finder(view)(reference) or view.volumes.resolve(reference)


def let_go(tx: Editor, row: Volume) -> None:
    """Mark a volume for removal, and replace the pending tasks that wait for its node."""
    with tx.volumes.edit(row.id) as volume:
        volume.removing = True
    for node_id in row.node_ids:
        for task in tx.view.tasks.by("node_id", node_id):
            waits = task.status.state in _WAITING and task.desired_state < TASK_STATE_SHUTDOWN
            if waits and row.spec.name in task.bound_by.split(", "):
                with tx.tasks.edit(task.id) as ended:
                    ended.desired_state = TASK_STATE_SHUTDOWN


def let_go_of_service(tx: Editor, service_id: str) -> None:
    """Mark a service's per-slot volumes for removal."""
    for row in tx.view.volumes.by("service_id", service_id):
        if service_id and not row.removing:
            let_go(tx, row)


def let_go_of_stack(tx: Editor, stack_id: str) -> None:
    """Mark all volumes of a stack for removal."""
    for row in tx.view.volumes.by("stack_id", stack_id):
        if stack_id and not row.removing:
            let_go(tx, row)


def _summary(view: View, row: Volume) -> VolumeSummary:
    """Return a volume with its users. A volume that is being removed has none."""
    tasks = sorted(task_name(task) for task in _tasks(view, row))
    users = [] if row.removing else sorted(users_of(view, row))
    return VolumeSummary(volume=row, users=users, tasks=tasks)


def users_of(view: View, row: Volume) -> set[str]:
    """Return the names of the services and cron jobs that mount a volume."""
    if is_made_for_a_slot(row):
        service = view.services.find(row.service_id)
        if service is None or row.slot not in wanted_slots(service):
            return set()
        return {service.spec.name}
    return {
        user.spec.name
        for user in (*view.services, *view.cron_jobs)
        if row.spec.name in mounted(task_spec(user))
    }


def _tasks(view: View, row: Volume) -> list[Task]:
    """Return the live tasks that mount a volume."""
    return [
        task
        for node_id in row.node_ids
        for task in view.tasks.by("node_id", node_id)
        if is_live(task) and row.id in task.volumes.values()
    ]


def _refuse_used(summary: VolumeSummary) -> None:
    name = summary.volume.spec.name
    users = ", ".join(summary.users or summary.tasks)
    first = "scale or remove" if is_made_for_a_slot(summary.volume) else "update or remove"
    remedy = f"{first} these first, or discard the data: swarmpy volume rm --force {name}"
    raise InUse(f"volume {name!r} is used by {users}", remedy=remedy)


def _refuse_running(view: View, row: Volume) -> None:
    """Raise InUse if a task mounts the volume on a ready node: the engine could not remove it."""
    for task in _tasks(view, row):
        node = view.nodes.find(task.node_id)
        if node is not None and node.status.state == NODE_STATE_READY:
            raise InUse(
                f"volume {row.spec.name!r} is used by running task {task_name(task)}",
                remedy=f"stop it first: swarmpy service scale {task.service_name}=0",
            )
