"""Opens and closes a node's maintenance window, and marks its planned reboot as overdue."""

from collections.abc import Iterable

from swarmpy.core.model.actions import Decision, EndReboot, SetMaintenance
from swarmpy.core.model.events import RecordEvent, node_event
from swarmpy.core.model.node import reboot_phase
from swarmpy.core.model.volumes import local_data_warnings
from swarmpy.pb.objects_pb2 import Node, Service, Task, Volume


def reconcile(
    node: Node,
    now_ms: int,
    volumes: Iterable[Volume] = (),
    tasks: Iterable[Task] = (),
    services: Iterable[Service] = (),
) -> Decision:
    """Return the actions that open or close the window now, and when to requeue.

    `volumes` and `tasks` are those on the node.
    """
    window = node.spec.maintenance
    is_open = window.starts_at_ms <= now_ms < window.ends_at_ms
    next_ms = next((at for at in (window.starts_at_ms, window.ends_at_ms) if now_ms < at), None)
    if reboot_phase(node):
        if node.reboot.deadline_ms <= now_ms:
            return Decision((EndReboot(node.id, is_overdue=True),))
        next_ms = min(filter(None, (next_ms, node.reboot.deadline_ms)))
    if is_open == node.in_maintenance:
        return Decision(requeue_at_ms=next_ms)
    events = (
        _event(node, is_open),
        *(local_data_warnings(node, volumes, tasks, services) if is_open else ()),
    )
    return Decision((SetMaintenance(node.id, is_open), *events), next_ms)


def _event(node: Node, is_open: bool) -> RecordEvent:
    if is_open:
        return node_event(node, "MaintenanceBegan", "maintenance window started; draining the node")
    return node_event(node, "MaintenanceEnded", "maintenance window ended; accepting tasks again")
