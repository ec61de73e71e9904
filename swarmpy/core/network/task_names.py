"""Decides, from their specs, how tasks resolve themselves and each other before they are ready.

None of this applies to Kubernetes pods, whose Services say whether unready pods have names.
"""

import re
from collections.abc import Iterable, Iterator

from swarmpy.core.container.probe import ProbeKind, probe_of
from swarmpy.core.model.pod import all_containers, follows_kubernetes_rules, needs_sandbox
from swarmpy.core.model.service import desired_replicas
from swarmpy.core.model.task import is_live, is_ready, should_run
from swarmpy.errors import InvalidInput
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.pb.specs_pb2 import ServiceSpec, TaskSpec
from swarmpy.pb.types_pb2 import TASK_STATE_STARTING

SHORT_ID_LENGTH = 12
"""The engine's default hostname is this many characters of the container id."""
_HOST = re.compile(r"(?:(?<=//)|(?<![\w./$-])(?:-h)?)(\w[\w.-]*+)(?!://)")
"""A word that can be a host name: not a part of a path, a variable, an option or a URL scheme."""


def is_unready(task: Task) -> bool:
    """Return whether a task should become ready, and is not."""
    return not is_ready(task) and is_live(task) and should_run(task) and _applies(task.spec)


def has_started_unready(task: Task) -> bool:
    """Return whether an unready task can have a running container on a network."""
    return task.status.state >= TASK_STATE_STARTING and bool(task.addresses) and is_unready(task)


def default_hostname(task: Task) -> str:
    """Return the hostname of a task whose spec sets none, or "" if it is not known yet."""
    container_id = task.status.sandbox_id if needs_sandbox(task.spec) else task.status.container_id
    return task.hostname or container_id[:SHORT_ID_LENGTH]


def hostname_of(task: Task, node: Node | None) -> str:
    """Return a task's hostname in lowercase, or "" if it must not resolve to the task."""
    if not _applies(task.spec) or not task.spec.containers:
        return ""
    hostname = task.spec.containers[0].hostname or default_hostname(task)
    if "{{" not in hostname:
        return hostname.lower()
    if node is None:
        return ""
    from swarmpy.core.container.templates.template import render, values_of  # noqa: PLC0415  slow to import

    try:
        hostname = render(hostname, values_of(task, node.description, node.status.address), {})
    except InvalidInput:  # its node rejects the task
        return ""
    return "" if hostname == node.description.hostname else hostname.lower()


def dns_servers_of(task: Task) -> list[str]:
    """Return the servers that a task asks for external names before the node's resolvers."""
    if not _applies(task.spec):
        return []
    containers = all_containers(task.spec)
    return list(dict.fromkeys(server for one in containers for server in one.dns.servers))


def resolves_to_self(service: Service, stack: str) -> bool:
    """Return whether a service's names resolve to the asking task even when it is ready.

    A single replica can then listen on its name, and a health check never tests another replica.
    """
    spec = service.spec
    return _applies(spec.task) and (
        desired_replicas(service) == 1 or _mentions(_checks(spec.task), spec, stack)
    )


def are_peers(one: ServiceSpec, other: ServiceSpec, stack: str) -> bool:
    """Return whether two services of a stack may need each other to become ready.

    Either their health checks name each other, or they look like members of one cluster: they run
    the same image, and both have a hostname or their settings name each other. Other clients must
    keep getting the VIP, because some resolve a name only once.
    """
    if not (_applies(one.task) and _applies(other.task)):
        return False
    pairs = ((one, other), (other, one))
    if all(_mentions(_checks(a.task), b, stack) for a, b in pairs):
        return True
    first, second = one.task.containers[0], other.task.containers[0]
    return first.image == second.image and (
        bool(first.hostname and second.hostname)
        or all(_mentions(_settings(a.task), b, stack) for a, b in pairs)
    )


def named_services(spec: ServiceSpec, rows: Iterable[Service], stack: str) -> list[Service]:
    """Return those services of a stack that a spec's check, command or environment names."""
    hosts = _hosts_in(_settings(spec.task))
    return [row for row in rows if _has_name(hosts, row.spec, stack)]


def _applies(spec: TaskSpec) -> bool:
    return not follows_kubernetes_rules(spec)


def _checks(spec: TaskSpec) -> Iterator[str]:
    """Yield the arguments of the commands that check a task."""
    for container in spec.containers:
        yield from container.health_check.test[1:]
        for kind in ProbeKind:
            if probe := probe_of(container, kind):
                yield from probe.exec.command


def _settings(spec: TaskSpec) -> Iterator[str]:
    yield from _checks(spec)
    for container in spec.containers:
        yield from (*container.command, *container.args, *container.environment.values())


def _mentions(texts: Iterable[str], service: ServiceSpec, stack: str) -> bool:
    """Return whether a text has one of the service's names, alone or followed by a domain."""
    return _has_name(_hosts_in(texts), service, stack)


def _hosts_in(texts: Iterable[str]) -> set[str]:
    return {host for text in texts for host in _HOST.findall(text.lower())}


def _has_name(hosts: set[str], service: ServiceSpec, stack: str) -> bool:
    if not hosts:
        return False
    short = service.name.removeprefix(f"{stack}_").lower()
    aliases = (alias for network in service.task.networks for alias in network.aliases)
    names = {name.lower() for name in (service.name, short, service.container_name, *aliases)}
    names.add(f"{stack.lower()}-{short}-1")
    qualified = f"{short}.{stack.lower()}."
    return any(host in names or f"{host}.".startswith(qualified) for host in hosts)
