"""Validates a container spec: process, mounts, health check, devices and host options."""

import functools
import ipaddress
import re
from collections.abc import Iterable

from swarmpy.core.container.devices import parse_device
from swarmpy.core.container.templates.template import check_template
from swarmpy.core.model.binds import stack_of
from swarmpy.core.model.pod import CONTAINER_PREFIX
from swarmpy.core.model.template_text import is_template
from swarmpy.core.model.volumes import is_sub_path
from swarmpy.core.validation.errors import ErrorList
from swarmpy.core.validation.files import check_environment_from, check_files
from swarmpy.core.validation.mounts import check_data_policies, check_tmpfs_options
from swarmpy.pb.dispatcher_pb2 import ExecRequest
from swarmpy.pb.specs_pb2 import BlockIo, ContainerSpec, HostOptions, Ulimit
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_BIND,
    MOUNT_TYPE_EPHEMERAL,
    MOUNT_TYPE_TMPFS,
    MOUNT_TYPE_VOLUME,
    HealthCheck,
    Mount,
    PullPolicy,
)

DEVICE_COUNT_MAX = 1000


def check_devices(container: ContainerSpec, errors: ErrorList) -> None:
    """Validate a container's devices and log driver."""
    for i, text in enumerate(container.devices):
        errors.check_parses(f"devices[{i}]", functools.partial(parse_device, text))
    for node_id in container.device_node_ids:
        errors.check_name("device_node_ids", node_id)
    for i, request in enumerate(container.device_requests):
        at = errors.under(f"device_requests[{i}]")
        at.check_number("count", request.count, -1, DEVICE_COUNT_MAX)
        if bool(request.count) == bool(request.device_ids):
            at.reject("count", "or device_ids must be set, but not both", "set exactly one")
        if not request.capabilities:
            at.add(
                "capabilities",
                "is empty",
                "at least one capability",
                "set it, for example to [gpu]",
            )
    if container.log_driver:
        errors.check_name("log_driver", container.log_driver)


NAMESPACES = {
    "ipc": {"host", "private", "shareable", "none"},
    "pid": {"host"},
    "uts": {"host"},
    "user_namespace": {"host"},
    "cgroup": {"host", "private"},
}
_SYSCTL = re.compile(r"[a-z][a-z0-9_]*([./][a-zA-Z0-9_:-]+)+")
_CPUS = re.compile(r"\d+(-\d+)?(,\d+(-\d+)?)*")
_RULE = re.compile(r"[acb] (\d+|\*):(\d+|\*) [rwm]{1,3}")


def check_host(container: ContainerSpec, errors: ErrorList) -> None:
    """Validate a container's host options and DNS servers."""
    if container.HasField("host"):
        _check_options(container.host, errors.under("host"))
    for server in container.dns.servers:
        try:
            ipaddress.ip_address(server)
        except ValueError:
            errors.add("dns.servers", f"has {server!r}", "an IP address", "correct it")


def _check_options(host: HostOptions, errors: ErrorList) -> None:
    for field, allowed in NAMESPACES.items():
        value = getattr(host, field)
        is_of_pod = field == "pid" and re.fullmatch(f"{CONTAINER_PREFIX}.+", value)
        if value and value not in allowed and not is_of_pod:
            errors.add(field, f"is {value!r}", " or ".join(sorted(allowed)), "correct or remove it")
    for key in host.sysctls:
        if not _SYSCTL.fullmatch(key):
            errors.add("sysctls", f"has {key!r}", "a name like net.core.somaxconn", "correct it")
    for limit in host.ulimits:
        _check_ulimit(limit, errors)
    if host.cpus and not _CPUS.fullmatch(host.cpus):
        errors.add("cpus", f"is {host.cpus!r}", "a CPU list like 0-3,8", "correct it")
    for rule in host.device_rules:
        if not _RULE.fullmatch(rule):
            errors.add("device_rules", f"has {rule!r}", "a rule like 'c 13:* rmw'", "correct it")
    errors.check_number("oom_score", host.oom_score, -1000, 1000)
    errors.check_number("swappiness", host.swappiness, 0, 100)
    errors.check_number("umask", host.umask, 0, 0o777)
    for field in ("shm_bytes", "cpu_shares", "realtime_us", "realtime_period_us"):
        errors.check_number(field, getattr(host, field), 0, 1 << 62)
    errors.check_number("swap_bytes", host.swap_bytes, -1, 1 << 62)
    _check_block_io(host.block_io, errors.under("block_io"))


def _check_ulimit(limit: Ulimit, errors: ErrorList) -> None:
    if not re.fullmatch("[a-z]+", limit.name):
        errors.add("ulimits", f"has {limit.name!r}", "a name like nofile", "correct it")
    is_valid = limit.soft >= -1 if limit.hard == -1 else 0 <= limit.soft <= limit.hard
    if not is_valid:
        problem = f"has {limit.name} with soft {limit.soft} and hard {limit.hard}"
        errors.add("ulimits", problem, "soft <= hard (-1 is unlimited)", "correct it")


def _check_block_io(block_io: BlockIo, errors: ErrorList) -> None:
    weights = [block_io.weight] if block_io.weight else []
    for weight in (*weights, *(device.rate for device in block_io.weights)):
        errors.check_number("weight", weight, 10, 1000)
    for _, rates in block_io.ListFields():
        for device in () if isinstance(rates, int) else rates:
            if not device.path.startswith("/dev/"):
                errors.add("path", f"is {device.path!r}", "a device like /dev/sda", "correct it")


PROPAGATIONS = ("", "private", "rprivate", "shared", "rshared", "slave", "rslave")
PROPAGATION_CHOICES = "one of " + ", ".join(PROPAGATIONS[1:])
_SIGNAL = re.compile(
    r"(SIG)?(HUP|INT|QUIT|ILL|TRAP|ABRT|BUS|FPE|KILL|USR1|SEGV|USR2|PIPE|ALRM|TERM|STKFLT|CHLD"
    r"|CONT|STOP|TSTP|TTIN|TTOU|URG|XCPU|XFSZ|VTALRM|PROF|WINCH|IO|PWR|SYS)"
    r"|[1-9]|[1-5][0-9]|6[0-4]"
)
_IMAGE = re.compile(r"[^\s@]+(@sha256:[0-9a-f]{64})?")
_HOSTNAME = re.compile(r"[a-zA-Z0-9]([a-zA-Z0-9._-]{0,61}[a-zA-Z0-9])?")
_CAPABILITY = re.compile(r"[A-Z][A-Z_]+")


def check_container(container: ContainerSpec, errors: ErrorList) -> None:
    """Validate a container spec."""
    if not container.image:
        errors.add("image", "is empty", "an image", "set one, such as nginx:1.27")
    elif not _IMAGE.fullmatch(container.image):
        errors.add("image", f"is {container.image!r}", "NAME:TAG or NAME@sha256:...", "correct it")
    if container.pull_policy not in PullPolicy.values():
        problem = f"is {container.pull_policy}"
        errors.add("pull_policy", problem, "if-not-present, always or never", "correct it")
    if container.name:
        errors.check_name("name", container.name)
    _check_process(container, errors)
    _check_mounts(container.mounts, errors)
    check_data_policies(container, errors)
    check_files("configs", container.configs, errors, merges=container.expands)
    check_files("secrets", container.secrets, errors, merges=container.expands)
    check_environment_from(container, errors)
    check_devices(container, errors)
    check_host(container, errors)
    if container.HasField("health_check"):
        _check_health(container.health_check, errors.under("health_check"))
    for field, names in (("cap_add", container.cap_add), ("cap_drop", container.cap_drop)):
        for name in names:
            if not _CAPABILITY.fullmatch(name):
                errors.add(field, f"has {name!r}", "a capability like NET_ADMIN", "correct it")
    for entry in container.extra_hosts:
        _check_extra_host(entry, errors)


def validate_exec_options(request: ExecRequest) -> None:
    """Raise InvalidInput for the options of a command. No error quotes a variable's value."""
    errors = ErrorList()
    if not request.argv:
        errors.reject("argv", "is empty, and attach takes no options", "give a command")
    _check_directory_and_variables(request, errors)
    for name, value in sorted(request.environment.items()):
        if "\0" in value:
            errors.reject("environment", f"has a NUL byte in the value of {name!r}", "remove it")
    errors.raise_any()


def _check_directory_and_variables(process: ContainerSpec | ExecRequest, errors: ErrorList) -> None:
    directory = process.working_dir
    if directory and not directory.startswith("/"):
        errors.add("working_dir", f"is {directory!r}", "an absolute path", "start it with /")
    for name in process.environment:
        if not name or "=" in name or "\0" in name:
            errors.add("environment", f"has the name {name!r}", "one without '='", "rename it")


def _check_process(container: ContainerSpec, errors: ErrorList) -> None:
    hostname = container.hostname
    if is_template(hostname):
        errors.check_parses("hostname", lambda: check_template(hostname))
    elif hostname and not _HOSTNAME.fullmatch(hostname):
        errors.add("hostname", f"is {hostname!r}", "a valid hostname", "correct it")
    _check_directory_and_variables(container, errors)
    for name, value in sorted(container.environment.items()):
        if is_template(value):
            _check_template(f"environment[{name}]", value, errors)
    if container.stop_signal and not _SIGNAL.fullmatch(container.stop_signal):
        errors.add(
            "stop_signal", f"is {container.stop_signal!r}", "a signal", "use a name such as SIGTERM"
        )
    errors.check_duration("stop_grace_s", container.stop_grace_s)


def _check_project_files(mount: Mount, errors: ErrorList) -> None:
    if mount.HasField("project") and not (mount.type == MOUNT_TYPE_BIND and stack_of(mount.source)):
        errors.reject("project", "is only allowed in a stack's own directory", "remove it")
    for path in (one for one in mount.project.excluded if not (one and is_sub_path(one))):
        errors.add("project.excluded", f"has {path!r}", "a relative path", "correct it")


def _check_mounts(mounts: Iterable[Mount], errors: ErrorList) -> None:
    targets: list[str] = []
    for i, mount in enumerate(mounts):
        at = errors.under(f"mounts[{i}]")
        targets.append(mount.target)
        for field in ("source", "target"):
            if is_template(getattr(mount, field)):
                _check_template(f"mounts[{i}].{field}", getattr(mount, field), errors)
        at.check_target("target", mount.target)
        _check_source(mount, at)
        _check_sub_path(mount, at)
        check_tmpfs_options(mount, at)
        in_memory = mount.type == MOUNT_TYPE_TMPFS or (_is_ephemeral(mount) and mount.in_memory)
        if mount.tmpfs_bytes < 0 or (mount.tmpfs_bytes and not in_memory):
            at.add(
                "tmpfs_bytes",
                f"is {mount.tmpfs_bytes}",
                "a positive size on an in-memory mount",
                "remove it",
            )
        if mount.in_memory and not _is_ephemeral(mount):
            at.reject("in_memory", "is only allowed on ephemeral mounts", "change the type")
        if mount.create and (mount.type != MOUNT_TYPE_BIND or ":" in mount.source + mount.target):
            problem = "is only allowed on bind mounts whose paths contain no colon"
            at.reject("create", problem, "create the directory on each node instead")
        if mount.node_ids and mount.type != MOUNT_TYPE_BIND:
            at.reject("node_ids", "is only allowed on bind mounts", "use a placement constraint")
        _check_project_files(mount, at)
        for node_id in mount.node_ids:
            at.check_name("node_ids", node_id)
        if mount.propagation not in PROPAGATIONS:
            at.add("propagation", f"is {mount.propagation!r}", PROPAGATION_CHOICES, "correct it")
    errors.check_unique("mounts", targets)


def _check_source(mount: Mount, at: ErrorList) -> None:
    if mount.selinux and (mount.selinux not in {"z", "Z"} or mount.type != MOUNT_TYPE_BIND):
        at.add("selinux", f"is {mount.selinux!r}", "z or Z, on a bind mount", "correct it")
    if mount.type == MOUNT_TYPE_BIND and not mount.source.startswith("/"):
        at.add("source", f"is {mount.source!r}", "an absolute host path", "start it with /")
    elif mount.type == MOUNT_TYPE_TMPFS and mount.source:
        at.reject("source", f"is {mount.source!r}, but a tmpfs mount has no source", "remove it")
    elif mount.type == MOUNT_TYPE_VOLUME and (not mount.source or is_template(mount.source)):
        return  # anonymous, or validated when the template is expanded
    elif mount.type == MOUNT_TYPE_VOLUME or _is_ephemeral(mount):
        at.check_name("source", mount.source)


def _check_sub_path(mount: Mount, at: ErrorList) -> None:
    path = mount.sub_path
    if not path:
        return
    if is_template(path):
        _check_template("sub_path", path, at)
    if not is_sub_path(path):
        at.add("sub_path", f"is {path!r}", "a relative path without '..'", "correct it")
    elif mount.type == MOUNT_TYPE_TMPFS or not mount.source:
        at.reject("sub_path", "needs a named volume or a host path", "remove it")
    elif mount.type == MOUNT_TYPE_BIND and not mount.source.endswith(f"/{path}"):
        at.add("source", f"is {mount.source!r}", f"a path that ends with /{path}", "correct it")


def _is_ephemeral(mount: Mount) -> bool:
    return mount.type == MOUNT_TYPE_EPHEMERAL


def _check_template(path: str, text: str, errors: ErrorList) -> None:
    errors.check_parses(path, lambda: check_template(text))


def _check_health(check: HealthCheck, errors: ErrorList) -> None:
    kind, *rest = check.test or ("",)
    is_valid = (
        (kind == "NONE" and not rest)
        or (kind == "CMD" and rest and rest[0])
        or (kind == "CMD-SHELL" and rest and rest[0])
        or (not check.test and check.ListFields())  # the image's test with custom timings
    )
    if not is_valid:
        errors.add(
            "test",
            f"is {list(check.test)}",
            "[CMD, PROGRAM, ARG...], [CMD-SHELL, LINE] or [NONE]",
            "use one of these forms",
        )
    for field in ("interval_s", "timeout_s", "start_period_s", "start_interval_s"):
        errors.check_duration(field, getattr(check, field))


def _check_extra_host(entry: str, errors: ErrorList) -> None:
    name, _, address = entry.partition(":")
    try:
        ipaddress.ip_address(address)
    except ValueError:
        is_valid = address == "host-gateway"
    else:
        is_valid = True
    if not is_valid or not _HOSTNAME.fullmatch(name):
        errors.add(
            "extra_hosts", f"has {entry!r}", "NAME:ADDRESS", "use a value such as db:10.0.0.5"
        )
