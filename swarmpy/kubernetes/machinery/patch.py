"""JSON patch, JSON merge patch, strategic merge patch, and the three-way merge of `kubectl apply`.

Sources: RFC 6902; RFC 7386; Kubernetes' sig-api-machinery/strategic-merge-patch.md.
"""

import copy
from collections.abc import Callable
from typing import Any

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.machinery.errors import InvalidObject, compact_json
from swarmpy.kubernetes.machinery.schema import ANY, Object, Schema, get_path, schema_of

LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
_DIRECTIVE = "$patch"
_RETAIN_KEYS = "$retainKeys"
_SET_ORDER = "$setElementOrder/"
_DELETE_VALUES = "$deleteFromPrimitiveList/"


def json_patch(obj: Object, operations: Any) -> Object:
    """Apply a JSON patch. Raises InvalidInput if an operation is invalid or fails."""
    import jsonpatch  # noqa: PLC0415 - rarely needed, and the CLI must start quickly

    if not isinstance(operations, list) or not all(isinstance(one, dict) for one in operations):
        raise _error("expected a list of operations")
    try:
        result = jsonpatch.apply_patch(obj, copy.deepcopy(operations))
    except (jsonpatch.JsonPatchException, jsonpatch.JsonPointerException, TypeError) as error:
        # The library's message ends with the whole value in which a member is missing.
        detail = str(error).partition(" in {")[0]
        raise InvalidObject(f"the patch cannot be applied: {detail}") from error
    return _require_object(result)


def merge_patch(obj: Object, patch: Any) -> Object:
    """Apply a JSON merge patch: null removes a field, and a list replaces a list."""
    return copy.deepcopy(_require_object(_merge_json(obj, _require_object(patch))))


def strategic_merge_patch(obj: Object, patch: Any, schema: Schema | None = None) -> Object:
    """Apply a strategic merge patch. Raises InvalidInput if it is malformed."""
    return copy.deepcopy(_merge_map(obj, _require_object(patch), schema_of(obj, schema)))


PATCHES: dict[str, Callable[[Object, Any], Object]] = {
    "strategic": strategic_merge_patch,
    "merge": merge_patch,
    "json": json_patch,
}
"""Patch type, as in `kubectl patch --type` -> the function that applies it."""


def three_way_patch(last_applied: Object | None, modified: Object, current: Object) -> Object:
    """Return the patch that `kubectl apply` sends: strategic for built-in kinds, else JSON merge.

    It sets what differs between `current` and `modified`, and deletes what `last_applied` has and
    `modified` lacks.
    """
    schema = schema_of(modified)
    return copy.deepcopy(_diff_map(last_applied, modified, current, schema if schema.ref else ANY))


def three_way_merge(last_applied: Object | None, modified: Object, current: Object) -> Object:
    """Return `current` with the three-way patch applied."""
    apply = strategic_merge_patch if schema_of(modified).ref else merge_patch
    return apply(current, three_way_patch(last_applied, modified, current))


def with_last_applied(obj: Object) -> Object:
    """Return a copy that records the object in the last-applied-configuration annotation."""
    result = copy.deepcopy(obj)
    annotations = get_path(result, "metadata.annotations") or {}
    annotations.pop(LAST_APPLIED, None)
    result["metadata"] = (result.get("metadata") or {}) | {"annotations": annotations}
    annotations[LAST_APPLIED] = encode_last_applied(result)
    return result


def encode_last_applied(obj: Object) -> str:
    """Serialize an object exactly as kubectl does for the annotation."""
    text = compact_json(obj)
    for character in "<>&\u2028\u2029":  # Go escapes these; kubectl compares the text
        text = text.replace(character, f"\\u{ord(character):04x}")
    return text + "\n"


def _error(detail: str) -> InvalidInput:
    return InvalidInput(f"the patch cannot be applied: {detail}")


def _require_object(value: Any) -> Object:
    if not isinstance(value, dict):
        raise _error("expected an object")
    return value


def _require_list(value: Any, name: str) -> list[Any]:
    if not isinstance(value, list):
        raise _error(f"{name} must be a list")
    return value


def _merge_json(value: Any, patch: Any) -> Any:
    if not isinstance(patch, dict):
        return patch
    result = dict(value) if isinstance(value, dict) else {}
    for name, child in patch.items():
        if child is None:
            result.pop(name, None)
        else:
            result[name] = _merge_json(result.get(name), child)
    return result


def _is_directive(name: str) -> bool:
    return name in {_DIRECTIVE, _RETAIN_KEYS} or name.startswith((_SET_ORDER, _DELETE_VALUES))


def _without_directives(value: Any) -> Any:
    """Return a patch value that has nothing to merge with, without nulls and directives."""
    if isinstance(value, list):
        return [_without_directives(item) for item in value if not _has_directive(item)]
    if not isinstance(value, dict):
        return value
    return {
        name: _without_directives(child)
        for name, child in value.items()
        if child is not None and not _is_directive(name) and not _has_directive(child)
    }


def _has_directive(value: Any) -> bool:
    return isinstance(value, dict) and _DIRECTIVE in value


def _merge_map(original: Object, patch: Object, schema: Schema) -> Object:
    if _DIRECTIVE in patch:
        if patch[_DIRECTIVE] not in ("replace", "delete"):
            raise _error(f"unknown patch type: {patch[_DIRECTIVE]}")
        return _require_object(_without_directives(patch)) if patch[_DIRECTIVE] == "replace" else {}
    result = _retain_keys(original, patch)
    for name, child in patch.items():
        if _is_directive(name):
            continue
        if child is None or (_has_directive(child) and name not in result):
            result.pop(name, None)
        else:
            result[name] = _merge_value(result.get(name), child, schema.child(name))
    for directive, values in patch.items():
        name = directive.partition("/")[2]
        if directive.startswith(_SET_ORDER) and isinstance(result.get(name), list):
            order = _require_list(values, directive)
            result[name] = _set_order(
                original.get(name), patch.get(name), order, schema.child(name)
            )
    for directive, values in patch.items():
        name = directive.partition("/")[2]
        if directive.startswith(_DELETE_VALUES) and isinstance(result.get(name), list):
            deleted = _require_list(values, directive)
            result[name] = [item for item in result[name] if item not in deleted]
    return result


def _retain_keys(original: Object, patch: Object) -> Object:
    if _RETAIN_KEYS not in patch:
        return dict(original)
    retained = _require_list(patch[_RETAIN_KEYS], _RETAIN_KEYS)
    for name, child in patch.items():
        if child is not None and not _is_directive(name) and name not in retained:
            raise _error(f"{name} is set but is not listed in {_RETAIN_KEYS}")
    return {name: child for name, child in original.items() if name in retained}


def _merge_value(original: Any, patch: Any, schema: Schema) -> Any:
    if isinstance(original, dict) and isinstance(patch, dict):
        if schema.patch_strategy != "replace":
            return _merge_map(original, patch, schema)
    elif (
        isinstance(original, list) and isinstance(patch, list) and "merge" in schema.patch_strategy
    ):
        wanted = [item for item in patch if not _has_directive(item)]
        merged = _merge_items(original, patch, schema)
        return _sort(merged, wanted, [] if _replaces(patch) else original, _key_function(schema))
    return _without_directives(patch)


def _key_function(schema: Schema) -> Callable[[Any], str]:
    def key(item: Any) -> str:
        if not schema.merge_key:
            return compact_json(item)
        if not isinstance(item, dict) or schema.merge_key not in item:
            raise _error(f"a list item does not contain the declared merge key: {schema.merge_key}")
        return compact_json(item[schema.merge_key])

    return key


def _replaces(patch: list[Any]) -> bool:
    return any(_has_directive(item) and item[_DIRECTIVE] == "replace" for item in patch)


def _merge_items(original: list[Any], patch: list[Any], schema: Schema) -> list[Any]:
    """Merge two lists. The result has the original items first, followed by the new ones."""
    key = _key_function(schema)
    if _replaces(patch):
        return list(_without_directives(patch))
    if not schema.merge_key:
        return list({key(item): item for item in (*original, *patch)}.values())
    deleted = set()
    for item in filter(_has_directive, patch):
        if item[_DIRECTIVE] != "delete":
            raise _error(f"unknown patch type in a list: {item[_DIRECTIVE]}")
        deleted.add(key(item))
    merged = [item for item in original if key(item) not in deleted]
    positions = _positions(merged, key)
    for item in patch:
        if not _has_directive(item):
            index = positions.setdefault(key(item), len(merged))
            if index == len(merged):
                merged.append(_without_directives(item))
            else:
                merged[index] = _merge_map(merged[index], item, schema.items or ANY)
    return merged


def _positions(items: list[Any], key: Callable[[Any], str]) -> dict[str, int]:
    return {key(item): index for index, item in reversed(list(enumerate(items)))}


def _set_order(original: Any, patch: Any, order: list[Any], schema: Schema) -> list[Any]:
    key = _key_function(schema)
    original = original if isinstance(original, list) else []
    remaining = map(key, order)
    if order and not all(
        key(item) in remaining for item in patch or () if not _has_directive(item)
    ):
        raise _error(f"the order of a list does not match its {_SET_ORDER} directive")
    if patch is None:
        return _sort(original, order, original, key)
    if "merge" not in schema.patch_strategy:
        return _sort(_without_directives(patch), order, original, key)
    merged = _merge_items(original, patch, schema)
    # Kubernetes merges in place, so new items that fill the slots of deleted ones count as old.
    return _sort(merged, order, merged[: len(original)] if schema.merge_key else original, key)


def _sort(
    merged: list[Any], order: list[Any], original: list[Any], key: Callable[[Any], str]
) -> list[Any]:
    """Sort the items named in `order`, and keep the others near their original positions."""
    wanted, before = _positions(order, key), _positions(original, key)
    named = sorted((one for one in merged if key(one) in wanted), key=lambda one: wanted[key(one)])
    others = [one for one in merged if key(one) not in wanted]
    others.sort(key=lambda one: before.get(key(one), len(original)))
    result = []
    for item in named:
        while others and before.get(key(others[0]), len(original)) < before.get(key(item), -1):
            result.append(others.pop(0))
        result.append(item)
    return result + others


def _diff_map(
    last: Any, modified: Object, current: Object, schema: Schema, *, retain_keys: bool = False
) -> Object:
    last = last if isinstance(last, dict) else {}
    patch: Object = {name: None for name in last if name not in modified}
    for name, wanted in modified.items():
        field, present = schema.child(name), current.get(name)
        strategy = field.patch_strategy
        if isinstance(wanted, dict) and isinstance(present, dict) and strategy != "replace":
            retain = "retainKeys" in strategy
            if child := _diff_map(last.get(name), wanted, present, field, retain_keys=retain):
                patch[name] = child
        elif isinstance(wanted, list) and isinstance(present, list) and "merge" in strategy:
            patch |= _diff_list(name, last.get(name), wanted, present, field)
        elif compact_json(wanted) != compact_json(present):
            patch[name] = wanted
    retained = sorted(name for name, child in modified.items() if child is not None)
    if retain_keys and retained and (patch or current.keys() - modified.keys()):
        patch[_RETAIN_KEYS] = retained
    return patch


def _diff_list(
    name: str, last: Any, modified: list[Any], current: list[Any], schema: Schema
) -> Object:
    key, merge_key = _key_function(schema), schema.merge_key
    wanted, present = _positions(modified, key), _positions(current, key)
    deleted = [one for one in (last if isinstance(last, list) else ()) if key(one) not in wanted]
    # Items that share a merge key, such as one port for TCP and UDP, are paired in order.
    unpaired_last, unpaired = list(last if isinstance(last, list) else ()), list(current)
    changes = []
    for item in modified:
        previous, existing = _take(unpaired_last, key, item), _take(unpaired, key, item)
        if key(item) not in present or existing is None:
            changes.append(item)
        elif merge_key:
            retain = "retainKeys" in schema.patch_strategy
            if child := _diff_map(
                previous, item, existing, schema.items or ANY, retain_keys=retain
            ):
                changes.append(child | {merge_key: item[merge_key]})
    patch: Object = {}
    if merge_key:
        changes += [{merge_key: item[merge_key], _DIRECTIVE: "delete"} for item in deleted]
    elif deleted:
        patch[_DELETE_VALUES + name] = deleted
    if changes:
        patch[name] = changes
    if modified and (patch or list(map(key, modified)) != list(map(key, current))):
        order = [{merge_key: item[merge_key]} for item in modified] if merge_key else modified
        patch[_SET_ORDER + name] = order
    return patch


def _take(items: list[Any], key: Callable[[Any], str], like: Any) -> Any:
    """Remove and return the first item that has the key of `like`, or return None."""
    wanted = key(like)
    index = next((index for index, item in enumerate(items) if key(item) == wanted), None)
    return None if index is None else items.pop(index)
