"""The syntax tree of a manifest. Every node records its position in the source file.

Aliases share nodes, so their fields are `Final`. Frozen dataclasses would be slower to create.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

RESET = "!reset"
OVERRIDE = "!override"
MERGE_TAGS = (RESET, OVERRIDE)
"""Compose's merge tags: `!reset` removes a key, `!override` replaces its value without merging."""


@dataclass(slots=True, order=True, unsafe_hash=True)
class SourcePosition:
    """A source position. Lines and columns count from 1."""

    file: Final[str]
    line: Final[int]
    column: Final[int]
    variables: Final[frozenset[str]] = field(default=frozenset(), compare=False, repr=False)
    """The traced variables that have decided the scalar here, or that it is used at all."""

    def depending_on(self, names: Collection[str]) -> SourcePosition:
        return replace(self, variables=self.variables.union(names)) if names else self

    def __str__(self) -> str:
        return f"{self.file}:{self.line}:{self.column}"


@dataclass(slots=True)
class Scalar:
    place: Final[SourcePosition]
    text: Final[str]
    plain: Final[bool]
    """True if written without quotes, so that it can be a number, a boolean or null."""


@dataclass(slots=True)
class TypedScalar(Scalar):
    """An unquoted number, boolean or date in a Compose file, in a non-canonical spelling."""

    canonical: Final[str]
    """The value as Compose prints it: "8" for 010, "1.1" for 1.10, "true" for True."""


@dataclass(slots=True)
class SequenceNode:
    """A YAML sequence."""

    place: Final[SourcePosition]
    items: Final[tuple[Value, ...]]

    def __iter__(self) -> Iterator[Value]:
        return iter(self.items)


@dataclass(slots=True)
class Entry:
    key_position: Final[SourcePosition]
    value: Final[Value]
    merge_tag: Final[str] = ""
    """The merge tag of the value: one of MARKS, or "" for a normal merge."""


@dataclass(slots=True)
class MappingNode:
    """A YAML mapping."""

    place: Final[SourcePosition]
    entries: Final[Mapping[str, Entry]]

    def __iter__(self) -> Iterator[str]:
        return iter(self.entries)


type Value = Scalar | SequenceNode | MappingNode


def describe_value(value: Value) -> str:
    """Describe a value for an error message."""
    match value:
        case Scalar():
            return "text" if not value.plain else f"{value.text!r}" if value.text else "nothing"
        case SequenceNode():
            return "a list"
        case MappingNode():
            return "a mapping"


def canonical_text(scalar: Scalar) -> str:
    return scalar.canonical if isinstance(scalar, TypedScalar) else scalar.text


def child(value: Value | None, key: str) -> Value | None:
    """Return the value under `key`; None if it is absent or `value` is not a mapping."""
    entry = value.entries.get(key) if isinstance(value, MappingNode) else None
    return entry.value if entry else None


def child_text(value: Value | None, key: str) -> str:
    """Return the text of the scalar under `key`, or "" if there is none."""
    found = child(value, key)
    return found.text if isinstance(found, Scalar) else ""


def scalars_in(value: Value | None) -> Iterator[Scalar]:
    """Yield every scalar of a tree, except for mapping keys."""
    match value:
        case Scalar():
            yield value
        case SequenceNode():
            for item in value:
                yield from scalars_in(item)
        case MappingNode():
            for entry in value.entries.values():
                yield from scalars_in(entry.value)
        case None:
            pass


def variables_in(value: Value | None) -> frozenset[str]:
    """Return the traced variables on which the scalars of a tree depend."""
    return frozenset(name for scalar in scalars_in(value) for name in scalar.place.variables)


def chosen_by(names: Collection[str], value: Value) -> Value:
    """Return a tree in which every position also depends on these variables."""
    if not names:
        return value
    place = value.place.depending_on(names)
    match value:
        case Scalar():
            return replace(value, place=place)
        case SequenceNode():
            return SequenceNode(place, tuple(chosen_by(names, item) for item in value))
        case MappingNode():
            entries = {
                key: replace(entry, value=chosen_by(names, entry.value))
                for key, entry in value.entries.items()
            }
            return MappingNode(place, entries)


class TreeSizes:
    """Measures trees. A subtree that aliases share counts each time but is visited once."""

    def __init__(self) -> None:
        self._cache: dict[int, tuple[Value, tuple[int, int]]] = {}

    def measure(self, value: Value) -> tuple[int, int]:
        """Return the number of values, keys included, and the number of characters."""
        if isinstance(value, Scalar):
            return 1, len(value.text)
        if id(value) not in self._cache:
            if isinstance(value, SequenceNode):
                values, characters, children = 1, 0, [*value.items]
            else:
                values, characters = 1 + len(value.entries), sum(map(len, value.entries))
                children = [entry.value for entry in value.entries.values()]
            for size in map(self.measure, children):
                values, characters = values + size[0], characters + size[1]
            self._cache[id(value)] = value, (values, characters)  # the reference pins the id
        return self._cache[id(value)][1]
