"""Applies JSON merge, strategic merge and JSON patches to objects.

Sources: RFC 7386 (merge); RFC 6902 (JSON); Kubernetes' sig-api-machinery/strategic-merge-patch.md.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import jsonpatch

from swarmpy.errors import InvalidInput

MERGE_KEYS: Mapping[str, Sequence[str]] = {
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
SET_ORDER, DELETE_FROM_LIST, RETAIN_KEYS, DIRECTIVE = (
    "$setElementOrder/",
    "$deleteFromPrimitiveList/",
    "$retainKeys",
    "$patch",
)


def merge_patch(value: Any, patch: Any) -> Any:
    """Apply a JSON merge patch: null removes a field, and a list replaces a list."""
    if not isinstance(patch, dict):
        return patch
    result = dict(value) if isinstance(value, dict) else {}
    for name, patch_value in patch.items():
        if patch_value is None:
            result.pop(name, None)
        else:
            result[name] = merge_patch(result.get(name), patch_value)
    return result


def strategic_merge_patch(value: Any, patch: Any) -> Any:
    """Apply a strategic merge patch: like `merge_patch`, but lists with a merge key are merged.

    Raises:
        InvalidInput: a list directive is not a list, or a merge key is not a scalar.
    """
    try:
        return _merge_fields(value, patch)
    except TypeError as error:
        raise InvalidInput(f"the patch cannot be applied: {error}") from error


def _merge_fields(value: Any, patch: Any) -> Any:
    if not isinstance(patch, dict):
        return patch
    is_kept = isinstance(value, dict) and patch.get(DIRECTIVE, "merge") == "merge"
    result = dict(value) if is_kept else {}
    if patch.get(DIRECTIVE) == "delete":
        return result
    if RETAIN_KEYS in patch:
        result = {name: result[name] for name in patch[RETAIN_KEYS] if name in result}
    for name, patch_value in patch.items():
        if name.startswith(DELETE_FROM_LIST):
            list_name = name.removeprefix(DELETE_FROM_LIST)
            result[list_name] = [
                item for item in result.get(list_name, ()) if item not in patch_value
            ]
        elif name.startswith("$"):
            continue
        elif patch_value is None:
            result.pop(name, None)
        elif isinstance(patch_value, list) and name in MERGE_KEYS:
            order = patch.get(SET_ORDER + name, ())
            result[name] = _merge_items(
                result.get(name) or (), patch_value, MERGE_KEYS[name], order
            )
        else:
            result[name] = _merge_fields(result.get(name), patch_value)
    return result


def _merge_items(
    current: Sequence[Any], patch_items: Sequence[Any], keys: Sequence[str], order: Sequence[Any]
) -> list[Any]:
    """Merge each patch item into the existing item that has the same merge key."""
    if not all(isinstance(item, dict) for item in (*current, *patch_items, *order)):
        return [*patch_items]
    if any(item.get(DIRECTIVE) == "replace" for item in patch_items):
        return [item for item in patch_items if DIRECTIVE not in item]
    key = next(
        (key for key in keys if any(key in item for item in (*patch_items, *order))), keys[0]
    )
    result = {item.get(key): item for item in current}
    for item in patch_items:
        if item.get(DIRECTIVE) == "delete":
            result.pop(item.get(key), None)
        else:
            result[item.get(key)] = _merge_fields(result.get(item.get(key)), item)
    positions = {item.get(key): position for position, item in enumerate(order)}
    return sorted(result.values(), key=lambda item: positions.get(item.get(key), len(positions)))


def json_patch(value: Any, operations: Any) -> Any:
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
    "strategic": strategic_merge_patch,
    "merge": merge_patch,
    "json": json_patch,
}
"""Patch type, as in `kubectl patch --type` -> the function that applies it."""
