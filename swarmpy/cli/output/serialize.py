"""Converts protobuf messages to plain values for JSON and YAML.

Numbers stay numbers, and enum values become lowercase names.
"""

import base64
from typing import Any

from google.protobuf.message import Message

from swarmpy.core.model.enums import enum_value_name
from swarmpy.core.model.fields import is_map

__all__ = ["enum_value_name", "plain"]


def plain(message: Message) -> dict[str, Any]:
    """Return a message as a dict of its set fields, including scalars that are zero.

    Bytes become text if they are valid UTF-8, and base64 otherwise.
    """
    result: dict[str, Any] = {}
    for field in message.DESCRIPTOR.fields:
        value = getattr(message, field.name)
        if is_map(field):
            kind = field.message_type.fields_by_name["value"]  # type: ignore[union-attr]
            result[field.name] = {str(key): _value(kind, value[key]) for key in sorted(value)}
        elif field.is_repeated:
            result[field.name] = [_value(field, item) for item in value]
        elif not field.has_presence or message.HasField(field.name):
            result[field.name] = _value(field, value)
    return result


def _value(field: Any, value: Any) -> Any:
    if field.message_type is not None:
        return plain(value)
    if field.enum_type is not None:
        return enum_value_name(field.enum_type, value)
    if isinstance(value, bytes):
        try:
            return value.decode()
        except UnicodeDecodeError:
            return base64.b64encode(value).decode()
    return value
