"""What a task is asked to run, as a PodSpec.

What Kubernetes has no word for is not in it: `swarmpy service inspect` shows a spec whole.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from swarmpy.core.container.devices import GPU
from swarmpy.core.model.protocol import protocol_word
from swarmpy.core.scheduler.attribute import NODE_LABEL
from swarmpy.core.scheduler.constraint import OR
from swarmpy.kubernetes.decode.pod.downward_api import from_literal
from swarmpy.kubernetes.encode.fields import cpus, given, size, whole
from swarmpy.kubernetes.encode.pod_volumes import Local, volume_mounts, volumes
from swarmpy.kubernetes.encode.probes import lifecycle, probes
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_ALWAYS,
    CONTAINER_RESTART_NEVER,
    CONTAINER_RESTART_ON_FAILURE,
    ContainerSpec,
    Placement,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import (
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
    PortConfig,
    Resources,
    Toleration,
)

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
    """Return the spec of a pod; `ports` are its service's, which are those of its first
    container. One of a job `ends`.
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
    """Return amounts under the names that Kubernetes gives to them."""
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
    """Return the labels that a node must have; of other constraints it has no word."""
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
