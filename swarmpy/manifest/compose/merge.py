"""Lays one Compose file or service over another: what stands in the later one wins.

Mappings are merged key by key and lists joined, but for what is named here.
Source: https://github.com/compose-spec/compose-spec/blob/main/13-merge.md
"""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.model.protocol import TCP
from swarmpy.manifest.tree import Entry, Fields, Items, Scalar, Value

REPLACED = frozenset({"command", "entrypoint", "test"})
"""Lists that mean one thing as a whole."""
PAIRS = frozenset(
    {
        "additional_contexts", "annotations", "args", "driver_opts", "environment", "extra_hosts",
        "labels", "ssh", "sysctls",
    }
)  # fmt: skip
"""Lists of NAME=value, which mean a mapping."""
NAMES = frozenset({"depends_on", "models", "networks"})
"""Lists of names, which mean a mapping without values."""
ONE_OR_MORE = frozenset({"dns", "dns_search", "env_file", "label_file", "tmpfs"})
"""A text here is a list of one."""
TARGETED = frozenset({"configs", "devices", "secrets", "volumes"})
"""Lists of which no two items have one target."""


def merge(base: Value | None, over: Value, key: str = "") -> Value:
    """Return `base` with `over` laid on it. Entries marked !reset take a key away, those marked
    !override are not merged; the answer has no marks.
    """
    over = _alike(over, key)
    if base is not None:
        base = None if _is_foreign(base, over, key) else _alike(base, key)
    if isinstance(over, Fields):
        entries = dict(base.entries) if isinstance(base, Fields) else {}
        for name, entry in over.entries.items():
            old = entries.get(name)
            if entry.mark == "!reset":
                entries.pop(name, None)
                continue
            below = None if old is None or entry.mark else old.value
            entries[name] = Entry(entry.key_place, merge(below, entry.value, name))
        return Fields(over.place, entries)
    if isinstance(base, Items) and isinstance(over, Items) and key not in REPLACED:
        return Items(over.place, tuple(_joined([*base.items, *over.items], key)))
    return over


def _alike(value: Value, key: str) -> Value:
    """Return the longer way to write what has a shorter one."""
    match value:
        case Items() if key in PAIRS | NAMES:
            return _as_fields(value, key)
        case Scalar() if key in ONE_OR_MORE and value.text:
            return Items(value.place, (value,))
        case Scalar() if key == "build" and value.text:
            return Fields(value.place, {"context": Entry(value.place, value)})
    return value


def _as_fields(items: Items, key: str) -> Value:
    entries: dict[str, Entry] = {}
    for item in items:
        if not isinstance(item, Scalar):
            return items  # the reader says what is wrong with it
        name, equals, text = item.text.partition("=")
        if key == "extra_hosts" and not equals:
            name, equals, text = item.text.partition(":")
        entries[name] = Entry(item.place, Scalar(item.place, text, plain=not equals))
    return Fields(items.place, entries)


def _is_foreign(base: Value, over: Value, key: str) -> bool:
    """Say whether options are for another driver than those below."""
    if key != "logging" or not isinstance(base, Fields) or not isinstance(over, Fields):
        return False
    return len({_text(base, "driver"), _text(over, "driver")} - {""}) == 2


def _joined(items: Iterable[Value], key: str) -> Iterable[Value]:
    """Return the items, of those with one identity the last, where the first stood."""
    return {_identity(item, key): item for item in items}.values()


def _identity(item: Value, key: str) -> object:
    if isinstance(item, Items):
        return id(item)
    if key in TARGETED:
        return _target(item)
    if isinstance(item, Scalar):
        return item.text.removesuffix(f"/{TCP}")
    texts = {name: _text(item, name) for name in item.entries}
    if key == "ports":
        address, protocol = texts.get("host_ip", ""), texts.get("protocol", TCP)
        port = f"{texts.get('published', '')}:{texts.get('target', '')}".removeprefix(":")
        return f"{address}:{port}".removeprefix(":") + f"/{protocol}".removesuffix(f"/{TCP}")
    return tuple(sorted(texts.items()))


def _target(item: Scalar | Fields) -> object:
    if isinstance(item, Fields):
        return _text(item, "target") or _text(item, "source") or id(item)
    parts = item.text.split(":")
    return parts[1] if len(parts) > 1 else parts[0]


def _text(fields: Fields, key: str) -> str:
    entry = fields.entries.get(key)
    return entry.value.text if entry and isinstance(entry.value, Scalar) else ""
