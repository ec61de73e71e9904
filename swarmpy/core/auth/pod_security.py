"""The Pod Security Standards, applied to native specs.

Each Kubernetes control is mapped to the native fields with the same effect. Native fields that
Kubernetes cannot express, and that weaken isolation from the node, violate baseline.

Unlike in Kubernetes, two kinds of host path are allowed: the node's time zone, and the directories
of the workload's own stack. The node keeps symbolic links from leading out of those.

Source: https://kubernetes.io/docs/concepts/security/pod-security-standards/
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

from swarmpy.core.container.devices import CDI
from swarmpy.core.model.binds import is_below, root_of
from swarmpy.core.model.pod import PROBE_AND_HOOK_FIELDS, all_containers
from swarmpy.errors import PermissionDenied, TaskRefused
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.specs_pb2 import ContainerSpec, NetworkSpec, ServiceSpec, VolumeSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, PUBLISH_MODE_HOST, Mount

PRIVILEGED, BASELINE, RESTRICTED = "privileged", "baseline", "restricted"
LEVELS = (PRIVILEGED, BASELINE, RESTRICTED)
"""From the most to the least permissive."""
LABEL_PREFIX = "pod-security.kubernetes.io/"
ENFORCE_LABEL, WARN_LABEL = f"{LABEL_PREFIX}enforce", f"{LABEL_PREFIX}warn"
KEPT_LABEL = "swarmpy.io/privileged-since-upgrade"
"""On a namespace whose level the upgrade to 0.8 has set, and that nobody has chosen."""

BASELINE_CAPABILITIES = frozenset({
    "AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD",
    "NET_BIND_SERVICE", "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT",
})  # fmt: skip
RESTRICTED_CAPABILITIES = frozenset({"NET_BIND_SERVICE"})
SAFE_SYSCTLS = frozenset({
    "kernel.shm_rmid_forced", "net.ipv4.ip_local_port_range", "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start", "net.ipv4.ping_group_range", "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl", "net.ipv4.tcp_keepalive_probes", "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_notsent_lowat", "net.ipv4.tcp_rmem", "net.ipv4.tcp_slow_start_after_idle",
    "net.ipv4.tcp_syncookies", "net.ipv4.tcp_wmem",
})  # fmt: skip
HOST_NAMESPACES = ("pid", "ipc", "uts", "user_namespace", "cgroup")
HOST_OPTIONS = ("privileged", "device_rules", "cgroup_parent", "annotations")
"""Fields of HostOptions that must be unset. Runtime annotations can set systemd properties."""
LOCAL_LOG_DRIVERS = frozenset({"", "none", "local", "json-file", "journald"})
"""Other drivers connect from the node to an address or socket that the spec chooses."""
SAFE_FILESYSTEMS = frozenset({"nfs", "nfs4", "cifs", "tmpfs"})
BIND_FLAGS = frozenset({"bind", "rbind", "remount", "move"})
TIME_ZONE_FILES = frozenset({"/etc/localtime", "/etc/timezone"})
GPU_DRIVERS = frozenset({"", "nvidia", "amd"})
GPU_KINDS = frozenset({"nvidia.com/gpu", "amd.com/gpu", "intel.com/gpu"})
SAFE_RUNTIMES = frozenset({"", "runc", "runsc", "nvidia"})
SCHEDULING_ULIMITS = frozenset({"nice", "rtprio"})
UID_MAX = 2**31 - 1

_SAFE_SECURITY_OPTION = re.compile(
    r"no-new-privileges([=:](true|false))?"
    r"|seccomp[=:]builtin"
    r"|apparmor[=:](?!unconfined$)[\w./-]+"
    r"|label[=:](level:[\w:,.-]*|user:|role:|type:(container(_init|_kvm|_engine)?_t)?)"
)


# --- namespace labels


def level_of(labels: Mapping[str, str], key: str) -> str:
    """Return the level in a label, or "" without it. As in Kubernetes, an unknown value counts
    as restricted.
    """
    if key not in labels:
        return ""
    return labels[key] if labels[key] in LEVELS else RESTRICTED


def is_privileged_since_upgrade(labels: Mapping[str, str]) -> bool:
    return KEPT_LABEL in labels and level_of(labels, ENFORCE_LABEL) == PRIVILEGED


def is_weaker(level: str, other: str) -> bool:
    """Return whether `level` permits more than `other`. No level is the same as privileged."""
    return LEVELS.index(level or PRIVILEGED) < LEVELS.index(other or PRIVILEGED)


def label_problem(key: str, value: str) -> tuple[str, str]:
    """Return (error, warning) for a namespace label; each is "" if there is none."""
    if not key.startswith(LABEL_PREFIX):
        return "", ""
    mode = key.removeprefix(LABEL_PREFIX)
    if mode in {"enforce", "warn", "audit"}:
        if value not in LEVELS:
            return f"label {key} is {value!r}, expected one of {', '.join(LEVELS)}", ""
        unused = f"label {key} has no effect: only the enforce and warn modes are implemented"
        return "", unused if mode == "audit" else ""
    if mode in {"enforce-version", "warn-version", "audit-version"}:
        unused = f"label {key} has no effect: the latest version of the standard always applies"
        return "", "" if value == "latest" else unused
    return f"label {key} is unknown, expected {ENFORCE_LABEL} or {WARN_LABEL}", ""


# --- workloads


def violations(
    spec: ServiceSpec,
    level: str,
    networks: Iterable[NetworkSpec] = (),
    volumes: Iterable[VolumeSpec] = (),
    *,
    root: str = "",
    stack_mounts: Sequence[Mount] = (),
) -> list[str]:
    """Return every way in which a workload violates a level.

    `networks` and `volumes` are the ones that its tasks attach to and mount. `root` is its
    stack's own directory, and `stack_mounts` are the bind mounts of all workloads of that stack.
    """
    if not is_weaker(PRIVILEGED, level):
        return []
    found = [f"host network {item.name!r}" for item in networks if item.driver == "host"]
    found += [
        f"host port {port.published or port.target}"
        for port in spec.endpoint.ports
        if port.mode == PUBLISH_MODE_HOST
    ]
    found += [text for volume in volumes for text in volume_violations(volume, level)]
    for container in all_containers(spec.task):
        texts = [*_capabilities(container, level), *_baseline(container)]
        binds = (mount for mount in container.mounts if mount.type == MOUNT_TYPE_BIND)
        texts += (one.message for mount in binds for one in bind_errors(mount, root, stack_mounts))
        if level == RESTRICTED:
            texts += _restricted(container)
        if texts:
            found.append(f"container {container.name!r}: {', '.join(texts)}")
    return found


def host_features(container: ContainerSpec) -> Iterator[tuple[str, str]]:
    """Yield (resource, name) of what baseline admits only with the permission `use` on it.

    A CDI device can bring any device nodes, mounts and hooks. GPU drivers pass CDI names on, so the
    ids count whatever the driver and the capabilities are.
    """
    for request in container.device_requests:
        if request.driver not in {*GPU_DRIVERS, CDI}:
            yield "devices", request.driver
        for name in (name for ids in request.device_ids for name in ids.split(",")):
            if "/" in name and "=" in name and (kind := name.partition("=")[0]) not in GPU_KINDS:
                yield "devices", kind
    host = container.host
    if host.runtime not in SAFE_RUNTIMES:
        yield "runtimeclasses", host.runtime
    favors_container = {
        "oom_score_adj": host.oom_score < 0,
        "oom_kill_disable": host.no_oom_kill,
        "cpu_rt_runtime": host.realtime_us,
        "ulimits": any(one.name in SCHEDULING_ULIMITS and one.hard for one in host.ulimits),
    }
    yield from (("hostoptions", name) for name, is_set in favors_container.items() if is_set)


def may_inspect(path: str, root: str) -> bool:
    """Return whether baseline lets the stack with this directory mount or inspect a path."""
    return path in TIME_ZONE_FILES or root_of(path) == root != ""


def bind_errors(
    mount: Mount, root: str, stack_mounts: Iterable[Mount]
) -> Iterator[PermissionDenied]:
    """Yield the ways in which a bind mount violates baseline."""
    subject = f"host path {mount.source}"
    if not may_inspect(mount.source, root):
        remedy = "use a directory of the project, such as ./data, or a named volume"
        yield PermissionDenied(subject, remedy=remedy)
    elif mount.create or mount.sub_path or mount.propagation not in {"", "private", "rprivate"}:
        options = "create_host_path, propagation or a sub-path"
        yield PermissionDenied(f"{subject} with {options}", remedy="remove that option")
    elif mount.source in TIME_ZONE_FILES and not mount.read_only:
        yield PermissionDenied(f"writable {subject}", remedy="mount it with :ro")
    else:
        # A task could replace the inner path by a link between the node's check and the mount.
        pairs = (pair for other in stack_mounts for pair in ((mount, other), (other, mount)))
        for inner, outer in pairs:
            if not outer.read_only and is_below(inner.source, outer.source):
                yield PermissionDenied(
                    f"host path {inner.source} inside the writable mount of {outer.source}",
                    remedy="mount only the outer directory, or two that are side by side",
                )
                return


def volume_violations(spec: VolumeSpec, level: str) -> list[str]:
    """Return the violation of a volume whose driver options expose a path or disk of the node."""
    if not is_weaker(PRIVILEGED, level):
        return []
    options = dict(spec.options)
    if spec.driver.removesuffix(":latest") not in {"", "local"}:
        exposes_host = any(value.startswith("/") for value in options.values())
    elif options.keys() <= {"size"}:
        exposes_host = False
    else:
        flags = {flag.strip() for flag in options.get("o", "").split(",")}
        exposes_host = options.get("type") not in SAFE_FILESYSTEMS or bool(flags & BIND_FLAGS)
    return [f"volume {spec.name!r}: driver options mount a host path"] if exposes_host else []


def _capabilities(container: ContainerSpec, level: str) -> Iterator[str]:
    allowed = RESTRICTED_CAPABILITIES if level == RESTRICTED else BASELINE_CAPABILITIES
    for name in container.cap_add:
        if name.upper().removeprefix("CAP_") not in allowed:
            yield f"added capability {name}"


def _baseline(container: ContainerSpec) -> Iterator[str]:
    host = container.host
    is_set = {field.name for field, _ in host.ListFields()}
    yield from (name.replace("_", " ") for name in HOST_OPTIONS if name in is_set)
    for name in HOST_NAMESPACES:
        if getattr(host, name) == "host":
            yield f"host {name.removesuffix('_namespace')} namespace"
    yield from (f"host device {device}" for device in container.devices)
    for option in host.security_options:
        if not _SAFE_SECURITY_OPTION.fullmatch(option):
            yield f"security option {option[:60]}"
    yield from (f"sysctl {name}" for name in sorted(set(host.sysctls) - SAFE_SYSCTLS))
    actions = (name for name in PROBE_AND_HOOK_FIELDS if getattr(container, name).http_get.host)
    yield from (f"host in {name}" for name in actions)
    if container.post_start.privileged or container.pre_stop.privileged:
        yield "privileged hook"
    if container.log_driver not in LOCAL_LOG_DRIVERS:
        yield f"log driver {container.log_driver}"


def _restricted(container: ContainerSpec) -> Iterator[str]:
    """The engine applies its default seccomp profile, so that control needs no setting here."""
    options = [item for item in container.host.security_options if item.startswith("no-new-priv")]
    if not options or any(item.endswith("false") for item in options):
        yield "must set allowPrivilegeEscalation=false (no-new-privileges)"
    if "ALL" not in map(str.upper, container.cap_drop):
        yield "must drop ALL capabilities"
    if not container.run_as_non_root and not _is_non_root(container.user):
        yield "must set runAsNonRoot=true or a numeric user other than 0"
    for hook in (container.post_start, container.pre_stop):
        if hook.user and not _is_non_root(hook.user):
            yield "the user of a hook must be a number other than 0"


def check_exec_user(user: str, level: str) -> None:
    """Raise PermissionDenied if a level forbids running a command in a task as this user."""
    if user and level == RESTRICTED and not _is_non_root(user):
        raise PermissionDenied(
            f'user {user!r} violates PodSecurity "{level}:latest": '
            "the user of a command must be a number other than 0",
            remedy="give a numeric user ID, or no user",
        )


def _is_non_root(user: str) -> bool:
    """A name does not count: the image decides which user ID it has."""
    uid = user.partition(":")[0]
    return re.fullmatch(r"[0-9]{1,10}", uid) is not None and 0 < int(uid) <= UID_MAX


# --- nodes


def runs_host_processes(node: Node) -> bool:
    """Return whether a node runs tasks without isolation, which only privileged permits."""
    return node.description.engine == "process"


def non_root_user(container: ContainerSpec, image_user: str) -> str:
    """Return the "UID[:GID]" that a container with `run_as_non_root` runs as.

    Raises:
        TaskRefused: that would be root, or a name.
    """
    if _is_non_root(container.user):
        return container.user
    if not _is_non_root(image_user):
        raise TaskRefused(
            f"container {container.name!r} must run as non-root, and image {container.image} "
            f"has the user {image_user or 'root'!r}",
            remedy="set runAsUser, or use an image with a numeric USER other than 0",
        )
    group = container.user.partition(":")[2]
    return f"{image_user.partition(':')[0]}:{group}" if group else image_user
