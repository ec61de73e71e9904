"""Parses and validates the node configuration file. The types come from `Settings`."""

from collections.abc import Mapping
from pathlib import Path
from types import NoneType, UnionType
from typing import Any, get_args, get_origin, get_type_hints

from swarmpy.core.model import durations
from swarmpy.daemon.config_keys import FIXED, setting_names, with_overrides
from swarmpy.daemon.settings import Settings
from swarmpy.errors import InvalidInput, InvalidManifest
from swarmpy.manifest import scalars, units
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.text_file import name_of, read_text
from swarmpy.manifest.yaml_tree import read_yaml


def read_config(path: Path, settings: Settings) -> Settings:
    """Return the settings with the file's values as their overrides.

    Raises:
        InvalidInput: with one line per error, each starting with `file:line:column key:`.
    """
    problems = Problems()
    try:
        file = Reader(read_yaml(read_text(path), name_of(path)), "", problems)
        result = _validated(file, settings, _values(file, settings))
        problems.raise_if_any()
    except InvalidManifest as error:
        raise InvalidInput(
            error.message, remedy="correct the file; the node's settings have not changed"
        ) from None
    return result


def _values(file: Reader, settings: Settings) -> dict[str, Any]:
    """Return the values that have the right type and may be changed. Null counts as absent."""
    types, known = get_type_hints(Settings), setting_names()
    values = {}
    for name, entry in file.entries().items():
        if name not in known:
            file.problems.unknown_key(entry.key_position, "top level", name, known)
        elif not file.has(name):
            continue
        elif name not in FIXED:
            if (value := read_value(file, name, types[name])) is not None:
                values[name] = value
        elif file.text(name) != str(getattr(settings, name) or ""):
            file.problems.add(
                entry.key_position, name, f"cannot be changed in this file: {FIXED[name]}"
            )
    return values


def read_value(reader: Reader, key: str, kind: Any) -> Any:
    """Return the value of `key` as a `kind`, or None after recording an error.

    Raises:
        TypeError: settings of this type are not supported.
    """
    if isinstance(kind, UnionType):
        [kind] = (member for member in get_args(kind) if member is not NoneType)
    if kind == list[str]:
        return reader.string_or_list(key)
    if get_origin(kind) is dict:
        section = reader.section(key)
        assert section is not None
        items = {}
        for name in section.names():
            if not section.has(name):
                section.error(name, "has no value")
            elif (item := read_value(section, name, get_args(kind)[1])) is not None:
                items[name] = item
        return items
    return reader.scalar(key, *_scalar_parser(key, kind), None)


def _scalar_parser(key: str, kind: Any) -> tuple[str, Any]:
    """Return a description of the expected value, and its parser."""
    if kind is float and key.endswith("_s"):
        return "seconds, or a duration such as 1m30s", _seconds
    if kind is int and key.endswith("_bytes"):
        return "a size such as 512m", units.size_bytes
    parsers: dict[Any, tuple[str, Any]] = {
        str: ("text", str),
        int: ("a whole number", scalars.as_integer),
        float: ("a number", scalars.as_number),
        bool: ("true or false", scalars.as_boolean),
    }
    if kind not in parsers:
        raise TypeError(f"the setting {key} has the unsupported type {kind}")
    return parsers[kind]


def _seconds(text: str) -> float | None:
    number = scalars.as_number(text)
    return durations.duration_s(text) if number is None else number


def _validated(file: Reader, settings: Settings, values: dict[str, Any]) -> Settings:
    """Apply the values. Record each error of `Settings.checked` at the key that causes it."""
    while (error := _error(settings, values)) is not None:
        if not values:
            raise error
        cause = next(
            (
                name
                for name in reversed(values)
                if str(_error(settings, _without(values, name))) != str(error)
            ),
            next(reversed(values)),
        )
        file.error(cause, "; ".join(filter(None, (error.message, error.remedy))))
        values = _without(values, cause)
    return with_overrides(settings, values).checked()


def _without(values: Mapping[str, Any], name: str) -> dict[str, Any]:
    return {key: value for key, value in values.items() if key != name}


def _error(settings: Settings, values: Mapping[str, Any]) -> InvalidInput | None:
    try:
        with_overrides(settings, values).checked()
    except InvalidInput as error:
        return error
    return None
