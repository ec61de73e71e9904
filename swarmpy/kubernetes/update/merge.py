"""A three-way merge for protobuf messages: applies the difference between two to a third.

The Kubernetes form of a spec has fewer fields than the spec. Rebuilding the spec from an edited
object would lose the others, so only the fields that the edit changed are copied.
"""

import copy
from collections.abc import Callable, Hashable, Mapping
from typing import Any

from google.protobuf.message import Message

from swarmpy.core.model.fields import is_map
from swarmpy.core.network.kubernetes_service import HOST_NETWORK
from swarmpy.pb.specs_pb2 import TaskSpec

ITEM_KEYS: Mapping[str, Callable[[Any], Hashable]] = {
    "ContainerSpec": lambda container: container.name,
    "Mount": lambda mount: mount.target.rstrip("/"),
    "FileReference": lambda file: file.target.rstrip("/") or file.name,
    "EnvironmentSource": lambda source: (source.variable, source.config.name, source.secret.name),
    "PortConfig": lambda port: (port.protocol, port.target),
    "Toleration": lambda toleration: (toleration.key, toleration.effect),
    "NetworkAttachment": lambda attachment: attachment.network,
}
"""Messages that can have more fields or items than Kubernetes shows -> what identifies an item."""
UNORDERED_LISTS = frozenset({"constraints", "groups", "security_options"})
"""Lists of strings of which Kubernetes shows only some items."""
RESOURCES: tuple[Any, ...] = ("limits", "reservations")
PARTLY_SHOWN = frozenset({"host", "placement", *RESOURCES})
"""Messages that stay when an edit removes all that Kubernetes shows of them."""


def merge_changes(before: Message, after: Message, to: Message) -> None:
    """Apply the changes from `before` to `after` to `to`. All three have the same type."""
    if isinstance(to, TaskSpec):
        before, after = (_with_layout_of(to, side) for side in (before, after))
    for field in before.DESCRIPTOR.fields:
        name = field.name
        old, new = getattr(before, name), getattr(after, name)
        is_set = not field.has_presence or after.HasField(name)
        if old == new and (not field.has_presence or before.HasField(name) == is_set):
            continue
        if is_map(field):
            _merge_map(old, new, getattr(to, name), field)
        elif field.is_repeated:
            _merge_list(old, new, getattr(to, name), field)
        elif field.message_type is not None and (is_set or name in PARTLY_SHOWN):
            getattr(to, name).SetInParent()
            merge_changes(old, new, getattr(to, name))
            if not is_set and not getattr(to, name).ByteSize():
                to.ClearField(name)
        elif is_set:
            setattr(to, name, new)
        else:
            to.ClearField(name)


def _with_layout_of(stored: TaskSpec, decoded: Any) -> TaskSpec:
    """Move the first container's resources to the task, if the view got them from there."""
    first = stored.containers[0] if stored.containers else None
    if first is None or any(map(first.HasField, RESOURCES)):
        return decoded  # type: ignore[no-any-return]
    moved: TaskSpec = copy.deepcopy(decoded)
    if any(getattr(stored, name).ByteSize() for name in RESOURCES):
        for container in (one for one in moved.containers if one.name == first.name):
            for name in filter(container.HasField, RESOURCES):
                getattr(moved, name).CopyFrom(getattr(container, name))
                container.ClearField(name)
    return moved


def _merge_map(old: Any, new: Any, to: Any, field: Any) -> None:
    is_message = field.message_type.fields_by_name["value"].message_type is not None
    for key in [key for key in old if key not in new]:
        to.pop(key, None)
    for key in new:
        if key not in old or old[key] != new[key]:
            if is_message:
                to[key].CopyFrom(new[key])
            else:
                to[key] = new[key]


def _merge_list(old: Any, new: Any, to: Any, field: Any) -> None:
    """Merge messages by key, or else by position. Items that the view does not show are kept."""
    items = list(new)
    key_of = ITEM_KEYS.get(field.message_type.name) if field.message_type is not None else None
    if field.name == "networks" and any(item.network == HOST_NETWORK for item in new):
        key_of = None  # it excludes all other networks
    if key_of is not None and _are_identified(key_of, old, new, to):
        shown, stored = ({key_of(item): item for item in side} for side in (old, to))
        for position, key in enumerate(map(key_of, new)):
            if key in shown and key in stored:
                items[position] = copy.deepcopy(stored[key])
                merge_changes(shown[key], new[position], items[position])
        known = {*shown, *map(key_of, new)}
        items[:0] = [copy.deepcopy(item) for key, item in stored.items() if key not in known]
    elif field.message_type is not None and len(old) == len(new) == len(to):
        for before, after, target in zip(old, new, to, strict=True):
            merge_changes(before, after, target)
        return
    elif field.name in UNORDERED_LISTS:
        texts = {_without_spaces(item) for item in (*old, *new)}
        items[:0] = [item for item in to if _without_spaces(item) not in texts]
    del to[:]
    to.extend(items)


def _are_identified(key_of: Callable[[Any], Hashable], old: Any, new: Any, to: Any) -> bool:
    """Return whether the keys are unique, and the edit does more than change items in place."""
    keys = [[*map(key_of, side)] for side in (old, new, to)]
    shown, edited, stored = keys
    has_moved = any(key in shown and shown.index(key) != at for at, key in enumerate(edited))
    is_renaming = shown == stored and len(shown) == len(edited) and not has_moved
    return not is_renaming and all(len({*side}) == len(side) for side in keys)


def _without_spaces(text: str) -> str:
    return text.replace(" ", "")
