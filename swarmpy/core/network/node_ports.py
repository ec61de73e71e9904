"""Looks up the node port to which a pod's port is bound."""

from swarmpy.errors import NotFound
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import PROTOCOL_TCP


def node_port(task: Task, target: int) -> int:
    """Return the node port bound to a task's TCP target port. Raises NotFound."""
    for port in task.status.ports:
        if (port.target, port.protocol) == (target, PROTOCOL_TCP) and port.host_port:
            return port.host_port
    declared = ", ".join(str(port.target) for port in task.status.ports) or "none"
    raise NotFound(
        f"the pod does not declare port {target} (declared ports: {declared})",
        remedy="add it to the container's ports",
    )
