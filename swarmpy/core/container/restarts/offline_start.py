"""Decides which stopped tasks a node starts before its daemon has reached a leader.

A restart in place (offline_restart.py) continues a task that ran a moment ago. After a reboot, the
swarm may have replaced the task or failed its volumes over, so more conditions apply.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from swarmpy.core.container.restarts.offline_restart import may_fail_over, may_restart_offline
from swarmpy.core.model.volumes import data_kind, is_before_switch, is_dispensable, is_held
from swarmpy.pb.dispatcher_pb2 import AbsentNode
from swarmpy.pb.objects_pb2 import Node, Task, Volume
from swarmpy.pb.specs_pb2 import ClusterSpec
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, RESTART_CONDITION_NONE

MAX_ABSENCE_DAYS: Final = 7


class Hold(NamedTuple):
    """Why a task does not start."""

    cause: str
    may_force: bool = False
    """It is safe if the swarm has not recovered the task elsewhere, which an operator can know."""


def stores_secrets(settings: ClusterSpec, node: Node) -> bool:
    """Return whether a node keeps its tasks' secrets on disk. A manager's log has them anyway."""
    return not settings.autolock and (settings.store_secrets or node.spec.role == NODE_ROLE_MANAGER)


def may_ever_start(task: Task) -> bool:
    """Return whether a task can start without a leader at all. Jobs and migrations cannot."""
    is_continuous = may_restart_offline(task) or task.may_force_start
    return is_continuous and task.spec.restart.condition != RESTART_CONDITION_NONE


def volume_hold(volume: Volume, node_id: str) -> Hold | None:
    """Return why the node's copy of a volume may not be the current one.

    An armed lease needs no hold: the task starts only once the standby has renewed it.
    """
    name, lease = volume.spec.name, volume.standby.lease
    if volume.removing or volume.missing or (volume.node_ids and node_id not in volume.node_ids):
        return Hold(f"volume {name} is no longer on this node")
    if volume.HasField("restore") or is_held(volume):
        return Hold(f"a {volume.hold.purpose or 'restore'} of volume {name} has not finished")
    if is_before_switch(volume.move):
        return Hold(f"volume {name} was being moved", may_force=True)
    is_leased = lease.armed_epoch and lease.terms.source_node_id == node_id
    if (volume.spec.HasField("standby") or volume.standby.node_id) and not is_leased:
        return Hold(f"volume {name} has a standby, which may have taken over", may_force=True)
    return None


def task_holds(task: Task, volumes: Sequence[Volume], *, is_needed_for_quorum: bool) -> list[Hold]:
    """Return the holds that follow from a task's own assignment and the volumes that it mounts."""
    if not may_ever_start(task):
        return [Hold(task.offline_restart_ban or "it runs only once")]
    ban = Hold(task.offline_restart_ban, may_force=True) if task.offline_restart_ban else None
    holds = [*(volume_hold(one, task.node_id) for one in volumes), ban]
    has_data = any(data_kind(one).is_anonymous and not is_dispensable(one) for one in volumes)
    if has_data and not is_needed_for_quorum and may_fail_over(task, volumes):
        cause = "it may have continued on another node, with a new anonymous volume"
        holds.append(Hold(cause, may_force=True))
    return list(filter(None, holds))


def is_replaced(task_id: str, task_version: int, node: AbsentNode) -> bool:
    """Return whether the leader no longer wants a task. A newer task has come after that report."""
    return task_version <= node.version and task_id not in node.task_ids
