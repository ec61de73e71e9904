"""Translates a task into a Docker container create request. Performs no I/O.

Commands are passed as argv, never through a shell.

Source: https://docs.docker.com/reference/api/engine/version/v1.41/#tag/Container
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from math import ceil
from typing import Any

from swarmpy.core.container.devices import parse_device
from swarmpy.core.container.step import stop_grace_period_s
from swarmpy.core.model.pod import mount_path
from swarmpy.core.model.protocol import format_protocol
from swarmpy.core.model.requests import limits_of
from swarmpy.core.model.service import STACK_LABEL
from swarmpy.core.network.attachments import is_attachment
from swarmpy.core.routes.fallback_port import DEFAULT_PORT
from swarmpy.errors import TaskRefused
from swarmpy.pb.objects_pb2 import Network, NetworkAddress, Task
from swarmpy.pb.specs_pb2 import BlockIo, ContainerSpec, DeviceRate, DeviceRequest, HostOptions
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_BIND,
    MOUNT_TYPE_TMPFS,
    PUBLISH_MODE_HOST,
    HealthCheck,
    Mount,
    PortConfig,
    Resources,
)
from swarmpy.runtime.docker.network_config import endpoint_of, is_host, network_name
from swarmpy.runtime.task_files import HostFile


def device_settings(spec: ContainerSpec) -> dict[str, Any]:
    """Return the HostConfig fields for devices and logging that the spec sets."""
    settings: dict[str, Any] = {}
    if spec.devices:
        settings["Devices"] = [_device(text) for text in spec.devices]
    if spec.device_requests:
        settings["DeviceRequests"] = [_request(request) for request in spec.device_requests]
    if spec.log_driver or spec.log_options:
        settings["LogConfig"] = {"Type": spec.log_driver, "Config": dict(spec.log_options)}
    return settings


def _device(text: str) -> dict[str, str]:
    device = parse_device(text)
    return {
        "PathOnHost": device.path,
        "PathInContainer": device.path_inside,
        "CgroupPermissions": device.permissions,
    }


def _request(request: DeviceRequest) -> dict[str, Any]:
    return {
        "Driver": request.driver,
        "Count": 0 if request.device_ids else request.count,
        "DeviceIDs": list(request.device_ids) or None,
        "Capabilities": [list(request.capabilities)],
        "Options": dict(request.options),
    }


def host_settings(spec: ContainerSpec) -> dict[str, Any]:
    """Return the HostConfig fields for namespaces, privileges, DNS and tuning that the
    spec sets.
    """
    host = spec.host
    settings: dict[str, Any] = {
        "Privileged": host.privileged,
        "SecurityOpt": list(host.security_options),
        "Sysctls": dict(host.sysctls),
        "Ulimits": [
            {"Name": ulimit.name, "Soft": ulimit.soft, "Hard": ulimit.hard}
            for ulimit in host.ulimits
        ],
        "GroupAdd": list(host.groups),
        "IpcMode": host.ipc,
        "PidMode": host.pid,
        "UTSMode": host.uts,
        "UsernsMode": host.user_namespace,
        "CgroupnsMode": host.cgroup,
        "CgroupParent": host.cgroup_parent,
        "Runtime": host.runtime,
        "ShmSize": host.shm_bytes,
        "OomScoreAdj": host.oom_score,
        "OomKillDisable": host.no_oom_kill,
        "StorageOpt": dict(host.storage_options),
        "DeviceCgroupRules": list(host.device_rules),
        "Annotations": dict(host.annotations),
        "Dns": list(spec.dns.servers),
        "DnsSearch": list(spec.dns.search),
        "DnsOptions": list(spec.dns.options),
        **_shares(host),
        **_block_io(host.block_io),
    }
    return {key: value for key, value in settings.items() if value} | _optional_settings(host)


def _shares(host: HostOptions) -> dict[str, Any]:
    return {
        "CpuShares": host.cpu_shares,
        "CpusetCpus": host.cpus,
        "CpuRealtimeRuntime": host.realtime_us,
        "CpuRealtimePeriod": host.realtime_period_us,
        "MemorySwap": host.swap_bytes,
    }


def _optional_settings(host: HostOptions) -> dict[str, int]:
    """Return the settings for which 0 is a meaningful value."""
    settings = {}
    if host.HasField("swappiness"):
        settings["MemorySwappiness"] = host.swappiness
    if host.HasField("umask"):
        settings["Umask"] = host.umask
    return settings


def _block_io(block_io: BlockIo) -> dict[str, Any]:
    return {
        "BlkioWeight": block_io.weight,
        "BlkioWeightDevice": _rates(block_io.weights, "Weight"),
        "BlkioDeviceReadBps": _rates(block_io.read_bytes, "Rate"),
        "BlkioDeviceWriteBps": _rates(block_io.write_bytes, "Rate"),
        "BlkioDeviceReadIOps": _rates(block_io.read_operations, "Rate"),
        "BlkioDeviceWriteIOps": _rates(block_io.write_operations, "Rate"),
    }


def _rates(rates: Iterable[DeviceRate], key: str) -> list[dict[str, Any]]:
    return [{"Path": entry.path, key: entry.rate} for entry in rates]


type Json = dict[str, Any]

NODE_LABEL = "swarmpy.node"
TASK_LABEL = "swarmpy.task"
SERVICE_LABEL = "swarmpy.service"
SERVICE_ID_LABEL = "com.docker.swarm.service.id"
TASK_NAME_LABEL = "com.docker.swarm.task.name"
FIRST_TASK_LABEL = "com.docker.swarm.task.id"
"""Unlike TASK_LABEL, it is not amended when another task takes the container over."""
SLOT_LABEL = "swarmpy.slot"
FALLBACK_PORT_LABEL = "swarmpy.fallback_port"
PORTS_LABEL = "swarmpy.ports"
IMAGE_LABEL = "swarmpy.image"
DIGEST_LABEL = "swarmpy.digest"
NANOSECONDS = 1_000_000_000


@dataclass(frozen=True, slots=True)
class ContainerPlan:
    """One container to create, and the networks to connect it to before it starts."""

    name: str
    body: Json
    """The body of POST /containers/create."""
    extra_networks: Mapping[str, Json]
    """Endpoint settings by network name. Older engines accept only one network at creation."""


def plan_container(
    task: Task,
    networks: Mapping[str, Network],
    files: Sequence[HostFile],
    node_id: str,
    address: str,
) -> ContainerPlan:
    """Return the create request for a task's container.

    `networks` are the task's networks by id, and `files` its configs and secrets. Its target ports
    are bound to ephemeral ports of `address`.

    Raises:
        TaskRefused: the task does not have exactly one container.
    """
    if len(task.spec.containers) != 1:
        raise TaskRefused("the docker runtime expects exactly one container in a plain task")
    spec = task.spec.containers[0]
    is_placeholder = is_attachment(task.spec)  # a standalone container uses its address
    endpoints = {} if is_placeholder else _endpoints(task, networks)
    on_host = any(is_host(network) for network in networks.values())
    first = next(iter(endpoints), "none" if spec.host.no_network or is_placeholder else "bridge")
    body: Json = {
        "Image": spec.image,
        "Entrypoint": list(spec.command) or ([] if spec.no_entrypoint else None),
        "Cmd": list(spec.args) or None,
        "Env": [
            f"{key}={value}"
            for key, value in sorted({**task.environment, **spec.environment}.items())
        ],
        "WorkingDir": spec.working_dir,
        "User": spec.user,
        "Tty": spec.tty,
        "StopTimeout": ceil(stop_grace_period_s(spec)),
        "Labels": {**spec.labels, **swarm_labels(task, node_id), **_labels(task, node_id)},
        "HostConfig": {
            "NetworkMode": "host" if on_host else first,
            "RestartPolicy": {"Name": "no"},
            "Init": spec.init,
            "ReadonlyRootfs": spec.read_only,
            "CapAdd": list(spec.cap_add),
            "CapDrop": list(spec.cap_drop),
            "ExtraHosts": list(spec.extra_hosts),
            "Binds": [_legacy_bind(mount) for mount in spec.mounts if mount.create],
            "Mounts": [
                *(
                    _mount(mount)
                    for mount in spec.mounts
                    if not (mount.create or mount.tmpfs_options)
                ),
                *map(_file_mount, files),
            ],
            **_limits(limits_of(task.spec, spec)),
            **device_settings(spec),
            **host_settings(spec),
        },
    }
    if tmpfs := {mount_path(one.target): _tmpfs(one) for one in spec.mounts if one.tmpfs_options}:
        body["HostConfig"]["Tmpfs"] = tmpfs
    if spec.stdin_open:
        body["OpenStdin"], body["StdinOnce"] = True, spec.stdin_once
    if spec.stop_signal:
        body["StopSignal"] = spec.stop_signal
    if (has_check := spec.health_check.ListFields()) or task.skips_image_health_check:
        body["Healthcheck"] = _health_check(spec.health_check) if has_check else {"Test": ["NONE"]}
    if on_host:
        return ContainerPlan(container_name(task), body, {})
    if not spec.host.uts:
        body["Hostname"] = spec.hostname or task.hostname
    if spec.host.domain:
        body["Domainname"] = spec.host.domain
    body["ExposedPorts"] = {port_key(port): {} for port in task.ports}
    body["HostConfig"]["PortBindings"] = {
        port_key(port): [_host_port(port, address)] for port in task.ports
    }
    if endpoints:
        body["NetworkingConfig"] = {"EndpointsConfig": {first: endpoints.pop(first)}}
    return ContainerPlan(container_name(task), body, endpoints)


def _host_port(port: PortConfig, address: str) -> dict[str, str]:
    """Return the host binding of a port.

    A routing mesh port gets an ephemeral port on `address`, which is reported to other nodes. A
    host-mode port is bound to its published number on all addresses, unless `address` is loopback.
    """
    if port.mode != PUBLISH_MODE_HOST:
        return {"HostIp": address, "HostPort": ""}
    everywhere = address if ip_address(address).is_loopback else ""
    return {"HostIp": port.address or everywhere, "HostPort": str(port.published or "")}


def container_name(task: Task) -> str:
    """Return `<service>.<slot or node>.<task id>`, the name shown by `docker ps`."""
    return f"{task.service_name or 'task'}.{task.slot or task.node_id or 0}.{task.id}"


def port_key(port: PortConfig) -> str:
    """Return a port as the engine names it: "80/tcp"."""
    return f"{port.target}/{format_protocol(port.protocol)}"


def use_image(plan: ContainerPlan, spec: ContainerSpec, reference: str, digest: str) -> None:
    """Set the plan's image to `reference`, and record the spec's image and digest in labels."""
    plan.body["Image"] = reference
    if digest:
        plan.body["Labels"] |= {IMAGE_LABEL: spec.image, DIGEST_LABEL: digest}


def use_fallback_port(plan: ContainerPlan, port: int) -> None:
    """Bind a port (0: none) like the default port of routes, and record it in the labels."""
    bindings, key = plan.body["HostConfig"].get("PortBindings"), f"{port}/tcp"
    if port and bindings:
        plan.body["Labels"][FALLBACK_PORT_LABEL] = str(port)
        if key not in bindings:
            bindings[key], plan.body["ExposedPorts"][key] = bindings[f"{DEFAULT_PORT}/tcp"], {}
            plan.body["Labels"][PORTS_LABEL] += f",{key}"


def swarm_labels(task: Task, node_id: str) -> dict[str, str]:
    """Return the labels by which Docker's tools recognize the container of a task.

    Neither SwarmPy nor Docker Swarm adopts or removes a container because of these. Docker Swarm
    goes by its own node and task ids.
    """
    return {
        "com.docker.swarm.node.id": node_id,
        SERVICE_ID_LABEL: task.service_id,
        "com.docker.swarm.service.name": task.service_name,
        "com.docker.swarm.task": "",
        FIRST_TASK_LABEL: task.id,
        TASK_NAME_LABEL: container_name(task),
    } | ({STACK_LABEL: task.stack_name} if task.stack_name else {})


def _labels(task: Task, node_id: str) -> dict[str, str]:
    return {
        NODE_LABEL: node_id,
        TASK_LABEL: task.id,
        SERVICE_LABEL: task.service_name,
        SLOT_LABEL: str(task.slot),
        PORTS_LABEL: ",".join(map(port_key, task.ports)),
    }


def _endpoints(task: Task, networks: Mapping[str, Network]) -> dict[str, Json]:
    """Return network name -> endpoint settings, in the order of the task's addresses."""
    addresses: dict[str, NetworkAddress] = {item.network_id: item for item in task.addresses}
    order = [*addresses, *(key for key in networks if key not in addresses)]
    in_stack = [item.spec.name for item in networks.values() if item.stack_id]
    return {
        network_name(key): endpoint_of(
            task.service_name, networks[key], addresses.get(key), in_stack
        )
        for key in order
        if key in networks and not is_host(networks[key])
    }


def _limits(limits: Resources) -> Json:
    """Return the container's resource limits; 0 means unlimited."""
    bounds: Json = {"NanoCpus": limits.nano_cpus, "Memory": limits.memory_bytes}
    return bounds | ({"PidsLimit": limits.pids} if limits.pids else {})


def _legacy_bind(mount: Mount) -> str:
    """Return a mount in the legacy `Binds` format, which creates a missing source directory."""
    options = ["ro" if mount.read_only else "rw", *filter(None, [mount.propagation])]
    return f"{mount.source}:{mount.target}:{','.join(options)}"


def _tmpfs(mount: Mount) -> str:
    """Return a value of `Tmpfs`. `Mounts` takes no owner, and before API 1.46 no options at all."""
    size = mount.tmpfs_bytes and f"size={mount.tmpfs_bytes}"
    mode = mount.tmpfs_mode and f"mode={mount.tmpfs_mode:o}"
    access = "ro" if mount.read_only else "rw"
    return ",".join(text for text in (access, size, mode, *mount.tmpfs_options) if text)


def _mount(mount: Mount) -> Json:
    body: Json = {"Target": mount.target, "ReadOnly": mount.read_only}
    if mount.type == MOUNT_TYPE_TMPFS:
        options = {"SizeBytes": mount.tmpfs_bytes, "Mode": mount.tmpfs_mode}
        nonzero = {key: value for key, value in options.items() if value}
        return {**body, "Type": "tmpfs"} | ({"TmpfsOptions": nonzero} if nonzero else {})
    if mount.type == MOUNT_TYPE_BIND:
        body |= {"Type": "bind", "Source": mount.source}
        return body | (
            {"BindOptions": {"Propagation": mount.propagation}} if mount.propagation else {}
        )
    body |= {"Type": "volume", "Source": mount.source}
    return body | ({"VolumeOptions": {"NoCopy": True}} if mount.no_copy else {})


def _file_mount(file: HostFile) -> Json:
    return {"Type": "bind", "Source": str(file.path), "Target": file.target, "ReadOnly": True}


def _health_check(check: HealthCheck) -> Json:
    """Return the health check in nanoseconds. 0 selects the image's or the engine's default."""
    return {
        "Test": list(check.test),
        "Interval": _nanoseconds(check.interval_s),
        "Timeout": _nanoseconds(check.timeout_s),
        "Retries": check.retries,
        "StartPeriod": _nanoseconds(check.start_period_s),
        "StartInterval": _nanoseconds(check.start_interval_s),
    }


def _nanoseconds(seconds: float) -> int:
    return round(seconds * NANOSECONDS)
