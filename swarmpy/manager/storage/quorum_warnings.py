"""Warns when a command leaves a volume with a standby on a manager that the quorum needs."""

from collections.abc import Iterable

from swarmpy.core.findings.catalogue.protection import FAILOVER_NEEDS_QUORUM
from swarmpy.core.model.volumes import follows_tasks
from swarmpy.core.storage.protection import quorum_obstacle
from swarmpy.pb.control_pb2 import UpdateNodeRequest
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN, NODE_ROLE_MANAGER
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.view import View


def warn_of_new_source(view: View, volumes: Iterable[Volume], node_id: str) -> None:
    """Warn about volumes that move to a node, or are attached to it."""
    protected = [row for row in volumes if row.spec.HasField("standby")]
    if len(view.nodes) < 2 or not protected or (node := view.nodes.find(node_id)) is None:
        return
    if obstacle := quorum_obstacle([node], list(view.nodes)):
        names, (reason, remedy) = sorted(row.spec.name for row in protected), obstacle
        warn(
            FAILOVER_NEEDS_QUORUM(*names, condition_text="", reason_text=reason, remedy_text=remedy)
        )


def warn_of_node_update(view: View, node_id: str, request: UpdateNodeRequest) -> None:
    """Warn about a new role or a drain, which `view` already has."""
    is_drain = request.availability == AVAILABILITY_DRAIN
    leaving = list(filter(follows_tasks, view.volumes.by("node_id", node_id))) if is_drain else []
    for node in view.nodes if leaving or request.role else ():
        if node.spec.role == NODE_ROLE_MANAGER:
            present = view.volumes.by("node_id", node.id) if request.role else ()
            arriving = (row for row in leaving if row.standby.node_id == node.id)
            warn_of_new_source(view, [*present, *arriving], node.id)
