"""Exports a service or a cron job as a Compose service."""

from collections.abc import Iterable, Mapping
from copy import deepcopy
from typing import Any

from swarmpy.core.model.pod import needs_sandbox
from swarmpy.core.model.protocol import PROTOCOLS
from swarmpy.core.scheduler.score import STRATEGIES
from swarmpy.core.scheduler.taint import EFFECTS
from swarmpy.manifest.compose.service.cron import POLICIES
from swarmpy.manifest.compose.service.dependencies import CONDITIONS as DEPENDENCY_CONDITIONS
from swarmpy.manifest.compose.service.deploy import (
    ACTIONS,
    CONDITIONS,
    ENDPOINT_MODES,
    ORDERS,
    SWARM_KEYS,
)
from swarmpy.manifest.compose.service.extension import OPERATORS
from swarmpy.manifest.compose.service.pods import RESTARTS
from swarmpy.manifest.compose.service.ports import MODES
from swarmpy.manifest.export.container import ShortName, export_container
from swarmpy.manifest.export.formatting import (
    budget,
    duration,
    fields_among,
    keyword_for,
    non_empty,
    remaining_fields,
    size,
    take,
)
from swarmpy.pb.health_pb2 import UnhealthyPolicy
from swarmpy.pb.specs_pb2 import (
    ContainerDependency,
    CronJobSpec,
    Dependency,
    NetworkAttachment,
    Placement,
    ServiceSpec,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import PortConfig, Resources, RestartPolicy, UpdateConfig

WITHOUT_KEY = frozenset({"endpoint.drain_s", "task.restart.max_delay_s"})
WITHOUT_KEY_IN_POD = frozenset(
    {"hostname", "host.no_network", "reservations.generic", "reservations.disk_bytes"}
)
"""Fields that only the main container or the task has a key for."""


def export_service(spec: ServiceSpec, short: ShortName) -> tuple[dict[str, Any], list[str]]:
    """Return a service's Compose keys, and the fields that have no key."""
    rest = deepcopy(spec)
    name, task, endpoint = short(take(rest, "name")), take(rest, "task"), take(rest, "endpoint")
    task = task or TaskSpec()
    main, *others = take(task, "containers")
    keys, missing = export_container(main, short)
    missing += fields_among(spec, WITHOUT_KEY, name)
    if needs_sandbox(spec.task) and main.name not in {name, spec.name}:
        missing.append(f"{main.name}.name")
    extension = keys.pop("x-swarmpy", {})
    mode, replicas = _mode(rest, extension)
    placement = take(task, "placement") or Placement()
    deploy = {
        "mode": mode,
        "replicas": replicas,
        "labels": take(rest, "labels"),
        "endpoint_mode": keyword_for(ENDPOINT_MODES, endpoint.mode)
        if endpoint and endpoint.mode
        else "",
        "resources": _resources(take(task, "limits"), take(task, "reservations"), extension),
        "restart_policy": _restart(take(task, "restart")),
        "update_config": _update(take(rest, "update"), extension),
        "rollback_config": _update(take(rest, "rollback"), {}),
        "placement": non_empty(
            {
                "constraints": take(placement, "constraints"),
                "preferences": [{"spread": key} for key in take(placement, "spread")],
                "max_replicas_per_node": take(placement, "max_replicas_per_node"),
            }
        ),
    }
    has_policy = any(deploy[key] for key in ("restart_policy", *SWARM_KEYS))
    needs_restart_key = not (take(rest, "may_be_script") or has_policy)
    needs_restart_key &= spec.HasField("replicated")
    platforms = [f"{item.os}/{item.architecture}" for item in take(placement, "platforms")]
    if len(platforms) > 1:
        missing.append(f"{name}.task.placement.platforms")
    _pod(task, others, extension, short, missing)
    _names_and_order(rest, main.name, extension["containers"])
    _policies(rest, task, extension)
    for key, field in (("drain", "drain_timeout_s"), ("hold", "hold_s")):
        if endpoint and endpoint.HasField(field):
            extension[key] = duration(getattr(endpoint, field)) or "0s"
    dependencies = {
        item.service: _dependency(item) | non_empty({"restart": item.restart})
        for item in take(rest, "depends_on")
    }
    extension["depends_on"] = {
        name: item for name, item in dependencies.items() if short(name) == name
    }
    extension["placement"] = _placement(placement, short)
    keys |= non_empty(
        {
            "container_name": take(rest, "container_name"),
            "restart": "always" if needs_restart_key else "",
            "ports": [*map(_port, (*endpoint.ports, *endpoint.loopback_ports) if endpoint else ())],
            "networks": _networks(take(task, "networks"), short),
            "depends_on": {
                short(name): item for name, item in dependencies.items() if short(name) != name
            },
            "platform": platforms[0] if len(platforms) == 1 else "",
            "deploy": {key: item for key, item in deploy.items() if item or key == "replicas"},
            "x-swarmpy": non_empty(extension),
        }
    )
    return keys, [*missing, *remaining_fields(rest, name), *remaining_fields(task, f"{name}.task")]


def export_cron_job(spec: CronJobSpec, short: ShortName) -> tuple[dict[str, Any], list[str]]:
    """Return a cron job as a Compose service, and the fields that have no key."""
    keys, missing = export_service(spec.job, short)
    concurrency = keyword_for(POLICIES, spec.concurrency_policy)
    cron: dict[str, Any] = non_empty(
        {
            "schedule": spec.schedule,
            "time_zone": spec.time_zone,
            "concurrency": "" if spec.may_wait_for_data else concurrency,
            "suspend": spec.suspend,
            "starting_deadline": duration(spec.starting_deadline_s),
        }
    )
    if spec.resume:
        cron["suspend"] = False
    for field in ("successful_history", "failed_history"):
        if spec.HasField(field):
            cron[field] = getattr(spec, field)
    keys["x-swarmpy"] = {**keys.get("x-swarmpy", {}), "cron": cron}
    return keys, missing


def _mode(rest: ServiceSpec, extension: dict[str, Any]) -> tuple[str, int | None]:
    """Return `deploy.mode` and `deploy.replicas`."""
    mode = rest.WhichOneof("mode") or "replicated"
    value = take(rest, mode)
    match mode:
        case "replicated":
            return "", value.replicas if value else 1
        case "replicated_job":
            if value.parallelism:
                extension["job"] = {"parallelism": value.parallelism}
            return "replicated-job", value.completions
        case "stateful":
            names = ("parallel", "partition", "first_ordinal")
            kept = non_empty({name: getattr(value, name) for name in names})
            extension["stateful"] = kept or True
            return "", value.replicas
        case "bare":
            extension["bare"] = True
            return "", None
        case _:
            return mode.replace("_", "-"), None


def _resources(
    limits: Resources | None, reservations: Resources | None, extension: dict[str, Any]
) -> dict[str, Any]:
    if reservations is not None:
        extension["reserve_disk"] = size(reservations.disk_bytes)
    return non_empty(
        {"limits": _resource_keys(limits), "reservations": _resource_keys(reservations)}
    )


def _resource_keys(source: Resources | None) -> dict[str, Any]:
    if source is None:
        return {}
    generic = [
        {"discrete_resource_spec": {"kind": kind, "value": value}}
        for kind, value in sorted(source.generic.items())
    ]
    cpus = f"{source.nano_cpus / 1e9:.9f}".rstrip("0").rstrip(".") if source.nano_cpus else ""
    return non_empty(
        {
            "cpus": cpus,
            "memory": size(source.memory_bytes),
            "pids": source.pids,
            "generic_resources": generic,
        }
    )


def _restart(policy: RestartPolicy | None) -> dict[str, Any]:
    if policy is None or not policy.ListFields():
        return {}
    return non_empty(
        {
            "condition": keyword_for(CONDITIONS, policy.condition),
            "delay": duration(policy.delay_s),
            "max_attempts": policy.max_attempts,
            "window": duration(policy.window_s),
        }
    )


def _update(config: UpdateConfig | None, extension: dict[str, Any]) -> dict[str, Any]:
    if config is None:
        return {}
    budgets = {"max_surge": config.max_surge, "max_unavailable": config.max_unavailable}
    given = {key: budget(item) for key, item in budgets.items() if item.HasField("budget")}
    if given:
        extension["update"] = given
    if config.progress_deadline_s:
        deadline = {"progress_deadline": duration(config.progress_deadline_s)}
        extension["update"] = {**extension.get("update", {}), **deadline}
    if config.ignore_responses:
        extension["update"] = {**extension.get("update", {}), "ignore_responses": True}
    if config.HasField("canary"):
        canary = {"percent": config.canary.percent, "for": duration(config.canary.duration_s)}
        extension["update"] = {**extension.get("update", {}), "canary": canary}
    at_once = {"parallelism": config.parallelism} if given or config.parallelism else {}
    return at_once | non_empty(
        {
            "delay": duration(config.delay_s),
            "monitor": duration(config.monitor_s),
            "max_failure_ratio": config.max_failure_ratio,
            "failure_action": keyword_for(ACTIONS, config.failure_action or None),
            "order": keyword_for(ORDERS, config.order),
        }
    )


def _port(port: PortConfig) -> dict[str, Any]:
    return non_empty(
        {
            "name": port.name,
            "target": port.target,
            "published": str(port.published or ""),
            "host_ip": port.address,
            "protocol": keyword_for(PROTOCOLS, port.protocol),
            "mode": keyword_for(MODES, port.mode),
            "x-swarmpy": non_empty({"proxy_protocol": port.proxy_protocol, "snat": port.snat}),
        }
    )


def _networks(attachments: Iterable[NetworkAttachment], short: ShortName) -> dict[str, Any]:
    return {short(item.network): _attachment(item) or None for item in attachments}


def _attachment(item: NetworkAttachment) -> dict[str, Any]:
    return non_empty({"aliases": list(item.aliases), "ipv4_address": item.address})


def _pod(
    task: TaskSpec,
    others: Iterable[Any],
    extension: dict[str, Any],
    short: ShortName,
    missing: list[str],
) -> None:
    for key, containers in (
        ("containers", others),
        ("init_containers", take(task, "init_containers")),
    ):
        section: dict[str, Any] = {}
        for item in containers:
            missing += fields_among(item, WITHOUT_KEY_IN_POD, item.name)
            bounds = {kind: _resource_keys(take(item, kind)) for kind in ("limits", "reservations")}
            bounds["reservations"].pop("generic_resources", None)
            restart = _container_restart(take(item, "restart"))
            keys, unsaid = export_container(item, short)
            keys |= non_empty({"container_restart": restart})
            for service_key in ("hostname", "network_mode"):
                keys.pop(service_key, None)
            inner = keys.pop("x-swarmpy", {})
            own = {name: inner.pop(name, None) for name in ("environment_from", "data")}
            section[item.name] = keys | non_empty(
                {**inner, "resources": non_empty(bounds), "x-swarmpy": non_empty(own)}
            )
            missing.extend(unsaid)
        extension[key] = section
    extension["container_restart"] = _container_restart(take(task, "container_restart"))


def _container_restart(restart: int) -> str:
    return keyword_for(RESTARTS, restart) if restart else ""


def _dependency(item: Dependency | ContainerDependency) -> dict[str, Any]:
    keys: dict[str, Any] = {"condition": keyword_for(DEPENDENCY_CONDITIONS, item.condition)}
    if item.optional:
        keys["required"] = False
    return keys


def _names_and_order(rest: ServiceSpec, main: str, others: dict[str, Any]) -> None:
    """Add these keys to a pod's other containers. What has no key stays in `rest`."""
    for container, name in take(rest, "engine_names").items():
        if container in others:
            others[container]["container_name"] = name
        elif (container, name) != (main, rest.container_name):
            rest.engine_names[container] = name
    for item in take(rest, "container_dependencies"):
        if item.container in others:
            others[item.container].setdefault("depends_on", {})[item.awaited] = _dependency(item)
        else:
            rest.container_dependencies.append(item)


def _policies(rest: ServiceSpec, task: TaskSpec, extension: dict[str, Any]) -> None:
    """Export autoscaling, job limits, priority, the disruption budget and the history limit."""
    scale, job, disruption = (take(rest, item) for item in ("autoscale", "job", "disruption"))
    if scale is not None:
        extension["autoscale"] = {
            "min": scale.min_replicas,
            "max": scale.max_replicas,
            **non_empty({"cpu": scale.cpu_ratio, "memory": scale.memory_ratio}),
            **({"tolerance": scale.tolerance} if scale.HasField("tolerance") else {}),
            **non_empty({"scale_up_window": duration(scale.scale_up_window_s)}),
            **_set(scale, {"scale_down_window": "scale_down_window_s"}),
        }
    if job is not None:
        limits = _set(
            job, {"backoff_limit": "backoff_limit", "ttl_after_finish": "ttl_after_finish_s"}
        )
        deadline = non_empty({"active_deadline": duration(job.active_deadline_s)})
        extension["job"] = {**extension.get("job", {}), **limits, **deadline}
    if disruption is not None:
        which = disruption.WhichOneof("budget") or "max_unavailable"
        extension["disruption"] = {which: budget(getattr(disruption, which))}
    extension["priority"] = take(task, "priority")
    extension["never_preempts"] = take(task, "never_preempts")
    extension["replace_unhealthy"] = _replace_unhealthy(take(rest, "replace_unhealthy"))
    if rest.HasField("wait_for_node_s"):
        extension["wait_for_node"] = duration(take(rest, "wait_for_node_s")) or "0s"
    extension["after_reboot"] = "replace" if take(rest, "no_container_reuse") else ""
    extension["revisions_kept"] = take(rest, "revisions_kept")
    extension["resolve_image"] = "never" if take(rest, "no_resolve_image") else ""


def _set(message: Any, fields: Mapping[str, str]) -> dict[str, Any]:
    """Return the fields that are set, even to 0. Durations get their unit."""
    return {
        key: (duration(getattr(message, field)) or "0")
        if field.endswith("_s")
        else getattr(message, field)
        for key, field in fields.items()
        if message.HasField(field)
    }


def _placement(placement: Placement, short: ShortName) -> dict[str, Any]:
    def near(item: Any) -> dict[str, Any]:
        name = short(item.service) if item.service else ""
        labels, key = dict(item.labels), item.topology_key
        keys = {"service": name, "labels": labels, "key": key, "weight": item.weight}
        return non_empty({**keys, "external": bool(name) and name == item.service})

    def tolerated(item: Any) -> dict[str, Any]:
        effect = keyword_for(EFFECTS, item.effect) if item.effect else ""
        keys = {
            "key": item.key,
            "operator": keyword_for(OPERATORS, item.operator),
            "value": item.value,
        }
        return {**non_empty({**keys, "effect": effect}), **_set(item, {"stay": "stay_s"})}

    return non_empty(
        {
            "strategy": keyword_for(STRATEGIES, placement.strategy) if placement.strategy else "",
            "prefer": [
                {"constraint": item.constraint, "weight": item.weight}
                for item in placement.preferences
            ],
            "tolerations": [tolerated(item) for item in placement.tolerations],
            "affinity": [near(item) for item in placement.affinity],
            "anti_affinity": [near(item) for item in placement.anti_affinity],
            "topology_spread": [
                non_empty(
                    {
                        "key": item.topology_key,
                        "max_skew": item.max_skew,
                        "schedule_anyway": item.schedule_anyway,
                    }
                )
                for item in placement.topology_spread
            ],
        }
    )


def _replace_unhealthy(policy: UnhealthyPolicy | None) -> str:
    if policy is None or policy.immediately:
        return "immediately"
    if policy.never:
        return "never"
    return (duration(policy.wait_s) or "0s") if policy.HasField("wait_s") else ""
