"""The checks of a service spec for which clients expect Docker Swarm's own messages.

Native validation runs afterwards and covers the rest. Performs no I/O.
"""

import re
from collections.abc import Iterable, Iterator

from swarmpy.dockerapi.errors import DockerError, rpc_error
from swarmpy.dockerapi.swarm.schema import Json
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import PUBLISH_MODE_MESH

NAME_MAX = 63
_NAME = re.compile(r"[a-zA-Z0-9]([a-zA-Z0-9_.-]*[a-zA-Z0-9])?")
"""Docker Swarm allows no dots, but Compose files and Kubernetes do, and their services can be
updated through this API.
"""
_REFERENCE = re.compile(
    r"(([a-zA-Z0-9.-]+|\[[0-9a-fA-F:]+\])(:[0-9]+)?/)?[a-z0-9][a-z0-9._/-]*"
    r"(:\w[\w.-]{0,127})?(@[a-z0-9]+:[0-9a-f]{32,})?",
    re.ASCII,
)
_MINIMUMS = (
    ("NanoCPUs", 1_000_000, "invalid cpu value {:g}: Must be at least 0.001", 1e9),
    ("MemoryBytes", 4 << 20, "invalid memory value {:.0f}: Must be at least 4MiB", 1),
)


def reject_invalid(spec: Json) -> None:
    """Raise DockerError for the first problem of a decoded spec."""
    task = spec["TaskTemplate"]
    if task["Runtime"] == "container" and "ContainerSpec" not in task:
        raise DockerError(400, "mismatched Runtime and *Spec fields")
    for problem in _problems(spec):
        raise rpc_error("InvalidArgument", problem)


def _problems(spec: Json) -> Iterator[str]:
    name, task = spec["Name"], spec["TaskTemplate"]
    if not _NAME.fullmatch(name):
        yield "name must be valid as a DNS name component"
    if len(name) > NAME_MAX:
        yield f"name must be {NAME_MAX} characters or fewer"
    if task["Runtime"] == "container":
        yield from _container_problems(task["ContainerSpec"])
    for part in ("Limits", "Reservations"):
        for field, minimum, message, unit in _MINIMUMS:
            value = task.get("Resources", {}).get(part, {}).get(field, 0)
            if value and value < minimum:
                yield message.format(value / unit)
    if "UpdateConfig" in spec and spec["Mode"].keys() & {"ReplicatedJob", "GlobalJob"}:
        yield "Jobs may not have an update config"
    yield from _endpoint_problems(spec.get("EndpointSpec", {}))


def _container_problems(container: Json) -> Iterator[str]:
    if not (image := container.get("Image", "")):
        yield "ContainerSpec: image reference must be provided"
    elif len(image) > 1000 or not _REFERENCE.fullmatch(image):
        yield f'ContainerSpec: "{image}" is not a valid repository/tag'
    else:
        targets: set[str] = set()
        for mount in container.get("Mounts", ()):
            target = mount.get("Target", "")
            if target in targets:
                yield f"ContainerSpec: duplicate mount point: {target}"
            targets.add(target)


def _endpoint_problems(endpoint: Json) -> Iterator[str]:
    published: set[tuple[int, str]] = set()
    for port in endpoint.get("Ports", ()):
        if endpoint["Mode"] == "dnsrr" and port["PublishMode"] == "ingress":
            yield "EndpointSpec: port published with ingress mode can't be used with dnsrr mode"
        key = (port.get("PublishedPort", 0), port["Protocol"])
        if key[0] and key in published:
            yield "EndpointSpec: duplicate published ports provided"
        published.add(key)


def reject_port_conflict(spec: ServiceSpec, services: Iterable[Service]) -> None:
    """Raise DockerError if another service publishes one of the routing mesh ports."""
    wanted = {
        (port.protocol, port.published)
        for port in spec.endpoint.ports
        if port.published and port.mode == PUBLISH_MODE_MESH
    }
    for other in services:
        if other.removing or other.spec.name == spec.name:
            continue
        for port in (*other.ports, *other.spec.endpoint.ports):
            if port.mode == PUBLISH_MODE_MESH and (port.protocol, port.published) in wanted:
                raise rpc_error(
                    "InvalidArgument",
                    f"port '{port.published}' is already in use by service '{other.spec.name}' "
                    f"({other.id}) as an ingress port",
                )
