"""Merges an override file into a base file, or a service into the one that it extends.

Mappings are merged key by key, lists are concatenated without duplicates, and a null value keeps
the base value. The constants below name the exceptions.

Source: https://github.com/compose-spec/compose-spec/blob/main/13-merge.md
"""

from collections.abc import Hashable
from dataclasses import replace

from swarmpy.core.model.pod import mount_path
from swarmpy.manifest.reader import EXTENSION, is_null_node
from swarmpy.manifest.tree import (
    RESET,
    Entry,
    MappingNode,
    Scalar,
    SequenceNode,
    Value,
    child,
    child_text,
    scalars_in,
)

REPLACED = frozenset({"command", "entrypoint", "test"})
"""The override replaces these as a whole, even if it is null."""
KEY_VALUE_LISTS = frozenset(
    {"additional_contexts", "annotations", "args", "environment", "labels", "ssh", "sysctls"}
)
"""Mappings that can be written as lists of NAME=value. Null is a value in them."""
NAME_LISTS = frozenset({"depends_on", "models", "networks"})
"""Mappings that can be written as lists of names."""
STRING_OR_LIST = frozenset({"dns", "dns_search", "env_file", "label_file", "tmpfs"})
KEYED_LISTS = frozenset(
    {"configs", "devices", "env_file", "label_file", "ports", "secrets", "tmpfs", "volumes"}
)
"""Only concatenated here. Their readers parse the items and keep one for each target or path."""
USER_KEYED = KEY_VALUE_LISTS | NAME_LISTS | {
    "configs", "containers", "driver_opts", "init_containers", "jobs", "keys", "options",
    "secrets", "services", "storage_opt", "ulimits", "volumes",
}  # fmt: skip
"""Mappings whose keys are chosen by the user: a service called `build` is not a build section."""


def merge(base: Value, override: Value, key: str = "") -> Value:
    """Return `override` merged into `base`; `key` is the Compose key that holds them.

    The merge tags of `override` are kept in the result, since after `extends` they still apply to
    earlier files. `remove_merge_tags` drops them.
    """
    if key in REPLACED or is_null_node(base):
        return override
    if is_null_node(override):
        return base
    base, override = _long_form(base, key), _long_form(override, key)
    if isinstance(base, MappingNode) and isinstance(override, MappingNode):
        drivers = {child_text(base, "driver"), child_text(override, "driver")} - {""}
        if key == "logging" and len(drivers) > 1:
            return override  # the options of one driver do not apply to another
        return _merge_mappings(_without_overridden_data(base, override), override, key)
    if isinstance(base, SequenceNode) and isinstance(override, SequenceNode):
        return _merge_lists(base, override, key)
    return override


def _without_overridden_data(base: MappingNode, override: MappingNode) -> MappingNode:
    """Remove the paths from a service's `x-swarmpy.data` that the override sets on a mount."""
    extension, mounts = child(base, EXTENSION), child(override, "volumes")
    data = child(extension, "data")
    if not isinstance(data, MappingNode) or not isinstance(mounts, SequenceNode):
        return base
    assert isinstance(extension, MappingNode), "it has a child"
    with_data = (mount for mount in mounts if child_text(child(mount, EXTENSION), "data"))
    paths = {mount_path(child_text(mount, "target")) for mount in with_data}
    kept = {key: entry for key, entry in data.entries.items() if mount_path(key) not in paths}
    return _with_child(base, EXTENSION, _with_child(extension, "data", replace(data, entries=kept)))


def _with_child(parent: MappingNode, key: str, value: Value) -> MappingNode:
    return replace(
        parent, entries={**parent.entries, key: replace(parent.entries[key], value=value)}
    )


def _merge_mappings(base: MappingNode, override: MappingNode, key: str) -> MappingNode:
    entries = dict(base.entries)
    for name, entry in override.entries.items():
        if name not in entries or entry.merge_tag or key in KEY_VALUE_LISTS:
            entries[name] = entry
        else:
            merged = merge(entries[name].value, entry.value, "" if key in USER_KEYED else name)
            entries[name] = Entry(entry.key_position, merged)
    return MappingNode(override.place, entries)


def _merge_lists(base: SequenceNode, override: SequenceNode, key: str) -> SequenceNode:
    if key in KEYED_LISTS:
        return SequenceNode(override.place, base.items + override.items)
    items: dict[Hashable, Value] = {}
    for item in (*base, *override):
        if key == "config" and (subnet := child_text(item, "subnet")):  # a pool of `ipam`
            items[subnet] = merge(items[subnet], item) if subnet in items else item
        else:
            items[content_of(item)] = item
    return SequenceNode(override.place, tuple(items.values()))


def content_of(value: Value) -> Hashable:
    """Return a value without its source positions, for comparison."""
    match value:
        case Scalar():
            return value.text
        case SequenceNode():
            return tuple(map(content_of, value))
        case MappingNode():
            return frozenset((key, content_of(entry.value)) for key, entry in value.entries.items())


def _long_form(value: Value, key: str) -> Value:
    """Convert a short syntax to the form in which it is merged."""
    match value:
        case SequenceNode() if key in KEY_VALUE_LISTS or key in NAME_LISTS:
            return _list_as_mapping(value, key)
        case MappingNode() if key == "extra_hosts":
            hosts = (
                Scalar(address.place, f"{name}={address.text}", plain=False)
                for name, entry in value.entries.items()
                if entry.merge_tag != RESET
                for address in scalars_in(entry.value)
            )
            return SequenceNode(value.place, tuple(hosts))
        case Scalar() if key in STRING_OR_LIST and value.text:
            return SequenceNode(value.place, (value,))
        case Scalar() if key == "build" and value.text:
            return MappingNode(value.place, {"context": Entry(value.place, value)})
    return value


def _list_as_mapping(items: SequenceNode, key: str) -> Value:
    entries: dict[str, Entry] = {}
    for item in items:
        if not isinstance(item, Scalar):
            return items  # the reader reports the error
        place = item.place
        name, equals, text = item.text.partition("=")
        value: Value = Scalar(place, text, plain=not equals)
        if key == "depends_on":
            defaults = {"condition": "service_started", "required": "true"}
            fields = {k: Entry(place, Scalar(place, v, plain=True)) for k, v in defaults.items()}
            value = MappingNode(place, fields)
        entries[name] = Entry(place, value)
    return MappingNode(items.place, entries)


def remove_merge_tags(value: Value) -> Value:
    """Drop the entries tagged `!reset`, and the `!override` tags. Untagged subtrees are shared."""
    if isinstance(value, Scalar):
        return value
    if isinstance(value, SequenceNode):
        items = tuple(map(remove_merge_tags, value))
        is_same = all(new is old for new, old in zip(items, value.items, strict=True))
        return value if is_same else SequenceNode(value.place, items)
    entries = None
    for name, entry in value.entries.items():
        inner = remove_merge_tags(entry.value)
        if entry.merge_tag or inner is not entry.value:
            entries = dict(value.entries) if entries is None else entries
            if entry.merge_tag == RESET:
                del entries[name]
            else:
                entries[name] = Entry(entry.key_position, inner)
    return value if entries is None else MappingNode(value.place, entries)
