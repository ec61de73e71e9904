from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.kinds import KINDS, find_kind

ALL = "all"


@dataclass(frozen=True, slots=True)
class Target:
    kind: ResourceType
    names: tuple[str, ...] = ()
    """Empty means all objects of the kind."""


def parse_targets(args: Sequence[str]) -> list[Target]:
    """Return one target per kind, or per KIND/NAME. Raises InvalidInput."""
    if any("/" in arg for arg in args):
        return [_parse_kind_and_name(arg) for arg in args]
    names = tuple(args[1:])
    targets = [Target(kind, names) for arg in args[0].split(",") for kind in _expand_kind(arg)]
    if names and len(targets) > 1:
        raise InvalidInput(
            "names must follow a single kind", remedy="for several kinds, write pod/a service/b"
        )
    return targets


def _parse_kind_and_name(arg: str) -> Target:
    kind, slash, name = arg.partition("/")
    if not slash or not name:
        raise InvalidInput(
            f"{arg!r} is not in KIND/NAME form",
            remedy="use that form for all arguments or for none",
        )
    return Target(find_kind(kind), (name,))


def _expand_kind(arg: str) -> list[ResourceType]:
    return [kind for kind in KINDS if kind.in_all] if arg == ALL else [find_kind(arg)]
