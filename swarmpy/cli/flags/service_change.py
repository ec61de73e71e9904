"""What the flags of an update make of a spec that is there."""

from __future__ import annotations

from collections.abc import Iterable, MutableMapping
from typing import Any

from swarmpy.cli.flags.choices import drop
from swarmpy.cli.flags.parse import spread, words
from swarmpy.cli.flags.ports import ports
from swarmpy.cli.flags.service import ChangeFlags
from swarmpy.cli.flags.service_spec import apply_flags
from swarmpy.pb.specs_pb2 import ContainerSpec, ServiceSpec


def apply_change(spec: ServiceSpec, flags: ChangeFlags) -> None:
    """Change `spec` as the flags say. Raises typer.BadParameter."""
    _remove(spec, flags)
    apply_flags(spec, flags)
    container = spec.task.containers[0]
    container.image = flags.image or container.image
    if flags.args:
        container.args[:] = words(flags.args)


def _remove(spec: ServiceSpec, flags: ChangeFlags) -> None:
    """Take away what is named; what is not there need not be."""
    _forget(spec.labels, flags.label_rm)
    closed = [(port.target, port.protocol) for text in flags.publish_rm for port in ports(text)]
    drop(spec.endpoint.ports, closed, lambda port: (port.target, port.protocol))
    task = spec.task
    drop(task.networks, flags.network_rm, lambda network: network.network)
    drop(task.placement.constraints, flags.constraint_rm, str)
    drop(task.placement.spread, [spread(text) for text in flags.placement_pref_rm], str)
    drop(task.placement.tolerations, flags.toleration_rm, lambda toleration: toleration.key)
    drop(spec.depends_on, flags.depends_on_rm, lambda wait: wait.service)
    _forget(task.reservations.generic, flags.generic_resource_rm)
    _remove_from_container(task.containers[0], flags)


def _remove_from_container(container: ContainerSpec, flags: ChangeFlags) -> None:
    _forget(container.environment, flags.env_rm)
    _forget(container.labels, flags.container_label_rm)
    drop(container.mounts, flags.mount_rm, lambda mount: mount.target)
    drop(container.configs, flags.config_rm, lambda config: config.name)
    drop(container.secrets, flags.secret_rm, lambda secret: secret.name)
    drop(container.host.groups, flags.group_rm, str)
    _forget(container.host.sysctls, flags.sysctl_rm)
    drop(container.host.ulimits, flags.ulimit_rm, lambda limit: limit.name)
    drop(container.extra_hosts, flags.host_rm, lambda line: line.partition(":")[0])
    drop(container.dns.servers, flags.dns_rm, str)
    drop(container.dns.search, flags.dns_search_rm, str)
    drop(container.dns.options, flags.dns_option_rm, str)


def _forget(present: MutableMapping[str, Any], keys: Iterable[str]) -> None:
    for key in keys:
        present.pop(key, None)
