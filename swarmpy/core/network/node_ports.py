"""Where a pod's ports answer: on its node, each at a number of the node's."""

from __future__ import annotations

from swarmpy.errors import NotFound
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import PROTOCOL_TCP


def node_port(task: Task, target: int) -> int:
    """Return where a port of a task answers on its node. Raises NotFound."""
    for port in task.status.ports:
        if (port.target, port.protocol) == (target, PROTOCOL_TCP) and port.host_port:
            return port.host_port
    there = ", ".join(str(port.target) for port in task.status.ports) or "none"
    raise NotFound(
        f"the pod declares no port {target}; it declares {there}",
        remedy="add it to the container's ports",
    )
