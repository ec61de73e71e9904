"""How long a stopping task must keep serving when a Traefik service routes to it.

Traefik polls the Docker API for the addresses of tasks, and does not acknowledge a change. It sends
requests to a stopping task until its next poll.

Source: https://doc.traefik.io/traefik/providers/swarm/
"""

import re
from collections.abc import Callable, Iterable

from swarmpy.core.container.docker_socket import is_engine_socket
from swarmpy.core.model.task import is_serving
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.specs_pb2 import ContainerSpec

DEFAULT_POLL_S = 15
MARGIN_S = 3
"""For the poll itself, and for Traefik's limit of one reload in 2 s."""
POLL_MAX_S = 45
"""A replacement waits a limited time for its predecessor; see orchestrator/stop_first.py."""

_PROVIDER = re.compile(r"providers[._](swarm|docker[._]swarmmode)", re.IGNORECASE)
_POLL = re.compile(r"providers[._]\w+[._]\w*refreshseconds[= ]([0-9]{1,6})s?(?!\S)", re.IGNORECASE)


def traefik_drain_s(
    task: Task,
    service: Service,
    siblings: Callable[[], Iterable[Task]],
    services: Iterable[Service],
) -> float:
    """Return the drain time for a task that is asked to stop, or 0 if it needs none.

    Without another serving task, draining would only prolong the outage.
    """
    labels = {key.lower(): value.lower() for key, value in service.spec.labels.items()}
    if (
        not any(key.startswith("traefik.") for key in labels)
        or labels.get("traefik.enable") == "false"
        or service.removing
        or not any(other.id != task.id and is_serving(other) for other in siblings())
    ):
        return 0
    containers = (item for one in services if not one.removing for item in one.spec.task.containers)
    poll_s = max(map(_poll_s, containers), default=0)
    return min(poll_s, POLL_MAX_S) + MARGIN_S if poll_s else 0


def _poll_s(container: ContainerSpec) -> int:
    """Return the poll interval of a Traefik container, and 0 for any other."""
    variables = (f"{key}={value}" for key, value in container.environment.items())
    settings = " ".join((*container.command, *container.args, *variables))
    is_configured_by_file = container.image.rpartition("/")[2].startswith("traefik") and any(
        is_engine_socket(mount.source) for mount in container.mounts
    )
    if not (is_configured_by_file or _PROVIDER.search(settings)):
        return 0
    match = _POLL.search(settings)
    return int(match[1]) if match else DEFAULT_POLL_S
