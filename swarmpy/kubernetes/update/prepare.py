"""Turns a submitted object into the one to store: converts, defaults and validates it.

These functions are pure. The leader validates the result again, because it trusts no client.
"""

import json
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from swarmpy.core.model.kubernetes.kubernetes_object import (
    LAST_APPLIED,
    SERVER_SET_METADATA,
    WEBHOOK_GROUP,
    encode_object,
    object_of,
)
from swarmpy.core.routes.pattern import HAS_RE2
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.decode.load import UnknownFields
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.custom import DEFINITION, definition_errors, definition_warnings
from swarmpy.kubernetes.encode.event import EVENTS_VERSION
from swarmpy.kubernetes.encode.kind import Entry, ResourceType
from swarmpy.kubernetes.encode.stored import job_selector, without_assigned
from swarmpy.kubernetes.machinery.defaults import apply_defaults
from swarmpy.kubernetes.machinery.errors import InvalidObject, UndecodableObject
from swarmpy.kubernetes.machinery.immutable import check_update
from swarmpy.kubernetes.machinery.kind_rules import events_api_errors, kind_errors
from swarmpy.kubernetes.machinery.managed_fields import server_side_apply, track_update
from swarmpy.kubernetes.machinery.patch import three_way_merge, with_last_applied
from swarmpy.kubernetes.machinery.rules import check_rules
from swarmpy.kubernetes.machinery.schema import ANY, Schema, get_path
from swarmpy.kubernetes.machinery.validation import (
    check_types,
    find_unknown_fields,
    prune,
    validate,
)
from swarmpy.kubernetes.update.conversion import (
    default_selector,
    from_current,
    restore_hidden_fields,
    to_current,
)
from swarmpy.kubernetes.update.resource import ResourcePath, schema_for, versions_of
from swarmpy.kubernetes.webhooks.configuration import configuration_errors
from swarmpy.manifest.scalars import as_boolean, as_integer
from swarmpy.pb.control_pb2 import KubernetesWrite

CLI_MANAGER = "swarmpy"
UNKNOWN_FIELDS_SHOWN_MAX = 50
"""Each warning is a response header, and clients limit those."""


@dataclass(frozen=True, slots=True)
class WriteOptions:
    dry_run: bool = False
    unknown_fields: UnknownFields = UnknownFields.REJECT
    manager: str = CLI_MANAGER
    """The name under which field ownership is recorded."""
    force: bool = False
    """Whether a server-side apply takes fields from other managers."""
    reason: str = field(default="", kw_only=True)
    """Recorded with the revision of a workload."""
    lenient: bool = field(default=False, kw_only=True)
    """As in `KubernetesWrite`. The CLI sets it; the Kubernetes API does not."""


@dataclass(frozen=True, slots=True)
class Preparation:
    """The write of one object. `entry` is its current state, or None if it is not stored yet."""

    resource: ResourcePath
    entry: Entry | None
    options: WriteOptions
    now_s: float
    warn: Callable[[str], object]
    violations: list[InvalidObject] = field(default_factory=list)
    """Where a custom resource breaks its schema. That does not stop the write, because a mutating
    webhook may repair it; see `explained`.
    """

    def put(self, submitted: Object) -> KubernetesWrite:
        """Return the write that creates or replaces the object. Raises InvalidInput."""
        old, new = self._stored, self._accept(submitted)
        if old is None:
            default_selector(new)
        else:
            restore_hidden_fields(new, old, self.resource.api_version)
            _keep_unless_set(new, old)
        new = apply_defaults(self._with_status(new), self._schema)
        new = track_update(
            old,
            new,
            manager=self.options.manager,
            now=datetime.fromtimestamp(self.now_s, UTC),
            subresource=self.resource.subresource,
            schema=self._schema,
            has_status=self._has_status,
        )
        return self._write(new)

    def server_side_apply(self, submitted: Object) -> KubernetesWrite:
        """Return the write for a server-side apply. Raises InvalidInput, ApplyConflict."""
        applied = self._accept(submitted, is_apply=True)
        new = server_side_apply(
            self._stored,
            _without_server_metadata(applied),
            manager=self.options.manager,
            force=self.options.force,
            now=datetime.fromtimestamp(self.now_s, UTC),
            subresource=self.resource.subresource,
            schema=self._schema,
            has_status=self._has_status,
        )
        return self._write(new)

    def client_side_apply(self, manifest: Object) -> KubernetesWrite:
        """Return the write for the three-way merge of `kubectl apply`. Raises InvalidInput."""
        manifest = _without_server_metadata(manifest)
        manifest["metadata"].pop("managedFields", None)
        if self._has_status:
            manifest.pop("status", None)
        if (old := self._stored) is None or self.entry is None:
            return self.put(with_last_applied(manifest))
        manifest = without_assigned(manifest, self.entry.object, old)
        current = from_current(old, self.resource.api_version)
        return self.put(three_way_merge(last_applied(old), with_last_applied(manifest), current))

    @property
    def _stored(self) -> Object | None:
        if self.entry is None or self.entry.row is None:
            return None
        return object_of(self.entry.row) | {"apiVersion": self._version}

    @property
    def _version(self) -> str:
        """Return the version to work in. `convert_entry` has converted a custom resource to it."""
        kind = self.resource.kind
        return self.resource.api_version if kind.custom_versions else kind.api_version

    @property
    def _schema(self) -> Schema:
        return schema_for(self.resource.kind, self._version)

    @property
    def _has_status(self) -> bool:
        custom = self.resource.kind.custom_versions
        return custom[self._version].has_status if custom else True

    def _accept(self, submitted: Object, *, is_apply: bool = False) -> Object:
        """Check the fields and types of a submitted object, and convert it to `_version`."""
        kind, version = self.resource.kind, submitted["apiVersion"]
        if version not in versions_of(kind):
            raise InvalidInput(
                f"{version!r} is not a valid version for {kind.name}",
                remedy=f"write {kind.api_version}",
            )
        schema = schema_for(kind, version)
        if (kind.group, kind.name) == ("", "PersistentVolume") and get_path(
            submitted, "spec.nodeNames"
        ) is not None:
            # It is served for `get -o wide`, but is not a field of Kubernetes.
            spec = {key: value for key, value in submitted["spec"].items() if key != "nodeNames"}
            submitted = submitted | {"spec": spec}
        unknown = find_unknown_fields(submitted, schema)
        report_unknown_fields(unknown, self.options.unknown_fields, self.warn)
        obj: Object = prune(submitted, schema)
        obj = obj if kind.custom_versions else _coerce(obj, schema)
        if causes := check_types(obj, schema):
            error = InvalidObject.from_causes(obj, causes)
            has_comment = any(" //" in str(get_path(obj, cause.field)) for cause in causes)
            remedy = "// is part of the value; write comments with #" if has_comment else ""
            if kind.custom_versions and not is_apply:
                raise error
            raise UndecodableObject(error.message, remedy=remedy)
        obj = to_current(_with_legacy_defaults(obj), self._version)
        metadata = obj.setdefault("metadata", {}) | {"name": self.resource.name}
        metadata.pop("namespace", None)
        obj["metadata"] = metadata | (
            {"namespace": self.resource.namespace} if kind.has_namespace else {}
        )
        if kind.custom_versions:
            return obj
        if self.entry is not None and (old := self._stored) is not None:
            return without_assigned(obj, self.entry.object, old)
        if kind.name == "Job" and get_path(obj, "spec.selector") == job_selector(
            self.resource.name
        ):
            del obj["spec"]["selector"]
        return obj

    def _with_status(self, new: Object) -> Object:
        """Return the object with only the part changed that the request may change."""
        old = self._stored or {}
        if not self._has_status:
            return new
        rest, source = (old, new) if self.resource.subresource == "status" else (new, old)
        status = {"status": source["status"]} if "status" in source else {}
        return {name: value for name, value in rest.items() if name != "status"} | status

    def _write(self, new: Object) -> KubernetesWrite:
        kind, old = self.resource.kind, self._stored
        is_definition = kind.name == DEFINITION and not kind.custom_versions
        can_validate = kind.custom_versions and HAS_RE2  # the leader validates in any case
        if can_validate and (violated := validate(new, self._schema)):
            self.violations.append(InvalidObject.from_causes(new, violated))
        causes = definition_errors(new) if is_definition else kind_errors(new)
        causes += events_api_errors(new, old) if self.resource.api_version == EVENTS_VERSION else ()
        causes += configuration_errors(new) if kind.group == WEBHOOK_GROUP else ()
        is_comparable = not causes
        if not self.options.lenient:
            causes += check_rules(new, old, is_custom=bool(kind.custom_versions))
        if old is not None and self.entry is not None and is_comparable:
            served = self.entry.object
            old = served if kind.name == "Service" else old | {"status": served.get("status")}
            causes += check_update(old, new, lenient=self.options.lenient)
        if causes:
            raise InvalidObject.from_causes(new, causes)
        for warning in definition_warnings(new) if is_definition else ():
            self.warn(warning)
        write = self.resource.write()
        try:
            version = self._version if kind.has_conversion_webhook else kind.api_version
            write.json = encode_object(new | {"apiVersion": version})
        except ValueError:
            raise InvalidInput("NaN and Infinity are not valid JSON numbers") from None
        write.version = self.entry.row.version if self.entry and self.entry.row else 0
        write.subresource = self.resource.subresource
        write.lenient = self.options.lenient
        return write


def explained(error: InvalidInput, violations: Iterable[InvalidObject]) -> InvalidInput:
    """Return the violation, with its causes, for which the leader refused a write."""
    return next((one for one in violations if one.message.startswith(error.message[:1000])), error)


def report_unknown_fields(
    paths: Sequence[str], handling: UnknownFields, warn: Callable[[str], object]
) -> None:
    """Raise UndecodableObject, warn, or do nothing."""
    messages = [f'unknown field "{path}"' for path in paths]
    if messages and handling is UnknownFields.REJECT:
        message = f"strict decoding error: {', '.join(messages)}"
        raise UndecodableObject(message, remedy="check the spelling")
    for message in messages[:UNKNOWN_FIELDS_SHOWN_MAX] if handling is UnknownFields.WARN else ():
        warn(message)


def last_applied(obj: Object) -> Object | None:
    """Return the configuration that a client-side apply recorded in an object."""
    with suppress(ValueError):
        found = json.loads((get_path(obj, "metadata.annotations") or {}).get(LAST_APPLIED) or "")
        return found if isinstance(found, dict) else None
    return None


def has_writable_status(kind: ResourceType, api_version: str) -> bool:
    """Return whether clients can write the status subresource."""
    if kind.custom_versions:
        return kind.custom_versions[api_version].has_status
    return kind.name in {DEFINITION, "Ingress", "Service"}


def _with_legacy_defaults(obj: Object) -> Object:
    """Give a Deployment of extensions/v1beta1 that version's rollout defaults."""
    if (obj["apiVersion"], obj["kind"]) != ("extensions/v1beta1", "Deployment"):
        return obj
    spec = apply_defaults(obj)["spec"]
    kept = {name: spec[name] for name in ("strategy", "progressDeadlineSeconds")}
    return obj | {"spec": (obj.get("spec") or {}) | kept}


def _without_server_metadata(obj: Object) -> Object:
    metadata = obj.get("metadata") or {}
    return obj | {"metadata": {k: v for k, v in metadata.items() if k not in SERVER_SET_METADATA}}


def _keep_unless_set(new: Object, old: Object) -> None:
    """Keep the immutable values that a replacement may omit."""
    names: tuple[str, ...] = ("clusterIP", "clusterIPs") if old["kind"] == "Service" else ()
    if old["apiVersion"] == "apps/v1":
        names = ("selector",)
    if get_path(new, "spec.type") != "ExternalName" and new.get("spec"):
        for name in names:
            if name in old["spec"] and not new["spec"].get(name):
                new["spec"][name] = old["spec"][name]
    if deleted := old["metadata"].get("deletionTimestamp"):
        new["metadata"]["deletionTimestamp"] = deleted


def _coerce(value: Any, schema: Schema) -> Any:
    """Accept "3" for 3 and 3 for "3", which hand-written manifests often confuse."""
    if isinstance(value, dict):
        return {name: _coerce(child, schema.child(name)) for name, child in value.items()}
    if isinstance(value, list):
        return [_coerce(item, schema.items or ANY) for item in value]
    if schema.type == "string" and isinstance(value, int | float):
        return json.dumps(value)
    if isinstance(value, str) and schema.type in _PARSERS:
        parsed = _PARSERS[schema.type](value)
        return value if parsed is None else parsed
    return value


_PARSERS: dict[str, Callable[[str], object]] = {
    "int32": as_integer,
    "int64": as_integer,
    "boolean": as_boolean,
}
