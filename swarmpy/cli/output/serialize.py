"""Turns objects into plain values for JSON and YAML: numbers stay numbers, enums are words.

Writes values as YAML that people read.
"""

from __future__ import annotations

import base64
from typing import Any

import yaml
from google.protobuf.message import Message

from swarmpy.core.model.enums import word

OTHER_BREAKS = {"\x85", "\u2028", "\u2029"}
"""Of lines, to YAML."""


class _Dumper(yaml.SafeDumper):
    """Writes text of several lines, such as certificates, line by line."""

    def ignore_aliases(self, data: Any) -> bool:
        """Write what is shared by several objects in each of them."""
        return True


def _represent(dumper: yaml.SafeDumper, text: str) -> yaml.ScalarNode:
    style = "|" if "\n" in text else None
    if OTHER_BREAKS & set(text):
        style = '"'  # which alone writes them as they can be read
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style=style)


_Dumper.add_representer(str, _represent)


def as_yaml(value: Any) -> str:
    return yaml.dump(value, Dumper=_Dumper, sort_keys=False, allow_unicode=True)


__all__ = ["plain", "word"]


def plain(message: Message) -> dict[str, Any]:
    """Return every field that is set, and scalars also when they are zero.

    Bytes are text where they are UTF-8, else base64.
    """
    result: dict[str, Any] = {}
    for field in message.DESCRIPTOR.fields:
        value = getattr(message, field.name)
        if _is_map(field):
            kind = field.message_type.fields_by_name["value"]  # type: ignore[union-attr]
            result[field.name] = {str(key): _value(kind, value[key]) for key in sorted(value)}
        elif field.is_repeated:
            result[field.name] = [_value(field, item) for item in value]
        elif not field.has_presence or message.HasField(field.name):
            result[field.name] = _value(field, value)
    return result


def _is_map(field: Any) -> bool:
    return field.message_type is not None and field.message_type.GetOptions().map_entry


def _value(field: Any, value: Any) -> Any:
    if field.message_type is not None:
        return plain(value)
    if field.enum_type is not None:
        return word(field.enum_type, value)
    if isinstance(value, bytes):
        try:
            return value.decode()
        except UnicodeDecodeError:
            return base64.b64encode(value).decode()
    return value
