"""Reads a mapping key by key, with type checks. Errors are recorded with their position.

Each accessor marks its key as known, and `done` reports all other keys.
"""

from collections.abc import Callable, Collection, Iterator, Mapping

from swarmpy.core.findings.catalogue.manifest import NO_EFFECT, POSSIBLE_TYPO
from swarmpy.core.model import durations
from swarmpy.manifest import scalars, units
from swarmpy.manifest.problems import Problems, suggest_name
from swarmpy.manifest.tree import (
    Entry,
    MappingNode,
    Scalar,
    SequenceNode,
    SourcePosition,
    TypedScalar,
    Value,
    canonical_text,
    describe_value,
    scalars_in,
)
from swarmpy.pb.types_pb2 import Budget

INTEGER_MAX = (1 << 31) - 1
"""The default upper bound of numbers."""
EXTENSION = "x-swarmpy"
"""The extension key for settings that Compose has no keys for."""


class Reader:
    """The mapping at `path`. A value of the wrong type is reported, then treated as absent."""

    def __init__(self, value: Value, path: str, problems: Problems) -> None:
        self.path = path
        self.problems = problems
        self.place = value.place
        self._entries = as_fields(value, path, problems).entries
        self._known_keys: set[str] = set()

    # Keys and positions

    def path_of(self, key: str) -> str:
        return f"{self.path}.{key}" if self.path else key

    def position_of(self, key: str) -> SourcePosition:
        entry = self._entries.get(key)
        return entry.value.place if entry else self.place

    def has(self, key: str) -> bool:
        """Return whether the key is present and not null."""
        return self.value(key) is not None

    def present(self, keys: Collection[str]) -> list[str]:
        """Return those of `keys` that are present and not null."""
        self._known_keys.update(keys)
        if self._entries.keys().isdisjoint(keys):
            return []
        return [key for key in keys if self.has(key)]

    def value(self, key: str) -> Value | None:
        """Return the raw value, or None if it is absent or null."""
        self._known_keys.add(key)
        if key not in self._entries:
            return None
        value = self._entries[key].value
        return None if is_null_node(value) else value

    def error(self, key: str, what: str, expected: str = "", remedy: str = "") -> None:
        self.problems.add(self.position_of(key), self.path_of(key), what, expected, remedy)

    # Scalars

    def text(self, key: str, default: str = "") -> str:
        value = self.value(key)
        if value is None:
            return default
        return value.text if isinstance(value, Scalar) else self.scalar(key, "text", str, default)

    def integer(
        self, key: str, default: int = 0, *, least: int = 0, most: int = INTEGER_MAX
    ) -> int:
        number = self.scalar(key, "a whole number", scalars.as_integer, default)
        if number < least:
            self.error(key, f"{number} is too small", f"{least} or more")
            return default
        if number > most:
            self.error(key, f"{number} is too large", f"{most} at most")
            return default
        return number

    def number(self, key: str, default: float = 0.0) -> float:
        number = self.scalar(key, "a number", scalars.as_number, default)
        if number < 0:
            self.error(key, f"{number:g} is too small", "0 or more")
            return default
        if number > INTEGER_MAX:
            self.error(key, f"{number:g} is too large", f"{INTEGER_MAX} at most")
            return default
        return number

    def boolean(self, key: str, *, default: bool = False) -> bool:
        """Return a boolean. YAML 1.1 forms such as `yes` are accepted with a warning."""
        value = self.value(key)
        if value is None:
            return default
        legacy = scalars.OLD_BOOLEANS.get(value.text.lower()) if isinstance(value, Scalar) else None
        if legacy is None or not isinstance(value, Scalar):
            return self.scalar(
                key, "true or false", lambda text: scalars.as_boolean(text.lower()), default
            )
        what = f"{value.text!r} is a YAML 1.1 boolean, read as {str(legacy).lower()}"
        self.problems.warn(value.place, self.path_of(key), what, POSSIBLE_TYPO, harmless=True)
        return legacy

    def duration_s(self, key: str, default: float = 0.0) -> float:
        return self.scalar(key, "a duration such as 1m30s", durations.duration_s, default)

    def size_bytes(self, key: str, default: int = 0) -> int:
        return self.scalar(key, "a size such as 512m", units.size_bytes, default)

    def ratio(self, key: str) -> float:
        return self.scalar(key, "a ratio such as 70% or 0.7", units.ratio, 0.0)

    def budget(self, key: str) -> Budget:
        return self.scalar(
            key, "a number of tasks or a percentage such as 25%", units.budget, Budget()
        )

    def choice[T](
        self,
        key: str,
        choices: Mapping[str, T],
        default: T,
        refused: Mapping[str, str] | None = None,
    ) -> T:
        """Return the choice that the value names. `refused` maps unsupported ones to a remedy."""
        value = self.value(key)
        if value is None:
            return default
        if refused and isinstance(value, Scalar) and value.text in refused:
            self.error(key, f"{value.text!r} is not supported", remedy=refused[value.text])
            return default
        return self.scalar(key, "one of " + ", ".join(filter(None, choices)), choices.get, default)

    def scalar[T](self, key: str, expected: str, parse: Callable[[str], T | None], default: T) -> T:
        """Parse a scalar with `parse`. If that returns None, record an error with `expected`."""
        value = self.value(key)
        if value is None:
            return default
        found = parse(canonical_text(value)) if isinstance(value, Scalar) else None
        if found is None:
            what = repr(value.text) if isinstance(value, Scalar) else describe_value(value)
            self.error(key, f"found {what}", expected)
            return default
        return found

    # Lists and mappings

    def items(self, key: str) -> Iterator[tuple[str, Value]]:
        """Yield the path and value of each item of a list."""
        value = self.value(key)
        if value is None:
            return
        if not isinstance(value, SequenceNode):
            self.error(key, f"found {describe_value(value)}", "a list")
            return
        for number, item in enumerate(value):
            yield f"{self.path_of(key)}[{number}]", item

    def readers(self, key: str, refused: Mapping[str, str] | None = None) -> Iterator[Reader]:
        """Yield a reader for each mapping in a list, and call its `done` afterwards."""
        for path, item in self.items(key):
            reader = Reader(item, path, self.problems)
            yield reader
            reader.done(refused)

    def texts(self, key: str) -> list[str]:
        """Return a list of strings."""
        if self.value(key) is None:
            return []
        return [
            text
            for path, item in self.items(key)
            if (text := as_text(item, path, self.problems)) is not None
        ]

    def string_or_list(self, key: str) -> list[str]:
        """Return a list of strings; a single string counts as a list of one."""
        if isinstance(self.value(key), SequenceNode):
            return self.texts(key)
        return [text] if (text := self.text(key)) else []

    def pairs(self, key: str) -> dict[str, str | None]:
        """Return NAME -> value from a mapping or a list of NAME=value; None for a bare NAME."""
        value = self.value(key)
        if value is None:
            return {}
        if isinstance(value, SequenceNode):
            pairs: dict[str, str | None] = {}
            for text in self.texts(key):
                name, equals, item_value = text.partition("=")
                pairs[name] = item_value if equals else None
            return pairs
        return Reader(value, self.path_of(key), self.problems).texts_by_key()

    def pair_positions(self, key: str) -> dict[str, SourcePosition]:
        """Return the position of each of the `pairs`."""
        value = self.value(key)
        if isinstance(value, MappingNode):
            return {name: entry.value.place for name, entry in value.entries.items()}
        return {item.text.partition("=")[0]: item.place for item in scalars_in(value)}

    def entries(self) -> Mapping[str, Entry]:
        """Return the raw entries, without marking any key as known."""
        return self._entries

    def names(self) -> list[str]:
        """Return every key of the mapping."""
        return list(self._entries)

    def section(self, key: str) -> Reader | None:
        """Return the mapping under `key`, or None when it is absent."""
        value = self.value(key)
        return None if value is None else Reader(value, self.path_of(key), self.problems)

    def sections(self, key: str) -> Iterator[tuple[str, Reader]]:
        """Yield each name under `key` with its mapping. Null counts as an empty mapping."""
        outer = self.section(key)
        if outer is None:
            return
        for name, entry in outer.entries().items():
            empty = MappingNode(entry.key_position, {})
            value = empty if is_null_node(entry.value) else entry.value
            reader = Reader(value, outer.path_of(name), self.problems)
            if isinstance(value, MappingNode):
                yield name, reader

    def texts_by_key(self) -> dict[str, str | None]:
        """Return the whole mapping with string values; null becomes None."""
        found: dict[str, str | None] = {}
        for key, entry in self._entries.items():
            if is_null_node(entry.value):
                found[key] = None
            elif isinstance(entry.value, TypedScalar):
                found[key] = converted_text(entry.value, self.path_of(key), self.problems)
            elif (text := as_text(entry.value, self.path_of(key), self.problems)) is not None:
                found[key] = text
        return found

    def warn_ignored(self, reasons: Mapping[str, str], *, harmless: bool = False) -> None:
        """Warn about each of these keys that is present, with the reason why it has no effect."""
        for key in self.present(reasons):
            place, path = self._entries[key].key_position, self.path_of(key)
            self.problems.warn(
                place, path, f"has no effect: {reasons[key]}", NO_EFFECT, harmless=harmless
            )

    def string_map(self, key: str) -> dict[str, str]:
        """Like `pairs`, but a name without a value gets an empty string."""
        return {name: value or "" for name, value in self.pairs(key).items()}

    def done(self, refused: Mapping[str, str] | None = None) -> None:
        """Report every key that was not read. `refused` maps unsupported keys to their remedy."""
        for key, entry in self._entries.items():
            if refused and key in refused:
                what = f"{key!r} is not supported"
                self.problems.add(entry.key_position, self.path_of(key), what, remedy=refused[key])
            elif key not in self._known_keys and (not key.startswith("x-") or key == EXTENSION):
                path = self.path or "top level"
                self.problems.unknown_key(entry.key_position, path, key, self._known_keys)
            elif key.startswith("x-s") and key != EXTENSION and suggest_name(key, (EXTENSION,)):
                what = f"{key!r} is ignored, {suggest_name(key, (EXTENSION,))}"
                self.problems.warn(
                    entry.key_position, self.path or "top level", what, POSSIBLE_TYPO
                )


def is_null_node(value: Value) -> bool:
    return isinstance(value, Scalar) and value.plain and value.text in scalars.NULLS


def as_fields(value: Value, path: str, problems: Problems) -> MappingNode:
    if isinstance(value, MappingNode):
        return value
    if not is_null_node(value):
        problems.add(
            value.place, path or "top level", f"found {describe_value(value)}", "a mapping"
        )
    return MappingNode(value.place, {})


def as_text(value: Value, path: str, problems: Problems) -> str | None:
    if isinstance(value, Scalar):
        return value.text
    problems.add(value.place, path, f"found {describe_value(value)}", "text")
    return None


def converted_text(value: TypedScalar, path: str, problems: Problems) -> str:
    """Return the string that Compose produces, with a warning: the change is rarely intended."""
    what = f"unquoted {value.text} becomes {value.canonical!r}, quote it to keep it as written"
    problems.warn(value.place, path, what, POSSIBLE_TYPO)
    return value.canonical
