"""What a request asks for, beyond its path."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from starlette.requests import Request

from swarmpy.errors import InvalidInput, PermissionDenied
from swarmpy.kubernetes.apiserver.binary import read_binary
from swarmpy.kubernetes.apiserver.place import Place
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.wanted import Wanted

BODY_BYTES = 3 << 20
"""What a request may hold; Kubernetes takes as much."""
PROTOBUF = "application/vnd.kubernetes.protobuf"
PATCH_TYPES = {
    "application/strategic-merge-patch+json": "strategic",
    "application/merge-patch+json": "merge",
    "application/json-patch+json": "json",
    "application/apply-patch+yaml": "apply",
}


def refuse_pages(headers: Mapping[str, str]) -> None:
    """Let no page in a browser of this machine speak for whoever sits there."""
    if headers.get("origin", "").partition("://")[2] not in {"", headers.get("host")}:
        raise PermissionDenied("pages of other sites may not ask here")


def wanted(request: Request, place: Place) -> Wanted:
    asked = request.query_params
    return place.wanted(asked.get("labelSelector", ""), asked.get("fieldSelector", ""))


def number(asked: Mapping[str, str], name: str, otherwise: float) -> float:
    """Return what a query says under a name. Raises InvalidInput."""
    try:
        return float(asked.get(name) or otherwise)
    except ValueError:
        raise InvalidInput(f"{name}: {asked[name]!r} is no number") from None


def wants_table(request: Request) -> bool:
    return "as=Table" in request.headers.get("accept", "")


def patch_type(request: Request) -> str:
    """Return how the body is a patch. Raises InvalidInput."""
    written = request.headers.get("content-type", "").partition(";")[0]
    if written not in PATCH_TYPES:
        raise InvalidInput(f"{written!r} is no kind of patch: {', '.join(PATCH_TYPES)}")
    return PATCH_TYPES[written]


async def text_of(request: Request) -> str:
    """Return the body, as JSON if it came in Kubernetes' binary form. Raises InvalidInput."""
    body = bytearray()
    async for piece in request.stream():
        body += piece
        if len(body) > BODY_BYTES:
            raise InvalidInput(f"a request may hold {BODY_BYTES >> 20} MiB")
    if body and request.headers.get("content-type", "").startswith(PROTOBUF):
        return json.dumps(read_binary(bytes(body)))
    try:
        return body.decode()
    except UnicodeDecodeError as error:
        raise InvalidInput(f"invalid request body: byte {error.start} is not UTF-8") from None


def as_json(text: str) -> Any:
    """Return what a body says. Raises InvalidInput."""
    try:
        return json.loads(text)
    except json.JSONDecodeError as error:
        raise InvalidInput(f"the request is no JSON: {error}") from None


def as_object(text: str) -> Object:
    """Return what a body says, which must have parts of its own, if any. Raises InvalidInput."""
    return checked(as_json(text))


def checked(said: Any) -> Object:
    """Return an object whose outermost parts are what all objects have. Raises InvalidInput."""
    if not isinstance(said, dict):
        raise InvalidInput("that is no object; write {...}")
    for name in ("metadata", "spec"):
        if not isinstance(said.get(name, {}), dict):
            raise InvalidInput(f"{name}: found {said[name]!r}, expected fields")
    for name in ("labels", "annotations"):
        if not isinstance(said.get("metadata", {}).get(name) or {}, dict):
            raise InvalidInput(f"metadata.{name}: expected names and their values")
    return said
