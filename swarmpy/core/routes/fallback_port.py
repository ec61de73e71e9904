"""Finds the port for a Traefik router that names none.

Traefik takes the container's lowest exposed port. Only a task's node knows its image, and the
image may differ between tasks, so the choice is made for each task. Port 80 is preferred, because
an image may listen there without exposing it.

    RouteBackend.fallback_port -> Task.fallback_port -> the runtime binds `lowest_exposed` too
      -> Listening.fallback_port, while only that port listens -> Backend.target
"""

from collections.abc import Iterable
from typing import Final

from swarmpy.pb.objects_pb2 import Route, Task
from swarmpy.pb.types_pb2 import PROTOCOL_TCP, PUBLISH_MODE_HOST, PUBLISH_MODE_ROUTED, PortConfig

DEFAULT_PORT: Final = 80


def set_fallback_port(task: Task, routes: Iterable[Route]) -> None:
    """Set a new task's fallback port if one of its service's `routes` may use one."""
    for backend in (one for route in routes for one in route.spec.backends):
        is_asked = backend.service == task.service_name and backend.HasField("fallback_port")
        if is_asked and any(map(_is_default, task.ports)):
            task.fallback_port = backend.fallback_port


def lowest_exposed(task: Task, image_ports: Iterable[int]) -> int:
    """Return a task's fallback port, or 0. Routes cannot reach a port in host mode."""
    in_host_mode = {port.target for port in task.ports if port.mode == PUBLISH_MODE_HOST}
    ports = {task.fallback_port, *image_ports} - {0} - in_host_mode
    return 0 if DEFAULT_PORT in ports else min(ports, default=0)


def served_target(port: PortConfig, task: Task) -> int:
    """Return the container port at which a task serves a port of its service."""
    return (_is_default(port) and task.status.listening.fallback_port) or port.target


def _is_default(port: PortConfig) -> bool:
    is_routed = port.mode == PUBLISH_MODE_ROUTED
    return is_routed and (port.protocol, port.target) == (PROTOCOL_TCP, DEFAULT_PORT)
