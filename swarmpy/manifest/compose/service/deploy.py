"""Reads `deploy`, and the service-level keys that overlap with it.

`deploy` has the mode, replicas, resources, restart policy, updates and placement. The others are
`restart`, `scale`, `platform`, and resource keys such as `mem_limit`, `cpus` and `pids_limit`.
"""

import re

from swarmpy.core.container.platforms import SYSTEMS, parse_platform
from swarmpy.core.update.strategies import set_update_all_at_once
from swarmpy.manifest.compose.service.host import read_limit_bytes
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import (
    ENDPOINT_MODE_DNS,
    ENDPOINT_MODE_VIRTUAL_ADDRESS,
    GlobalJobMode,
    GlobalMode,
    Placement,
    ReplicatedJobMode,
    ReplicatedMode,
    ServiceSpec,
    TaskSpec,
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
    Resources,
    RestartPolicy,
    UpdateConfig,
)


def read_platform(service: Reader, placement: Placement) -> None:
    """Restrict the tasks to nodes of the service's platform, such as linux/arm64."""
    if not (text := service.text("platform")):
        return
    platform = parse_platform(text)
    if platform.os in SYSTEMS:
        placement.platforms.append(platform)
    else:
        service.warn_ignored(
            {"platform": "no node has this platform, so it is left to the engine's runtime"}
        )


PERIOD_US = 100_000


def read_limits(service: Reader, task: TaskSpec) -> None:
    """Apply the service-level resource keys, and report conflicts with `deploy.resources`."""
    limits, reservations = task.limits, task.reservations
    _set_resource(service, "cpus", limits, "nano_cpus", round(service.number("cpus") * 1e9))
    _set_resource(
        service, "mem_limit", limits, "memory_bytes", read_limit_bytes(service, "mem_limit")
    )
    _set_resource(
        service, "pids_limit", limits, "pids", max(0, service.integer("pids_limit", least=-1))
    )
    reserved = service.size_bytes("mem_reservation")
    _set_resource(service, "mem_reservation", reservations, "memory_bytes", reserved)
    period_us = service.integer("cpu_period") or PERIOD_US
    quota_us = max(0, service.integer("cpu_quota", least=-1))
    _set_resource(service, "cpu_quota", limits, "nano_cpus", round(quota_us * 1e9 / period_us))


def _set_resource(service: Reader, key: str, target: Resources, field: str, value: int) -> None:
    if not value:
        return
    if getattr(target, field) not in {0, value}:
        service.error(key, "differs from deploy.resources", remedy="keep one")
    setattr(target, field, value)


MODES = {name: name for name in ("replicated", "global", "replicated-job", "global-job")}
CONDITIONS = {
    "any": RESTART_CONDITION_ANY,
    "on-failure": RESTART_CONDITION_ON_FAILURE,
    "none": RESTART_CONDITION_NONE,
}
RESTARTS = {
    "no": RESTART_CONDITION_NONE,
    "always": RESTART_CONDITION_ANY,
    "unless-stopped": RESTART_CONDITION_ANY,
    "on-failure": RESTART_CONDITION_ON_FAILURE,
}
ACTIONS = {
    "pause": FAILURE_ACTION_PAUSE,
    "continue": FAILURE_ACTION_CONTINUE,
    "rollback": FAILURE_ACTION_ROLLBACK,
}
ORDERS = {"stop-first": UPDATE_ORDER_STOP_FIRST, "start-first": UPDATE_ORDER_START_FIRST}
JOB_MODES = {"replicated_job", "global_job"}
"""The values of ServiceSpec.mode for jobs."""
SWARM_KEYS = ("mode", "placement", "labels", "update_config", "rollback_config", "endpoint_mode")
"""The keys of `deploy` that only a swarm acts on."""
ENDPOINT_MODES = {"vip": ENDPOINT_MODE_VIRTUAL_ADDRESS, "dnsrr": ENDPOINT_MODE_DNS}


def read_deploy(service: Reader, spec: ServiceSpec, pausing: set[str]) -> None:
    """Apply `deploy`, `scale` and `restart` to `spec`. An explicit pause adds it to `pausing`."""
    restart = read_restart(service)
    deploy = service.section("deploy")
    if deploy is None:
        spec.replicated.CopyFrom(ReplicatedMode(replicas=service.integer("scale", 1)))
        spec.task.restart.CopyFrom(restart)
        return
    _read_mode(deploy, spec, service.integer("scale", 1))
    if service.has("scale") and service.integer("scale") != deploy.integer(
        "replicas", service.integer("scale")
    ):
        service.error("scale", "differs from deploy.replicas", remedy="keep one of them")
    spec.labels.update(deploy.string_map("labels"))
    policy = deploy.section("restart_policy")
    spec.task.restart.CopyFrom(_restart_policy(policy, restart) if policy else restart)
    _read_resources(deploy, spec)
    _read_placement(deploy, spec.task.placement)
    update, rollback = deploy.section("update_config"), deploy.section("rollback_config")
    if update:
        spec.update.CopyFrom(_update_config(update))
        if update.has("failure_action") and spec.update.failure_action == FAILURE_ACTION_PAUSE:
            pausing.add(spec.name)
    if rollback:
        spec.rollback.CopyFrom(_update_config(rollback))
    mode = deploy.choice("endpoint_mode", ENDPOINT_MODES, ENDPOINT_MODE_VIRTUAL_ADDRESS)
    if mode != ENDPOINT_MODE_VIRTUAL_ADDRESS:
        spec.endpoint.mode = mode
    deploy.value("schedule")  # read by cron.py
    deploy.done()


def _read_mode(deploy: Reader, spec: ServiceSpec, scale: int) -> None:
    replicas = deploy.integer("replicas", scale)
    mode = deploy.choice("mode", MODES, "replicated")
    if deploy.has("replicas") and mode.startswith("global"):
        deploy.warn_ignored({"replicas": f"mode {mode} runs one task on each node"})
    match mode:
        case "replicated":
            spec.replicated.CopyFrom(ReplicatedMode(replicas=replicas))
        case "replicated-job":
            spec.replicated_job.CopyFrom(ReplicatedJobMode(completions=replicas))
        case "global":
            getattr(spec, "global").CopyFrom(GlobalMode())  # `global` is a Python keyword
        case _:
            spec.global_job.CopyFrom(GlobalJobMode())


def read_restart(service: Reader) -> RestartPolicy:
    """Parse the service-level `restart`: no, always, unless-stopped or on-failure[:N]."""
    text = service.text("restart") or "always"
    name, colon, attempts = text.partition(":")
    conditions = CONDITIONS | RESTARTS
    if name not in conditions or (colon and not re.fullmatch("on-failure:[0-9]{1,9}", text)):
        service.error("restart", f"found {text!r}", "no, always, unless-stopped or on-failure[:N]")
        return RestartPolicy()
    return RestartPolicy(condition=conditions[name], max_attempts=int(attempts or 0))


def _restart_policy(policy: Reader, restart: RestartPolicy) -> RestartPolicy:
    """The service's `restart` supplies what the policy leaves out."""
    condition = policy.choice("condition", CONDITIONS | RESTARTS, restart.condition)
    attempts = restart.max_attempts if condition == restart.condition else 0
    found = RestartPolicy(
        condition=condition,
        delay_s=policy.duration_s("delay"),
        max_attempts=policy.integer("max_attempts", attempts),
        window_s=policy.duration_s("window"),
    )
    policy.done()
    return found


def _read_resources(deploy: Reader, spec: ServiceSpec) -> None:
    resources = deploy.section("resources")
    if resources is None:
        return
    for key, target in (("limits", spec.task.limits), ("reservations", spec.task.reservations)):
        section = resources.section(key)
        if section is None:
            continue
        target.CopyFrom(
            Resources(
                nano_cpus=round(section.number("cpus") * 1e9),
                memory_bytes=read_limit_bytes(section, "memory"),
                pids=max(0, section.integer("pids", least=-1)) if key == "limits" else 0,
            )
        )
        refused = {}
        if key == "reservations":
            _read_generic(section, target)
            section.value("devices")  # read with the container
        else:
            refused = dict.fromkeys(("generic_resources", "devices"), "move it to reservations")
        section.done(refused)
    resources.done()


def _read_generic(reservations: Reader, target: Resources) -> None:
    for entry in reservations.readers(
        "generic_resources", {"named_resource_spec": "use discrete_resource_spec"}
    ):
        spec = entry.section("discrete_resource_spec")
        if spec is None:
            entry.error("discrete_resource_spec", "is missing", "a kind and a value")
            continue
        kind = spec.text("kind")
        if kind in target.generic:
            spec.error("kind", f"{kind!r} is listed twice", "each kind once")
        target.generic[kind] = spec.integer("value", 1, least=1)
        spec.done()


def _read_placement(deploy: Reader, placement: Placement) -> None:
    section = deploy.section("placement")
    if section is None:
        return
    placement.constraints.extend(section.texts("constraints"))
    for preference in section.readers("preferences"):
        placement.spread.append(preference.text("spread"))
    placement.max_replicas_per_node = section.integer("max_replicas_per_node")
    section.done()


def _update_config(section: Reader) -> UpdateConfig:
    ratio = section.number("max_failure_ratio")
    if ratio > 1:
        section.error("max_failure_ratio", f"found {ratio:g}", "a number from 0 to 1")
    found = UpdateConfig(
        parallelism=section.integer("parallelism", 1),
        delay_s=section.duration_s("delay"),
        monitor_s=section.duration_s("monitor"),
        max_failure_ratio=ratio,
        failure_action=section.choice("failure_action", ACTIONS, FAILURE_ACTION_PAUSE),
        order=section.choice("order", ORDERS, UPDATE_ORDER_STOP_FIRST),
    )
    if not found.parallelism:
        set_update_all_at_once(found)
    section.done()
    return found
