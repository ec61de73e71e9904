"""Helpers for pods: tasks with several containers, or with one that the agent manages in place.

A plain task is a single container, and starts, exits and is replaced together with it. The
containers of a pod share a sandbox (network and IPC namespaces) that outlives each of them.
"""

import posixpath
import re
from collections.abc import Callable, Iterable, Iterator
from operator import methodcaller

from swarmpy.core.findings.causes import coded
from swarmpy.pb.causes_pb2 import CAUSE_DEADLINE
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_ALWAYS,
    CONTAINER_RESTART_NEVER,
    CONTAINER_RESTART_ON_FAILURE,
    ContainerSpec,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import MOUNT_TYPE_EPHEMERAL, ContainerStatus

PAUSE_IMAGE = "swarmpy-pause:2"
"""The image that holds a pod's namespaces and does nothing else. Each node builds it locally."""
SANDBOX = ":sandbox"
"""The runtime key of the pause container. No user container can have this name."""
PROBE_AND_HOOK_FIELDS = (
    "startup_probe",
    "readiness_probe",
    "liveness_probe",
    "post_start",
    "pre_stop",
)
CONTAINER_PREFIX = "container:"
"""In `HostOptions.pid`, it precedes the name of another container of the pod."""
TERMINATION_MESSAGE_PATH = "/dev/termination-log"
DEADLINE_EXCEEDED = coded(CAUSE_DEADLINE, "the pod was active for longer than its deadline")
BACK_OFF_MIN_S = 10.0
BACK_OFF_MAX_S = 300.0
CRASH_LOOP_THRESHOLD = 3
"""Consecutive crashes that count as a crash loop, after which callers stop waiting for
readiness.
"""
BACK_OFF_RESET_S = 600.0
"""A run of this length resets the count of consecutive failures."""
follows_kubernetes_rules: Callable[[TaskSpec], bool] = methodcaller("HasField", "pod")
"""`rules_of(spec).is_kubernetes` for a task, which records nothing else about its client."""


def needs_sandbox(spec: TaskSpec) -> bool:
    """Return whether a task needs a sandbox, and cannot run as a single plain container."""
    return (
        len(spec.containers) != 1
        or bool(spec.init_containers)
        or bool(spec.container_restart)
        or follows_kubernetes_rules(spec)
        or any(map(_needs_pod, spec.containers[:]))
    )


def _needs_pod(container: ContainerSpec) -> bool:
    return any(map(container.HasField, PROBE_AND_HOOK_FIELDS)) or any(  # type: ignore[arg-type]
        item.type == MOUNT_TYPE_EPHEMERAL or item.sub_path for item in container.mounts[:]
    )


def all_containers(spec: TaskSpec) -> Iterator[ContainerSpec]:
    """Yield every container of a task, init containers first."""
    return iter(spec.init_containers[:] + spec.containers[:])  # faster than the fields' iterators


def words_of(container: ContainerSpec) -> dict[str, str]:
    """Return each word of the settings that can hold a host name or address -> its Compose key."""
    texts = {
        "entrypoint": container.command,
        "command": container.args,
        "healthcheck": container.health_check.test,
        "extra_hosts": container.extra_hosts,
        "dns": container.dns.servers,
        "environment": sorted(container.environment.values()),
    }
    return {
        word: key
        for key, items in texts.items()
        for text in items
        for word in re.findall(r"[\w.-]+", text)
    }


def mount_path(target: str) -> str:
    """Return the normalized form of a mount's target, which is its key in `ContainerSpec.data`."""
    return posixpath.normpath(re.sub("^/+", "/", target))


def has_sub_paths(spec: TaskSpec) -> bool:
    return any(mount.sub_path for container in all_containers(spec) for mount in container.mounts)


def pid_owner(container: ContainerSpec) -> str:
    """Return the name of the container whose PID namespace this one joins, or ""."""
    return container.host.pid.partition(CONTAINER_PREFIX)[2]


def start_order(spec: TaskSpec) -> list[ContainerSpec]:
    """Return the init containers and sidecars in their order, followed by the main containers."""
    ordered = list(spec.init_containers)
    for sidecar in sorted(spec.containers, key=lambda container: container.sidecar_position):
        if sidecar.sidecar_position:
            ordered.insert(sidecar.sidecar_position - 1, sidecar)
    return ordered + [entry for entry in spec.containers if not entry.sidecar_position]


def is_sidecar(spec: TaskSpec, name: str) -> bool:
    return any(entry.sidecar_position and entry.name == name for entry in spec.containers)


def container_key(spec: TaskSpec, name: str) -> str | None:
    """Return the runtime key of the container called `name`. It is "" in a plain task.

    An empty name selects the first container. Return None if the task has no such container.
    """
    if not name:
        return spec.containers[0].name if needs_sandbox(spec) else ""
    if all(name != container.name for container in all_containers(spec)):
        return None
    return name if needs_sandbox(spec) else ""


def back_off_s(failures: int) -> float:
    """Return the delay before the next restart. The first restart is immediate.

    Source: kubelet, which waits 10 s before the second and doubles to 300 s.
    """
    if not failures:
        return 0.0
    return min(BACK_OFF_MAX_S, BACK_OFF_MIN_S * 2.0 ** min(failures - 1, 10))


def should_restart_container(spec: TaskSpec, status: ContainerStatus) -> bool:
    """Return whether a container that exited with `status` is restarted in place.

    A container that the agent killed as unhealthy is restarted unless the policy is `never`.
    """
    failed = bool(status.exit_code or status.killed_because)
    if status.init and not failed:
        return False
    if is_sidecar(spec, status.name):
        return True
    own = next((one.restart for one in spec.containers if one.name == status.name), None)
    match own or spec.container_restart:
        case policy if policy == CONTAINER_RESTART_ALWAYS:
            return True
        case policy if policy == CONTAINER_RESTART_ON_FAILURE:
            return failed
        case policy if policy == CONTAINER_RESTART_NEVER:
            return False
        case _:
            return bool(status.killed_because)


def crash_loop_message(statuses: Iterable[ContainerStatus]) -> str:
    """Return the status message of a container that is in crash loop backoff, or ""."""
    looping = (
        status
        for status in statuses
        if status.failures >= CRASH_LOOP_THRESHOLD and status.back_off_until_ms
    )
    return next((status.message for status in looping), "")


def restarts_of(statuses: Iterable[ContainerStatus]) -> int:
    """Return the total number of in-place container restarts in a pod."""
    return sum(status.restarts for status in statuses)
