"""Walks the descriptor of TaskSpec, and builds two specs for each leaf field that differ in it.

A field is named by its path from the task or from its container: "restart.delay_s", "host.cpus".
The fields of mounts are tried with each type of mount: "mounts(bind).propagation".
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache, cached_property
from typing import Any

from google.protobuf import text_format
from google.protobuf.descriptor import Descriptor, FieldDescriptor

from swarmpy.core.model.requests import limits_of, reservations_of
from swarmpy.core.validation.stack import validate_service
from swarmpy.errors import InvalidInput
from swarmpy.pb.specs_pb2 import DATA_POLICY_SHARED, ContainerSpec, ServiceSpec, TaskSpec
from tests.support import builders

BASE = """
    containers {name: "web" image: "web:1" command: "true"}
    networks {network: "shop_default"}
"""
OTHER = '{name: "other" image: "other:1" command: "true"}'
ROLES = {
    "plain": "",
    "first": "container_restart: CONTAINER_RESTART_ON_FAILURE",
    "second": f"containers {OTHER}",
    "init": f"init_containers {OTHER}",
}
"""The only container of a plain task, and the containers of a pod -> what they add to BASE."""
FURTHER = {"second", "init"}

REQUIRED = {
    "configs": 'name: "shop_files" target: "/files"',
    "secrets": 'name: "shop_keys" target: "/keys"',
    "service_account_files": 'key: "token" target: "/account/token"',
    "pull_secrets": 'name: "shop_login" on_change: FILE_CHANGE_LIVE optional: true',
    "environment_from": 'config {name: "shop_files"}',
    "config": 'name: "shop_files"',
    "secret": 'name: "shop_keys"',
    "mounts(volume)": 'source: "shop_data" target: "/data"',
    "mounts(bind)": 'type: MOUNT_TYPE_BIND source: "/srv/sample" target: "/data"',
    "mounts(tmpfs)": 'type: MOUNT_TYPE_TMPFS target: "/data"',
    "mounts(ephemeral)": 'type: MOUNT_TYPE_EPHEMERAL source: "scratch" target: "/data"',
    "health_check": 'test: ["CMD-SHELL", "true"]',
    **dict.fromkeys(
        ("startup_probe", "readiness_probe", "liveness_probe", "post_start", "pre_stop"),
        'exec {command: "true"}',
    ),
    **dict.fromkeys(("http_get", "tcp_socket", "grpc"), "port: 80"),
    "device_requests": 'count: 1 capabilities: "gpu"',
    "ulimits": 'name: "nofile" soft: 1 hard: 100',
    **dict.fromkeys(
        ("weights", "read_bytes", "write_bytes", "read_operations", "write_operations"),
        'path: "/dev/sda" rate: 100',
    ),
    "service_account": 'name: "robot"',
    "platforms": 'os: "linux" architecture: "amd64"',
    "tolerations": 'key: "dedicated"',
    "preferences": 'constraint: "node.labels.disk==ssd" weight: 1',
    **dict.fromkeys(
        ("affinity", "anti_affinity"), 'service: "cache" topology_key: "node.hostname"'
    ),
    "topology_spread": 'max_skew: 1 topology_key: "node.hostname"',
}
"""A field that holds a message -> what that message needs to be valid."""

VALUES: Mapping[str, Any] = {
    "automount": False,
    "image": "sample:2",
    "command": ["false"],
    "environment": {"A": "b"},
    "working_dir": "/usr",
    "user": "1000:1000",
    "stop_signal": "SIGINT",
    "cap_add": ["NET_ADMIN"],
    "cap_drop": ["ALL"],
    "extra_hosts": ["db:192.0.2.1"],
    "devices": ["/dev/fuse"],
    "environment_order": ["B", "A"],
    "sidecar_position": 1,
    "target": "/sample/target",
    "mounts(volume).source": "shop_sample",
    "mounts(bind).source": "/srv/other",
    "propagation": "rshared",
    "selinux": "z",
    "tmpfs_bytes": 1 << 20,
    "tmpfs_mode": 0o700,
    "tmpfs_options": ["exec", "uid=1000"],
    "data": {"/data": DATA_POLICY_SHARED},
    "mode": 0o400,
    **dict.fromkeys(("configs.name", "config.name"), "shop_other_files"),
    **dict.fromkeys(("secrets.name", "secret.name", "pull_secrets.name"), "shop_other_keys"),
    "service_account_files.key": "namespace",
    "health_check.test": ["CMD-SHELL", "false"],
    "http_get.path": "/sample",
    "path": "/dev/sdb",
    "nano_cpus": 500_000_000,
    **dict.fromkeys(("memory_bytes", "disk_bytes", "shm_bytes"), 64 << 20),
    "swap_bytes": 128 << 20,
    "generic": {"sample": 2},
    "security_options": ["no-new-privileges"],
    "sysctls": {"net.core.somaxconn": "512"},
    "ulimits.name": "nproc",
    "groups": ["2000"],
    **dict.fromkeys(("ipc", "pid", "uts", "user_namespace", "cgroup"), "host"),
    "cpus": "0-1",
    "device_rules": ["c 13:* rmw"],
    "servers": ["192.0.2.53"],
    "dns.options": ["ndots:2"],
    "capabilities": ["gpu", "compute"],
    "networks.network": "shop_sample",
    "address": "10.1.0.9",
    "constraints": ["node.labels.disk==ssd"],
    "constraint": "node.labels.disk==nvme",
    "spread": ["node.labels.zone"],
    "topology_key": "node.labels.zone",
    "os": "windows",
    "architecture": "arm64",
}
"""The end of a field's name -> its sample value, if the default for its type is not valid."""

IN_MESSAGE = {
    "no_entrypoint": 'command: [] args: "true"',
    "no_args": "command: []",
    "stdin_once": "stdin_open: true",
    "expands": 'environment {key: "A" value: "a"} args: "$(A)"',
    "environment_order": 'environment {key: "A" value: "$(B)"} environment {key: "B" value: "b"}',
    "mounts(ephemeral).tmpfs_bytes": "in_memory: true",
    "mounts(ephemeral).tmpfs_mode": "in_memory: true",
    **dict.fromkeys(("configs.on_change", "secrets.on_change"), 'key: "a" target: "/live/a"'),
    "device_ids": "count: 0",
    "fs_group_on_root_mismatch": "fs_group: 5",
    "affinity.labels": 'service: "" labels {key: "app" value: "cache"}',
    "anti_affinity.labels": 'service: "" labels {key: "app" value: "cache"}',
    **dict.fromkeys(("configs.optional", "secrets.optional"), 'name: "shop_absent"'),
    "environment_from.optional": 'config {name: "shop_absent"}',
    "environment_from.variable": 'variable: "V" config {key: "sample"}',
}
"""The end of a field's name -> what its own message needs for the field to matter."""
IN_CONTAINER = {
    "config.key": 'environment_from {variable: "V" config {name: "shop_files" key: "a"}}',
    "secret.key": 'environment_from {variable: "V" secret {name: "shop_keys" key: "a"}}',
    **dict.fromkeys(
        ("fs_group", "fs_group_on_root_mismatch"), f"mounts {{{REQUIRED['mounts(volume)']}}}"
    ),
}
"""Likewise, what its container needs."""
IN_TASK = {
    "mounts(bind).sub_path": "pod {}",
    "environment_order": "pod {}",
    **dict.fromkeys(("termination_message_path", "termination_message_from_log"), "pod {}"),
    "host.swap_bytes": f"limits {{memory_bytes: {32 << 20}}}",
    "no_network": "networks: []",
}
"""Likewise, what its task needs."""

UNUSED = [
    *(
        f"{place}.{field}"
        for place in ("environment_from.config", "environment_from.secret", "pod.pull_secrets")
        for field in ("target", "uid", "gid", "mode", "no_permissions", "optional")
    ),
    *(
        f"service_account_files.{field}"
        for field in ("name", "uid", "gid", "mode", "no_permissions", "optional")
    ),
    *(
        f"{place}.{field}"
        for place in (
            "environment_from.config",
            "environment_from.secret",
            "pod.pull_secrets",
            "service_account_files",
            "secrets",
        )
        for field in ("pod_field", "follows_pod")
    ),
    "pod.pull_secrets.key",
    "pod.pull_secrets.on_change",
    "service_account_files.version",
]
"""Fields of FileReference that have no meaning where it names no file, or no stored object."""

MOUNT_TYPES = ("volume", "bind", "tmpfs", "ephemeral")
MOUNT_TYPES_OF = {
    "source": ("volume", "bind", "ephemeral"),
    "sub_path": ("volume", "bind", "ephemeral"),
    "tmpfs_bytes": ("tmpfs", "ephemeral"),
    "tmpfs_mode": ("tmpfs", "ephemeral"),
    "tmpfs_options": ("tmpfs",),
    "in_memory": ("ephemeral",),
    "propagation": ("bind",),
    "selinux": ("bind",),
    "create": ("bind",),
    "node_ids": ("bind",),
    "project": (),  # the leader sets it; see tests/simulation/test_project_edits.py
    "no_copy": ("volume",),
}
"""The fields of Mount that apply only to some types."""


@dataclass(frozen=True)
class Sample:
    name: str
    field: FieldDescriptor
    role: str
    is_of_container: bool
    before: TaskSpec
    after: TaskSpec
    """Differs from `before` in this field."""

    @cached_property
    def path(self) -> str:
        """The name without the type of mount."""
        return re.sub(r"\(\w+\)", "", self.name)

    @cached_property
    def patterns(self) -> frozenset[str]:
        """The entries of a table that stand for this field: its name, or that of a message that
        contains it. "task:", "first:", "further:" or "init:" in front limits an entry to the task's
        own fields, the first container, the other containers, or init containers.
        """
        scope = "further" if self.role in FURTHER else "first" if self.is_of_container else "task"
        names = {"*"}
        for parts in (self.name.split("."), self.path.split(".")):
            names.update(".".join(parts[: end + 1]) for end in range(len(parts)))
        scopes = ["", f"{scope}:", *(["init:"] if self.role == "init" else [])]
        return frozenset(prefix + name for prefix in scopes for name in names)

    def is_in(self, table: Iterable[str]) -> bool:
        return not self.patterns.isdisjoint(table)

    def value_in(self, task: TaskSpec) -> Any:
        """Return the field's value; None if it is absent. Resources are the effective ones."""
        message: Any = container_in(task, self.role)
        first, *rest = self.path.split(".")
        if message is None:
            return None
        if first == "limits":
            return _value(limits_of(task, message), rest)
        if first == "reservations":
            return _value(reservations_of(task), rest)
        return _value(message if self.is_of_container else task, [first, *rest])


def container_in(task: TaskSpec, role: str) -> ContainerSpec | None:
    """Return the container with a role. A container that an update adds is called "new"."""
    containers = task.init_containers if role == "init" else task.containers[role == "second" :]
    return next((one for one in containers if one.name != "new"), None)


def _value(message: Any, path: list[str]) -> Any:
    name, *rest = path
    field, value = message.DESCRIPTOR.fields_by_name[name], getattr(message, name)
    if field.has_presence and not message.HasField(name):
        return None
    if not rest:
        return (dict(value) if _is_map(field) else list(value)) if field.is_repeated else value
    if field.is_repeated:
        return _value(value[0], rest) if value else None
    return _value(value, rest)


def service_of(task: TaskSpec) -> ServiceSpec:
    return builders.service_spec("shop_web", task=task)


def is_valid(task: TaskSpec) -> bool:
    try:
        validate_service(service_of(task))
    except InvalidInput:
        return False
    return True


@cache
def all_samples() -> list[Sample]:
    """Return the samples of all fields, including those that validation refuses."""
    return [
        _sample(name, field, role, value, is_of_container=is_of_container)
        for is_of_container, descriptor, roles in (
            (False, TaskSpec.DESCRIPTOR, ("plain", "first")),
            (True, ContainerSpec.DESCRIPTOR, ROLES),
        )
        for name, field in _leaves(descriptor)
        for value in _values(name, field)
        for role in roles
        if (name, role) not in {("container_restart", "first"), ("name", "plain")}
        and not (role == "init" and "." in name)  # nested fields are handled as in "second"
    ]


@cache
def samples() -> list[Sample]:
    return [sample for sample in all_samples() if is_valid(sample.after)]


def fail_on(problems: Iterable[tuple[Sample, str]]) -> None:
    """Fail with one line for each field and problem, if there is any."""
    roles: dict[tuple[str, str], dict[str, None]] = {}
    for sample, problem in problems:
        owner = "container" if sample.is_of_container else "task"
        roles.setdefault((f"{owner} field {sample.name}", problem), {})[sample.role] = None
    lines = [f"{name} ({', '.join(where)}) {text}" for (name, text), where in roles.items()]
    if lines:
        raise AssertionError("\n".join(lines))


def _is_map(field: FieldDescriptor) -> bool:
    return field.message_type is not None and field.message_type.GetOptions().map_entry


def _leaves(descriptor: Descriptor, prefix: str = "") -> Iterator[tuple[str, FieldDescriptor]]:
    for field in descriptor.fields:
        message = None if _is_map(field) else field.message_type
        if message is None:
            yield prefix + field.name, field
        elif message.name == "Mount":
            for name, leaf in _leaves(message):
                for kind in MOUNT_TYPES_OF.get(name.partition(".")[0], MOUNT_TYPES):
                    yield f"{prefix}{field.name}({kind}).{name}", leaf
        elif message.name != "ContainerSpec":  # ROLES has these
            yield from _leaves(message, f"{prefix}{field.name}.")


def _lookup(table: Mapping[str, Any], name: str) -> Any:
    """Return the entry for the longest end of the name that has one."""
    parts = name.split(".")
    ends = (".".join(parts[start:]) for start in range(len(parts)))
    return next((table[end] for end in ends if end in table), None)


def _values(name: str, field: FieldDescriptor) -> list[Any]:
    if (value := _lookup(VALUES, name)) is not None:
        return [value]
    if name.startswith("mounts(") and field.name == "type":
        return [None]  # the mount as a whole
    if field.enum_type is not None:
        return [choice.number for choice in field.enum_type.values if choice.number]
    if _is_map(field):
        return [{"sample": "value"}]
    value = {field.TYPE_BOOL: True, field.TYPE_STRING: "sample"}.get(field.type, 20)
    return [[value] if field.is_repeated else value]


def _merge(text: str | None, message: Any) -> None:
    """Merge text format into a message. Unlike in that format, `name: []` clears a list."""
    for name in re.findall(r"(\w+): \[\]", text or ""):
        message.ClearField(name)
    text_format.Merge(text or "", message)


def _sample(
    name: str, field: FieldDescriptor, role: str, value: Any, *, is_of_container: bool
) -> Sample:
    before, after = TaskSpec(), TaskSpec()
    for task in (before, after):
        _merge(BASE + ROLES[role], task)
        _merge(_lookup(IN_TASK, name), task)
        if name.startswith("service_account_files."):
            _merge(REQUIRED["service_account"], task.service_account)
        container = container_in(task, role)
        _merge(_lookup(IN_CONTAINER, name), container)
        if value is None and task is before:
            continue
        message = _descend(container if is_of_container else task, name.split(".")[:-1])
        _merge(_lookup(IN_MESSAGE, name), message)
        if value is not None and task is after:
            message.ClearField(field.name)
            message.MergeFrom(type(message)(**{field.name: value}))
    if name == "device_requests.device_ids":
        container_in(before, role).device_requests[0].count = 1
    return Sample(name, field, role, is_of_container, before, after)


def _descend(message: Any, parts: list[str]) -> Any:
    """Return the message at a path, creating the messages on the way."""
    for part in parts:
        name = part.partition("(")[0]
        child = getattr(message, name)
        if message.DESCRIPTOR.fields_by_name[name].is_repeated:
            child = child[0] if child else child.add()
        if not child.ListFields():
            child.SetInParent()
            _merge(REQUIRED.get(part), child)
        message = child
    return message
