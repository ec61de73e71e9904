"""Compares matches by the requests that they select, however they are written."""

from typing import Final

from swarmpy.pb.http_pb2 import (
    PATH_MATCH_EXACT,
    PATH_MATCH_PREFIX,
    PATH_MATCH_REGEX,
    PATH_MATCH_TEXT,
    HttpMatch,
    PathMatch,
)

_EVERY_PATH: Final = frozenset({".*", "/.*", "(.*)", "/(.*)", ".+"})


def canonical_path(match: HttpMatch) -> tuple[PathMatch.ValueType, str]:
    """Return the kind and text of a path. A prefix has no trailing slash, so "" is every path."""
    kind, path = match.path_match, match.path
    if kind == PATH_MATCH_PREFIX or not path or (kind, path) == (PATH_MATCH_TEXT, "/"):
        return PATH_MATCH_PREFIX, path.rstrip("/")
    if kind == PATH_MATCH_REGEX and path.removeprefix("(?i)").strip("^$") in _EVERY_PATH:
        return PATH_MATCH_PREFIX, ""
    return kind, path


def covers(wide: HttpMatch, narrow: HttpMatch) -> bool:
    """Return whether `wide` surely selects every request of `narrow`, apart from host and scheme.

    Patterns and address ranges are compared as text.
    """
    alternatives = ((wide.methods, narrow.methods), (wide.clients, narrow.clients))
    return (
        _covers_path(wide, narrow)
        and all(not many or (few and set(few) <= set(many)) for many, few in alternatives)
        and all(one in narrow.headers for one in wide.headers)
        and all(one in narrow.unless for one in wide.unless)
    )


def _covers_path(wide: HttpMatch, narrow: HttpMatch) -> bool:
    (kind, path), (narrow_kind, narrow_path) = canonical_path(wide), canonical_path(narrow)
    if not path or (kind, path) == (narrow_kind, narrow_path):
        return True
    if kind == PATH_MATCH_EXACT or PATH_MATCH_REGEX in {kind, narrow_kind}:
        return False
    if kind == PATH_MATCH_TEXT:
        return narrow_path.startswith(path)
    is_same = (narrow_kind, narrow_path) == (PATH_MATCH_EXACT, path)
    return is_same or narrow_path.startswith(f"{path}/")
