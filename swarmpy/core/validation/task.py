"""Validates a task spec: containers, probes, hooks, resources, restart policy and placement."""

from ipaddress import IPv4Address

from swarmpy.core.auth.service_accounts import (
    AUTOMOUNTED,
    LIFETIME_MAX_S,
    LIFETIME_MIN_S,
    tokens_of,
)
from swarmpy.core.model.file_versions import is_live
from swarmpy.core.model.pod import (
    PROBE_AND_HOOK_FIELDS,
    all_containers,
    follows_kubernetes_rules,
    needs_sandbox,
    pid_owner,
)
from swarmpy.core.model.requests import limits_of
from swarmpy.core.validation.container import check_container
from swarmpy.core.validation.errors import ErrorList
from swarmpy.core.validation.files import check_reference
from swarmpy.core.validation.placement import check_placement
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_ALWAYS,
    ContainerRestart,
    ContainerSpec,
    PodOptions,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import (
    ExecAction,
    Hook,
    HttpAction,
    Probe,
    Resources,
    RestartCondition,
    RestartPolicy,
)

CONTAINERS_MAX = 32
FORBIDDEN_IN_INIT = frozenset({*PROBE_AND_HOOK_FIELDS, "health_check", "sidecar_position"})
PORT_MAX = 65535
GROUP_ID_MAX = THRESHOLD_MAX = (1 << 31) - 1
PERIOD_MIN_S = 0.1
PERIOD_MAX_S = 86400
_ACTION = "one of exec, http_get, tcp_socket or grpc"


def check_pod(task: TaskSpec, errors: ErrorList) -> None:
    """Validate the set of containers in a task."""
    if not task.containers:
        errors.add("containers", "is empty", "at least one container", "add one")
    elif task.containers[0].sidecar_position:
        errors.reject("containers[0]", "is a sidecar", "list the main container first")
    count = len(task.containers) + len(task.init_containers)
    if count > CONTAINERS_MAX:
        errors.add("containers", f"has {count} entries", f"at most {CONTAINERS_MAX}", "remove some")
    if needs_sandbox(task):
        _check_names(task, errors)
    if task.container_restart not in ContainerRestart.values():
        problem = f"is {task.container_restart}"
        errors.add("container_restart", problem, "always, on-failure or never", "correct it")
    for i, container in enumerate(task.init_containers):
        at = errors.under(f"init_containers[{i}]")
        for field, _ in container.ListFields():
            if field.name in FORBIDDEN_IN_INIT:
                at.reject(field.name, "is not allowed for init containers", "remove it")
    for i, container in enumerate(task.containers):
        check_probes_and_hooks(container, errors.under(f"containers[{i}]"))
    _check_pid_owners(task, errors)
    _check_service_account(task, errors.under("service_account"))


def _check_pid_owners(task: TaskSpec, errors: ErrorList) -> None:
    for field in ("containers", "init_containers"):
        for i, container in enumerate(getattr(task, field)):
            earlier = [one.name for one in task.containers[:i]] if field == "containers" else []
            if (owner := pid_owner(container)) and owner not in earlier:
                problem = f"names {owner!r}, which is not an earlier container of the pod"
                errors.reject(
                    f"{field}[{i}].host.pid", problem, "list that one first, or remove it"
                )


def _check_service_account(task: TaskSpec, errors: ErrorList) -> None:
    use = task.service_account
    files = [file for one in all_containers(task) for file in one.service_account_files]
    if (files or task.HasField("service_account")) and not use.name:
        errors.add("name", "is empty", "the name of a service account", "set one")
    for i, token in enumerate(use.tokens):
        if token.lifetime_s and not LIFETIME_MIN_S <= token.lifetime_s <= LIFETIME_MAX_S:
            expected = f"from {LIFETIME_MIN_S} to {LIFETIME_MAX_S}"
            errors.add(f"tokens[{i}].lifetime_s", f"is {token.lifetime_s}", expected, "correct it")
    for file in files:
        if file.key not in (keys := sorted({*AUTOMOUNTED, *tokens_of(task)})):
            errors.add("files", f"has the key {file.key!r}", " or ".join(keys), "correct it")
        if not file.target.startswith("/") or ".." in file.target.split("/"):
            errors.add("files", f"has the target {file.target!r}", "an absolute path", "correct it")


def _check_names(task: TaskSpec, errors: ErrorList) -> None:
    for field in ("containers", "init_containers"):
        for i, container in enumerate(getattr(task, field)):
            if not container.name:
                errors.add(f"{field}[{i}].name", "is empty", "a name", "set one")
    errors.check_unique("containers", (item.name for item in all_containers(task) if item.name))


def check_job_restart(task: TaskSpec, errors: ErrorList) -> None:
    """Reject a restart policy that would keep a job's task from completing."""
    if task.container_restart == CONTAINER_RESTART_ALWAYS:
        errors.add(
            "container_restart",
            "is always",
            "on-failure or never for a job",
            "choose one of them",
        )


def check_probes_and_hooks(container: ContainerSpec, errors: ErrorList) -> None:
    """Validate a container's probes and lifecycle hooks."""
    for field, value in container.ListFields():
        at = errors.under(field.name)
        if isinstance(value, Probe):
            _check_probe(value, at)
        elif isinstance(value, Hook):
            _check_hook(value, at)
    for name in ("startup_probe", "liveness_probe"):
        successes = getattr(container, name).success_threshold
        if successes > 1:
            at = errors.under(name)
            at.add(
                "success_threshold",
                f"is {successes}",
                "1 for startup and liveness probes",
                "remove it",
            )
    grace_s = container.readiness_probe.grace_s
    if grace_s:
        at = errors.under("readiness_probe")
        at.reject("grace_s", "is not allowed for readiness probes", "remove it")


def _check_hook(hook: Hook, errors: ErrorList) -> None:
    match hook.WhichOneof("action"):
        case "exec":
            _check_exec(hook.exec, errors.under("exec"))
        case "http_get":
            _check_http(hook.http_get, errors.under("http_get"))
            if hook.user or hook.privileged:
                errors.reject("http_get", "cannot have a user or be privileged", "use exec")
        case _:
            errors.add("", "has no action", "exec or http_get", "set one")


def _check_probe(probe: Probe, errors: ErrorList) -> None:
    match probe.WhichOneof("action"):
        case "exec":
            _check_exec(probe.exec, errors.under("exec"))
        case "http_get":
            _check_http(probe.http_get, errors.under("http_get"))
        case "tcp_socket":
            errors.check_number("tcp_socket.port", probe.tcp_socket.port, 1, PORT_MAX)
        case "grpc":
            errors.check_number("grpc.port", probe.grpc.port, 1, PORT_MAX)
        case _:
            errors.add("", "has no action", _ACTION, "set one")
    for field in ("initial_delay_s", "timeout_s", "grace_s"):
        errors.check_duration(field, getattr(probe, field))
    if probe.period_s:
        errors.check_number("period_s", probe.period_s, PERIOD_MIN_S, PERIOD_MAX_S)
    for field in ("success_threshold", "failure_threshold"):
        errors.check_number(field, getattr(probe, field), 0, THRESHOLD_MAX)


def _check_exec(action: ExecAction, errors: ErrorList) -> None:
    if not action.command or not action.command[0]:
        errors.add("command", "is empty", "a program and its arguments", "set it")


def _check_http(action: HttpAction, errors: ErrorList) -> None:
    errors.check_number("port", action.port, 1, PORT_MAX)
    if action.path and not action.path.startswith("/"):
        errors.add("path", f"is {action.path!r}", "a path that begins with /", "correct it")
    for text in (action.path, action.host, *action.headers, *action.headers.values()):
        if any(char in text for char in "\r\n\0") or (text == action.path and " " in text):
            errors.add("headers", f"has {text!r}", "a single line of text", "correct it")


NANO_CPUS_MIN = 10_000_000
GENERIC_MAX = 1_000_000
"""Per resource kind: large enough for any real count, and small enough that sums cannot
overflow.
"""
MEMORY_LIMIT_MIN_BYTES = 6 << 20
"""Container engines reject limits below this value and NANO_CPUS_MIN."""


def check_task(task: TaskSpec, errors: ErrorList) -> None:
    """Validate a task spec."""
    check_pod(task, errors)
    for field in ("containers", "init_containers"):
        for i, container in enumerate(getattr(task, field)):
            at = errors.under(f"{field}[{i}]")
            check_container(container, at)
            _check_reservations(container.reservations, limits_of(task, container), at)
            _check_limits(container.limits, at)
    if follows_kubernetes_rules(task):
        _check_pod_options(task.pod, errors.under("pod"))
    _check_reservations(task.reservations, task.limits, errors)
    _check_limits(task.limits, errors)
    _check_restart(task.restart, errors.under("restart"))
    check_placement(task.placement, errors.under("placement"))
    for i, attachment in enumerate(task.networks):
        if not attachment.network:
            errors.add(f"networks[{i}].network", "is empty", "a network name", "set it")
        if attachment.address and not _is_ipv4(attachment.address):
            problem, expected = f"is {attachment.address!r}", "an IPv4 address such as 10.20.0.5"
            errors.add(f"networks[{i}].address", problem, expected, "correct it")
    errors.check_unique("networks", (attachment.network for attachment in task.networks))


def _check_pod_options(pod: PodOptions, errors: ErrorList) -> None:
    errors.check_number("fs_group", pod.fs_group, 0, GROUP_ID_MAX)
    errors.check_deadline("active_deadline_s", pod.active_deadline_s)
    for i, reference in enumerate(pod.pull_secrets):
        at = errors.under(f"pull_secrets[{i}]")
        check_reference("secrets", reference, at)
        if reference.id or not is_live(reference) or not reference.optional:
            at.reject("on_change", "must be live", "set it and `optional`, and remove the id")


def _is_ipv4(text: str) -> bool:
    try:
        IPv4Address(text)
    except ValueError:
        return False
    return True


def _check_reservations(reserved: Resources, limits: Resources, errors: ErrorList) -> None:
    for field, unit in (("nano_cpus", "nano cpus"), ("memory_bytes", "bytes")):
        reservation, limit = getattr(reserved, field), getattr(limits, field)
        if reservation < 0:
            errors.add(f"reservations.{field}", f"is {reservation}", "0 or more", "change it")
        if limit and reservation > limit:
            errors.reject(
                f"reservations.{field}",
                f"is {reservation}, more than the limit of {limit} {unit}",
                "lower it or raise the limit",
            )
    if reserved.disk_bytes < 0:
        errors.add("reservations.disk_bytes", f"is {reserved.disk_bytes}", "0 or more", "change it")
    if reserved.pids:
        errors.reject("reservations.pids", "is not supported", "reserve a generic resource instead")
    for kind, count in reserved.generic.items():
        errors.check_name("reservations.generic", kind)
        errors.check_number(f"reservations.generic[{kind}]", count, 1, GENERIC_MAX)


def _check_limits(limits: Resources, errors: ErrorList) -> None:
    if limits.generic:
        kinds = ", ".join(sorted(limits.generic))
        errors.reject("limits.generic", f"cannot limit {kinds}", "use reservations.generic")
    for field, minimum in (
        ("nano_cpus", NANO_CPUS_MIN),
        ("memory_bytes", MEMORY_LIMIT_MIN_BYTES),
        ("pids", 1),
    ):
        limit = getattr(limits, field)
        if limit and limit < minimum:
            errors.add(f"limits.{field}", f"is {limit}", f"{minimum} or more", "raise it")
    if limits.disk_bytes:
        errors.reject("limits.disk_bytes", "is not supported", "use reservations.disk_bytes")


def _check_restart(restart: RestartPolicy, errors: ErrorList) -> None:
    if restart.condition not in RestartCondition.values():
        errors.add("condition", f"is {restart.condition}", "any, on-failure or none", "correct it")
    for field in ("delay_s", "window_s", "max_delay_s"):
        errors.check_duration(field, getattr(restart, field))
