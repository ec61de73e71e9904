"""Describes a native service spec in Docker's terms. Performs no I/O.

Docker has one container per task, so a pod is shown as its first container. Fields that Docker
cannot express are left out.
"""

import base64
from collections.abc import Iterable, Mapping

from swarmpy.core.model.requests import limits_of
from swarmpy.core.update.strategies import budgets, has_budgets
from swarmpy.dockerapi.swarm import to_native as docker
from swarmpy.dockerapi.swarm.schema import Json, decode_service_spec
from swarmpy.pb import types_pb2 as types
from swarmpy.pb.specs_pb2 import ENDPOINT_MODE_DNS, ContainerSpec, ServiceSpec, TaskSpec


def _inverse[T](mapping: Mapping[str, T]) -> dict[T, str]:
    return {value: key for key, value in mapping.items()}


MOUNT_TYPES = _inverse(docker.MOUNT_TYPES)
CONDITIONS = _inverse(docker.CONDITIONS)
FAILURE_ACTIONS = _inverse(docker.FAILURE_ACTIONS)
ORDERS = _inverse(docker.ORDERS)
PROTOCOLS = _inverse(docker.PROTOCOLS)
PUBLISH_MODES = _inverse(docker.PUBLISH_MODES)


def from_native(spec: ServiceSpec, network_ids: Mapping[str, str], stack: str) -> Json:
    """Return the Docker spec. `network_ids` maps names to IDs, and `stack` may be empty."""
    stack_label = {docker.STACK_LABEL: stack} if stack else {}
    is_dns = spec.endpoint.mode == ENDPOINT_MODE_DNS
    mode = mode_of(spec)
    size = mode.get("Replicated", {}).get("Replicas", 1)
    return decode_service_spec(
        {
            "Name": spec.name,
            "Labels": {**spec.labels, **stack_label},
            "TaskTemplate": _task(spec.task, network_ids, stack_label),
            "Mode": mode,
            "UpdateConfig": _update(spec.update, size) if spec.HasField("update") else None,
            "RollbackConfig": _update(spec.rollback, size) if spec.HasField("rollback") else None,
            "EndpointSpec": {
                "Mode": "dnsrr" if is_dns else "vip",
                "Ports": ports_of(spec.endpoint.ports),
            },
        }
    )


def mode_of(spec: ServiceSpec) -> Json:
    match spec.WhichOneof("mode"):
        case "global":
            return {"Global": {}}
        case "global_job":
            return {"GlobalJob": {}}
        case "replicated_job":
            total = spec.replicated_job.completions
            concurrent = spec.replicated_job.parallelism or total
            return {"ReplicatedJob": {"MaxConcurrent": concurrent, "TotalCompletions": total}}
        case "stateful":
            return {"Replicated": {"Replicas": spec.stateful.replicas}}
        case "bare":
            return {"Replicated": {"Replicas": 1}}
        case _:
            return {"Replicated": {"Replicas": spec.replicated.replicas}}


def ports_of(ports: Iterable[types.PortConfig]) -> list[Json]:
    """Return the published ports."""
    return [
        {
            **({"Name": port.name} if port.name else {}),
            "Protocol": PROTOCOLS[port.protocol],
            "TargetPort": port.target,
            **({"PublishedPort": port.published} if port.published else {}),
            "PublishMode": PUBLISH_MODES[port.mode],
        }
        for port in ports
        if port.mode in PUBLISH_MODES
    ]


def nanoseconds(seconds: float) -> int:
    return round(seconds * docker.NANOSECONDS)


def _update(config: types.UpdateConfig, size: int) -> Json:
    parallelism, order = config.parallelism or 1, ORDERS[config.order]
    if has_budgets(config):
        surge, unavailable = budgets(config, size)
        is_all = 1 in {config.max_surge.ratio, config.max_unavailable.ratio}
        parallelism = 0 if is_all else surge + unavailable
        order = "start-first" if surge and not unavailable else order
    return {
        "Parallelism": parallelism,
        "Delay": nanoseconds(config.delay_s),
        "FailureAction": FAILURE_ACTIONS[config.failure_action],
        "Monitor": nanoseconds(config.monitor_s),
        "MaxFailureRatio": config.max_failure_ratio,
        "Order": order,
    }


def _task(task: TaskSpec, network_ids: Mapping[str, str], stack_label: Mapping[str, str]) -> Json:
    container = task.containers[0] if task.containers else ContainerSpec()
    placement, restart = task.placement, task.restart
    policy = {
        "Condition": CONDITIONS[restart.condition],
        "Delay": nanoseconds(restart.delay_s),
        "MaxAttempts": restart.max_attempts,
        "Window": nanoseconds(restart.window_s) or None,
    }
    logging = {"Name": container.log_driver, "Options": dict(container.log_options)}
    return {
        "ContainerSpec": _container(container, stack_label),
        "Resources": _resources(task, container),
        "RestartPolicy": policy,
        "Placement": {
            "Constraints": list(placement.constraints),
            "Preferences": [{"Spread": {"SpreadDescriptor": key}} for key in placement.spread],
            "MaxReplicas": placement.max_replicas_per_node,
            "Platforms": [
                {"Architecture": platform.architecture, "OS": platform.os}
                for platform in placement.platforms
            ],
        },
        "Networks": [
            {"Target": network_ids.get(item.network, item.network), "Aliases": list(item.aliases)}
            for item in task.networks
        ],
        "LogDriver": logging if any(logging.values()) else None,
        "ForceUpdate": task.force_update,
    }


def _resources(task: TaskSpec, container: ContainerSpec) -> Json:
    limits, host = limits_of(task, container), container.host
    reserved = (task.reservations, container.reservations)
    return {
        "Limits": {
            "NanoCPUs": limits.nano_cpus,
            "MemoryBytes": limits.memory_bytes,
            "Pids": limits.pids,
        },
        "Reservations": {
            "NanoCPUs": sum(part.nano_cpus for part in reserved),
            "MemoryBytes": sum(part.memory_bytes for part in reserved),
            "GenericResources": generic_resources({**reserved[0].generic, **reserved[1].generic}),
        },
        "SwapBytes": max(-1, host.swap_bytes - limits.memory_bytes)
        if host.swap_bytes and limits.memory_bytes
        else None,
        "MemorySwappiness": host.swappiness if host.HasField("swappiness") else None,
    }


def generic_resources(counts: Mapping[str, int]) -> list[Json]:
    return [
        {"DiscreteResourceSpec": {"Kind": kind, "Value": counts[kind]}} for kind in sorted(counts)
    ]


def _container(container: ContainerSpec, stack_label: Mapping[str, str]) -> Json:
    host, dns, check = container.host, container.dns, container.health_check
    has_grace = container.stop_grace_s or container.no_stop_grace
    health = {
        "Test": list(check.test),
        "Interval": nanoseconds(check.interval_s),
        "Timeout": nanoseconds(check.timeout_s),
        "StartPeriod": nanoseconds(check.start_period_s),
        "StartInterval": nanoseconds(check.start_interval_s),
        "Retries": check.retries,
    }
    resolver = {"Nameservers": [*dns.servers], "Search": [*dns.search], "Options": [*dns.options]}
    return {
        "Image": container.image,
        "Labels": {**stack_label, **container.labels},
        "Command": list(container.command) or ([""] if container.no_entrypoint else None),
        "Args": list(container.args),
        "Hostname": container.hostname,
        "Env": [f"{name}={value}" for name, value in sorted(container.environment.items())],
        "Dir": container.working_dir,
        "User": container.user,
        "Groups": list(host.groups),
        "Privileges": _privileges(host.security_options),
        "Init": container.init or None,
        "StopSignal": container.stop_signal,
        "TTY": container.tty,
        "OpenStdin": container.stdin_open,
        "ReadOnly": container.read_only,
        "Mounts": [_mount(mount) for mount in container.mounts if mount.type in MOUNT_TYPES],
        "StopGracePeriod": nanoseconds(container.stop_grace_s) if has_grace else None,
        "Healthcheck": health if container.HasField("health_check") else None,
        "Hosts": [" ".join(reversed(entry.split(":", 1))) for entry in container.extra_hosts],
        "DNSConfig": resolver if container.HasField("dns") else None,
        "Secrets": [_file(reference, "Secret") for reference in container.secrets],
        "Configs": [_file(reference, "Config") for reference in container.configs],
        "Sysctls": dict(host.sysctls),
        "CapabilityAdd": [_capability(name) for name in container.cap_add],
        "CapabilityDrop": [_capability(name) for name in container.cap_drop],
        "Ulimits": [{"Name": one.name, "Soft": one.soft, "Hard": one.hard} for one in host.ulimits],
        "OomScoreAdj": host.oom_score,
    }


def _capability(name: str) -> str:
    return name if name == "ALL" or name.startswith("CAP_") else f"CAP_{name}"


def _mount(mount: types.Mount) -> Json:
    bind = {"Propagation": mount.propagation, "CreateMountpoint": mount.create}
    sub_path = mount.sub_path if mount.type == types.MOUNT_TYPE_VOLUME else ""
    volume = {"NoCopy": mount.no_copy, "Subpath": sub_path}
    options = [option.split("=", 1) for option in mount.tmpfs_options]
    tmpfs = {"SizeBytes": mount.tmpfs_bytes, "Mode": mount.tmpfs_mode, "Options": options}
    return {
        "Type": MOUNT_TYPES[mount.type],
        "Source": mount.source,
        "Target": mount.target,
        "ReadOnly": mount.read_only,
        "BindOptions": bind if any(bind.values()) else None,
        "VolumeOptions": volume if any(volume.values()) else None,
        "TmpfsOptions": tmpfs if any(tmpfs.values()) else None,
    }


def _file(reference: types.FileReference, kind: str) -> Json:
    prefix = f"{docker.SECRETS_DIRECTORY}/" if kind == "Secret" else ""
    return {
        "File": {
            "Name": reference.target.removeprefix(prefix),
            "UID": str(reference.uid),
            "GID": str(reference.gid),
            "Mode": reference.mode or (0 if reference.no_permissions else 0o444),
        },
        f"{kind}ID": reference.id,
        f"{kind}Name": reference.name,
    }


def _privileges(options: Iterable[str]) -> Json | None:
    privileges: Json = {}
    for option in options:
        name, _, value = option.partition("=")
        label, _, text = value.partition(":")
        if option == "no-new-privileges":
            privileges["NoNewPrivileges"] = True
        elif option == "apparmor=unconfined":
            privileges["AppArmor"] = {"Mode": "disabled"}
        elif option == "seccomp=unconfined":
            privileges["Seccomp"] = {"Mode": "unconfined"}
        elif name == "seccomp":
            profile = base64.b64encode(value.encode()).decode()
            privileges["Seccomp"] = {"Mode": "custom", "Profile": profile}
        elif option == "label=disable":
            privileges["SELinuxContext"] = {"Disable": True}
        elif name == "label" and label.title() in docker.SELINUX_FIELDS:
            privileges.setdefault("SELinuxContext", {})[label.title()] = text
    return privileges or None
