"""Puts services that share a namespace into one pod.

A service with `service:vpn` in `network_mode`, `ipc` or `pid` becomes another container in the pod
of `vpn`. The containers of a pod always share their network and IPC namespaces.
"""

from collections.abc import Iterable, Mapping
from copy import deepcopy
from graphlib import CycleError, TopologicalSorter

from swarmpy.core.findings.catalogue.manifest import SHARED_TASK
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.networks import HOST
from swarmpy.manifest.compose.service.container_names import SERVICE_PREFIX
from swarmpy.manifest.compose.service.dependencies import (
    add_container_dependencies,
    read_depends_on,
)
from swarmpy.manifest.problems import suggest_name
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_ALWAYS,
    CONTAINER_RESTART_NEVER,
    CONTAINER_RESTART_ON_FAILURE,
    CONTAINER_RESTART_UNSPECIFIED,
    ContainerRestart,
    Dependency,
    ServiceSpec,
)
from swarmpy.pb.types_pb2 import RESTART_CONDITION_NONE, RESTART_CONDITION_ON_FAILURE

KEYS = ("network_mode", "ipc", "pid")


def merge_into_pods(
    specs: dict[str, ServiceSpec], sections: Mapping[str, Reader], context: Context
) -> dict[str, ServiceSpec]:
    """Move each service that joins a namespace of another one into that service's pod.

    Returns the moved service's name -> the spec of the pod, which takes over its DNS name and the
    dependencies on it.
    """
    targets = {name: _targets(section, specs) for name, section in sections.items()}
    containers = {name: spec.task.containers[0] for name, spec in specs.items()}
    host_of: dict[str, str] = {}
    for name in _join_order(targets, sections):
        section, key = sections[name], next(iter(targets[name]))
        host, *others = sorted({host_of.get(target, target) for target in targets[name].values()})
        if others:
            what = f"shares namespaces with both {host} and {others[0]}, which are separate pods"
            section.error(key, what, remedy=f"give {others[0]} network_mode: service:{host}")
            continue
        if "network_mode" not in targets[name] and not _has_same_mode(
            specs[name], specs[host], context
        ):
            what = f"joins the pod of {host}, which has another network_mode"
            section.error(key, what, remedy="give both the same network_mode")
            continue
        if owner := targets[name].get("ipc"):
            shared = "host" if containers[owner].host.ipc == "host" else ""
            for container in (containers[owner], containers[name]):
                if container.host.ipc != shared:
                    container.host.ipc = shared
        host_of[name] = host
        _move(name, specs.pop(name), specs[host], context)
        containers[name] = specs[host].task.containers[-1]
        what = f"{name} runs inside the tasks of {host}"
        if key != "network_mode":
            what += " and also shares its network, so they must listen on different ports"
        section.problems.warn(section.position_of(key), section.path_of(key), what, SHARED_TASK)
    for name, host in host_of.items():
        entries = read_depends_on(sections[name]).items()
        in_pod = {other: entry for other, entry in entries if host_of.get(other, other) == host}
        add_container_dependencies(specs[host], name, in_pod)
    hosts = {context.stored_name(name): specs[host].name for name, host in host_of.items()}
    for spec in specs.values():
        _redirect_dependencies(spec, hosts)
    return {name: specs[host] for name, host in host_of.items()}


def joined_services(service: Reader) -> dict[str, str]:
    """Return each of KEYS that names a service -> that service."""
    keys = (key for key in KEYS if service.text(key).startswith(SERVICE_PREFIX))
    return {key: service.text(key).removeprefix(SERVICE_PREFIX) for key in keys}


def _targets(service: Reader, specs: Mapping[str, ServiceSpec]) -> dict[str, str]:
    """Return the `joined_services` that are deployed, and report the others."""
    found = {}
    for key, name in joined_services(service).items():
        if name in specs:
            found[key] = name
        else:
            remedy = suggest_name(name, specs) or "add it, or activate its profile"
            service.error(key, f"service {name!r} is not in this file", remedy=remedy)
    return found


def _join_order(targets: Mapping[str, dict[str, str]], sections: Mapping[str, Reader]) -> list[str]:
    """Return the services that join others: each after its targets, and otherwise in file order."""
    graph = {name: found.values() for name, found in targets.items()}
    depths: dict[str, int] = {}
    try:
        for name in TopologicalSorter(graph).static_order():
            depths[name] = max((depths[target] + 1 for target in graph[name]), default=0)
    except CycleError as error:
        cycle = error.args[1][::-1]
        key = next(key for key, target in targets[cycle[0]].items() if target == cycle[1])
        what = f"circular reference: {' -> '.join(cycle)}"
        sections[cycle[0]].error(key, what, remedy="remove one of them")
        return []
    return sorted(filter(targets.get, targets), key=depths.__getitem__)


def _has_same_mode(spec: ServiceSpec, other: ServiceSpec, context: Context) -> bool:
    """Return whether both use the host's network, no network, or networks of the swarm."""
    first, second = (
        {item.network == context.stored_name(HOST) for item in one.task.networks}
        for one in (spec, other)
    )
    return first == second


def _redirect_dependencies(spec: ServiceSpec, hosts: Mapping[str, str]) -> None:
    """Replace each dependency on a moved service with one on the service that hosts it."""
    entries = sorted(map(deepcopy, spec.depends_on), key=lambda entry: entry.service in hosts)
    if any(entry.service in hosts for entry in entries):
        for entry in entries:
            entry.service = hosts.get(entry.service, entry.service)
        del spec.depends_on[:]
        _add_dependencies(spec, entries)


def _add_dependencies(spec: ServiceSpec, entries: Iterable[Dependency]) -> None:
    """Add dependencies on other services. Of two on the same one, the first sets the condition."""
    for entry in entries:
        known = next((one for one in spec.depends_on if one.service == entry.service), None)
        if known is not None:
            known.optional &= entry.optional
            known.restart |= entry.restart
        elif entry.service != spec.name:
            spec.depends_on.append(entry)


def _own_restart(moved: ServiceSpec) -> ContainerRestart.ValueType:
    """Return the restart policy of a service that may run once; the others get their pod's."""
    condition = moved.task.restart.condition
    if condition == RESTART_CONDITION_NONE:
        return CONTAINER_RESTART_NEVER
    if condition == RESTART_CONDITION_ON_FAILURE or moved.may_be_script:
        return CONTAINER_RESTART_ON_FAILURE
    return CONTAINER_RESTART_UNSPECIFIED


def _move(name: str, moved: ServiceSpec, host: ServiceSpec, context: Context) -> None:
    container = moved.task.containers[0]
    container.ClearField("hostname")
    if container.host.no_network:
        container.host.no_network = False
    container.limits.CopyFrom(moved.task.limits)
    container.reservations.CopyFrom(moved.task.reservations)
    container.restart = _own_restart(moved)
    host.task.containers.append(container)
    host.engine_names.update(moved.engine_names)
    host.task.init_containers.extend(moved.task.init_containers)
    host.endpoint.ports.extend(moved.endpoint.ports)
    host.endpoint.loopback_ports.extend(moved.endpoint.loopback_ports)
    attachments = {item.network: item for item in host.task.networks}
    for own in moved.task.networks:
        if moved.container_name and own.network != context.stored_name(HOST):
            own.aliases.append(moved.container_name)
        if (attachment := attachments.get(own.network)) is None:
            host.task.networks.append(own)
        else:
            attachment.aliases.extend(own.aliases)
            attachment.address = attachment.address or own.address
    for attachment in host.task.networks:
        if attachment.network != context.stored_name(HOST):
            attachment.aliases.append(name)
    _add_dependencies(host, moved.depends_on)
    if host.task.container_restart == CONTAINER_RESTART_UNSPECIFIED:
        host.task.container_restart = CONTAINER_RESTART_ALWAYS
