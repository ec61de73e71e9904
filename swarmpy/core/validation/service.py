"""Validates service and cron job specs: mode, autoscaling, ports and dependencies."""

import re
from collections.abc import Iterable, Sequence
from graphlib import CycleError, TopologicalSorter

from swarmpy.core.model.events import port_name
from swarmpy.core.model.protocol import SUPPORTED_PROTOCOLS_TEXT
from swarmpy.core.model.requests import reservations_of
from swarmpy.core.model.service import AUTOSCALABLE_MODES, SCALABLE_MODES, rules_of
from swarmpy.core.network.loopback import loopback_address
from swarmpy.core.orchestrator.cron import parse
from swarmpy.core.validation.errors import LONG_HOST_NAME, NAME, REPLICAS_MAX, ErrorList
from swarmpy.core.validation.task import check_job_restart, check_task
from swarmpy.core.validation.update import PRIORITY_MAX, check_disruption, check_updates
from swarmpy.pb.specs_pb2 import ConcurrencyPolicy, CronJobSpec, DependencyCondition, ServiceSpec
from swarmpy.pb.types_pb2 import (
    PROTOCOL_SCTP,
    PROTOCOL_TCP,
    PUBLISH_MODE_HOST,
    PUBLISH_MODE_MESH,
    PUBLISH_MODE_ROUTED,
    UPDATE_ORDER_START_FIRST,
    PortConfig,
    Protocol,
    PublishMode,
)

RATIO_MAX = 10.0
"""Maximum target utilization, relative to the reservation. Limits can exceed the reservation."""


def check_autoscale(spec: ServiceSpec, errors: ErrorList) -> None:
    """Validate `spec.autoscale`."""
    config = spec.autoscale
    if spec.WhichOneof("mode") not in AUTOSCALABLE_MODES:
        errors.reject("", "is only allowed for replicated and stateful services", "remove it")
    errors.check_number("min_replicas", config.min_replicas, 1, REPLICAS_MAX)
    errors.check_number("max_replicas", config.max_replicas, 1, REPLICAS_MAX)
    if config.min_replicas > config.max_replicas:
        problem = f"is {config.min_replicas}, more than max_replicas ({config.max_replicas})"
        errors.reject("min_replicas", problem, "lower it or raise max_replicas")
    if not config.cpu_ratio and not config.memory_ratio:
        errors.add("", "has no target", "cpu_ratio or memory_ratio", "set one of them")
    for field, resource in (("cpu_ratio", "nano_cpus"), ("memory_ratio", "memory_bytes")):
        errors.check_number(field, getattr(config, field), 0, RATIO_MAX)
        baseline = getattr(reservations_of(spec.task), resource) or getattr(
            spec.task.limits, resource
        )
        if getattr(config, field) and not baseline:
            problem = (
                f"requires task.reservations.{resource} or task.limits.{resource} as its baseline"
            )
            errors.reject(field, problem, "set a reservation or a limit")
    errors.check_number("tolerance", config.tolerance, 0, 1)
    errors.check_duration("scale_down_window_s", config.scale_down_window_s)
    errors.check_duration("scale_up_window_s", config.scale_up_window_s)


HOSTNAME_MAX = 56
"""Maximum length of the hostname prefix. A hostname has at most 64 characters, including the
ordinal.
"""
_HOSTNAME = re.compile(r"[a-zA-Z0-9]([a-zA-Z0-9.-]*[a-zA-Z0-9])?")


def check_stateful(spec: ServiceSpec, errors: ErrorList) -> None:
    """Validate `spec.stateful` and the service's update settings."""
    mode, at = spec.stateful, errors.under("stateful")
    at.check_number("replicas", mode.replicas, 0, REPLICAS_MAX)
    at.check_number("first_ordinal", mode.first_ordinal, 0, REPLICAS_MAX)
    at.check_number("partition", mode.partition, 0, 2 * REPLICAS_MAX)
    if mode.hostname and not _HOSTNAME.fullmatch(mode.hostname):
        at.add("hostname", f"is {mode.hostname!r}", "a valid hostname prefix", "correct it")
    if len(mode.hostname or spec.name) > HOSTNAME_MAX:
        expected = f"at most {HOSTNAME_MAX} to leave room for the ordinal"
        length = len(mode.hostname or spec.name)
        at.add("hostname", f"has {length} characters", expected, "shorten it")
    check_no_overlap(spec, errors)


def check_no_overlap(spec: ServiceSpec, errors: ErrorList) -> None:
    """Reject update settings that would run two tasks with the same name at once."""
    for field in ("update", "rollback"):
        config = getattr(spec, field)
        if config.order == UPDATE_ORDER_START_FIRST:
            errors.reject(
                f"{field}.order",
                "is start-first, which would run two tasks with the same name",
                "use stop-first",
            )
        if config.max_surge.count or config.max_surge.ratio:
            errors.reject(
                f"{field}.max_surge",
                "is more than 0, which would run two tasks with the same name",
                "use max_unavailable",
            )


FAILURES_MAX = 1000
"""Maximum failures in one run of a job. Failed tasks are kept for as long as the run is."""
SPEC_MAX_BYTES = 150_000
"""Each task holds a copy of the spec, and all writes of one step must fit into one Raft
log entry.
"""


def check_service(spec: ServiceSpec, errors: ErrorList) -> None:
    """Validate a service spec."""
    errors.check_name("name", spec.name, LONG_HOST_NAME if rules_of(spec).is_kubernetes else NAME)
    if spec.container_name:
        errors.check_name("container_name", spec.container_name)
    _check_mode(spec, errors)
    if spec.HasField("task"):
        check_task(spec.task, errors.under("task"))
    else:
        errors.add("task", "is missing", "a task with a container", "add it")
    if spec.task.placement.topology_spread and "global" in (spec.WhichOneof("mode") or ""):
        errors.reject(
            "task.placement.topology_spread",
            "is not allowed for global services and jobs, which run on every node",
            "remove it",
        )
    if spec.WhichOneof("mode") in {"replicated_job", "global_job"}:
        check_job_restart(spec.task, errors.under("task"))
    if any(attachment.address for attachment in spec.task.networks):
        _check_address(spec, errors)
    _check_ports(spec.endpoint.ports, errors.under("endpoint.ports"))
    _check_loopback_ports(spec.endpoint.loopback_ports, errors.under("endpoint.loopback_ports"))
    for field in ("drain_s", "drain_timeout_s", "hold_s"):
        errors.check_duration(f"endpoint.{field}", getattr(spec.endpoint, field))
    errors.check_duration("replace_unhealthy.wait_s", spec.replace_unhealthy.wait_s)
    _check_node_wait(spec, errors)
    check_updates(spec, errors)
    _check_depends_on(spec, errors)
    _check_container_dependencies(spec, errors)
    for name in sorted(set(spec.engine_names.values()) - {spec.container_name}):
        errors.check_name("engine_names", name)
    check_disruption(spec.disruption, errors.under("disruption"))
    errors.check_number("task.priority", spec.task.priority, -PRIORITY_MAX, PRIORITY_MAX)
    if spec.ByteSize() > SPEC_MAX_BYTES:
        errors.add(
            "",
            f"the spec has {spec.ByteSize()} bytes",
            f"at most {SPEC_MAX_BYTES}",
            "move data into configs or the image",
        )


def allows_static_address(spec: ServiceSpec) -> bool:
    """Return whether a service never runs two tasks at once."""
    errors = ErrorList()
    _check_address(spec, errors)
    return not errors.lines and not spec.update.HasField("canary")


def _check_address(spec: ServiceSpec, errors: ErrorList) -> None:
    """A static address can belong to only one task at a time."""
    mode = spec.WhichOneof("mode")
    has_one_task = mode == "bare" or (mode == "replicated" and spec.replicated.replicas <= 1)
    if not has_one_task or spec.HasField("autoscale"):
        errors.reject(
            "task.networks",
            "has a static address, but the service can have more than one task",
            "use one replica, or remove the address and connect by service name",
        )
    check_no_overlap(spec, errors)


def _check_node_wait(spec: ServiceSpec, errors: ErrorList) -> None:
    errors.check_duration("wait_for_node_s", spec.wait_for_node_s)
    if spec.HasField("wait_for_node_s") and spec.WhichOneof("mode") not in SCALABLE_MODES:
        errors.reject(
            "wait_for_node_s",
            "is not allowed for global and bare tasks, which no other node replaces",
            "remove it",
        )


def _check_depends_on(spec: ServiceSpec, errors: ErrorList) -> None:
    names = [dependency.service for dependency in spec.depends_on]
    if spec.name in names:
        errors.add("depends_on", "refers to the service itself", "other services", "remove it")
    errors.check_unique("depends_on", names)
    for i, dependency in enumerate(spec.depends_on):
        if dependency.condition not in DependencyCondition.values():
            problem = f"is {dependency.condition}"
            expected = "started, healthy or completed"
            errors.add(f"depends_on[{i}].condition", problem, expected, "correct it")


def _check_container_dependencies(spec: ServiceSpec, errors: ErrorList) -> None:
    if not spec.container_dependencies:
        return
    field = "container_dependencies"
    names = [container.name for container in spec.task.containers]
    order = TopologicalSorter[str]()
    for dependency in spec.container_dependencies:
        order.add(dependency.container, dependency.awaited)
        for name in sorted({dependency.container, dependency.awaited}.difference(names)):
            errors.add(field, f"names {name!r}", f"one of {', '.join(names)}", "correct depends_on")
        if dependency.condition not in DependencyCondition.values():
            problem = f"has the condition {dependency.condition}"
            errors.add(field, problem, "started, healthy or completed", "correct it")
    try:
        order.prepare()
    except CycleError as cycle:
        problem = "has a dependency cycle: " + " -> ".join(reversed(cycle.args[1]))
        errors.add(field, problem, "a valid start order", "remove one of these dependencies")


def _check_mode(spec: ServiceSpec, errors: ErrorList) -> None:
    match spec.WhichOneof("mode"):
        case None:
            expected = "replicated, global, stateful, bare or a job"
            errors.add("mode", "is not set", expected, "set one of them")
        case "replicated":
            errors.check_number("replicated.replicas", spec.replicated.replicas, 0, REPLICAS_MAX)
        case "replicated_job":
            job = spec.replicated_job
            errors.check_number("replicated_job.completions", job.completions, 0, REPLICAS_MAX)
            errors.check_number("replicated_job.parallelism", job.parallelism, 0, REPLICAS_MAX)
        case "stateful":
            check_stateful(spec, errors)
        case "bare":
            check_no_overlap(spec, errors)
        case "global" | "global_job":
            pass
    if spec.HasField("job"):
        _check_job(spec, errors.under("job"))
    if spec.HasField("autoscale"):
        check_autoscale(spec, errors.under("autoscale"))


def _check_job(spec: ServiceSpec, errors: ErrorList) -> None:
    if spec.WhichOneof("mode") not in {"replicated_job", "global_job"}:
        errors.reject("", "is only allowed for jobs", "remove it or change the mode")
    errors.check_number("backoff_limit", spec.job.backoff_limit, 0, FAILURES_MAX)
    errors.check_deadline("active_deadline_s", spec.job.active_deadline_s)
    errors.check_deadline("ttl_after_finish_s", spec.job.ttl_after_finish_s)


def _check_ports(ports: Iterable[PortConfig], errors: ErrorList) -> None:
    published: list[str] = []
    for i, port in enumerate(ports):
        at = errors.under(f"[{i}]")
        at.check_number("target", port.target, 1, 65535)
        at.check_number("published", port.published, 0, 65535)
        if port.protocol not in Protocol.values():
            at.add("protocol", f"is {port.protocol}", SUPPORTED_PROTOCOLS_TEXT, "correct it")
        if port.mode not in PublishMode.values():
            at.add("mode", f"is {port.mode}", "mesh, host or routed", "correct it")
        if port.mode == PUBLISH_MODE_ROUTED and port.published:
            at.reject("published", "is not allowed for a routed port", "remove it")
        _check_port_options(port, at)
        if port.published:
            name = port_name(port.protocol, port.published)
            published.append(f"{name} at {port.address}" if port.address else name)
    errors.check_unique("", published)


def _check_loopback_ports(ports: Sequence[PortConfig], errors: ErrorList) -> None:
    _check_ports(ports, errors)
    for i, port in enumerate(ports):
        at = errors.under(f"[{i}]")
        if not port.address or loopback_address(port.address) != port.address:
            at.add("address", f"is {port.address!r}", "an address in 127.0.0.0/8, or ::1", "fix it")
        if port.mode != PUBLISH_MODE_HOST:
            at.reject("mode", "must be host for a loopback port", "set it")
        if port.protocol == PROTOCOL_SCTP:
            at.reject("protocol", "cannot be SCTP for a loopback port", "use another address")


def _check_port_options(port: PortConfig, errors: ErrorList) -> None:
    """Validate a port's listen address, PROXY protocol and SNAT options."""
    if port.address:
        errors.check_address("address", port.address)
    if port.address and port.mode == PUBLISH_MODE_ROUTED:
        errors.reject("address", "is not allowed for a routed port", "remove it")
    if port.proxy_protocol and port.protocol != PROTOCOL_TCP:
        errors.reject("proxy_protocol", "is only allowed for TCP ports", "remove it")
    for field in ("proxy_protocol", "snat"):
        if getattr(port, field) and port.mode != PUBLISH_MODE_MESH:
            problem = "is only allowed for routing mesh ports"
            errors.reject(field, problem, "remove it or publish the port in the routing mesh")


NAME_MAX = 52
"""Each run appends a hyphen and a number to the name."""
HISTORY_MAX = 100


def check_cron_job(spec: CronJobSpec, errors: ErrorList) -> None:
    """Validate a cron job spec."""
    errors.check_name("name", spec.name)
    if len(spec.name) > NAME_MAX:
        errors.add("name", f"has {len(spec.name)} characters", f"at most {NAME_MAX}", "shorten it")
    errors.check_parses("schedule", lambda: parse(spec.schedule, ""))
    errors.check_parses("time_zone", lambda: parse("@daily", spec.time_zone))
    if spec.concurrency_policy not in ConcurrencyPolicy.values():
        problem = f"is {spec.concurrency_policy}"
        errors.add("concurrency_policy", problem, "allow, forbid or replace", "correct it")
    errors.check_duration("starting_deadline_s", spec.starting_deadline_s)
    errors.check_number("successful_history", spec.successful_history, 0, HISTORY_MAX)
    errors.check_number("failed_history", spec.failed_history, 0, HISTORY_MAX)
    _check_cron_job_template(spec, errors.under("job"))


def _check_cron_job_template(spec: CronJobSpec, errors: ErrorList) -> None:
    if spec.job.name:
        errors.reject("name", "is not allowed because each run gets a generated name", "remove it")
    if spec.job.WhichOneof("mode") not in {"replicated_job", "global_job"}:
        errors.add("mode", "is not a job mode", "replicated_job or global_job", "set one of them")
    if spec.job.endpoint.ports or spec.job.endpoint.loopback_ports:
        errors.reject("endpoint.ports", "is not allowed for cron jobs", "remove it")
    run = ServiceSpec()
    run.CopyFrom(spec.job)
    run.name = "run"
    if run.WhichOneof("mode") is None:
        run.global_job.SetInParent()  # the missing mode was already reported
    check_service(run, errors)
