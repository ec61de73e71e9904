"""Server-side apply, and field ownership tracking for other writes."""

import copy
import json
from dataclasses import dataclass
from datetime import datetime
from typing import Any, NamedTuple

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.machinery import fieldset
from swarmpy.kubernetes.machinery.defaults import apply_defaults
from swarmpy.kubernetes.machinery.errors import ApplyConflict, Cause, compact_json
from swarmpy.kubernetes.machinery.fieldset import Path
from swarmpy.kubernetes.machinery.normalize import format_time, normalize
from swarmpy.kubernetes.machinery.patch import LAST_APPLIED, encode_last_applied, merge_patch
from swarmpy.kubernetes.machinery.schema import Object, Schema, get_path, schema_of
from swarmpy.kubernetes.machinery.validation import check_types, find_unknown_fields, require_types

_MAX_UPDATE_ENTRIES = 10
_UNTRACKED_METADATA = (
    "name namespace uid resourceVersion generation creationTimestamp selfLink managedFields"
)
_UNTRACKED: frozenset[Path] = frozenset(
    [(), ("f:apiVersion",), ("f:kind",), ("f:metadata",)]
    + [("f:metadata", f"f:{name}") for name in _UNTRACKED_METADATA.split()]
)


class _Manager(NamedTuple):
    name: str
    operation: str
    subresource: str = ""
    api_version: str = ""
    """Set for updates only: a manager has one Apply entry across all versions."""

    def __str__(self) -> str:
        subresource = f' with subresource "{self.subresource}"' if self.subresource else ""
        version = f" using {self.api_version}" if self.api_version else ""
        return f"{compact_json(self.name)}{subresource}{version}"


@dataclass(slots=True)
class _Entry:
    paths: set[Path]
    api_version: str
    time: str = ""


def server_side_apply(  # noqa: PLR0913
    current: Object | None,
    applied: Object,
    *,
    manager: str,
    force: bool = False,
    now: datetime,
    subresource: str = "",
    schema: Schema | None = None,
    has_status: bool | None = None,
) -> Object:
    """Apply a configuration and return the defaulted object with its new managedFields.

    `current` is None to create the object. With the subresource "scale", `applied` is a Scale and
    `current` is the workload. `has_status` tells whether status is a subresource; the default is
    true for built-in kinds only. The result equals `current` if nothing changes.

    Raises:
        InvalidInput: the configuration is malformed.
        ApplyConflict: another manager owns a field that would change, and `force` is not set.
    """
    schema = schema_of(current or applied, schema)
    config = _configuration(current, applied, manager, subresource, schema)
    config = _writable(config, subresource, schema, has_status)
    live = _without_entries(current) if current else _empty(applied, schema)
    entries = _decode(current) or {}
    if current and not entries:
        first = _Manager("before-first-apply", "Update", "", current["apiVersion"])
        before = _writable(live, "", schema, has_status)
        _record_update(entries, first, fieldset.compare(_empty(live, schema), before, schema), now)

    applier = _Manager(manager, "Apply", subresource)
    previous = entries.get(applier) or _Entry(set(), "")
    paths = fieldset.fields_of(config, schema) - _UNTRACKED
    entries[applier] = _Entry(paths, config["apiVersion"], previous.time)
    merged = fieldset.merge(live, config, schema)
    if previous.paths - paths:
        owned = _UNTRACKED.union(*(entry.paths for entry in entries.values()))
        merged = fieldset.remove_unowned(merged, schema, previous.paths, owned)

    comparison = fieldset.compare(live, merged, schema)
    if not force:
        contested = comparison.changed - _client_side_fields(live, manager, schema)
        _check_conflicts({k: v.paths & contested for k, v in entries.items() if k != applier})
    for owner, entry in entries.items():
        if owner != applier:
            entry.paths -= comparison.changed | comparison.removed
    if manager == "kubectl" and not subresource and _last_applied(live):
        merged = fieldset.merge(merged, _last_applied_update(applied), schema)
    result = apply_defaults(merged, schema)
    if result != live or not current:
        entries[applier].time = format_time(now)
    return _with_entries(result, entries)


def track_update(  # noqa: PLR0913
    old: Object | None,
    new: Object,
    *,
    manager: str,
    now: datetime,
    subresource: str = "",
    schema: Schema | None = None,
    has_status: bool | None = None,
) -> Object:
    """Return `new` with managedFields after a create (`old` is None), update or patch.

    Both objects must be defaulted; for a subresource, pass the whole parent object. Valid
    managedFields in `new` replace the stored ones, and `[{}]` clears them. An object without
    managedFields stays untracked until its first apply. A write to `scale` takes over the replica
    count only if a field manager already owns it.
    """
    schema = schema_of(new, schema)
    result = _without_entries(new)
    requested = None if subresource else get_path(new, "metadata.managedFields")
    entries = (_decode(new) if requested else None) or _decode(old) or {}
    if requested == [] or (requested and len(requested) == 1 and not any(requested[0].values())):
        entries = {}
    if entries or old is None:
        before = _without_entries(old) if old else _empty(new, schema)
        before, after = (
            _writable(one, subresource, schema, has_status) for one in (before, result)
        )
        updater = _Manager(manager, "Update", subresource, new["apiVersion"])
        comparison = fieldset.compare(before, after, schema)
        if subresource != "scale" or any(e.paths & comparison.changed for e in entries.values()):
            _record_update(entries, updater, comparison, now)
    return _with_entries(copy.deepcopy(result), entries)


def _configuration(
    current: Object | None, applied: Object, manager: str, subresource: str, schema: Schema
) -> Object:
    """Validate an apply request and return its content in the form of the stored kind."""
    if not manager:
        raise InvalidInput("fieldManager is required for apply requests")
    if not applied.get("apiVersion") or not applied.get("kind"):
        raise InvalidInput("apiVersion and kind are required for apply requests")
    if get_path(applied, "metadata.managedFields") is not None:
        raise InvalidInput("metadata.managedFields must be nil")
    if current and subresource == "scale":
        replicas = get_path(applied, "spec.replicas")
        applied = {"apiVersion": current["apiVersion"], "kind": current["kind"]}
        applied |= {} if replicas is None else {"spec": {"replicas": replicas}}
    if current and current["kind"] != applied["kind"]:
        raise InvalidInput(f"invalid object type {applied['kind']}: expected {current['kind']}")
    require_types(applied, schema)
    if unknown := find_unknown_fields(applied, schema):
        raise InvalidInput(
            f"failed to create typed patch object: .{unknown[0]}: field not declared in schema"
        )
    fieldset.check_list_keys(applied, schema)
    return applied


def _writable(obj: Object, subresource: str, schema: Schema, has_status: bool | None) -> Object:
    """Return the part of an object that a request to the resource or subresource can change."""
    if subresource == "status":
        names = ("apiVersion", "kind", "status", *(["metadata"] if schema.ref else []))
        return {name: obj[name] for name in names if name in obj}
    if schema.ref if has_status is None else has_status:
        return {name: value for name, value in obj.items() if name != "status"}
    return obj


def _empty(like: Object, schema: Schema) -> Object:
    """Return the zero value of a kind, against which a create is compared."""

    def with_nulls(value: Object, struct: Schema) -> Object:
        nulls = {name: None for name, field in struct.properties.items() if field.keep_empty}
        return nulls | {
            name: with_nulls(child, struct.child(name)) if isinstance(child, dict) else child
            for name, child in value.items()
        }

    empty = {"apiVersion": like["apiVersion"], "kind": like["kind"]}
    return with_nulls(normalize(empty, schema), schema) if schema.ref else empty


def _record_update(
    entries: dict[_Manager, _Entry],
    updater: _Manager,
    comparison: fieldset.Comparison,
    now: datetime,
) -> None:
    for entry in entries.values():
        entry.paths -= comparison.changed | comparison.removed
    if changed := comparison.changed - _UNTRACKED:
        kept = entries[updater].paths if updater in entries else set()
        entries[updater] = _Entry(kept | changed, updater.api_version, format_time(now))
    # Merge the oldest entries, so that many distinct writers cannot grow the object without bound.
    ancient = _Manager("ancient-changes", "Update", "", updater.api_version)
    updaters = [
        k for k, v in entries.items() if k.operation == "Update" and v.paths and k != ancient
    ]
    updaters.sort(key=lambda owner: (entries[owner].time, owner))
    while len(updaters) + (ancient in entries) > _MAX_UPDATE_ENTRIES:
        oldest = entries.pop(updaters.pop(0))
        bucket = entries.setdefault(ancient, _Entry(set(), updater.api_version))
        bucket.paths, bucket.time = bucket.paths | oldest.paths, oldest.time


def _last_applied(obj: Object) -> str:
    return str((get_path(obj, "metadata.annotations") or {}).get(LAST_APPLIED, ""))


def _last_applied_update(applied: Object) -> Object:
    """Keep the annotation current, so that a user can go back to client-side apply."""
    if _last_applied(applied):
        applied = merge_patch(applied, {"metadata": {"annotations": {LAST_APPLIED: None}}})
    return {"metadata": {"annotations": {LAST_APPLIED: encode_last_applied(applied)}}}


def _client_side_fields(live: Object, manager: str, schema: Schema) -> set[Path]:
    """Return the fields that kubectl may take over: those unchanged since a client-side apply."""
    try:
        last = json.loads(_last_applied(live)) if manager == "kubectl" else None
    except ValueError:
        return set()
    if not isinstance(last, dict) or check_types(last, schema):
        return set()
    comparison = fieldset.compare(last, live, schema)
    return fieldset.fields_of(last, schema) - comparison.changed - comparison.removed


def _check_conflicts(contested: dict[_Manager, set[Path]]) -> None:
    causes, lines = [], []
    for owner, paths in sorted(contested.items()):
        fields = [fieldset.format_path(one) for one in sorted(paths, key=_leaves_first)]
        causes += [Cause(one, "FieldManagerConflict", f"conflict with {owner}") for one in fields]
        lines += [f"conflicts with {owner}:", *(f"- {one}" for one in fields)] if fields else []
    if not causes:
        return
    if len(causes) == 1:
        error = ApplyConflict(
            f"Apply failed with 1 conflict: {causes[0].message}: {causes[0].field}"
        )
    else:
        error = ApplyConflict(f"Apply failed with {len(causes)} conflicts: " + "\n".join(lines))
    error.causes = causes
    raise error


def _leaves_first(path: Path) -> list[tuple[bool, str]]:
    return [(depth < len(path), key) for depth, key in enumerate(path, 1)]


def _decode(obj: Object | None) -> dict[_Manager, _Entry] | None:
    """Return an object's managedFields, or None if they are malformed."""
    entries = {}
    for item in get_path(obj, "metadata.managedFields") or ():
        operation, version = item.get("operation"), item.get("apiVersion")
        if (
            operation not in {"Apply", "Update"}
            or not version
            or item.get("fieldsType") != "FieldsV1"
        ):
            return None
        try:
            paths = fieldset.decode_fields(item.get("fieldsV1", {}))
        except ValueError:
            return None
        identity = item.get("manager", ""), operation, item.get("subresource", "")
        owner = _Manager(*identity, version if operation == "Update" else "")
        entries[owner] = _Entry(paths, version, item.get("time", ""))
    return entries


def _without_entries(obj: Object) -> Object:
    metadata = {k: v for k, v in (obj.get("metadata") or {}).items() if k != "managedFields"}
    return obj | {"metadata": metadata}


def _with_entries(obj: Object, entries: dict[_Manager, _Entry]) -> Object:
    encoded: list[dict[str, Any]] = []
    for owner in sorted(entries, key=lambda one: (one.operation, entries[one].time, one)):
        entry = entries[owner]
        item = {
            "manager": owner.name,
            "operation": owner.operation,
            "apiVersion": entry.api_version,
            "time": entry.time,
            "fieldsType": "FieldsV1",
            "fieldsV1": fieldset.encode_fields(entry.paths),
            "subresource": owner.subresource,
        }
        if entry.paths:
            encoded.append({name: value for name, value in item.items() if value})
    return (
        obj | {"metadata": obj.get("metadata", {}) | {"managedFields": encoded}} if encoded else obj
    )
