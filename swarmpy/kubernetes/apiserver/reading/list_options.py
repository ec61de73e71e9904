"""Parses the ListOptions of a list or watch request, and encodes `continue` tokens.

Source: https://kubernetes.io/docs/reference/using-api/api-concepts/#resource-versions
"""

import base64
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.apiserver.reading.history import Key, compact
from swarmpy.kubernetes.apiserver.request import query_flag, query_number
from swarmpy.kubernetes.machinery.errors import Cause, InvalidObject, forbidden

DEFAULT_TIMEOUT_S = 3600.0
"""How long a watch lasts if the client sets no timeout. Clients then start another."""
MATCH = "resourceVersionMatch"
EXACT, NOT_OLDER_THAN = "Exact", "NotOlderThan"


@dataclass(frozen=True, slots=True)
class ListOptions:
    version: int
    """0 means the most recent one."""
    is_exact: bool
    """Whether the list is of `version` itself, and not of the most recent one."""
    limit: int
    """0 is unlimited."""
    after: Key | None
    """The last object of the previous page."""


@dataclass(frozen=True, slots=True)
class WatchOptions:
    version: int
    """0 means the most recent one."""
    sends_initial_events: bool
    marks_initial_events: bool
    """Whether a bookmark follows them, as in a streaming list."""
    allows_bookmarks: bool
    timeout_s: float


def list_options(query: Mapping[str, str]) -> ListOptions:
    """Raises InvalidInput."""
    given, match, token = (query.get(name, "") for name in ("resourceVersion", MATCH, "continue"))
    checks = (
        (match and not given, MATCH, "it needs a resourceVersion"),
        (match and token, MATCH, "it cannot be combined with continue"),
        (match == EXACT and given == "0", MATCH, "Exact needs a resourceVersion other than 0"),
        ("sendInitialEvents" in query, "sendInitialEvents", "it is only for a watch"),
    )
    _check(checks, match, (EXACT, NOT_OLDER_THAN))
    version, limit = _integer(query, "resourceVersion"), max(0, _integer(query, "limit", "-?"))
    if token:
        if version:
            raise InvalidInput("a resourceVersion cannot be combined with continue")
        version, after = _parse_token(token)
        return ListOptions(version, bool(version), limit, after)
    is_exact = bool(version) and (match == EXACT or bool(limit and not match))
    return ListOptions(version, is_exact, 0 if given == "0" else limit, None)


def watch_options(query: Mapping[str, str]) -> WatchOptions:
    """Raises InvalidInput."""
    match, is_explicit = query.get(MATCH, ""), "sendInitialEvents" in query
    checks = (
        (match and not is_explicit, MATCH, "in a watch it needs sendInitialEvents"),
        (match and is_explicit and match != NOT_OLDER_THAN, MATCH, "it must be NotOlderThan"),
        (match and query.get("continue"), MATCH, "it cannot be combined with continue"),
    )
    _check(checks, match, (NOT_OLDER_THAN,))
    version = _integer(query, "resourceVersion")
    is_streaming = query_flag(query, "sendInitialEvents")
    timeout_s = query_number(query, "timeoutSeconds", 0)
    return WatchOptions(
        version,
        sends_initial_events=is_streaming if is_explicit else not version,
        marks_initial_events=is_streaming,
        allows_bookmarks=query_flag(query, "allowWatchBookmarks"),
        timeout_s=timeout_s if timeout_s > 0 else DEFAULT_TIMEOUT_S,
    )


def continue_token(version: int, after: Key) -> str:
    """Return the token for the objects that follow `after`. Version 0 means the most recent one."""
    return base64.urlsafe_b64encode(compact([version, *after])).decode().rstrip("=")


def _parse_token(token: str) -> tuple[int, Key]:
    try:
        parsed = json.loads(base64.urlsafe_b64decode(f"{token}=="))
    except ValueError, RecursionError:
        parsed = None
    match parsed:
        case [int(version), str(first), str(second), str(uid)] if version >= 0:
            return version, (first, second, uid)
    raise InvalidInput("the continue token is not valid", remedy="list again without it")


def _check(
    checks: tuple[tuple[object, str, str], ...], match: str, supported: tuple[str, ...]
) -> None:
    causes = [forbidden(name, detail) for is_broken, name, detail in checks if is_broken]
    if match and match not in supported:
        message = f"Unsupported value: {match!r}: supported values: {', '.join(supported)}"
        causes.append(Cause(MATCH, "FieldValueNotSupported", message))
    if causes:
        options = {"apiVersion": "meta.k8s.io/v1", "kind": "ListOptions"}
        raise InvalidObject.from_causes(options, causes)


def _integer(query: Mapping[str, str], name: str, sign: str = "") -> int:
    text = query.get(name) or "0"
    if not re.fullmatch(sign + r"[0-9]{1,20}", text):
        raise InvalidInput(f"invalid {name} {text!r}: expected a whole number")
    return int(text)
