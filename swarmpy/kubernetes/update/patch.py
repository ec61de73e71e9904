"""Applies JSON merge, strategic merge and JSON patches to objects.

Sources: RFC 7386 (merge); RFC 6902 (JSON); Kubernetes' sig-api-machinery/strategic-merge-patch.md.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import jsonpatch

from swarmpy.errors import InvalidInput

KEYS: Mapping[str, Sequence[str]] = {
    "conditions": ("type",),
    "containers": ("name",),
    "env": ("name",),
    "ephemeralContainers": ("name",),
    "hostAliases": ("ip",),
    "imagePullSecrets": ("name",),
    "initContainers": ("name",),
    "ownerReferences": ("uid",),
    "ports": ("containerPort", "port"),
    "taints": ("key",),
    "topologySpreadConstraints": ("topologyKey",),
    "volumeDevices": ("devicePath",),
    "volumeMounts": ("mountPath",),
    "volumes": ("name",),
}
"""List field -> its candidate merge keys. The first key that the patch uses applies. All other
lists are replaced.
"""
ORDER, REMOVED, KEPT, DIRECTIVE = (
    "$setElementOrder/",
    "$deleteFromPrimitiveList/",
    "$retainKeys",
    "$patch",
)


def merged(value: Any, part: Any) -> Any:
    """Apply a JSON merge patch: null removes a field, and a list replaces a list."""
    if not isinstance(part, dict):
        return part
    found = dict(value) if isinstance(value, dict) else {}
    for name, wanted in part.items():
        if wanted is None:
            found.pop(name, None)
        else:
            found[name] = merged(found.get(name), wanted)
    return found


def strategically_merged(value: Any, part: Any) -> Any:
    """Apply a strategic merge patch: like `merge_patch`, but lists with a merge key are merged.

    Raises:
        InvalidInput: a list directive is not a list, or a merge key is not a scalar.
    """
    try:
        return _fields(value, part)
    except TypeError as error:
        raise InvalidInput(f"the patch cannot be applied: {error}") from error


def _fields(value: Any, part: Any) -> Any:
    if not isinstance(part, dict):
        return part
    is_kept = isinstance(value, dict) and part.get(DIRECTIVE, "merge") == "merge"
    found = dict(value) if is_kept else {}
    if part.get(DIRECTIVE) == "delete":
        return found
    if KEPT in part:
        found = {name: found[name] for name in part[KEPT] if name in found}
    for name, wanted in part.items():
        if name.startswith(REMOVED):
            listed = name.removeprefix(REMOVED)
            found[listed] = [one for one in found.get(listed, ()) if one not in wanted]
        elif name.startswith("$"):
            continue
        elif wanted is None:
            found.pop(name, None)
        elif isinstance(wanted, list) and name in KEYS:
            order = part.get(ORDER + name, ())
            found[name] = _items(found.get(name) or (), wanted, KEYS[name], order)
        else:
            found[name] = _fields(found.get(name), wanted)
    return found


def _items(
    present: Sequence[Any], wanted: Sequence[Any], keys: Sequence[str], order: Sequence[Any]
) -> list[Any]:
    """Merge each patch item into the existing item that has the same merge key."""
    if not all(isinstance(one, dict) for one in (*present, *wanted, *order)):
        return [*wanted]
    if any(one.get(DIRECTIVE) == "replace" for one in wanted):
        return [one for one in wanted if DIRECTIVE not in one]
    key = next((key for key in keys if any(key in one for one in (*wanted, *order))), keys[0])
    found = {one.get(key): one for one in present}
    for one in wanted:
        if one.get(DIRECTIVE) == "delete":
            found.pop(one.get(key), None)
        else:
            found[one.get(key)] = _fields(found.get(one.get(key)), one)
    places = {one.get(key): place for place, one in enumerate(order)}
    return sorted(found.values(), key=lambda one: places.get(one.get(key), len(places)))


def changed_by_operations(value: Any, operations: Any) -> Any:
    """Apply a JSON patch: a list of add, remove, replace, move, copy and test operations.

    Raises:
        InvalidInput: an operation is invalid or does not apply to the object.
    """
    if not isinstance(operations, list):
        raise InvalidInput("the patch cannot be applied: expected a list of operations")
    try:
        return jsonpatch.apply_patch(value, operations)
    except (jsonpatch.JsonPatchException, jsonpatch.JsonPointerException, TypeError) as error:
        raise InvalidInput(f"the patch cannot be applied: {error}") from error


PATCHES: Mapping[str, Callable[[Any, Any], Any]] = {
    "strategic": strategically_merged,
    "merge": merged,
    "json": changed_by_operations,
}
"""Patch type, as in `kubectl patch --type` -> the function that applies it."""
