"""Encodes a task spec as a PodSpec and pod template, with its containers, volumes and probes.

Settings that Kubernetes cannot express are omitted; `swarmpy service inspect` shows the full spec.
"""

from __future__ import annotations

import hashlib
import re
import secrets
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from swarmpy.core.container.devices import GPU
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.protocol import protocol_word
from swarmpy.core.scheduler.constraint import NODE_LABEL, OR
from swarmpy.kubernetes.decode.pod.downward_api import from_literal
from swarmpy.kubernetes.encode.metadata import cpus, given, in_order, size, whole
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

Local = Callable[[str], str]
"""Stored name -> the name within its namespace."""


def volumes(spec: TaskSpec, local: Local) -> list[dict[str, Any]]:
    """Return each volume once, however many containers mount it."""
    found: dict[str, dict[str, Any]] = {}
    for container in all_containers(spec):
        found.update((volume["name"], volume) for volume, _ in _mounted(container, local))
    return list(found.values())


def volume_mounts(container: ContainerSpec, local: Local) -> list[dict[str, Any]]:
    """Return the `volumeMounts` of a container."""
    return [{"name": volume["name"], **mount} for volume, mount in _mounted(container, local)]


def _mounted(
    container: ContainerSpec, local: Local
) -> Iterator[tuple[dict[str, Any], dict[str, Any]]]:
    """Yield a (volume, volume mount) pair for each mount, config and secret."""
    for mount in container.mounts:
        yield _volume(mount, local), given(mountPath=mount.target, readOnly=mount.read_only)
    for reference in container.configs:
        yield _files("configMap", "name", reference, local), _file_mount(reference)
    for reference in container.secrets:
        yield _files("secret", "secretName", reference, local), _file_mount(reference)


def _volume(mount: Mount, local: Local) -> dict[str, Any]:
    match mount.type:
        case kind if kind == MOUNT_TYPE_VOLUME:
            claim = local(mount.source)
            return {"name": _label(claim), "persistentVolumeClaim": {"claimName": claim}}
        case kind if kind == MOUNT_TYPE_BIND:
            return {"name": _label("host" + mount.source), "hostPath": {"path": mount.source}}
        case _:
            in_memory = mount.in_memory or mount.type == MOUNT_TYPE_TMPFS
            name = _label(local(mount.source) or "memory" + mount.target)
            limits = given(medium=in_memory and "Memory", sizeLimit=size(mount.tmpfs_bytes))
            return {"name": name, "emptyDir": limits}


def _files(kind: str, field: str, reference: FileReference, local: Local) -> dict[str, Any]:
    name = local(reference.name)
    return {"name": _label(name), kind: {field: name}}


def _file_mount(reference: FileReference) -> dict[str, Any]:
    return given(mountPath=reference.target, subPath=reference.key, readOnly=True)


def _label(text: str) -> str:
    """Convert text into a valid DNS label."""
    return re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-") or "volume"


def probes(container: ContainerSpec) -> dict[str, Any]:
    """Return the probe fields of a container."""
    found = {
        field: probe(getattr(container, name))
        for field, name in (
            ("startupProbe", "startup_probe"),
            ("readinessProbe", "readiness_probe"),
            ("livenessProbe", "liveness_probe"),
        )
        if container.HasField(name)  # type: ignore[arg-type]  # all are field names
    }
    if container.HasField("health_check") and "livenessProbe" not in found:
        found.update(given(livenessProbe=_of_health_check(container.health_check)))
    return found


def probe(one: Probe) -> dict[str, Any]:
    return {
        **_action(one),
        **given(
            initialDelaySeconds=whole(one.initial_delay_s),
            periodSeconds=whole(one.period_s),
            timeoutSeconds=whole(one.timeout_s),
            successThreshold=one.success_threshold,
            failureThreshold=one.failure_threshold,
            terminationGracePeriodSeconds=whole(one.grace_s),
        ),
    }


def lifecycle(container: ContainerSpec) -> dict[str, Any]:
    """Return the postStart and preStop hooks."""
    return given(
        postStart=_action(container.post_start) if container.HasField("post_start") else None,
        preStop=_action(container.pre_stop) if container.HasField("pre_stop") else None,
    )


def _action(one: Probe | Hook) -> dict[str, Any]:
    match one.WhichOneof("action"):
        case "exec":
            return {"exec": {"command": list(one.exec.command)}}
        case "http_get":
            return {"httpGet": _http(one.http_get)}
        case "tcp_socket" if isinstance(one, Probe):
            return {"tcpSocket": {"port": one.tcp_socket.port}}
        case "grpc" if isinstance(one, Probe):
            return {"grpc": given(port=one.grpc.port, service=one.grpc.service)}
        case _:
            return {}


def _http(action: HttpAction) -> dict[str, Any]:
    return given(
        path=action.path or "/",
        port=action.port,
        host=action.host,
        scheme="HTTPS" if action.tls else "HTTP",
        httpHeaders=[{"name": name, "value": value} for name, value in action.headers.items()],
    )


def _of_health_check(check: HealthCheck) -> dict[str, Any]:
    """Encode an engine health check as a liveness probe, because failing it replaces the task."""
    kind, command = (check.test[0], list(check.test[1:])) if check.test else ("NONE", [])
    if kind == "NONE":
        return {}
    return {
        "exec": {"command": ["/bin/sh", "-c", *command] if kind == "CMD-SHELL" else command},
        **given(
            initialDelaySeconds=whole(check.start_period_s),
            periodSeconds=whole(check.interval_s),
            timeoutSeconds=whole(check.timeout_s),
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
    spec: TaskSpec, ports: Iterable[PortConfig], local: Local, *, ends: bool
) -> dict[str, Any]:
    """Return the PodSpec. The service's `ports` are listed on the first container.

    `runs_to_completion` is true for the pods of a job.
    """
    containers = [_container(one, local) for one in spec.containers]
    if container_ports := [_port(port) for port in ports]:
        containers[0]["ports"] = container_ports
    first = spec.containers[0]
    if not first.HasField("limits") and not first.HasField("reservations"):
        resources = _resources(spec.limits, spec.reservations, first)
        containers[0].update(given(resources=resources))
    restart = RESTART_IN_PLACE.get(spec.container_restart) or REPLACEMENT[spec.restart.condition]
    return given(
        initContainers=[_container(one, local) for one in spec.init_containers],
        containers=containers,
        volumes=volumes(spec, local),
        restartPolicy="OnFailure" if ends and restart == "Always" else restart,
        terminationGracePeriodSeconds=whole(max(one.stop_grace_s for one in spec.containers)),
        nodeSelector=_node_selector(spec.placement),
        tolerations=[_toleration(one) for one in spec.placement.tolerations],
        priority=spec.priority,
    )


def _container(spec: ContainerSpec, local: Local) -> dict[str, Any]:
    return given(
        name=spec.name,
        image=spec.image,
        imagePullPolicy=PULL_POLICIES[spec.pull_policy],
        command=list(spec.command),
        args=list(spec.args),
        workingDir=spec.working_dir,
        env=list(_environment(spec, local)),
        envFrom=list(_environment_from(spec, local)),
        resources=_resources(spec.limits, spec.reservations, spec),
        volumeMounts=volume_mounts(spec, local),
        lifecycle=lifecycle(spec),
        securityContext=_security(spec),
        tty=spec.tty,
        **probes(spec),
    )


def _environment(spec: ContainerSpec, local: Local) -> Iterator[dict[str, Any]]:
    for name in sorted(spec.environment):
        yield {"name": name, "value": from_literal(spec.environment[name])}
    for one in spec.environment_from:
        if one.variable:
            kind = "configMapKeyRef" if one.HasField("config") else "secretKeyRef"
            reference = one.config if one.HasField("config") else one.secret
            source = given(name=local(reference.name), key=reference.key, optional=one.optional)
            yield {"name": one.variable, "valueFrom": {kind: source}}


def _environment_from(spec: ContainerSpec, local: Local) -> Iterator[dict[str, Any]]:
    for one in spec.environment_from:
        if not one.variable:
            kind = "configMapRef" if one.HasField("config") else "secretRef"
            reference = one.config if one.HasField("config") else one.secret
            source = given(name=local(reference.name), optional=one.optional)
            yield {**given(prefix=one.prefix), kind: source}


def _port(port: PortConfig) -> dict[str, Any]:
    protocol = protocol_word(port.protocol).upper()
    return given(name=port.name, containerPort=port.target, protocol=protocol)


def _resources(limits: Resources, requests: Resources, of: ContainerSpec) -> dict[str, Any]:
    gpus = {
        f"{one.driver or 'nvidia'}.com/{GPU}": str(one.count)
        for one in of.device_requests
        if GPU in one.capabilities and one.count > 0
    }
    return given(limits={**quantities(limits), **gpus}, requests=quantities(requests))


def quantities(resources: Resources) -> dict[str, str]:
    """Return resources as Kubernetes quantities, keyed by resource name."""
    counted = {kind: str(number) for kind, number in sorted(resources.generic.items())}
    return {**given(cpu=cpus(resources.nano_cpus), memory=size(resources.memory_bytes)), **counted}


def _security(spec: ContainerSpec) -> dict[str, Any]:
    user, _, group = spec.user.partition(":")
    confined = "no-new-privileges" in spec.host.security_options
    return ({"allowPrivilegeEscalation": False} if confined else {}) | given(
        runAsNonRoot=spec.run_as_non_root,
        runAsUser=int(user) if user.isdecimal() and not spec.run_as_non_root else None,
        runAsGroup=int(group) if group.isdecimal() else None,
        readOnlyRootFilesystem=spec.read_only,
        capabilities=given(add=list(spec.cap_add), drop=list(spec.cap_drop)),
    )


def _node_selector(placement: Placement) -> dict[str, str]:
    """Return the node label equality constraints. A nodeSelector cannot express the others."""
    found = {}
    for constraint in placement.constraints:
        key, is_equal, value = (part.strip() for part in constraint.partition("=="))
        if is_equal and key.startswith(NODE_LABEL) and OR not in value:
            found[key.removeprefix(NODE_LABEL)] = value
    return found


def _toleration(one: Toleration) -> dict[str, Any]:
    return given(
        key=one.key,
        operator="Exists" if one.operator == TOLERATION_OPERATOR_EXISTS else "Equal",
        value=one.value,
        effect=TAINT_EFFECTS.get(one.effect),
        tolerationSeconds=whole(one.stay_s) if one.HasField("stay_s") else None,
    )


HASH_LETTERS = "bcdfghjklmnpqrstvwxz2456789"
"""No vowels or vowel-like digits, so that hashes do not spell words. Source: Kubernetes."""
HASH_LENGTH = 10


@dataclass(frozen=True, slots=True)
class Template:
    hash: str
    """Identifies the template, and is the suffix of its ReplicaSet's name."""
    labels: dict[str, str]
    spec: dict[str, Any]
    """Shared by all pods of this template. Do not modify it."""

    def plainly(self) -> dict[str, Any]:
        """Return the `template` field of a workload."""
        return {"metadata": {"labels": self.labels}, "spec": self.spec}


def template(spec: TaskSpec, ports: Iterable[PortConfig], local: Local, *, ends: bool) -> Template:
    """Return the pod template for a task spec. See `pod_spec` for the arguments."""
    pod = pod_spec(spec, ports, local, ends=ends)
    return Template(template_hash(spec), in_order(spec.labels), pod)


def template_hash(spec: TaskSpec) -> str:
    digest = hashlib.sha256(spec.SerializeToString(deterministic=True)).digest()
    return "".join(HASH_LETTERS[byte % len(HASH_LETTERS)] for byte in digest[:HASH_LENGTH])


LENGTH = 5


def new_ending() -> str:
    """Return a random suffix for `generateName`: run- becomes run-x7kq2."""
    return "".join(secrets.choice(HASH_LETTERS) for _ in range(LENGTH))
