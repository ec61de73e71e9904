"""Limits and reads the request bodies that this server interprets. Others are streamed."""

import json
from typing import Any

from starlette.requests import Request
from starlette.types import Message, Receive

from swarmpy.dockerapi.errors import DockerError

BODY_MAX_BYTES = 4 << 20


def limited(request: Request) -> Receive:
    """Return a `receive` function that raises DockerError once the body exceeds the limit."""
    received = 0

    async def receive() -> Message:
        nonlocal received
        if int(request.headers.get("content-length", 0)) <= BODY_MAX_BYTES:
            message = await request.receive()
            received += len(message.get("body", b""))
            if received <= BODY_MAX_BYTES:
                return message
        raise DockerError(413, f"request body too large: the limit is {BODY_MAX_BYTES} bytes")

    return receive


async def read_body(request: Request) -> bytes:
    return await Request(request.scope, limited(request)).body()


def parse_object(body: bytes) -> dict[str, Any]:
    """Parse a JSON object. Raises DockerError."""
    try:
        value = json.loads(body)
    except (ValueError, RecursionError) as error:
        raise DockerError(400, f"invalid JSON: {error}") from None
    if not isinstance(value, dict):
        raise DockerError(400, "invalid JSON: expected an object")
    return value


def value_of(parent: dict[str, Any], name: str, kind: type) -> Any:
    """Return a field, or the empty value of `kind`. Raises DockerError if it has another type.

    Like the engine, this ignores the case of keys. The field is stored again under `name`, so that
    the caller can change it.
    """
    values = [parent.pop(key) for key in list(parent) if key.lower() == name.lower()]
    value = next((item for item in reversed(values) if item is not None), None)
    if value is None:
        return kind()
    if not isinstance(value, kind):
        raise DockerError(400, f"invalid JSON: {name} has the wrong type")
    parent[name] = value
    return value


def strings(parent: dict[str, Any], name: str) -> list[str]:
    """Like `value_of`, for a list of strings."""
    values: list[str] = value_of(parent, name, list)
    if not all(isinstance(value, str) for value in values):
        raise DockerError(400, f"invalid JSON: {name} must be a list of strings")
    return values
