"""A service that publishes a port of the built-in ingress takes that port over."""

from collections.abc import Iterable

from swarmpy.core.routes.role import is_ingress_node
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.objects_pb2 import Node, Task
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import PROTOCOL_TCP, PUBLISH_MODE_HOST, TASK_STATE_REMOVE, PortConfig


def published_ports(ports: Iterable[PortConfig]) -> set[int]:
    return {port.published for port in ports if port.published and port.protocol == PROTOCOL_TCP}


def mesh_ports(services: Iterable[ServiceEndpoints]) -> set[int]:
    """Return the TCP ports that every node publishes."""
    return published_ports(frontend.port for service in services for frontend in service.frontends)


def host_ports(tasks: Iterable[Task]) -> set[int]:
    """Return the TCP ports that a node's tasks publish in host mode.

    The newest task of a service counts even if it has ended, as its replacement needs the port.
    """
    oldest_first = sorted(tasks, key=lambda task: (task.sequence, task.created_at_ms))
    newest = {task.service_id: task for task in oldest_first}
    return published_ports(
        port
        for task in newest.values()
        if task.desired_state != TASK_STATE_REMOVE
        for port in task.ports
        if port.mode == PUBLISH_MODE_HOST
    )


def taken_ports(old: ServiceSpec | None, new: ServiceSpec, nodes: Iterable[Node]) -> list[int]:
    """Return which ingress ports a new or changed service takes over."""
    added = published_ports(new.endpoint.ports) - published_ports(old.endpoint.ports if old else ())
    if not added:
        return []
    served = {port for n in nodes if is_ingress_node(n) for port in n.description.ingress_ports}
    return sorted(added & served)
