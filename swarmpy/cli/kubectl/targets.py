from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.kind import Kind
from swarmpy.kubernetes.encode.kinds import KINDS, find_kind

ALL = "all"


@dataclass(frozen=True, slots=True)
class Target:
    kind: Kind
    names: tuple[str, ...] = ()
    """Empty means all objects of the kind."""


def read_targets(words: Sequence[str]) -> list[Target]:
    """Return one target per kind, or per KIND/NAME. Raises InvalidInput."""
    if any("/" in word for word in words):
        return [_one(word) for word in words]
    names = tuple(words[1:])
    found = [Target(kind, names) for word in words[0].split(",") for kind in _kinds(word)]
    if names and len(found) > 1:
        raise InvalidInput(
            "names must follow a single kind", remedy="for several kinds, write pod/a service/b"
        )
    return found


def _one(word: str) -> Target:
    kind, slash, name = word.partition("/")
    if not slash or not name:
        raise InvalidInput(
            f"{word!r} is not in KIND/NAME form",
            remedy="use that form for all arguments or for none",
        )
    return Target(find_kind(kind), (name,))


def _kinds(word: str) -> list[Kind]:
    return [kind for kind in KINDS if kind.in_all] if word == ALL else [find_kind(word)]
