"""Recognizes a pod template that the first release has stored.

That release decoded fewer fields. Applying an unchanged manifest after the upgrade gives a
different task spec, which must not replace the pods. They get the new fields with the next change
of their template, or with `kubectl rollout restart`.
"""

import re

from swarmpy.core.container.images import is_latest
from swarmpy.core.model.file_versions import config_references, secret_references
from swarmpy.core.model.pod import all_containers, follows_kubernetes_rules
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_EPHEMERAL, Probe

_NEW_CONTAINER_FIELDS = (
    "environment_order",
    "sidecar_position",
    "no_stop_grace",
    "service_account_files",
    "termination_message_path",
    "termination_message_from_log",
    "pod_fields",
)
_PROBE_DEFAULTS = {"timeout_s": 1, "period_s": 10, "success_threshold": 1, "failure_threshold": 3}
_DEFAULT_FILE_MODE = 0o644
_NOT_IN_NAMES = re.compile(r"[^A-Za-z0-9_.-]+")


def is_same_template(stored: TaskSpec, derived: TaskSpec) -> bool:
    """Return whether the first release stored a spec for the template that `derived` is from."""
    if follows_kubernetes_rules(stored) or not follows_kubernetes_rules(derived):
        return False
    return _comparable(stored) == _comparable(derived)


def _comparable(spec: TaskSpec) -> TaskSpec:
    """Return a copy without new fields, resolved ids, and values that equal their defaults."""
    result = TaskSpec()
    result.CopyFrom(spec)
    for field in ("pod", "service_account", "force_update"):
        result.ClearField(field)
    for reference in (*config_references(result), *secret_references(result)):
        reference.id, reference.pod_field, reference.follows_pod = "", "", False
        if reference.mode == _DEFAULT_FILE_MODE:
            reference.ClearField("mode")
    for container in all_containers(result):
        _normalize(container)
    return result


def _normalize(container: ContainerSpec) -> None:
    for field in _NEW_CONTAINER_FIELDS:
        container.ClearField(field)  # type: ignore[arg-type]  # all are field names
    if is_latest(container.image):
        container.ClearField("pull_policy")
    for mount in container.mounts:
        if mount.type == MOUNT_TYPE_EPHEMERAL:
            mount.source = _NOT_IN_NAMES.sub("-", f"{mount.source}-{mount.sub_path}").strip("-")
        mount.ClearField("sub_path")
    for _, value in container.ListFields():
        if isinstance(value, Probe):
            for name, default in _PROBE_DEFAULTS.items():
                setattr(value, name, getattr(value, name) or default)
        if hasattr(value, "http_get") and value.HasField("http_get"):
            value.http_get.path = value.http_get.path or "/"
