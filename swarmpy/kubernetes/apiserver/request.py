"""Parses API requests: resource paths, query parameters, and JSON or protobuf bodies.

A path names a kind and, optionally, a namespace, an object and a subresource:

    /apis/apps/v1/deployments    /api/v1/namespaces/shop/pods/web-0/log

kubectl's built-in commands send Kubernetes' protobuf encoding. kubernetes.proto defines the
supported fields; any other field is rejected, because it would be lost.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from google.protobuf.message import DecodeError, Message
from google.protobuf.unknown_fields import UnknownFieldSet
from starlette.requests import Request

from swarmpy.errors import InvalidInput, NotFound, PermissionDenied
from swarmpy.kubernetes.decode.kinds import KINDS as MANIFEST_KINDS
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.kubernetes_pb2 import Kubernetes

NAMESPACES = "namespaces"


@dataclass(frozen=True, slots=True)
class ResourcePath:
    kind: ResourceType
    namespace: str | None = None
    """None means all namespaces, or a cluster-scoped kind."""
    name: str = ""
    """Empty for the whole collection."""
    subresource: str = ""
    """For example "log" or "scale"."""

    def selection(self, labels: str = "", fields: str = "") -> Selection:
        return Selection(self.namespace, labels, fields)

    def permission(self, verb: str) -> AccessQuestion:
        """Return the permission that a caller needs to `verb` this resource."""
        return AccessQuestion(
            verb=verb, resource=self.kind.plural, namespace=self.namespace or "", name=self.name
        )


def versions_of(kind: ResourceType) -> tuple[str, ...]:
    """Return every `apiVersion` that a kind is served under, the current one first."""
    decoder = MANIFEST_KINDS.get(kind.name)
    return decoder.versions if decoder else (kind.api_version,)


def parse_resource_path(path: str) -> ResourcePath:
    """Parse a resource path. Raises NotFound."""
    match path.strip("/").split("/"):
        case ["api", version, *rest]:
            pass
        case ["apis", group, group_version, *rest]:
            version = f"{group}/{group_version}"
        case _:
            version, rest = "", []
    namespace = None
    if len(rest) > 2 and rest[0] == NAMESPACES:
        _, namespace, *rest = rest
    plural, name, subresource, *more = [*rest, "", "", ""]
    for kind in KINDS:
        if kind.plural == plural and version in versions_of(kind) and not any(more):
            return ResourcePath(kind, namespace, name, subresource)
    raise NotFound("the server could not find the requested resource")


MAGIC = b"k8s\0"
USE_JSON_REMEDY = "write a manifest: --dry-run=client -o yaml | kubectl create -f -"


def decode_protobuf(data: bytes) -> Object:
    """Decode a protobuf request body into its JSON form. Raises InvalidInput."""
    try:
        envelope = Kubernetes.Envelope.FromString(data.removeprefix(MAGIC))
        type_meta = envelope.type_meta
        kind: type[Message] | None = getattr(Kubernetes, type_meta.kind, None)
        if kind is None:
            raise InvalidInput(
                f"{type_meta.kind} is only supported as JSON", remedy=USE_JSON_REMEDY
            )
        fields = _message_to_json(kind.FromString(envelope.raw))
    except DecodeError as error:
        raise InvalidInput(f"invalid protobuf body: {error}") from error
    return {"apiVersion": type_meta.api_version, "kind": type_meta.kind, **fields}


def _message_to_json(message: Message) -> Any:
    if isinstance(message, Kubernetes.IntOrString):
        return message.string_value if message.is_string else message.int_value
    if isinstance(message, Kubernetes.Quantity):
        return message.string
    if isinstance(message, Kubernetes.Status):
        return {}
    _reject_unknown_fields(message)
    fields: Object = {}
    for field, value in message.ListFields():
        if field.name == "inline":
            fields.update(_message_to_json(value))
        else:
            fields[field.json_name] = _value_to_json(value)
    return fields


def _value_to_json(value: Any) -> Any:
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, Message):
        return _message_to_json(value)
    if hasattr(value, "items"):
        return {key: _value_to_json(item) for key, item in value.items()}
    if hasattr(value, "append"):
        return [_value_to_json(item) for item in value]
    return value


def _reject_unknown_fields(message: Message) -> None:
    """Raise InvalidInput if an unknown field has a non-zero value."""
    fields: Iterable[Any] = UnknownFieldSet(message)  # type: ignore[assignment]  # it is a sequence
    for field in fields:
        if any(field.data) if isinstance(field.data, bytes) else field.data:
            name = message.DESCRIPTOR.name
            raise InvalidInput(
                f"field {field.field_number} of {name} is only supported as JSON",
                remedy=USE_JSON_REMEDY,
            )


BODY_BYTES_MAX = 8 << 20
"""The maximum size of a request body: a 1 MiB ConfigMap fits even if JSON escapes every byte."""
PROTOBUF = "application/vnd.kubernetes.protobuf"
PATCH_TYPES = {
    "application/strategic-merge-patch+json": "strategic",
    "application/merge-patch+json": "merge",
    "application/json-patch+json": "json",
    "application/apply-patch+yaml": "apply",
}


def reject_cross_origin(headers: Mapping[str, str]) -> None:
    """Reject cross-origin requests, so that a web page cannot act with the local user's access."""
    if headers.get("origin", "").partition("://")[2] not in {"", headers.get("host")}:
        raise PermissionDenied("cross-origin requests are not allowed")


def request_selection(request: Request, resource: ResourcePath) -> Selection:
    query = request.query_params
    return resource.selection(query.get("labelSelector", ""), query.get("fieldSelector", ""))


def query_number(query: Mapping[str, str], name: str, default: float) -> float:
    """Return a numeric query parameter. Raises InvalidInput."""
    try:
        return float(query.get(name) or default)
    except ValueError:
        raise InvalidInput(f"invalid {name} {query[name]!r}: expected a number") from None


def wants_table(request: Request) -> bool:
    return "as=Table" in request.headers.get("accept", "")


def patch_type(request: Request) -> str:
    """Return the patch type that the Content-Type header selects. Raises InvalidInput."""
    content_type = request.headers.get("content-type", "").partition(";")[0]
    if content_type not in PATCH_TYPES:
        raise InvalidInput(
            f"unsupported patch type {content_type!r}: expected {', '.join(PATCH_TYPES)}"
        )
    return PATCH_TYPES[content_type]


async def read_body(request: Request) -> str:
    """Return the body as text, converting protobuf to JSON. Raises InvalidInput."""
    body = bytearray()
    async for chunk in request.stream():
        body += chunk
        if len(body) > BODY_BYTES_MAX:
            raise InvalidInput(f"the request body is larger than {BODY_BYTES_MAX >> 20} MiB")
    if body and request.headers.get("content-type", "").startswith(PROTOBUF):
        return json.dumps(decode_protobuf(bytes(body)))
    try:
        return body.decode()
    except UnicodeDecodeError as error:
        raise InvalidInput(f"invalid request body: byte {error.start} is not UTF-8") from None


def parse_json(text: str) -> Any:
    """Parse a JSON body. Raises InvalidInput."""
    try:
        return json.loads(text)
    except json.JSONDecodeError as error:
        raise InvalidInput(f"the request body is not valid JSON: {error}") from None


def parse_object(text: str) -> Object:
    """Parse a JSON body that must be a Kubernetes object. Raises InvalidInput."""
    return check_object(parse_json(text))


def check_object(value: Any) -> Object:
    """Check the types of an object's top-level fields and return it. Raises InvalidInput."""
    if not isinstance(value, dict):
        raise InvalidInput("expected a JSON object")
    for name in ("metadata", "spec"):
        if not isinstance(value.get(name, {}), dict):
            raise InvalidInput(f"{name}: found {value[name]!r}, expected an object")
    for name in ("labels", "annotations"):
        if not isinstance(value.get("metadata", {}).get(name) or {}, dict):
            raise InvalidInput(f"metadata.{name}: expected a map of keys to values")
    return value
