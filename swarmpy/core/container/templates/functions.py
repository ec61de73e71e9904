"""The values and built-in functions of templates: those of Go's text/template, and Swarm's `join`.

Where Go's `printf` would write a marker such as `%!d(string=1)` into the output, this one fails.

Sources: https://pkg.go.dev/text/template#hdr-Functions; https://pkg.go.dev/fmt
"""

import operator
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote_plus


@dataclass(frozen=True, slots=True)
class Struct:
    """A value with a fixed set of fields, such as `.Task`."""

    path: str
    """Its name in error messages; "" for the root."""
    fields: Mapping[str, Value]


type Value = str | int | bool | dict[str, Any] | Struct | float | list[Any] | None
"""The last three occur only in the output of commands, whose maps and lists can be nested."""


class EvaluationError(Exception):
    """An action cannot be evaluated. The texts never contain values, which can be secret."""

    def __init__(self, problem: str, expected: str) -> None:
        super().__init__(problem)
        self.problem, self.expected = problem, expected


class DataError(EvaluationError):
    """An action fails for these values, but may succeed for others."""


MAX_SEPARATOR_CHARS = 10_000
"""Bounds the result of one call of `join`, which repeats its separator."""

_TYPE_NAMES = {
    str: "a string",
    int: "an integer",
    bool: "a boolean",
    dict: "a map",
    float: "a number",
    list: "a list",
    type(None): "no value",
}
_VERB = re.compile(r"%([-0]*)([0-9]{0,4})(?:\.([0-9]{1,4}))?(.?)", re.DOTALL)
_VERBS = {str: "svqx", int: "dvx", bool: "tv", dict: "vs"}
_HTML = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&#34;", "'": "&#39;"})
_QUOTED = dict(zip('\a\b\f\n\r\t\v\\"', 'abfnrtv\\"', strict=True))


def type_name(value: Value) -> str:
    return (value.path or ".") if isinstance(value, Struct) else _TYPE_NAMES[type(value)]


def require(value: Value, *types: type) -> Any:
    """Return the value if it has one of the types. A boolean is not an integer."""
    if type(value) not in types:
        expected = " or ".join(_TYPE_NAMES[kind] for kind in types)
        raise EvaluationError(f"found {type_name(value)}", expected)
    return value


def to_text(value: Value) -> str:
    """Format a value as Go's %v does."""
    if isinstance(value, Struct):
        raise EvaluationError(f"cannot print {type_name(value)}", "one of its fields")
    if isinstance(value, dict):
        return "map[" + " ".join(f"{key}:{value[key]}" for key in sorted(value)) + "]"
    return str(value).lower() if isinstance(value, bool) else str(value)


def _compare(test: Callable[[Any, Any], bool], *types: type) -> Callable[[Value, Value], bool]:
    def compare(left: Value, right: Value) -> bool:
        if type(require(left, *types)) is not type(right):
            raise EvaluationError(
                f"cannot compare {type_name(left)} with {type_name(right)}",
                'values of one type (.Task.Slot is a string, such as "1")',
            )
        return test(left, right)

    return compare


def _eq(left: Value, *candidates: Value) -> bool:
    equals = _compare(operator.eq, str, int, bool)
    return True in [equals(left, candidate) for candidate in candidates]


def _len(value: Value) -> int:
    return len(value.encode() if isinstance(value, str) else require(value, str, dict, list))


def _index(mapping: Value, key: Value) -> str:
    return str(require(mapping, dict).get(require(key, str), ""))


def _slice(text: Value, start: Value = 0, end: Value | None = None) -> str:
    data: bytes = require(text, str).encode()
    low, high = require(start, int), len(data) if end is None else require(end, int)
    if not 0 <= low <= high <= len(data):
        raise DataError("slice index out of range", "indexes within the string")
    return data[low:high].decode(errors="replace")


def _join(separator: Value, *parts: Value) -> str:
    if len(require(separator, str)) > MAX_SEPARATOR_CHARS:
        raise EvaluationError(
            "the separator is too long", f"at most {MAX_SEPARATOR_CHARS} characters"
        )
    return str(require(separator, str).join(require(part, str) for part in parts))


def _print(*values: Value) -> str:
    """Concatenate values, with a space between two of which neither is a string."""
    parts = []
    for index, value in enumerate(values):
        if index and not isinstance(value, str) and not isinstance(values[index - 1], str):
            parts.append(" ")
        parts.append(to_text(value))
    return "".join(parts)


def _printf(template: Value, *values: Value) -> str:
    unused = list(reversed(values))

    def substitute(verb: re.Match[str]) -> str:
        flags, width, precision, letter = verb.groups()
        if letter == "%":
            return "%"
        if not unused:
            raise EvaluationError("printf has too few arguments", "one for each verb")
        value = unused.pop()
        text = _format(value, letter, precision)
        if isinstance(value, dict) and (width or precision):
            raise EvaluationError("printf cannot pad a map", "%v")
        size = int(width or 0)
        if "-" in flags:
            return text.ljust(size)
        if "0" in flags and type(value) is int:
            return text.rjust(size) if precision else text.zfill(size)
        return text.rjust(size, "0" if "0" in flags else " ")

    text = _VERB.sub(substitute, require(template, str))
    if unused:
        raise EvaluationError("printf has too many arguments", "one for each verb")
    return text


def _format(value: Value, letter: str, precision: str | None) -> str:
    text, letters = to_text(value), _VERBS.get(type(value), "v")
    if not letter or letter not in letters:
        raise EvaluationError(
            f"unsupported printf verb for {type_name(value)}",
            " or ".join(f"%{supported}" for supported in letters),
        )
    if type(value) is int:
        digits = format(abs(value), "x" if letter == "x" else "d")
        return "-" * (value < 0) + digits.zfill(int(precision or 0))
    if not isinstance(value, str):
        return text
    end = None if precision is None else int(precision)
    if letter == "x":
        return text.encode()[:end].hex()
    return quote(text[:end]) if letter == "q" else text[:end]


def quote(text: str) -> str:
    """Return a string literal, as Go's %q does."""
    return f'"{"".join(map(_escape, text))}"'


def _escape(character: str) -> str:
    if character in _QUOTED:
        return f"\\{_QUOTED[character]}"
    if character.isprintable():
        return character
    code = ord(character)
    if code < 0x80:
        return f"\\x{code:02x}"
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"


@dataclass(frozen=True, slots=True)
class Builtin:
    call: Callable[..., Value]
    min_arguments: int
    max_arguments: int | None = None


BUILTINS: Mapping[str, Builtin] = {
    "and": Builtin(lambda *values: next((v for v in values if not v), values[-1]), 1),
    "or": Builtin(lambda *values: next((v for v in values if v), values[-1]), 1),
    "not": Builtin(operator.not_, 1, 1),
    "eq": Builtin(_eq, 2),
    "ne": Builtin(_compare(operator.ne, str, int, bool), 2, 2),
    "lt": Builtin(_compare(operator.lt, str, int), 2, 2),
    "le": Builtin(_compare(operator.le, str, int), 2, 2),
    "gt": Builtin(_compare(operator.gt, str, int), 2, 2),
    "ge": Builtin(_compare(operator.ge, str, int), 2, 2),
    "len": Builtin(_len, 1, 1),
    "index": Builtin(_index, 2, 2),
    "slice": Builtin(_slice, 1, 3),
    "join": Builtin(_join, 1),
    "print": Builtin(_print, 0),
    "printf": Builtin(_printf, 1),
    "println": Builtin(lambda *values: " ".join(map(to_text, values)) + "\n", 0),
    "html": Builtin(lambda *values: _print(*values).translate(_HTML), 0),
    "urlquery": Builtin(lambda *values: quote_plus(_print(*values)), 0),
}
