"""Reads objects in Kubernetes' binary form, in which kubectl's own commands send them.

What they may hold is in kubernetes.proto. Anything beyond it is refused, for it would be lost.
"""

from __future__ import annotations

import base64
from collections.abc import Iterable
from typing import Any

from google.protobuf.message import DecodeError, Message
from google.protobuf.unknown_fields import UnknownFieldSet

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.pb.kubernetes_pb2 import Kubernetes

MAGIC = b"k8s\0"
REMEDY = "write a manifest: --dry-run=client -o yaml | kubectl create -f -"


def read_binary(data: bytes) -> Object:
    """Return what a request holds, as JSON would say it. Raises InvalidInput."""
    try:
        envelope = Kubernetes.Envelope.FromString(data.removeprefix(MAGIC))
        about = envelope.type_meta
        kind: type[Message] | None = getattr(Kubernetes, about.kind, None)
        if kind is None:
            raise InvalidInput(f"a {about.kind} is only read as JSON", remedy=REMEDY)
        found = _plainly(kind.FromString(envelope.raw))
    except DecodeError as error:
        raise InvalidInput(f"the request cannot be read: {error}") from error
    return {"apiVersion": about.api_version, "kind": about.kind, **found}


def _plainly(message: Message) -> Any:
    if isinstance(message, Kubernetes.IntOrString):
        return message.string_value if message.is_string else message.int_value
    if isinstance(message, Kubernetes.Quantity):
        return message.string
    if isinstance(message, Kubernetes.Status):
        return {}
    _refuse_unknown(message)
    found: Object = {}
    for field, value in message.ListFields():
        if field.name == "inline":
            found.update(_plainly(value))
        else:
            found[field.json_name] = _value(value)
    return found


def _value(value: Any) -> Any:
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, Message):
        return _plainly(value)
    if hasattr(value, "items"):
        return {key: _value(one) for key, one in value.items()}
    if hasattr(value, "append"):
        return [_value(one) for one in value]
    return value


def _refuse_unknown(message: Message) -> None:
    """Raise InvalidInput for a field that is not known and says something."""
    fields: Iterable[Any] = UnknownFieldSet(message)  # type: ignore[assignment]  # it is a sequence
    for field in fields:
        if any(field.data) if isinstance(field.data, bytes) else field.data:
            name = message.DESCRIPTOR.name
            raise InvalidInput(
                f"field {field.field_number} of {name} is only read as JSON", remedy=REMEDY
            )
