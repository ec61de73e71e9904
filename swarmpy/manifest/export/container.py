"""Exports a ContainerSpec as Compose keys."""

from collections.abc import Callable, Iterable
from copy import copy, deepcopy
from typing import Any

from swarmpy.core.model.pod import CONTAINER_PREFIX
from swarmpy.core.validation.mounts import DATA_POLICIES
from swarmpy.manifest.compose.files import CHANGES
from swarmpy.manifest.compose.service.container import PULL_POLICIES
from swarmpy.manifest.compose.service.container_names import SERVICE_PREFIX
from swarmpy.manifest.compose.service.mounts import TYPES
from swarmpy.manifest.export.formatting import (
    duration,
    fields_among,
    keyword_for,
    non_empty,
    remaining_fields,
    size,
    take,
)
from swarmpy.pb.specs_pb2 import ContainerSpec, DeviceRequest, EnvironmentSource, HostOptions
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_BIND,
    PULL_POLICY_IF_NOT_PRESENT,
    FileReference,
    HealthCheck,
    Hook,
    HttpAction,
    Mount,
    Probe,
)

ShortName = Callable[[str], str]
"""Converts a swarm-wide name to the name in the file."""


def export_container(spec: ContainerSpec, short: ShortName) -> tuple[dict[str, Any], list[str]]:
    """Return a container's Compose keys, `x-swarmpy` included, and the fields that have no key."""
    rest = deepcopy(spec)
    name = take(rest, "name")
    policy, mounts = take(rest, "pull_policy"), take(rest, "mounts")
    keys = non_empty(
        {
            "image": take(rest, "image"),
            "entrypoint": take(rest, "command"),
            "command": take(rest, "args"),
            "environment": take(rest, "environment"),
            "working_dir": take(rest, "working_dir"),
            "user": take(rest, "user"),
            "hostname": take(rest, "hostname"),
            "labels": take(rest, "labels"),
            "volumes": [_mount(item, short) for item in mounts if not item.tmpfs_options],
            "tmpfs": [_tmpfs(item) for item in mounts if item.tmpfs_options],
            "configs": [_file(item, short) for item in take(rest, "configs")],
            "secrets": [_file(item, short) for item in take(rest, "secrets")],
            "healthcheck": _health_check(take(rest, "health_check")),
            "pull_policy": ""
            if policy == PULL_POLICY_IF_NOT_PRESENT
            else keyword_for(PULL_POLICIES, policy),
            "devices": take(rest, "devices"),
            "gpus": [_request(item) for item in take(rest, "device_requests")],
            "stop_signal": take(rest, "stop_signal"),
            "stop_grace_period": duration(take(rest, "stop_grace_s")),
            "logging": non_empty(
                {"driver": take(rest, "log_driver"), "options": take(rest, "log_options")}
            ),
            **{key: take(rest, key) for key in SAME_NAME},
            **_host(take(rest, "host")),
            **_dns(take(rest, "dns")),
            "x-swarmpy": _extension(rest, short),
        }
    )
    for flag, key, empty in EXPLICITLY_EMPTY:
        if take(rest, flag):
            keys.setdefault(key, copy(empty))
    binds = ContainerSpec(mounts=[item for item in spec.mounts if item.type == MOUNT_TYPE_BIND])
    return keys, [
        *remaining_fields(rest, name),
        *fields_among(spec, WITHOUT_KEY, name),
        *fields_among(
            binds, frozenset({"mounts.sub_path", "mounts.node_ids", "mounts.project"}), name
        ),
    ]


WITHOUT_KEY = frozenset(
    {
        "configs.follows_pod",
        "configs.optional",
        "configs.pod_field",
        "secrets.optional",
        "environment_from.config.version",
        "environment_from.secret.version",
    }
)
EXPLICITLY_EMPTY: tuple[tuple[str, str, object], ...] = (
    ("no_entrypoint", "entrypoint", []),
    ("no_args", "command", []),
    ("no_stop_grace", "stop_grace_period", "0s"),
)
"""Each flag that distinguishes empty from unset, with the Compose key and value that set it."""
SAME_NAME = ("read_only", "init", "tty", "stdin_open", "cap_add", "cap_drop", "extra_hosts")
"""Fields that have the same name as their Compose key."""


def _mount(mount: Mount, short: ShortName) -> dict[str, Any]:
    kind = keyword_for(TYPES, mount.type)
    sub_path = "" if kind == "bind" else mount.sub_path
    keys = {
        "type": kind,
        **non_empty(
            {
                "source": short(mount.source) if kind == "volume" else mount.source,
                "target": mount.target,
                "read_only": mount.read_only,
                "bind": non_empty(
                    {
                        "propagation": mount.propagation,
                        "create_host_path": mount.create,
                        "selinux": mount.selinux,
                    }
                ),
                "volume": non_empty({"nocopy": mount.no_copy, "subpath": sub_path}),
                "tmpfs": non_empty(
                    {"size": size(mount.tmpfs_bytes), "mode": _octal(mount.tmpfs_mode)}
                ),
            }
        ),
    }
    if mount.in_memory:
        keys.setdefault("tmpfs", {})
    return keys


def _tmpfs(mount: Mount) -> str:
    """Return an item of `tmpfs`. The long syntax has no key for options."""
    values = non_empty({"size": size(mount.tmpfs_bytes), "mode": _octal(mount.tmpfs_mode)})
    options = [*mount.tmpfs_options, *(f"{key}={value}" for key, value in values.items())]
    return f"{mount.target}:{'ro,' if mount.read_only else ''}{','.join(options)}"


def _file(file: FileReference, short: ShortName) -> dict[str, Any]:
    return non_empty(
        {
            "source": short(file.name),
            "target": file.target,
            "uid": str(file.uid or ""),
            "gid": str(file.gid or ""),
            "mode": _octal(file.mode) or ("0000" if file.no_permissions else ""),
            "x-swarmpy": non_empty(
                {
                    "key": file.key,
                    "version": file.version,
                    "update": keyword_for(CHANGES, file.on_change) if file.on_change else "",
                }
            ),
        }
    )


def _octal(mode: int) -> str:
    return f"{mode:04o}" if mode else ""


def _health_check(check: HealthCheck | None) -> dict[str, Any]:
    if check is None:
        return {}
    if list(check.test) == ["NONE"]:
        return {"disable": True}
    names = ("interval", "timeout", "start_period", "start_interval")
    times = {name: duration(getattr(check, f"{name}_s")) for name in names}
    return non_empty({"test": list(check.test), "retries": check.retries, **times})


def _request(request: DeviceRequest) -> dict[str, Any]:
    return non_empty(
        {
            "driver": request.driver,
            "count": "all" if request.count == -1 else request.count,
            "device_ids": list(request.device_ids),
            "capabilities": list(request.capabilities),
            "options": dict(request.options),
        }
    )


def _host(host: HostOptions | None) -> dict[str, Any]:
    if host is None:
        return {}
    io = host.block_io
    return {
        "privileged": host.privileged,
        "security_opt": list(host.security_options),
        "sysctls": dict(host.sysctls),
        "ulimits": {item.name: {"soft": item.soft, "hard": item.hard} for item in host.ulimits},
        "group_add": list(host.groups),
        "ipc": host.ipc,
        "pid": host.pid.replace(CONTAINER_PREFIX, SERVICE_PREFIX),
        "uts": host.uts,
        "userns_mode": host.user_namespace,
        "cgroup": host.cgroup,
        "cgroup_parent": host.cgroup_parent,
        "runtime": host.runtime,
        "shm_size": size(host.shm_bytes),
        "oom_score_adj": host.oom_score,
        "oom_kill_disable": host.no_oom_kill,
        "cpu_shares": host.cpu_shares,
        "cpuset": host.cpus,
        "cpu_rt_runtime": host.realtime_us,
        "cpu_rt_period": host.realtime_period_us,
        "memswap_limit": "-1" if host.swap_bytes == -1 else size(host.swap_bytes),
        "mem_swappiness": str(host.swappiness) if host.HasField("swappiness") else "",
        "umask": f"0{host.umask:03o}" if host.HasField("umask") else "",
        "storage_opt": dict(host.storage_options),
        "device_cgroup_rules": list(host.device_rules),
        "annotations": dict(host.annotations),
        "domainname": host.domain,
        "network_mode": "none" if host.no_network else "",
        "blkio_config": non_empty(
            {
                "weight": io.weight,
                "weight_device": [{"path": item.path, "weight": item.rate} for item in io.weights],
                "device_read_bps": _rates(io.read_bytes),
                "device_write_bps": _rates(io.write_bytes),
                "device_read_iops": _rates(io.read_operations),
                "device_write_iops": _rates(io.write_operations),
            }
        ),
    }


def _rates(rates: Iterable[Any]) -> list[dict[str, Any]]:
    return [{"path": item.path, "rate": item.rate} for item in rates]


def _dns(dns: Any) -> dict[str, Any]:
    if dns is None:
        return {}
    return {
        "dns": list(dns.servers),
        "dns_search": list(dns.search),
        "dns_opt": list(dns.options),
    }


# --- the x-swarmpy section


def _extension(rest: ContainerSpec, short: ShortName) -> dict[str, Any]:
    probes = {
        kind: _probe(take(rest, f"{kind}_probe")) for kind in ("startup", "readiness", "liveness")
    }
    hooks = {kind: _hook(take(rest, kind)) for kind in ("post_start", "pre_stop")}
    sources = [_source(item, short) for item in take(rest, "environment_from")]
    data = {path: keyword_for(DATA_POLICIES, value) for path, value in take(rest, "data").items()}
    return non_empty(
        {
            "probes": non_empty(probes),
            "hooks": non_empty(hooks),
            "environment_from": sources,
            "data": data,
        }
    )


def _source(source: EnvironmentSource, short: ShortName) -> dict[str, Any]:
    kind = source.WhichOneof("source") or "config"
    reference = getattr(source, kind)
    return non_empty(
        {
            "variable": source.variable,
            "prefix": source.prefix,
            "optional": source.optional,
            kind: short(reference.name),
            "key": reference.key,
        }
    )


def _hook(hook: Hook | None) -> dict[str, Any]:
    if hook is None:
        return {}
    return _action(hook) | non_empty({"user": hook.user, "privileged": hook.privileged})


def _probe(probe: Probe | None) -> dict[str, Any]:
    if probe is None:
        return {}
    times = {
        key: duration(getattr(probe, f"{key}_s"))
        for key in ("initial_delay", "period", "timeout", "grace")
    }
    counts = {key: getattr(probe, key) for key in ("success_threshold", "failure_threshold")}
    return {**_action(probe), **non_empty({**times, **counts})}


def _action(owner: Probe | Hook) -> dict[str, Any]:
    match owner.WhichOneof("action"):
        case "exec":
            return {"exec": list(owner.exec.command)}
        case "http_get":
            return {"http": _http(owner.http_get)}
        case "tcp_socket":
            assert isinstance(owner, Probe)
            return {"tcp": owner.tcp_socket.port}
        case _:
            assert isinstance(owner, Probe)
            return {"grpc": non_empty({"port": owner.grpc.port, "service": owner.grpc.service})}


def _http(action: HttpAction) -> dict[str, Any]:
    scheme = "https" if action.tls else ""
    return non_empty(
        {
            "port": action.port,
            "path": action.path,
            "scheme": scheme,
            "headers": dict(action.headers),
            "host": action.host,
        }
    )
