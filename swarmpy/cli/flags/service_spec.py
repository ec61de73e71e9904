"""Applies service and cron job flags to a new or existing service spec."""

from collections.abc import Iterable, MutableMapping
from typing import Any

import typer

from swarmpy.cli.flags.base import drop, merge, parse_choice
from swarmpy.cli.flags.container import apply_to_container
from swarmpy.cli.flags.parse import (
    attachment,
    budget,
    counts,
    dependency,
    duration_s,
    labels,
    nano_cpus,
    ratio,
    size_bytes,
    split_command,
    spread,
    toleration,
)
from swarmpy.cli.flags.ports import is_loopback, ports
from swarmpy.cli.flags.service import ChangeFlags, SpecFlags
from swarmpy.cli.flags.unsupported import REGISTRY_AUTH_WARNING
from swarmpy.cli.output.messages import warn
from swarmpy.core.model.pod import mount_path
from swarmpy.core.model.requests import limits_of
from swarmpy.core.model.service import SCALABLE_MODES, resize
from swarmpy.core.update.strategies import clear_batch_settings, set_update_all_at_once
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_ALWAYS,
    CONTAINER_RESTART_NEVER,
    CONTAINER_RESTART_ON_FAILURE,
    ENDPOINT_MODE_DNS,
    ENDPOINT_MODE_VIRTUAL_ADDRESS,
    ContainerSpec,
    ServiceSpec,
)
from swarmpy.pb.types_pb2 import (
    FAILURE_ACTION_CONTINUE,
    FAILURE_ACTION_PAUSE,
    FAILURE_ACTION_ROLLBACK,
    RESTART_CONDITION_ANY,
    RESTART_CONDITION_NONE,
    RESTART_CONDITION_ON_FAILURE,
    UPDATE_ORDER_START_FIRST,
    UPDATE_ORDER_STOP_FIRST,
    UpdateConfig,
)

RESTARTS = {
    "any": RESTART_CONDITION_ANY,
    "on-failure": RESTART_CONDITION_ON_FAILURE,
    "none": RESTART_CONDITION_NONE,
}
CONTAINER_RESTARTS = {
    "always": CONTAINER_RESTART_ALWAYS,
    "on-failure": CONTAINER_RESTART_ON_FAILURE,
    "never": CONTAINER_RESTART_NEVER,
}
FAILURE_ACTIONS = {
    "pause": FAILURE_ACTION_PAUSE,
    "continue": FAILURE_ACTION_CONTINUE,
    "rollback": FAILURE_ACTION_ROLLBACK,
}
ENDPOINT_MODES = {"vip": ENDPOINT_MODE_VIRTUAL_ADDRESS, "dnsrr": ENDPOINT_MODE_DNS}
ORDERS = {"stop-first": UPDATE_ORDER_STOP_FIRST, "start-first": UPDATE_ORDER_START_FIRST}


def apply_flags(spec: ServiceSpec, flags: SpecFlags) -> None:
    """Apply the flags to `spec`. Raises typer.BadParameter."""
    if not spec.task.containers:
        spec.task.containers.add(name="main")
    if flags.with_registry_auth:
        warn(REGISTRY_AUTH_WARNING)
    spec.labels.update(labels(flags.label))
    if flags.no_resolve_image is not None:
        spec.no_resolve_image = flags.no_resolve_image
    if flags.revisions_kept is not None:
        spec.revisions_kept = flags.revisions_kept
    merge(
        spec.depends_on, [dependency(item) for item in flags.depends_on], lambda item: item.service
    )
    apply_to_container(spec.task.containers[0], flags)
    _apply_resources(spec, flags)
    _apply_placement(spec, flags)
    _apply_restart(spec, flags)
    _apply_update(spec, flags)
    _apply_ports(spec, flags)
    if flags.endpoint_mode:
        spec.endpoint.mode = parse_choice(ENDPOINT_MODES, flags.endpoint_mode, "--endpoint-mode")
    merge(spec.task.networks, [attachment(item) for item in flags.network], lambda n: n.network)
    _apply_scale(spec, flags)
    _apply_autoscale(spec, flags)
    _apply_job(spec, flags)
    _apply_priority_and_disruption(spec, flags)


def _apply_ports(spec: ServiceSpec, flags: SpecFlags) -> None:
    """Replace the ports that have the same target. The flags may publish one target twice."""
    _drop_ports(spec, flags.publish)
    for text in flags.publish:
        listed = spec.endpoint.loopback_ports if is_loopback(text) else spec.endpoint.ports
        known = {port.SerializeToString() for port in listed}
        listed.extend(port for port in ports(text) if port.SerializeToString() not in known)


def _drop_ports(spec: ServiceSpec, texts: Iterable[str]) -> None:
    targets = [(port.target, port.protocol) for text in texts for port in ports(text)]
    for listed in (spec.endpoint.ports, spec.endpoint.loopback_ports):
        drop(listed, targets, lambda port: (port.target, port.protocol))


def _apply_priority_and_disruption(spec: ServiceSpec, flags: SpecFlags) -> None:
    if flags.priority is not None:
        spec.task.priority = flags.priority
    if flags.disruption_max_unavailable:
        spec.disruption.max_unavailable.CopyFrom(budget(flags.disruption_max_unavailable))
    if flags.disruption_min_available:
        spec.disruption.min_available.CopyFrom(budget(flags.disruption_min_available))


def _apply_scale(spec: ServiceSpec, flags: SpecFlags) -> None:
    mode = spec.WhichOneof("mode")
    if flags.replicas is not None:
        if mode not in SCALABLE_MODES:
            raise typer.BadParameter(
                "--replicas applies only to replicated services, stateful services and "
                "replicated jobs"
            )
        resize(spec, flags.replicas)
    _apply_stateful(spec, flags)
    if flags.max_concurrent is not None:
        if mode != "replicated_job":
            raise typer.BadParameter("--max-concurrent applies only to replicated jobs")
        spec.replicated_job.parallelism = flags.max_concurrent


def _apply_stateful(spec: ServiceSpec, flags: SpecFlags) -> None:
    given = (flags.parallel, flags.partition, flags.first_ordinal)
    if all(value is None for value in given):
        return
    if spec.WhichOneof("mode") != "stateful":
        raise typer.BadParameter(
            "--parallel, --partition and --first-ordinal require --mode stateful"
        )
    if flags.parallel is not None:
        spec.stateful.parallel = flags.parallel
    if flags.partition is not None:
        spec.stateful.partition = flags.partition
    if flags.first_ordinal is not None:
        spec.stateful.first_ordinal = flags.first_ordinal


def _apply_autoscale(spec: ServiceSpec, flags: SpecFlags) -> None:
    if flags.autoscale_max is not None:
        spec.autoscale.max_replicas = flags.autoscale_max
        spec.autoscale.min_replicas = spec.autoscale.min_replicas or 1
    if flags.autoscale_min is not None:
        spec.autoscale.min_replicas = flags.autoscale_min
    if flags.autoscale_cpu:
        spec.autoscale.cpu_ratio = ratio(flags.autoscale_cpu)
    if flags.autoscale_memory:
        spec.autoscale.memory_ratio = ratio(flags.autoscale_memory)
    if flags.autoscale_tolerance:
        spec.autoscale.tolerance = ratio(flags.autoscale_tolerance)
    if flags.autoscale_down_window:
        spec.autoscale.scale_down_window_s = duration_s(flags.autoscale_down_window)
    if flags.autoscale_up_window:
        spec.autoscale.scale_up_window_s = duration_s(flags.autoscale_up_window)


def _apply_job(spec: ServiceSpec, flags: SpecFlags) -> None:
    if flags.backoff_limit is not None:
        spec.job.backoff_limit = flags.backoff_limit
    if flags.active_deadline:
        spec.job.active_deadline_s = duration_s(flags.active_deadline)
    if flags.ttl_after_finish:
        spec.job.ttl_after_finish_s = duration_s(flags.ttl_after_finish)


def _apply_resources(spec: ServiceSpec, flags: SpecFlags) -> None:
    """Change the main container's own resources if it has them, as a Kubernetes pod does."""
    main = spec.task.containers[0]
    limits = limits_of(spec.task, main)
    reservations = (main if main.HasField("reservations") else spec.task).reservations
    if flags.reserve_cpu:
        reservations.nano_cpus = nano_cpus(flags.reserve_cpu)
    if flags.reserve_memory:
        reservations.memory_bytes = size_bytes(flags.reserve_memory)
    if flags.reserve_disk:
        reservations.disk_bytes = size_bytes(flags.reserve_disk)
    spec.task.reservations.generic.update(counts(flags.generic_resource))
    if flags.limit_cpu:
        limits.nano_cpus = nano_cpus(flags.limit_cpu)
    _apply_memory(spec, flags)
    if flags.limit_pids is not None:
        limits.pids = max(flags.limit_pids, 0)


def _apply_memory(spec: ServiceSpec, flags: SpecFlags) -> None:
    """Apply the memory and swap limits. The engine's swap limit is the sum of the two."""
    main = spec.task.containers[0]
    limits, host = limits_of(spec.task, main), main.host
    swap_bytes = host.swap_bytes - limits.memory_bytes if host.swap_bytes > 0 else None
    if flags.limit_memory:
        limits.memory_bytes = size_bytes(flags.limit_memory)
    if flags.memory_swap == "-1":
        host.swap_bytes, swap_bytes = -1, None
    elif flags.memory_swap:
        swap_bytes = size_bytes(flags.memory_swap)
        if not limits.memory_bytes:
            raise typer.BadParameter("--memory-swap requires --limit-memory")
    if swap_bytes is not None:
        host.swap_bytes = limits.memory_bytes + swap_bytes if limits.memory_bytes else 0
    if flags.memory_swappiness is not None:
        host.swappiness = flags.memory_swappiness


def _apply_placement(spec: ServiceSpec, flags: SpecFlags) -> None:
    placement = spec.task.placement
    merge(placement.constraints, flags.constraint, str)
    merge(placement.spread, [spread(item) for item in flags.placement_pref], str)
    tolerations = [toleration(item) for item in flags.toleration]
    merge(placement.tolerations, tolerations, lambda item: (item.key, item.effect))
    if flags.replicas_max_per_node is not None:
        placement.max_replicas_per_node = flags.replicas_max_per_node


def _apply_restart(spec: ServiceSpec, flags: SpecFlags) -> None:
    restart = spec.task.restart
    if flags.container_restart:
        spec.task.container_restart = parse_choice(
            CONTAINER_RESTARTS, flags.container_restart, "--container-restart"
        )
    if flags.restart_condition:
        restart.condition = parse_choice(RESTARTS, flags.restart_condition, "--restart-condition")
    if flags.restart_delay:
        restart.delay_s = duration_s(flags.restart_delay)
    if flags.restart_max_attempts is not None:
        restart.max_attempts = flags.restart_max_attempts
    if flags.restart_window:
        restart.window_s = duration_s(flags.restart_window)


def _apply_update(spec: ServiceSpec, flags: SpecFlags) -> None:
    if flags.update_max_surge or flags.update_max_unavailable:
        clear_batch_settings(spec.update)
    _apply_batches(spec.update, flags, "update")
    _apply_batches(spec.rollback, flags, "rollback")
    if flags.update_max_surge:
        spec.update.max_surge.CopyFrom(budget(flags.update_max_surge))
    if flags.update_max_unavailable:
        spec.update.max_unavailable.CopyFrom(budget(flags.update_max_unavailable))
    if flags.update_progress_deadline:
        spec.update.progress_deadline_s = duration_s(flags.update_progress_deadline)


def _apply_batches(update: UpdateConfig, flags: SpecFlags, which: str) -> None:
    """Apply the flags that updates and rollbacks have in common; `which` is their prefix."""

    def given(name: str) -> Any:
        return getattr(flags, f"{which}_{name}")

    if order := given("order"):
        update.order = parse_choice(ORDERS, order, f"--{which}-order")
        if update.max_unavailable.ratio == 1 and not update.HasField("max_surge"):
            _set_parallelism(update, 0)  # "all at once" is encoded differently for each order
    if given("parallelism") is not None:
        _set_parallelism(update, given("parallelism"))
    if delay := given("delay"):
        update.delay_s = duration_s(delay)
    if monitor := given("monitor"):
        update.monitor_s = duration_s(monitor)
    if action := given("failure_action"):
        update.failure_action = parse_choice(FAILURE_ACTIONS, action, f"--{which}-failure-action")
    if failures := given("max_failure_ratio"):
        update.max_failure_ratio = ratio(failures)


def _set_parallelism(update: UpdateConfig, count: int) -> None:
    """Update in batches of `count` tasks, or all at once if it is 0."""
    update.ClearField("max_surge")
    update.ClearField("max_unavailable")
    if count:
        update.parallelism = count
    else:
        set_update_all_at_once(update)


def apply_change(spec: ServiceSpec, flags: ChangeFlags) -> None:
    """Apply the removal flags, then all others, to `spec`. Raises typer.BadParameter."""
    _remove(spec, flags)
    apply_flags(spec, flags)
    container = spec.task.containers[0]
    container.image = flags.image or container.image
    if flags.args is not None:
        container.args[:] = split_command(flags.args)
        container.no_args = not container.args


def _remove(spec: ServiceSpec, flags: ChangeFlags) -> None:
    """Apply the --*-rm flags. Entries that do not exist are ignored."""
    _remove_keys(spec.labels, flags.label_rm)
    _drop_ports(spec, flags.publish_rm)
    task = spec.task
    drop(task.networks, flags.network_rm, lambda network: network.network)
    drop(task.placement.constraints, flags.constraint_rm, str)
    drop(task.placement.spread, [spread(text) for text in flags.placement_pref_rm], str)
    drop(task.placement.tolerations, flags.toleration_rm, lambda toleration: toleration.key)
    drop(spec.depends_on, flags.depends_on_rm, lambda wait: wait.service)
    _remove_keys(task.reservations.generic, flags.generic_resource_rm)
    _remove_from_container(task.containers[0], flags)


def _remove_from_container(container: ContainerSpec, flags: ChangeFlags) -> None:
    if flags.entrypoint_rm:
        del container.command[:]
        container.no_entrypoint = False
    if flags.args_rm:
        del container.args[:]
        container.no_args = False
    _remove_keys(container.environment, flags.env_rm)
    _remove_keys(container.labels, flags.container_label_rm)
    drop(container.mounts, flags.mount_rm, lambda mount: mount.target)
    _remove_keys(container.data, map(mount_path, flags.mount_rm))
    drop(container.configs, flags.config_rm, lambda config: config.name)
    drop(container.secrets, flags.secret_rm, lambda secret: secret.name)
    drop(container.host.groups, flags.group_rm, str)
    _remove_keys(container.host.sysctls, flags.sysctl_rm)
    drop(container.host.ulimits, flags.ulimit_rm, lambda limit: limit.name)
    drop(container.extra_hosts, flags.host_rm, lambda line: line.partition(":")[0])
    drop(container.extra_hosts, [text.replace("=", ":", 1) for text in flags.host_rm], str)
    drop(container.dns.servers, flags.dns_rm, str)
    drop(container.dns.search, flags.dns_search_rm, str)
    drop(container.dns.options, flags.dns_option_rm, str)


def _remove_keys(mapping: MutableMapping[str, Any], keys: Iterable[str]) -> None:
    for key in keys:
        mapping.pop(key, None)
