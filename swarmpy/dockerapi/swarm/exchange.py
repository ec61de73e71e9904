"""Reads query parameters, filters and bodies, and formats responses, as Docker does."""

import asyncio
import json
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any, Protocol

from starlette.requests import Request
from starlette.responses import Response

from swarmpy.client.client import Client
from swarmpy.core.routes.pattern import Pattern
from swarmpy.dockerapi.engine.filters import filters_of
from swarmpy.dockerapi.errors import OUT_OF_SEQUENCE, DockerError
from swarmpy.dockerapi.request_body import parse_object, read_body
from swarmpy.dockerapi.swarm.schema import Json
from swarmpy.errors import InvalidInput

YIELD_EVERY = 200
"""Objects that are encoded between two turns of the event loop."""
_UNIX_TIME = re.compile(r"([0-9]{1,12})(?:\.([0-9]{1,9}))?")

encode = json.JSONEncoder(separators=(",", ":")).encode


class Row(Protocol):
    id: str
    version: int
    created_at_ms: int
    updated_at_ms: int


def client_of(request: Request) -> Client:
    client: Client = request.state.client
    return client


async def body_of(request: Request) -> Json:
    return parse_object(await read_body(request))


def flag(request: Request, name: str) -> bool:
    text = request.query_params.get(name, "").strip().lower()
    return text not in {"", "0", "no", "false", "none"}


def strict_boolean(text: str, name: str) -> bool:
    """Parse one of the few parameters and filters in which Docker refuses other words."""
    if text.lower() not in {"1", "t", "true", "0", "f", "false"}:
        raise DockerError(400, f"invalid value for {name}: {text!r}, expected true or false")
    return text.lower() in {"1", "t", "true"}


def version_of(request: Request, kind: str) -> int:
    """Return the `version` parameter of an update."""
    text = request.query_params.get("version", "")
    if not re.fullmatch("[0-9]{1,20}", text):
        raise DockerError(400, f"invalid {kind} version {text!r}: expected Version.Index")
    return int(text)


def require_version(row: Row, version: int) -> None:
    if row.version != version:
        raise DockerError(500, OUT_OF_SEQUENCE)


def parse_time_ns(text: str, name: str) -> int:
    """Parse "SECONDS[.FRACTION]" since the Unix epoch. An empty text is 0."""
    match = _UNIX_TIME.fullmatch(text or "0")
    if match is None:
        raise DockerError(400, f"invalid value for {name!r}: {text!r} is not a Unix timestamp")
    return int(match[1]) * 10**9 + int((match[2] or "").ljust(9, "0"))


class Filters:
    """An object must match every key. It must have all labels, and one value of any other key."""

    def __init__(self, values: Mapping[str, Sequence[str]], accepted: Collection[str]) -> None:
        for key in values:
            if key not in accepted:
                raise DockerError(400, f"invalid filter '{key}'")
        self._values = values

    @classmethod
    def of(cls, request: Request, accepted: str) -> Filters:
        return cls(filters_of(request), accepted.split())

    def __getitem__(self, key: str) -> Sequence[str]:
        return self._values.get(key, ())

    def __bool__(self) -> bool:
        return any(self._values.values())

    def allows(self, key: str, value: str) -> bool:
        return not self[key] or value in self[key]

    def allows_prefix(self, key: str, value: str) -> bool:
        prefixes = self[key]
        return not prefixes or value.lower().startswith(tuple(map(str.lower, prefixes)))

    def allows_pattern(self, key: str, value: str) -> bool:
        """Search with regular expressions. As in Docker, an invalid one matches nothing."""
        for text in self[key]:
            with suppress(InvalidInput):
                if Pattern(text).search(value.encode()):
                    return True
        return not self[key]

    def allows_labels(self, labels: Mapping[str, str], key: str = "label") -> bool:
        terms = (term.partition("=") for term in self[key])
        return all(
            name in labels and (not equals or labels[name] == value)
            for name, equals, value in terms
        )


def find[R: Row](kind: str, reference: str, named: Iterable[tuple[str, R]]) -> R:
    """Return the object with this ID, name or unique ID prefix, from (name, object) pairs."""
    pairs = list(named)
    found = (
        [row for _, row in pairs if row.id == reference]
        or [row for name, row in pairs if name == reference]
        or [row for name, row in pairs if name.lower() == reference.lower()]
        or [row for _, row in pairs if row.id.startswith(reference)]
    )
    if not found or not reference:
        raise not_found(kind, reference)
    if len(found) > 1:
        raise DockerError(400, f"{kind} {reference} is ambiguous ({len(found)} matches found)")
    return found[0]


def not_found(kind: str, reference: str) -> DockerError:
    return DockerError(404, f"{kind} {reference} not found")


@lru_cache(maxsize=1024)
def format_seconds(seconds: int) -> str:
    """Return a time in UTC, without a fraction or zone."""
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%S")


def timestamp(at_ms: int) -> str:
    """Return RFC 3339 in UTC, without trailing zeros in the fraction."""
    seconds, fraction = divmod(at_ms, 1000)
    return f"{format_seconds(seconds)}{f'.{fraction:03}'.rstrip('.0')}Z"


def meta(row: Row) -> Json:
    return {
        "ID": row.id,
        "Version": {"Index": row.version},
        "CreatedAt": timestamp(row.created_at_ms),
        "UpdatedAt": timestamp(row.updated_at_ms),
    }


def encoded_meta(row: Row) -> str:
    """Return the members of `meta` as JSON text."""
    return (
        f'"ID":"{row.id}","Version":{{"Index":{row.version}}},'
        f'"CreatedAt":"{timestamp(row.created_at_ms)}","UpdatedAt":"{timestamp(row.updated_at_ms)}"'
    )


def respond(value: Any, status: int = 200) -> Response:
    return respond_encoded(encode(value), status)


def respond_encoded(text: str, status: int = 200) -> Response:
    return Response(text + "\n", status, media_type="application/json")


async def respond_list(encoded: Iterable[str]) -> Response:
    """Return a JSON array. The items should be encoded lazily; other requests run meanwhile."""
    items = []
    for item in encoded:
        items.append(item)
        if len(items) % YIELD_EVERY == 0:
            await asyncio.sleep(0)
    return respond_encoded(f"[{','.join(items)}]")
