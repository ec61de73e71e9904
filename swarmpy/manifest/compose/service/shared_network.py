"""`network_mode: service:vpn`: a container in another one's network is one more of its pod."""

from __future__ import annotations

from collections.abc import Mapping

from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_ALWAYS,
    CONTAINER_RESTART_UNSPECIFIED,
    Dependency,
    ServiceSpec,
)

PREFIX = "service:"


def join(
    specs: dict[str, ServiceSpec], sections: Mapping[str, Reader], context: Context
) -> dict[str, ServiceSpec]:
    """Move each such service into the tasks of the one that it names, and return that one by its
    name: it then answers to it, too, and is waited for in its place.
    """
    joined: dict[str, ServiceSpec] = {}
    for name, section in sections.items():
        mode = section.text("network_mode")
        if not mode.startswith(PREFIX):
            continue
        host = specs.get(mode.removeprefix(PREFIX))
        if host is None or sections[mode.removeprefix(PREFIX)].text("network_mode"):
            what = f"{mode!r} names no service of this file that has a network"
            section.fault("network_mode", what)
            continue
        _move(name, specs.pop(name), host)
        joined[name] = host
        gone, kept = context.stored_name(name), host.name
        for spec in specs.values():
            waits = {one.service: one for one in spec.depends_on}
            if gone in waits:
                condition = waits.pop(gone).condition
                if spec is not host:
                    waits.setdefault(kept, Dependency(service=kept, condition=condition))
                del spec.depends_on[:]
                spec.depends_on.extend(waits.values())
        where = mode.removeprefix(PREFIX)
        place, path = section.place_of("network_mode"), section.path_of("network_mode")
        section.problems.warn(place, path, f"{name} runs inside the tasks of {where}")
    return joined


def _move(name: str, moved: ServiceSpec, host: ServiceSpec) -> None:
    container = moved.task.containers[0]
    container.ClearField("hostname")
    container.limits.CopyFrom(moved.task.limits)
    container.reservations.CopyFrom(moved.task.reservations)
    host.task.containers.append(container)
    host.task.init_containers.extend(moved.task.init_containers)
    host.endpoint.ports.extend(moved.endpoint.ports)
    for attachment in host.task.networks:
        attachment.aliases.append(name)
    known = {host.name, *(one.service for one in host.depends_on)}
    host.depends_on.extend(one for one in moved.depends_on if one.service not in known)
    if host.task.container_restart == CONTAINER_RESTART_UNSPECIFIED:
        host.task.container_restart = CONTAINER_RESTART_ALWAYS
