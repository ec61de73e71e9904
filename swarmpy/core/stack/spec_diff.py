"""Lists the fields that differ between two specs, with their old and new values."""

from collections.abc import Iterator, Mapping
from typing import Any

from google.protobuf.message import Message

from swarmpy.core.model.enums import enum_value_name
from swarmpy.core.model.fields import is_map
from swarmpy.pb.control_pb2 import FieldChange
from swarmpy.pb.http_pb2 import HttpFilter

TEXT_MAX = 200
"""Maximum number of characters shown for one value."""
ITEM_KEY_FIELDS = ("name", "target", "network", "service", "key", "path")
"""Fields that identify a list item. The first one that is set is used."""


def differences(
    before: Message, after: Message, names: Mapping[str, str], path: str = ""
) -> Iterator[FieldChange]:
    """Yield the differing fields of two messages of one type. `names` maps ids to display names."""
    set_fields = {field for field, _ in (*before.ListFields(), *after.ListFields())}
    for field in (one for one in after.DESCRIPTOR.fields if one in set_fields):
        old, new = getattr(before, field.name), getattr(after, field.name)
        if old == new and _is_set(before, field) == _is_set(after, field):
            continue
        field_path = f"{path}.{field.name}" if path else field.name
        if is_map(field):
            yield from _diff_maps(old, new, names, field_path)
        elif field.is_repeated and field.message_type is not None:
            yield from _diff_lists(old, new, names, field_path)
        elif field.message_type is not None:
            yield from (
                differences(old, new, names, field_path)
                if new.ListFields()
                else [
                    FieldChange(
                        field=field_path,
                        before=_format_value(old, names) if _is_set(before, field) else "",
                        after=_format_value(new, names)
                        if _is_set(after, field) or old != new
                        else "",
                    )
                ]
            )
        else:
            texts = [
                _format_field(field, value, names) if _is_set(message, field) else ""
                for message, value in ((before, old), (after, new))
            ]
            yield FieldChange(field=field_path, before=texts[0], after=texts[1])


def _diff_maps(old: Any, new: Any, names: Mapping[str, str], path: str) -> Iterator[FieldChange]:
    field = new.GetEntryClass().DESCRIPTOR.fields_by_name["value"]
    for key in sorted({*old, *new}):
        texts = [
            _format_field(field, side[key], names) if key in side else "" for side in (old, new)
        ]
        if (key in old) != (key in new) or old[key] != new[key]:
            yield FieldChange(field=f"{path}[{key}]", before=texts[0], after=texts[1])


def _diff_lists(old: Any, new: Any, names: Mapping[str, str], path: str) -> Iterator[FieldChange]:
    before, after = items_by_key(old, names), items_by_key(new, names)
    for key in {**before, **after}:
        if key in before and key in after:
            if before[key] != after[key]:
                yield from differences(before[key], after[key], names, f"{path}[{key}]")
            continue
        texts = [_format_value(side[key], names) if key in side else "" for side in (before, after)]
        yield FieldChange(field=f"{path}[{key}]", before=texts[0], after=texts[1])


def items_by_key(items: Any, names: Mapping[str, str] = frozendict()) -> dict[str, Message]:
    """Return the items by name, or by index if their names are missing or not unique."""
    keys = list(map(_item_key, items))
    if "" in keys or len({*keys}) < len(keys):
        keys = [str(number) for number in range(len(keys))]
    return {names.get(name, name): item for name, item in zip(keys, items, strict=True)}


def _item_key(item: Message) -> str:
    if isinstance(item, HttpFilter):
        return item.WhichOneof("filter") or ""
    values = (getattr(item, name, None) for name in ITEM_KEY_FIELDS)
    return str(next(filter(None, values), ""))


def _format_value(value: Any, names: Mapping[str, str]) -> str:
    """Format a value on one line, truncated to `TEXT_MAX`."""
    if isinstance(value, bytes):
        return f"{len(value)} bytes"
    if isinstance(value, Message):
        fields = (
            f"{field.name}: {_format_field(field, field_value, names)}"
            for field, field_value in value.ListFields()
        )
        text = "{" + ", ".join(fields) + "}"
    else:
        text = names.get(str(value), str(value))
    text = text.replace("\n", "\\n")
    return text if len(text) <= TEXT_MAX else f"{text[:TEXT_MAX]}..."


def _format_field(field: Any, value: Any, names: Mapping[str, str]) -> str:
    if field.is_repeated and not is_map(field):
        return f"[{', '.join(_format_value(item, names) for item in value)}]"
    if field.enum_type is not None:
        return enum_value_name(field.enum_type, value)
    if isinstance(value, bool):
        return str(value).lower()
    return _format_value(value, names)


def _is_set(message: Message, field: Any) -> bool:
    if field.has_presence:
        return message.HasField(field.name)
    return bool(getattr(message, field.name))


def moved_tag(change: FieldChange) -> str:
    """Return the image if the change is a new digest for the same tag, or an empty string."""
    name, _, image = change.field.partition("[")
    return image[:-1] if name == "digest" and change.before and change.after else ""
