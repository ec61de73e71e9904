"""Converts a Docker service spec to a native one. Performs no I/O."""

import base64
import posixpath
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from swarmpy.core.model.template_text import is_template
from swarmpy.core.scheduler.constraint import HOSTNAME, is_key
from swarmpy.core.update.strategies import set_update_all_at_once
from swarmpy.core.validation.errors import REPLICAS_MAX
from swarmpy.core.validation.mounts import effective_tmpfs_options
from swarmpy.core.validation.task import MEMORY_LIMIT_MIN_BYTES, NANO_CPUS_MIN
from swarmpy.dockerapi.swarm.schema import Json
from swarmpy.errors import InvalidInput
from swarmpy.pb import types_pb2 as types
from swarmpy.pb.specs_pb2 import (
    ENDPOINT_MODE_DNS,
    ContainerSpec,
    DnsOptions,
    HostOptions,
    Placement,
    ServiceSpec,
    TaskSpec,
    Ulimit,
    VolumeSpec,
)

NANOSECONDS = 1_000_000_000
STACK_LABEL = "com.docker.stack.namespace"
DEFAULT_BRIDGE = "bridge"
"""The engine's default network, which a task without attachments is on."""
SECRETS_DIRECTORY = "/run/secrets"
UNUSABLE_BIND_SOURCE = "/dev/null/bind-source-must-be-an-absolute-path"
"""A path that cannot exist, so that the tasks fail as in Docker Swarm, and their error says why."""
MOUNT_TYPES = {
    "volume": types.MOUNT_TYPE_VOLUME,
    "bind": types.MOUNT_TYPE_BIND,
    "tmpfs": types.MOUNT_TYPE_TMPFS,
}
CONDITIONS = {
    "any": types.RESTART_CONDITION_ANY,
    "on-failure": types.RESTART_CONDITION_ON_FAILURE,
    "none": types.RESTART_CONDITION_NONE,
}
FAILURE_ACTIONS = {
    "pause": types.FAILURE_ACTION_PAUSE,
    "continue": types.FAILURE_ACTION_CONTINUE,
    "rollback": types.FAILURE_ACTION_ROLLBACK,
}
ORDERS = {
    "stop-first": types.UPDATE_ORDER_STOP_FIRST,
    "start-first": types.UPDATE_ORDER_START_FIRST,
}
PROTOCOLS = {"tcp": types.PROTOCOL_TCP, "udp": types.PROTOCOL_UDP, "sctp": types.PROTOCOL_SCTP}
PUBLISH_MODES = {"ingress": types.PUBLISH_MODE_MESH, "host": types.PUBLISH_MODE_HOST}
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
"""Kernel name -> Go name."""
CONSTRAINT = re.compile(r"\s*([\w.-]+)\s*([=!]=)(.*)")
"""The form that Docker Swarm accepts: a key, an operator and a value."""
_LABEL_KEY = re.compile(r"((?:node|engine)\.labels\.)(.*)", re.IGNORECASE)
SELINUX_FIELDS = ("User", "Role", "Type", "Level")


@dataclass(slots=True)
class Conversion:
    spec: ServiceSpec = field(default_factory=ServiceSpec)
    volumes: list[VolumeSpec] = field(default_factory=list)
    """The named volumes whose driver, options or labels the mounts define."""
    warnings: list[str] = field(default_factory=list)
    """One for each field that has no effect, or another one than in Docker Swarm."""

    def ignore(self, name: str, reason: str) -> None:
        self.warnings.append(f"{name} has no effect: {reason}")


def to_native(docker: Json, network_names: Mapping[str, str]) -> Conversion:
    """Convert a spec that `decode_service_spec` returned. The result is not validated.

    `network_names` maps network IDs to names. Any other target is taken as a name.

    Raises:
        InvalidInput: the spec uses a feature that cannot be provided.
    """
    result = Conversion()
    spec, template = result.spec, docker["TaskTemplate"]
    if template["Runtime"] != "container" or {"PluginSpec", "NetworkAttachmentSpec"} & {*template}:
        raise InvalidInput("TaskTemplate.Runtime: only container services are supported")
    spec.name = docker.get("Name", "")
    spec.labels.update(docker["Labels"])
    _set_mode(docker["Mode"], spec)
    task = spec.task
    _set_container(template.get("ContainerSpec", {}), task.containers.add(name=spec.name), result)
    _set_resources(template.get("Resources", {}), task, result)
    _set_placement(template.get("Placement", {}), task, result)
    _set_networks(attachments_of(docker), network_names, result)
    task.force_update = template["ForceUpdate"]
    if policy := template.get("RestartPolicy"):
        restart = types.RestartPolicy(
            condition=CONDITIONS[policy["Condition"]],
            delay_s=_seconds(policy, "Delay"),
            max_attempts=policy["MaxAttempts"],
            window_s=_seconds(policy, "Window"),
        )
        if restart.ByteSize():
            task.restart.CopyFrom(restart)
    if driver := template.get("LogDriver"):
        task.containers[0].log_driver = driver.get("Name", "")
        task.containers[0].log_options.update(driver.get("Options", {}))
    _set_updates(docker, result)
    _set_endpoint(docker.get("EndpointSpec", {}), spec)
    return result


def attachments_of(docker: Json) -> list[Json]:
    """Return a spec's network attachments. Old clients put them at the top level."""
    return docker["TaskTemplate"].get("Networks") or docker.get("Networks") or []


def _seconds(source: Json, name: str) -> float:
    return float(source.get(name, 0) / NANOSECONDS)


def _set_mode(mode: Json, spec: ServiceSpec) -> None:
    if "Replicated" in mode:
        spec.replicated.replicas = mode["Replicated"]["Replicas"]
    elif job := mode.get("ReplicatedJob"):
        spec.replicated_job.completions = job["TotalCompletions"]
        spec.replicated_job.parallelism = job["MaxConcurrent"]
    else:
        getattr(spec, "global" if "Global" in mode else "global_job").SetInParent()


def _set_container(source: Json, container: ContainerSpec, result: Conversion) -> None:
    command = source.get("Command", [])
    container.MergeFrom(
        ContainerSpec(
            image=source.get("Image", ""),
            command=None if command == [""] else command,
            no_entrypoint=command == [""],
            args=source.get("Args"),
            working_dir=source.get("Dir", ""),
            user=source.get("User", ""),
            hostname=source.get("Hostname", ""),
            labels=source.get("Labels"),
            mounts=[_mount(mount, result) for mount in source.get("Mounts", ())],
            secrets=list(_files(source, "Secret", SECRETS_DIRECTORY, result)),
            configs=list(_files(source, "Config", "/", result)),
            stop_signal=source.get("StopSignal", "").upper(),
            stop_grace_s=_seconds(source, "StopGracePeriod"),
            no_stop_grace=source.get("StopGracePeriod") == 0,
            read_only=source.get("ReadOnly", False),
            init=source.get("Init", False),
            tty=source.get("TTY", False),
            stdin_open=source.get("OpenStdin", False),
            cap_add=[_capability(name) for name in source.get("CapabilityAdd", ())],
            cap_drop=[_capability(name) for name in source.get("CapabilityDrop", ())],
            extra_hosts=list(_extra_hosts(source.get("Hosts", []), result)),
            health_check=_health_check(source.get("Healthcheck", {}), result),
        )
    )
    for entry in source.get("Env", ()):
        name, equals, value = entry.partition("=")
        if equals:
            container.environment[name] = value
        else:
            result.ignore(f"Env {name!r}", "it has no value")
    if dns := source.get("DNSConfig"):
        container.dns.CopyFrom(
            DnsOptions(
                servers=dns.get("Nameservers"), search=dns.get("Search"), options=dns.get("Options")
            )
        )
    host = HostOptions(
        groups=source.get("Groups"),
        sysctls=source.get("Sysctls"),
        oom_score=source.get("OomScoreAdj", 0),
        security_options=list(_security_options(source.get("Privileges", {}), result)),
        ulimits=[
            Ulimit(name=limit["Name"], soft=limit["Soft"], hard=limit["Hard"])
            for limit in source.get("Ulimits", ())
        ],
    )
    if host.ByteSize():
        container.host.CopyFrom(host)
    if source.get("Isolation", "default") != "default":
        result.ignore("Isolation", "it applies to Windows containers")


def _capability(name: str) -> str:
    return name.upper().removeprefix("CAP_")


def _extra_hosts(lines: list[str], result: Conversion) -> Iterator[str]:
    """Convert lines in the format of /etc/hosts."""
    for line in lines:
        address, *names = line.split() or [""]
        if not names:
            result.ignore(f"Hosts entry {line!r}", "expected an address and a hostname")
        yield from (f"{name}:{address}" for name in names)


def _health_check(source: Json, result: Conversion) -> types.HealthCheck | None:
    test = source.get("Test", [])
    if test and test[0] not in {"NONE", "CMD", "CMD-SHELL"}:
        result.ignore("Healthcheck.Test", "it does not start with NONE, CMD or CMD-SHELL")
        test = ["NONE"]
    check = types.HealthCheck(
        test=test[:1] if test[:1] == ["NONE"] else test,
        interval_s=_seconds(source, "Interval"),
        timeout_s=_seconds(source, "Timeout"),
        retries=source.get("Retries", 0),
        start_period_s=_seconds(source, "StartPeriod"),
        start_interval_s=_seconds(source, "StartInterval"),
    )
    return check if check.ByteSize() else None


def _security_options(privileges: Json, result: Conversion) -> Iterator[str]:
    if any((privileges.get("CredentialSpec") or {}).values()):
        result.ignore("Privileges.CredentialSpec", "it applies to Windows containers")
    selinux = privileges.get("SELinuxContext") or {}
    if selinux.get("Disable"):
        yield "label=disable"
    else:
        yield from (f"label={n.lower()}:{selinux[n]}" for n in SELINUX_FIELDS if selinux.get(n))
    seccomp = privileges.get("Seccomp", {})
    if seccomp.get("Mode") == "unconfined":
        yield "seccomp=unconfined"
    elif seccomp.get("Mode") == "custom":
        try:
            yield "seccomp=" + base64.b64decode(seccomp.get("Profile", ""), validate=True).decode()
        except ValueError:
            raise InvalidInput("Privileges.Seccomp.Profile is not base64-encoded text") from None
    if privileges.get("AppArmor", {}).get("Mode") == "disabled":
        yield "apparmor=unconfined"
    if privileges.get("NoNewPrivileges"):
        yield "no-new-privileges"


def _mount(source: Json, result: Conversion) -> types.Mount:
    kind, place = source["Type"], f"mount {source.get('Target', '')!r}"
    if kind not in MOUNT_TYPES:
        raise InvalidInput(f"{place}: type {kind} is not supported; use bind, volume or tmpfs")
    bind, volume, tmpfs = (source.get(f"{name}Options", {}) for name in ("Bind", "Volume", "Tmpfs"))
    for name, is_set in (
        ("BindOptions.NonRecursive", bind.get("NonRecursive")),
        ("BindOptions.ReadOnlyForceRecursive", bind.get("ReadOnlyForceRecursive")),
    ):
        if is_set:
            raise InvalidInput(f"{place}: {name} is not supported", remedy="remove it")
    if bind.get("ReadOnlyNonRecursive"):
        result.ignore(f"{place}: ReadOnlyNonRecursive", "the engine's default applies")
    if kind == "volume":
        _declare_volume(source.get("Source", ""), volume, place, result)
    propagation = bind.get("Propagation", "")
    return types.Mount(
        type=MOUNT_TYPES[kind],
        source=_mount_source(kind, source.get("Source", ""), place, result),
        target=source.get("Target", ""),
        read_only=source.get("ReadOnly", False),
        propagation="" if propagation == "rprivate" else propagation,
        create=bind.get("CreateMountpoint"),
        no_copy=volume.get("NoCopy"),
        sub_path=volume.get("Subpath"),
        tmpfs_bytes=tmpfs.get("SizeBytes"),
        tmpfs_mode=tmpfs.get("Mode"),
        tmpfs_options=effective_tmpfs_options(map("=".join, tmpfs.get("Options", ()))),
    )


def _mount_source(kind: str, path: str, place: str, result: Conversion) -> str:
    """Docker Swarm accepts these two mistakes, and its clients rely on the service being stored."""
    if kind == "tmpfs" and path:
        result.ignore(f"{place}: Source", "a tmpfs mount has none")
        return ""
    if kind == "bind" and path and not path.startswith("/") and not is_template(path):
        result.warnings.append(f"{place}: tasks will fail: Source {path!r} is not an absolute path")
        return UNUSABLE_BIND_SOURCE
    return path


def _declare_volume(name: str, options: Json, place: str, result: Conversion) -> None:
    config, labels = options.get("DriverConfig", {}), options.get("Labels", {})
    driver = "" if config.get("Name") == "local" else config.get("Name")
    has_driver = bool(driver or config.get("Options"))
    if name and not is_template(name):
        if (has_driver or labels) and all(volume.name != name for volume in result.volumes):
            result.volumes.append(
                VolumeSpec(name=name, driver=driver, options=config.get("Options"), labels=labels)
            )
    elif has_driver:
        raise InvalidInput(
            f"{place}: VolumeOptions.DriverConfig is not supported for an anonymous volume or a "
            "templated name",
            remedy="give the volume a fixed name",
        )
    elif set(labels) - {STACK_LABEL}:
        result.ignore(f"{place}: VolumeOptions.Labels", "the volume has no fixed name")


def _files(
    container: Json, kind: str, directory: str, result: Conversion
) -> Iterator[types.FileReference]:
    for reference in container.get(f"{kind}s", ()):
        name, file = reference[f"{kind}Name"], reference.get("File")
        place = f"{kind.lower()} {name!r}"
        if file is None and "Runtime" in reference:
            result.ignore(place, "runtime configs apply to Windows containers")
            continue
        if file is None or not file["Name"]:
            raise InvalidInput(f"malformed {kind.lower()} reference {name!r}: File.Name is missing")
        yield types.FileReference(
            id=reference[f"{kind}ID"],
            name=name,
            target=posixpath.join(directory, file["Name"]),
            uid=_numeric_id(file["UID"], f"{place}: UID"),
            gid=_numeric_id(file["GID"], f"{place}: GID"),
            mode=0 if file["Mode"] == 0o444 else file["Mode"],
            no_permissions=file["Mode"] == 0,
        )


def _numeric_id(text: str, place: str) -> int:
    if text and not (text.isascii() and text.isdigit() and len(text) <= 10 and int(text) < 1 << 32):
        raise InvalidInput(f"{place} is {text!r}, expected a number")
    return int(text or 0)


def _set_resources(source: Json, task: TaskSpec, result: Conversion) -> None:
    limits, reserved = source.get("Limits", {}), source.get("Reservations", {})
    for name, attribute, minimum in (
        ("NanoCPUs", "nano_cpus", NANO_CPUS_MIN),
        ("MemoryBytes", "memory_bytes", MEMORY_LIMIT_MIN_BYTES),
    ):
        limit, reservation = limits.get(name, 0), reserved.get(name, 0)
        if 0 < limit < minimum:
            limit = minimum
            result.warnings.append(f"Limits.{name} is raised to the engine's minimum, {minimum}")
        if 0 < limit < reservation:
            reservation = limit
            result.warnings.append(f"Reservations.{name} is lowered to the limit, {limit}")
        if limit:
            setattr(task.limits, attribute, limit)
        if reservation:
            setattr(task.reservations, attribute, reservation)
    if limits.get("Pids", 0) > 0:
        task.limits.pids = limits["Pids"]
    for resource in reserved.get("GenericResources", ()):
        if discrete := resource.get("DiscreteResourceSpec"):
            task.reservations.generic[discrete.get("Kind", "")] += discrete.get("Value", 0)
        elif named := resource.get("NamedResourceSpec"):
            task.reservations.generic[named.get("Kind", "")] += 1
            result.ignore("NamedResourceSpec.Value", "any one resource of the kind is reserved")
    _set_swap(source, task)


def _set_swap(source: Json, task: TaskSpec) -> None:
    """Docker's SwapBytes excludes the memory limit, and the native field includes it."""
    host, memory_bytes = task.containers[0].host, task.limits.memory_bytes
    if "SwapBytes" in source:
        if memory_bytes <= 0:
            raise InvalidInput("Resources.SwapBytes requires Limits.MemoryBytes")
        swap_bytes = source["SwapBytes"]
        host.swap_bytes = -1 if swap_bytes < 0 else min(memory_bytes + swap_bytes, 1 << 62)
    if source.get("MemorySwappiness", -1) >= 0:
        host.swappiness = source["MemorySwappiness"]


def _set_placement(source: Json, task: TaskSpec, result: Conversion) -> None:
    placement = Placement(
        constraints=[_constraint(text, result) for text in source.get("Constraints", ())],
        max_replicas_per_node=source.get("MaxReplicas", 0),
    )
    for preference in source.get("Preferences", ()):
        key = preference.get("Spread", {}).get("SpreadDescriptor", "")
        if is_key(key):
            placement.spread.append(key)
        else:
            result.ignore(f"placement preference {key!r}", "it is not a node or engine label")
    for platform in filter(None, source.get("Platforms", ())):
        architecture = platform.get("Architecture", "")
        placement.platforms.add(
            os=platform.get("OS"), architecture=ARCHITECTURES.get(architecture, architecture)
        )
    if placement.ByteSize():
        task.placement.CopyFrom(placement)


def _constraint(text: str, result: Conversion) -> str:
    """Docker Swarm ignores the case of keys, and accepts an unknown key, which no node meets."""
    match = CONSTRAINT.fullmatch(text)
    if match is None or is_key(match[1]):
        return text
    key, operator, value = match.groups()
    label = _LABEL_KEY.fullmatch(key)
    key = label[1].lower() + label[2] if label else key.lower()
    if is_key(key):
        return f"{key}{operator}{value.strip()}"
    result.warnings.append(f"tasks will stay pending: constraint {text!r} has an unknown key")
    return f"{HOSTNAME}==(unknown key {key})"


def _set_networks(attachments: list[Json], names: Mapping[str, str], result: Conversion) -> None:
    for attachment in attachments:
        target = attachment.get("Target", "")
        name = names.get(target, target)
        if target in names or name != DEFAULT_BRIDGE:
            result.spec.task.networks.add(network=name, aliases=attachment.get("Aliases"))
        if attachment.get("DriverOpts"):
            result.ignore(f"DriverOpts of network {name!r}", "swarm networks have no such options")


def _set_updates(docker: Json, result: Conversion) -> None:
    spec = result.spec
    for name, config in (("UpdateConfig", spec.update), ("RollbackConfig", spec.rollback)):
        if source := docker.get(name):
            config.parallelism = min(source["Parallelism"], REPLICAS_MAX)
            config.delay_s = _seconds(source, "Delay")
            config.monitor_s = _seconds(source, "Monitor")
            config.max_failure_ratio = source["MaxFailureRatio"]
            config.failure_action = FAILURE_ACTIONS[source["FailureAction"]]
            config.order = ORDERS[source["Order"]]
            if not config.parallelism:
                set_update_all_at_once(config)
    if spec.rollback.failure_action == types.FAILURE_ACTION_ROLLBACK:
        spec.rollback.failure_action = types.FAILURE_ACTION_PAUSE
        result.ignore("RollbackConfig.FailureAction rollback", "a failed rollback pauses")


def _set_endpoint(source: Json, spec: ServiceSpec) -> None:
    if source.get("Mode") == "dnsrr":
        spec.endpoint.mode = ENDPOINT_MODE_DNS
    for port in source.get("Ports", ()):
        spec.endpoint.ports.add(
            name=port.get("Name"),
            protocol=PROTOCOLS[port["Protocol"]],
            target=port.get("TargetPort"),
            published=port.get("PublishedPort"),
            mode=PUBLISH_MODES[port["PublishMode"]],
        )
