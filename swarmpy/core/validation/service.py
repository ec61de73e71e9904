"""Validates service and cron job specs: mode, autoscaling, ports and dependencies."""

from __future__ import annotations

import re
from collections.abc import Iterable

from swarmpy.core.model.events import port_name
from swarmpy.core.model.protocol import KNOWN
from swarmpy.core.model.requests import reservations_of
from swarmpy.core.model.service import AUTOSCALED
from swarmpy.core.orchestrator.cron import parse
from swarmpy.core.validation.errors import REPLICAS_MAX, Faults
from swarmpy.core.validation.task import check_job_restart, check_task
from swarmpy.core.validation.update import PRIORITY_MAX, check_disruption, check_updates
from swarmpy.pb.specs_pb2 import ConcurrencyPolicy, CronJobSpec, DependencyCondition, ServiceSpec
from swarmpy.pb.types_pb2 import (
    PROTOCOL_TCP,
    PUBLISH_MODE_MESH,
    PUBLISH_MODE_ROUTED,
    UPDATE_ORDER_START_FIRST,
    PortConfig,
    Protocol,
    PublishMode,
)

RATIO_MAX = 10.0
"""Maximum target utilization, relative to the reservation. Limits can exceed the reservation."""


def check_autoscale(spec: ServiceSpec, faults: Faults) -> None:
    """Validate `spec.autoscale`."""
    config = spec.autoscale
    if spec.WhichOneof("mode") not in AUTOSCALED:
        faults.reject("", "is only allowed for replicated and stateful services", "remove it")
    faults.check_number("min_replicas", config.min_replicas, 1, REPLICAS_MAX)
    faults.check_number("max_replicas", config.max_replicas, 1, REPLICAS_MAX)
    if config.min_replicas > config.max_replicas:
        problem = f"is {config.min_replicas}, more than max_replicas ({config.max_replicas})"
        faults.reject("min_replicas", problem, "lower it or raise max_replicas")
    if not config.cpu_ratio and not config.memory_ratio:
        faults.add("", "has no target", "cpu_ratio or memory_ratio", "set one of them")
    for field, of in (("cpu_ratio", "nano_cpus"), ("memory_ratio", "memory_bytes")):
        faults.check_number(field, getattr(config, field), 0, RATIO_MAX)
        measure = getattr(reservations_of(spec.task), of) or getattr(spec.task.limits, of)
        if getattr(config, field) and not measure:
            problem = f"requires task.reservations.{of} or task.limits.{of} as its baseline"
            faults.reject(field, problem, "set a reservation or a limit")
    faults.check_number("tolerance", config.tolerance, 0, 1)
    faults.check_duration("scale_down_window_s", config.scale_down_window_s)
    faults.check_duration("scale_up_window_s", config.scale_up_window_s)


HOSTNAME_MAX = 56
"""Maximum length of the hostname prefix. A hostname has at most 64 characters, including the
ordinal.
"""
_HOSTNAME = re.compile(r"[a-zA-Z0-9]([a-zA-Z0-9.-]*[a-zA-Z0-9])?")


def check_stateful(spec: ServiceSpec, faults: Faults) -> None:
    """Validate `spec.stateful` and the service's update settings."""
    mode, at = spec.stateful, faults.under("stateful")
    at.check_number("replicas", mode.replicas, 0, REPLICAS_MAX)
    at.check_number("first_ordinal", mode.first_ordinal, 0, REPLICAS_MAX)
    at.check_number("partition", mode.partition, 0, 2 * REPLICAS_MAX)
    if mode.hostname and not _HOSTNAME.fullmatch(mode.hostname):
        at.add("hostname", f"is {mode.hostname!r}", "a valid hostname prefix", "correct it")
    if len(mode.hostname or spec.name) > HOSTNAME_MAX:
        expected = f"at most {HOSTNAME_MAX} to leave room for the ordinal"
        length = len(mode.hostname or spec.name)
        at.add("hostname", f"has {length} characters", expected, "shorten it")
    check_no_double(spec, faults)


def check_no_double(spec: ServiceSpec, faults: Faults) -> None:
    """Reject update settings that would run two tasks with the same name at once."""
    for field in ("update", "rollback"):
        config = getattr(spec, field)
        if config.order == UPDATE_ORDER_START_FIRST:
            faults.reject(
                f"{field}.order",
                "is start-first, which would run two tasks with the same name",
                "use stop-first",
            )
        if config.max_surge.count or config.max_surge.ratio:
            faults.reject(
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


def check_service(spec: ServiceSpec, faults: Faults) -> None:
    """Validate a service spec."""
    faults.check_name("name", spec.name)
    _check_mode(spec, faults)
    if spec.HasField("task"):
        check_task(spec.task, faults.under("task"))
    else:
        faults.add("task", "is missing", "a task with a container", "add it")
    if spec.task.placement.topology_spread and "global" in (spec.WhichOneof("mode") or ""):
        faults.reject(
            "task.placement.topology_spread",
            "is not allowed for global services and jobs, which run on every node",
            "remove it",
        )
    if spec.WhichOneof("mode") in {"replicated_job", "global_job"}:
        check_job_restart(spec.task, faults.under("task"))
    if any(attachment.address for attachment in spec.task.networks):
        _check_address(spec, faults)
    _check_ports(spec.endpoint.ports, faults.under("endpoint.ports"))
    faults.check_duration("endpoint.drain_s", spec.endpoint.drain_s)
    check_updates(spec, faults)
    _check_depends_on(spec, faults)
    check_disruption(spec.disruption, faults.under("disruption"))
    faults.check_number("task.priority", spec.task.priority, -PRIORITY_MAX, PRIORITY_MAX)
    if spec.ByteSize() > SPEC_MAX_BYTES:
        faults.add(
            "",
            f"the spec has {spec.ByteSize()} bytes",
            f"at most {SPEC_MAX_BYTES}",
            "move data into configs or the image",
        )


def _check_address(spec: ServiceSpec, faults: Faults) -> None:
    """A static address can belong to only one task at a time."""
    mode = spec.WhichOneof("mode")
    is_one = mode == "bare" or (mode == "replicated" and spec.replicated.replicas <= 1)
    if not is_one or spec.HasField("autoscale"):
        faults.reject(
            "task.networks",
            "has a static address, but the service can have more than one task",
            "use one replica, or remove the address and connect by service name",
        )
    check_no_double(spec, faults)


def _check_depends_on(spec: ServiceSpec, faults: Faults) -> None:
    names = [wait.service for wait in spec.depends_on]
    if spec.name in names:
        faults.add("depends_on", "refers to the service itself", "other services", "remove it")
    faults.check_unique("depends_on", names)
    for i, wait in enumerate(spec.depends_on):
        if wait.condition not in DependencyCondition.values():
            what = f"is {wait.condition}"
            expected = "started, healthy or completed"
            faults.add(f"depends_on[{i}].condition", what, expected, "correct it")


def _check_mode(spec: ServiceSpec, faults: Faults) -> None:
    match spec.WhichOneof("mode"):
        case None:
            expected = "replicated, global, stateful, bare or a job"
            faults.add("mode", "is not set", expected, "set one of them")
        case "replicated":
            faults.check_number("replicated.replicas", spec.replicated.replicas, 0, REPLICAS_MAX)
        case "replicated_job":
            job = spec.replicated_job
            faults.check_number("replicated_job.completions", job.completions, 0, REPLICAS_MAX)
            faults.check_number("replicated_job.parallelism", job.parallelism, 0, REPLICAS_MAX)
        case "stateful":
            check_stateful(spec, faults)
        case "bare":
            check_no_double(spec, faults)
        case "global" | "global_job":
            pass
    if spec.HasField("job"):
        _check_job(spec, faults.under("job"))
    if spec.HasField("autoscale"):
        check_autoscale(spec, faults.under("autoscale"))


def _check_job(spec: ServiceSpec, faults: Faults) -> None:
    if spec.WhichOneof("mode") not in {"replicated_job", "global_job"}:
        faults.reject("", "is only allowed for jobs", "remove it or change the mode")
    faults.check_number("backoff_limit", spec.job.backoff_limit, 0, FAILURES_MAX)
    faults.check_duration("active_deadline_s", spec.job.active_deadline_s)
    faults.check_duration("ttl_after_finish_s", spec.job.ttl_after_finish_s)


def _check_ports(ports: Iterable[PortConfig], faults: Faults) -> None:
    published: list[str] = []
    for i, port in enumerate(ports):
        at = faults.under(f"[{i}]")
        at.check_number("target", port.target, 1, 65535)
        at.check_number("published", port.published, 0, 65535)
        if port.protocol not in Protocol.values():
            at.add("protocol", f"is {port.protocol}", KNOWN, "correct it")
        if port.mode not in PublishMode.values():
            at.add("mode", f"is {port.mode}", "mesh, host or routed", "correct it")
        if port.mode == PUBLISH_MODE_ROUTED and port.published:
            at.reject("published", "is not allowed for a routed port", "remove it")
        _check_way_in(port, at)
        if port.published:
            name = port_name(port.protocol, port.published)
            published.append(f"{name} at {port.address}" if port.address else name)
    faults.check_unique("", published)


def _check_way_in(port: PortConfig, faults: Faults) -> None:
    """Validate a port's listen address, PROXY protocol and SNAT options."""
    if port.address:
        faults.check_address("address", port.address)
    if port.address and port.mode == PUBLISH_MODE_ROUTED:
        faults.reject("address", "is not allowed for a routed port", "remove it")
    if port.proxy_protocol and port.protocol != PROTOCOL_TCP:
        faults.reject("proxy_protocol", "is only allowed for TCP ports", "remove it")
    for field in ("proxy_protocol", "snat"):
        if getattr(port, field) and port.mode != PUBLISH_MODE_MESH:
            problem = "is only allowed for routing mesh ports"
            faults.reject(field, problem, "remove it or publish the port in the routing mesh")


NAME_MAX = 52
"""Each run appends a hyphen and a number to the name."""
HISTORY_MAX = 100


def check_cron_job(spec: CronJobSpec, faults: Faults) -> None:
    """Validate a cron job spec."""
    faults.check_name("name", spec.name)
    if len(spec.name) > NAME_MAX:
        faults.add("name", f"has {len(spec.name)} characters", f"at most {NAME_MAX}", "shorten it")
    faults.check_read("schedule", lambda: parse(spec.schedule, ""))
    faults.check_read("time_zone", lambda: parse("@daily", spec.time_zone))
    if spec.concurrency_policy not in ConcurrencyPolicy.values():
        what = f"is {spec.concurrency_policy}"
        faults.add("concurrency_policy", what, "allow, forbid or replace", "correct it")
    faults.check_duration("starting_deadline_s", spec.starting_deadline_s)
    faults.check_number("successful_history", spec.successful_history, 0, HISTORY_MAX)
    faults.check_number("failed_history", spec.failed_history, 0, HISTORY_MAX)
    _check_cron_job_template(spec, faults.under("job"))


def _check_cron_job_template(spec: CronJobSpec, faults: Faults) -> None:
    if spec.job.name:
        faults.reject("name", "is not allowed because each run gets a generated name", "remove it")
    if spec.job.WhichOneof("mode") not in {"replicated_job", "global_job"}:
        faults.add("mode", "is not a job mode", "replicated_job or global_job", "set one of them")
    if spec.job.endpoint.ports:
        faults.reject("endpoint.ports", "is not allowed for cron jobs", "remove it")
    run = ServiceSpec()
    run.CopyFrom(spec.job)
    run.name = "run"
    if run.WhichOneof("mode") is None:
        run.global_job.SetInParent()  # the missing mode was already reported
    check_service(run, faults)
