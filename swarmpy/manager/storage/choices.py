"""Stores an operator's choice of a copy that `volumes/reattach.py` does not cover."""

import posixpath

from swarmpy.core.findings.causes import set_message
from swarmpy.core.model.actions import SetVolumeNodes
from swarmpy.core.model.binds import bind_mounts
from swarmpy.core.model.events import task_name
from swarmpy.core.model.node import is_drained
from swarmpy.core.model.task import has_node, is_being_stopped, is_live
from swarmpy.core.model.volumes import ANY_IDENTITY, data_kind, is_single
from swarmpy.core.storage.host_paths import path_row
from swarmpy.core.storage.volumes.binding import undeclared_volume
from swarmpy.core.storage.volumes.hold import check_available
from swarmpy.core.storage.volumes.reattach import check_reattach, owner_id, reattach
from swarmpy.errors import InUse, WrongState
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.storage.users import all_workloads, redirect_mounts, tasks_of
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_BOUND, Node, Volume
from swarmpy.store.transaction import Transaction


def choose_copy(tx: Transaction, reference: str, node: Node, ctx: ManagerContext) -> str:
    """Bind data to a node that was found to have it. Return the row's id.

    Raises:
        WrongState: the host path is not on one node.
        InUse: a task may still write to it on its current node.
    """
    view, is_path = tx.view, reference.startswith("/")
    name = posixpath.normpath(reference) if is_path else reference
    row = volume_finder(view)(name) or view.volumes.find(name)
    if row is None:
        row = path_row(name, ()) if is_path else undeclared_volume(name)
        row.id, row.binding, row.node_ids[:] = ctx.ids.new_id(), VOLUME_BINDING_BOUND, [node.id]
        row.identity = "" if is_path else ANY_IDENTITY
        drained = {one.id for one in view.nodes if is_drained(one)}
        for one in all_workloads(view):  # a path that is only read has had no row
            mounts = (x for x in bind_mounts(one.spec.task) if x.source == name and x.read_only)
            if any(x.node_ids and drained.issuperset(x.node_ids) for x in mounts):
                row.host_path.users.add(workload=one.spec.name, source=name)
        if row.host_path.users:
            redirect_mounts(tx, row, node.id)
        return tx.volumes.create(row).id
    if row.HasField("hold"):
        check_available(row)
    if data_kind(row).is_anonymous:
        with tx.volumes.edit(row.id) as volume:
            volume.ClearField("restore")
        return_to_anonymous(tx, row)
        action = SetVolumeNodes(row.id, node.id, (), ctx.now_ms, ANY_IDENTITY)
        apply_actions(tx, [action], ctx.ids, ctx.now_ms)
        return row.id
    if not (is_single(row) and data_kind(row).is_host_path):
        raise WrongState(
            f"{name} is not on one node, so there is no copy to choose",
            remedy="see swarmpy stack plan",
        )
    if (owner := owner_id(row)) != node.id:
        offered = Volume(candidate_node_ids=[node.id])
        offered.MergeFrom(row)
        tasks = view.tasks.by("node_id", owner) if owner else []
        check_reattach(offered, node, view.nodes.find(owner), tasks)
        apply_actions(tx, reattach(row, node, (), tasks, ctx.now_ms), ctx.ids, ctx.now_ms)
    if row.HasField("restore") or row.missing:
        with tx.volumes.edit(row.id) as volume:
            volume.ClearField("restore")  # it must not replace the chosen data
            set_message(volume, "")
        redirect_mounts(tx, row, node.id)
    return row.id


def return_to_anonymous(tx: Transaction, row: Volume) -> None:
    """Make a superseded anonymous volume the one that its slot uses.

    Raises:
        InUse: the slot has a task, other than one that is being stopped on a later volume.
    """
    one = row.anonymous
    rows = tx.view.volumes.by("anonymous_slot", f"{one.workload}.{one.slot}")
    on_other_volumes = {
        other.anonymous.task_id
        for other in rows
        if other.id != row.id and other.anonymous.target == one.target
    }
    for task in tasks_of(tx.view, one.workload):
        # `service scale` returns before the tasks have stopped.
        is_leaving = is_being_stopped(task) and task.id in on_other_volumes
        if task.slot == one.slot and is_live(task) and has_node(task) and not is_leaving:
            raise InUse(
                f"{task_name(task)} uses a later volume in place of {row.spec.name}",
                remedy=f"stop it first: swarmpy service scale {task.service_name}=0",
            )
    for other in rows:
        is_same = (other.anonymous.stack, other.anonymous.target) == (one.stack, one.target)
        if is_same and (one.slot or other.node_ids == row.node_ids):
            with tx.volumes.edit(other.id) as volume:
                volume.anonymous.superseded, volume.anonymous.stranded = other.id != row.id, False
