"""Stores the phases of a planned reboot, and applies the steps of core/cluster/reboot.py."""

from typing import Final

from swarmpy.core.cluster.reboot import Step, has_working_standby, prepare, ready_tasks, restore
from swarmpy.core.model.actions import EndReboot, Evict
from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.node import is_ready, reboot_phase
from swarmpy.core.storage.volumes.move_plan import ClusterState
from swarmpy.errors import InUse, InvalidInput, WrongState
from swarmpy.manager.api.lookup import find_node
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.events import record_node_event
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.storage.volumes.controllers import cluster_state
from swarmpy.pb import reboot_pb2 as pb
from swarmpy.pb.objects_pb2 import Node
from swarmpy.store.transaction import Transaction

RENEWAL_MS: Final = 60_000
"""A command that has not called for this long counts as interrupted."""
TIMEOUT_MAX_S: Final = 24 * 3600


def advance(
    ctx: ManagerContext, leader: LeaderState, request: pb.AdvanceRebootRequest, tx: Transaction
) -> pb.AdvanceRebootResponse:
    """Enter a phase or continue it. The command repeats the call until nothing is awaited."""
    found, now_ms = find_node(tx.view, request.node), ctx.now_ms
    name, phase = node_display_name(found), request.phase
    if request.is_interrupted or not phase:
        apply_actions(tx, [EndReboot(found.id, request.is_interrupted)], ctx.ids, now_ms)
        return pb.AdvanceRebootResponse()
    if phase not in pb.RebootPhase.values() or not 0 < request.timeout_s <= TIMEOUT_MAX_S:
        raise InvalidInput("a reboot needs a known phase, and a timeout above 0 and up to 24h")
    if not (request.boot_id or 0 < found.reboot.phase <= phase):
        raise WrongState(f"the reboot of {name} was cancelled, or another command has continued it")
    state, step, node = cluster_state(tx.view, now_ms), Step(), Node()
    node.CopyFrom(found)
    record = node.reboot
    if request.boot_id:
        _begin(node, request, state)
        finished = (EndReboot(key) for key in request.finished_node_ids if key in state.nodes)
        apply_actions(tx, finished, ctx.ids, now_ms)
    elif phase == pb.REBOOT_PHASE_PREPARING:
        step = prepare(node, state, ctx.ids.new_id, move_volumes=request.move_volumes)
    elif phase == pb.REBOOT_PHASE_RETURNING:
        has_vote = node.id not in ctx.consensus.members().keys() - ctx.consensus.reachable()
        is_back = is_ready(node) and leader.sessions.has_routes(node.id) and record.phase == phase
        is_back = is_back and (has_vote or node.id == ctx.node_id)
        step = restore(node, state) if is_back else Step(["the node to be ready"])
    if phase == pb.REBOOT_PHASE_REBOOTING:
        record.deadline_ms = now_ms + round(request.timeout_s * 1000)
        record.task_version = max((task.version for task in state.tasks_on(node.id)), default=0)
        record_node_event(ctx, tx, node, "NodeRebooting", f"{name} is rebooting as planned")
    elif not RENEWAL_MS * 0.75 < record.deadline_ms - now_ms <= RENEWAL_MS:
        record.deadline_ms = now_ms + RENEWAL_MS
    record.phase, record.timeout_s, record.is_overdue = phase, request.timeout_s, False
    for task in (tx.view.tasks.get(one.task_id) for one in step.actions if isinstance(one, Evict)):
        record.moved[task.service_id] += 1 if task.node_id == node.id else -1
    with tx.nodes.edit(node.id) as stored:
        stored.reboot.CopyFrom(record)
    apply_actions(tx, step.actions, ctx.ids, now_ms)
    return pb.AdvanceRebootResponse(waiting_for=step.waiting_for)


def _begin(node: Node, request: pb.AdvanceRebootRequest, state: ClusterState) -> None:
    for other in filter(reboot_phase, state.nodes.values()):
        if other.id not in {node.id, *request.finished_node_ids}:
            name = node_display_name(other)
            raise InUse(
                f"the reboot of {name} has not finished",
                remedy=f"wait for it, or continue it: swarmpy machine reboot {name}",
            )
    record = node.reboot
    record.boot_id, record.began_at_ms, record.task_version = request.boot_id, state.now_ms, 0
    record.finished_node_ids[:] = request.finished_node_ids
    record.ready.update(ready_tasks(node, state))
    record.standby_volume_ids[:] = [
        row.id
        for row in filter(has_working_standby, state.volumes)
        if node.id in {*row.node_ids, row.standby.node_id}
    ]
