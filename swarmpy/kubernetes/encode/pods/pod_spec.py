"""Encodes a task spec as a PodSpec and pod template, with its containers, volumes and probes.

Settings that Kubernetes cannot express are omitted; `swarmpy service inspect` shows the full spec.
"""

import re
import secrets
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from swarmpy.core.container.devices import GPU
from swarmpy.core.model.kubernetes.pod_identity import HASH_LETTERS, template_hash
from swarmpy.core.model.pod import all_containers, start_order
from swarmpy.core.model.protocol import format_protocol
from swarmpy.core.model.template_text import is_template, unescape_template
from swarmpy.core.network.kubernetes_service import HOST_NETWORK
from swarmpy.core.scheduler.constraint import NODE_LABEL, OR
from swarmpy.kubernetes.encode.metadata import (
    byte_quantity,
    cpu_quantity,
    int_if_whole,
    omit_empty,
    sorted_by_key,
)
from swarmpy.kubernetes.pod_fields import FIELDS
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_ALWAYS,
    CONTAINER_RESTART_NEVER,
    CONTAINER_RESTART_ON_FAILURE,
    ContainerSpec,
    Placement,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_BIND,
    MOUNT_TYPE_TMPFS,
    MOUNT_TYPE_VOLUME,
    PUBLISH_MODE_HOST,
    PULL_POLICY_ALWAYS,
    PULL_POLICY_IF_NOT_PRESENT,
    PULL_POLICY_NEVER,
    RESTART_CONDITION_ANY,
    RESTART_CONDITION_NONE,
    RESTART_CONDITION_ON_FAILURE,
    TAINT_EFFECT_NO_EXECUTE,
    TAINT_EFFECT_NO_SCHEDULE,
    TAINT_EFFECT_PREFER_NO_SCHEDULE,
    TOLERATION_OPERATOR_EXISTS,
    FileReference,
    HealthCheck,
    Hook,
    HttpAction,
    Mount,
    PortConfig,
    Probe,
    Resources,
    Toleration,
)

NameMapper = Callable[[str], str]
"""Stored name -> the name within its namespace."""
FIELD_OF_TEMPLATE = {text: path for path, text in reversed(FIELDS.items()) if "[" not in path}
_REFERENCE = re.compile(r"\$\(([^()]+)\)")


def volumes(spec: TaskSpec, local_name: NameMapper) -> list[dict[str, Any]]:
    """Return each volume once, however many containers mount it."""
    result: dict[str, dict[str, Any]] = {}
    for container in all_containers(spec):
        result.update(
            (volume["name"], volume) for volume, _ in _volumes_and_mounts(container, local_name)
        )
    return list(result.values())


def volume_mounts(container: ContainerSpec, local_name: NameMapper) -> list[dict[str, Any]]:
    """Return the `volumeMounts` of a container."""
    return [
        {"name": volume["name"], **mount}
        for volume, mount in _volumes_and_mounts(container, local_name)
    ]


def _volumes_and_mounts(
    container: ContainerSpec, local_name: NameMapper
) -> Iterator[tuple[dict[str, Any], dict[str, Any]]]:
    """Yield a (volume, volume mount) pair for each mount, config and secret."""
    for mount in container.mounts:
        yield (
            _volume(mount, local_name),
            omit_empty(
                mountPath=mount.target,
                readOnly=mount.read_only,
                subPath=unescape_template(mount.sub_path),
            ),
        )
    for reference in container.configs:
        yield _files("configMap", "name", reference, local_name), _file_mount(reference)
    for reference in container.secrets:
        yield _files("secret", "secretName", reference, local_name), _file_mount(reference)


def _volume(mount: Mount, local_name: NameMapper) -> dict[str, Any]:
    match mount.type:
        case kind if kind == MOUNT_TYPE_VOLUME:
            claim = local_name(mount.source)
            return {"name": _dns_label(claim), "persistentVolumeClaim": {"claimName": claim}}
        case kind if kind == MOUNT_TYPE_BIND:
            path = mount.source.removesuffix(f"/{mount.sub_path}") or "/"
            return {"name": _dns_label("host" + path), "hostPath": {"path": path}}
        case _:
            in_memory = mount.in_memory or mount.type == MOUNT_TYPE_TMPFS
            name = _dns_label(local_name(mount.source) or "memory" + mount.target)
            limits = omit_empty(
                medium=in_memory and "Memory", sizeLimit=byte_quantity(mount.tmpfs_bytes)
            )
            return {"name": name, "emptyDir": limits}


def _files(
    kind: str, field: str, reference: FileReference, local_name: NameMapper
) -> dict[str, Any]:
    name = local_name(reference.name)
    options = omit_empty(defaultMode=reference.mode, optional=reference.optional)
    return {"name": _dns_label(name), kind: {field: name, **options}}


def _file_mount(reference: FileReference) -> dict[str, Any]:
    return omit_empty(mountPath=reference.target, subPath=reference.key, readOnly=True)


def _dns_label(text: str) -> str:
    """Convert text into a valid DNS label."""
    return re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-") or "volume"


def probes(container: ContainerSpec) -> dict[str, Any]:
    """Return the probe fields of a container."""
    result = {
        field: probe(getattr(container, name))
        for field, name in (
            ("startupProbe", "startup_probe"),
            ("readinessProbe", "readiness_probe"),
            ("livenessProbe", "liveness_probe"),
        )
        if container.HasField(name)  # type: ignore[arg-type]  # all are field names
    }
    if container.HasField("health_check") and "livenessProbe" not in result:
        result.update(omit_empty(livenessProbe=_health_check_probe(container.health_check)))
    return result


def probe(spec: Probe) -> dict[str, Any]:
    return {
        **_action(spec),
        **omit_empty(
            initialDelaySeconds=int_if_whole(spec.initial_delay_s),
            periodSeconds=int_if_whole(spec.period_s),
            timeoutSeconds=int_if_whole(spec.timeout_s),
            successThreshold=spec.success_threshold,
            failureThreshold=spec.failure_threshold,
            terminationGracePeriodSeconds=int_if_whole(spec.grace_s),
        ),
    }


def lifecycle(container: ContainerSpec) -> dict[str, Any]:
    """Return the postStart and preStop hooks."""
    return omit_empty(
        postStart=_action(container.post_start) if container.HasField("post_start") else None,
        preStop=_action(container.pre_stop) if container.HasField("pre_stop") else None,
    )


def _action(spec: Probe | Hook) -> dict[str, Any]:
    match spec.WhichOneof("action"):
        case "exec":
            return {"exec": {"command": list(spec.exec.command)}}
        case "http_get":
            return {"httpGet": _http(spec.http_get)}
        case "tcp_socket" if isinstance(spec, Probe):
            return {"tcpSocket": {"port": spec.tcp_socket.port}}
        case "grpc" if isinstance(spec, Probe):
            return {"grpc": omit_empty(port=spec.grpc.port, service=spec.grpc.service)}
        case _:
            return {}


def _http(action: HttpAction) -> dict[str, Any]:
    return omit_empty(
        path=action.path or "/",
        port=action.port,
        host=action.host,
        scheme="HTTPS" if action.tls else "HTTP",
        httpHeaders=[{"name": name, "value": value} for name, value in action.headers.items()],
    )


def _health_check_probe(check: HealthCheck) -> dict[str, Any]:
    """Encode an engine health check as a liveness probe, because failing it replaces the task."""
    kind, command = (check.test[0], list(check.test[1:])) if check.test else ("NONE", [])
    if kind == "NONE":
        return {}
    return {
        "exec": {"command": ["/bin/sh", "-c", *command] if kind == "CMD-SHELL" else command},
        **omit_empty(
            initialDelaySeconds=int_if_whole(check.start_period_s),
            periodSeconds=int_if_whole(check.interval_s),
            timeoutSeconds=int_if_whole(check.timeout_s),
            failureThreshold=check.retries,
        ),
    }


RESTART_IN_PLACE = {
    CONTAINER_RESTART_ALWAYS: "Always",
    CONTAINER_RESTART_ON_FAILURE: "OnFailure",
    CONTAINER_RESTART_NEVER: "Never",
}
REPLACEMENT = {
    RESTART_CONDITION_ANY: "Always",
    RESTART_CONDITION_ON_FAILURE: "OnFailure",
    RESTART_CONDITION_NONE: "Never",
}
PULL_POLICIES = {
    PULL_POLICY_IF_NOT_PRESENT: "IfNotPresent",
    PULL_POLICY_ALWAYS: "Always",
    PULL_POLICY_NEVER: "Never",
}
TAINT_EFFECTS = {
    TAINT_EFFECT_NO_SCHEDULE: "NoSchedule",
    TAINT_EFFECT_PREFER_NO_SCHEDULE: "PreferNoSchedule",
    TAINT_EFFECT_NO_EXECUTE: "NoExecute",
}


def pod_spec(
    spec: TaskSpec, ports: Iterable[PortConfig], local_name: NameMapper, *, runs_to_completion: bool
) -> dict[str, Any]:
    """Return the PodSpec. The service's `ports` are listed on the first container.

    `runs_to_completion` is true for the pods of a job.
    """
    containers = [
        _container(item, local_name) for item in spec.containers if not item.sidecar_position
    ]
    inits = start_order(spec)[: -len(containers)]
    if container_ports := [_port(port) for port in ports]:
        containers[0]["ports"] = container_ports
    first = spec.containers[0]
    if not first.HasField("limits") and not first.HasField("reservations"):
        resources = _resources(spec.limits, spec.reservations, first)
        containers[0].update(omit_empty(resources=resources))
    restart = RESTART_IN_PLACE.get(spec.container_restart) or REPLACEMENT[spec.restart.condition]
    return omit_empty(
        initContainers=[_container(item, local_name) for item in inits],
        containers=containers,
        volumes=volumes(spec, local_name),
        restartPolicy="OnFailure" if runs_to_completion and restart == "Always" else restart,
        terminationGracePeriodSeconds=int_if_whole(
            max(item.stop_grace_s for item in spec.containers)
        ),
        activeDeadlineSeconds=int_if_whole(spec.pod.active_deadline_s),
        imagePullSecrets=[{"name": local_name(item.name)} for item in spec.pod.pull_secrets],
        securityContext=_pod_security(spec),
        nodeSelector=_node_selector(spec.placement),
        tolerations=[_toleration(item) for item in spec.placement.tolerations],
        priority=spec.priority,
        **_host_settings(spec),
    ) | ({"terminationGracePeriodSeconds": 0} if _has_no_grace(spec) else {})


def _literal_hostname(hostname: str) -> str:
    if not hostname:
        return ""
    return "" if is_template(hostname) else hostname


def _host_settings(spec: TaskSpec) -> dict[str, Any]:
    first = spec.containers[0]
    hosts = (entry.partition(":") for entry in first.extra_hosts)
    options = (option.partition(":") for option in first.dns.options)
    return {
        "hostNetwork": any(entry.network == HOST_NETWORK for entry in spec.networks),
        "hostPID": first.host.pid == "host",
        "hostIPC": first.host.ipc == "host",
        "hostname": _literal_hostname(first.hostname),
        "subdomain": spec.pod.subdomain,
        "setHostnameAsFQDN": spec.pod.hostname_is_fqdn,
        "hostAliases": [{"ip": address, "hostnames": [name]} for name, _, address in hosts],
        "dnsConfig": omit_empty(
            nameservers=list(first.dns.servers),
            searches=list(first.dns.search),
            options=[omit_empty(name=name, value=value) for name, _, value in options],
        ),
    }


def _has_no_grace(spec: TaskSpec) -> bool:
    return all(item.no_stop_grace and not item.stop_grace_s for item in spec.containers)


def _pod_security(spec: TaskSpec) -> dict[str, Any]:
    host = spec.containers[0].host
    groups = [int(group) for group in host.groups if group.isdecimal()]
    context: dict[str, Any] = {}
    if spec.pod.HasField("fs_group"):
        context["fsGroup"] = spec.pod.fs_group
        if groups[-1:] == [spec.pod.fs_group]:
            groups.pop()
    return context | omit_empty(
        fsGroupChangePolicy=spec.pod.fs_group_on_root_mismatch and "OnRootMismatch",
        supplementalGroups=groups,
        sysctls=[{"name": name, "value": host.sysctls[name]} for name in sorted(host.sysctls)],
    )


def _container(spec: ContainerSpec, local_name: NameMapper) -> dict[str, Any]:
    return omit_empty(
        name=spec.name,
        image=spec.image,
        imagePullPolicy=PULL_POLICIES[spec.pull_policy],
        command=list(spec.command),
        args=list(spec.args),
        workingDir=spec.working_dir,
        env=list(_environment(spec, local_name)),
        envFrom=list(_environment_from(spec, local_name)),
        resources=_resources(spec.limits, spec.reservations, spec),
        volumeMounts=volume_mounts(spec, local_name),
        lifecycle=lifecycle(spec),
        securityContext=_security(spec),
        terminationMessagePath=spec.termination_message_path,
        terminationMessagePolicy=spec.termination_message_from_log and "FallbackToLogsOnError",
        tty=spec.tty,
        stdin=spec.stdin_open,
        stdinOnce=spec.stdin_once,
        restartPolicy=spec.sidecar_position and "Always",
        **probes(spec),
    )


def _environment(spec: ContainerSpec, local_name: NameMapper) -> Iterator[dict[str, Any]]:
    """Yield the variables in their order. If the spec has none, each follows those that it uses."""
    variables = {entry["name"]: entry for entry in _sourced_variables(spec, local_name)}
    for name, value in sorted(spec.environment.items()):
        variables[name] = {"name": name, "value": unescape_template(value)}
        if value in FIELD_OF_TEMPLATE:
            source = {"fieldRef": {"fieldPath": FIELD_OF_TEMPLATE[value]}}
            variables[name] = {"name": name, "valueFrom": source}

    def with_references(name: str) -> Iterator[dict[str, Any]]:
        if (variable := variables.pop(name, None)) is not None:
            is_unordered = spec.expands and not spec.environment_order
            for used in _REFERENCE.findall(variable.get("value", "")) if is_unordered else ():
                yield from with_references(used)
            yield variable

    for name in (*spec.environment_order, *sorted(spec.environment), *variables):
        yield from with_references(name)


def _sourced_variables(spec: ContainerSpec, local_name: NameMapper) -> Iterator[dict[str, Any]]:
    for entry in spec.environment_from:
        if entry.variable:
            kind = "configMapKeyRef" if entry.HasField("config") else "secretKeyRef"
            reference = entry.config if entry.HasField("config") else entry.secret
            source = omit_empty(
                name=local_name(reference.name), key=reference.key, optional=entry.optional
            )
            yield {"name": entry.variable, "valueFrom": {kind: source}}


def _environment_from(spec: ContainerSpec, local_name: NameMapper) -> Iterator[dict[str, Any]]:
    for entry in spec.environment_from:
        if not entry.variable:
            kind = "configMapRef" if entry.HasField("config") else "secretRef"
            reference = entry.config if entry.HasField("config") else entry.secret
            source = omit_empty(name=local_name(reference.name), optional=entry.optional)
            yield {**omit_empty(prefix=entry.prefix), kind: source}


def _port(port: PortConfig) -> dict[str, Any]:
    protocol = format_protocol(port.protocol).upper()
    host_port = port.published if port.mode == PUBLISH_MODE_HOST else 0
    return omit_empty(
        name=port.name, containerPort=port.target, hostPort=host_port, protocol=protocol
    )


def _resources(limits: Resources, requests: Resources, container: ContainerSpec) -> dict[str, Any]:
    gpus = {
        f"{request.driver or 'nvidia'}.com/{GPU}": str(request.count)
        for request in container.device_requests
        if GPU in request.capabilities and request.count > 0
    }
    return omit_empty(limits={**quantities(limits), **gpus}, requests=quantities(requests))


def quantities(resources: Resources) -> dict[str, str]:
    """Return resources as Kubernetes quantities, keyed by resource name."""
    counted = {kind: str(number) for kind, number in sorted(resources.generic.items())}
    return {
        **omit_empty(
            cpu=cpu_quantity(resources.nano_cpus), memory=byte_quantity(resources.memory_bytes)
        ),
        **counted,
    }


def _security(spec: ContainerSpec) -> dict[str, Any]:
    user, _, group = spec.user.partition(":")
    no_new_privileges = "no-new-privileges" in spec.host.security_options
    return ({"allowPrivilegeEscalation": False} if no_new_privileges else {}) | omit_empty(
        runAsNonRoot=spec.run_as_non_root,
        runAsUser=int(user) if user.isdecimal() and not spec.run_as_non_root else None,
        runAsGroup=int(group) if group.isdecimal() else None,
        privileged=spec.host.privileged,
        readOnlyRootFilesystem=spec.read_only,
        capabilities=omit_empty(add=list(spec.cap_add), drop=list(spec.cap_drop)),
    )


def _node_selector(placement: Placement) -> dict[str, str]:
    """Return the node label equality constraints. A nodeSelector cannot express the others."""
    result = {}
    for constraint in placement.constraints:
        key, is_equal, value = (part.strip() for part in constraint.partition("=="))
        if is_equal and key.startswith(NODE_LABEL) and OR not in value:
            result[key.removeprefix(NODE_LABEL)] = value
    return result


def _toleration(toleration: Toleration) -> dict[str, Any]:
    return omit_empty(
        key=toleration.key,
        operator="Exists" if toleration.operator == TOLERATION_OPERATOR_EXISTS else "Equal",
        value=toleration.value,
        effect=TAINT_EFFECTS.get(toleration.effect),
        tolerationSeconds=int_if_whole(toleration.stay_s)
        if toleration.HasField("stay_s")
        else None,
    )


@dataclass(frozen=True, slots=True)
class PodTemplate:
    hash: str
    """Identifies the template, and is the suffix of its ReplicaSet's name."""
    labels: dict[str, str]
    spec: dict[str, Any]
    """Shared by all pods of this template. Do not modify it."""

    def to_object(self) -> dict[str, Any]:
        """Return the `template` field of a workload."""
        return {"metadata": {"labels": self.labels}, "spec": self.spec}


def template(
    spec: TaskSpec, ports: Iterable[PortConfig], local_name: NameMapper, *, runs_to_completion: bool
) -> PodTemplate:
    """Return the pod template for a task spec. See `pod_spec` for the arguments."""
    pod = pod_spec(spec, ports, local_name, runs_to_completion=runs_to_completion)
    if (account := spec.service_account).name:
        pod["serviceAccountName"] = account.name
    if account.HasField("automount"):
        pod["automountServiceAccountToken"] = account.automount
    return PodTemplate(template_hash(spec), sorted_by_key(spec.labels), pod)


NAME_SUFFIX_LENGTH = 5


def random_name_suffix() -> str:
    """Return a random suffix for `generateName`: run- becomes run-x7kq2."""
    return "".join(secrets.choice(HASH_LETTERS) for _ in range(NAME_SUFFIX_LENGTH))
