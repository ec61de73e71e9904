"""Evaluates `-o jsonpath` templates: text with expressions in braces.

    {.items[*].metadata.name}    {range .items[*]}{.metadata.name}{", "}{end}
    {.status.conditions[?(@.type=="Ready")].status}    {..image}    {.items[0]['kind']}

Source: Kubernetes, "JSONPath Support".
"""

from __future__ import annotations

import json
import operator
import re
from collections.abc import Callable, Iterator
from typing import Any

from swarmpy.errors import InvalidInput

_BRACES = re.compile(r"\{((?:[^{}\"']|\"(?:\\.|[^\"\\])*\"|'(?:\\.|[^'\\])*')*)\}")
_STEP = re.compile(
    r"""(?P<deep>\.\.)?\.?(?P<name>(?:\\.|[^.\[\]\\\s])+)
      | \[(?P<quoted>'[^']*'|"[^"]*")\]
      | \[\?\((?P<filter>.*?)\)\]
      | \[(?P<slice>-?\d*(?::-?\d*){0,2}|\*)\]""",
    re.VERBOSE,
)
_COMPARISON = re.compile(r"\s*@(\S*?)\s*(?:(==|!=|<=|>=|<|>)\s*(.+?))?\s*")
_OPERATORS: dict[str, Callable[[Any, Any], bool]] = {
    "==": operator.eq,
    "!=": operator.ne,
    "<=": operator.le,
    ">=": operator.ge,
    "<": operator.lt,
    ">": operator.gt,
}
RANGE, END = "range ", "end"


def render(template: str, value: Any) -> str:
    """Render a template against `value`. Raises InvalidInput."""
    parts = _BRACES.split(template if "{" in template else f"{{{template}}}")
    text, _ = _rendered(parts, 0, value)
    return text


def _rendered(parts: list[str], start: int, value: Any) -> tuple[str, int]:
    """Render to the last part or a range's {end}. `parts` alternates text and expressions."""
    said, at = [], start
    while at < len(parts):
        part = parts[at].strip() if at % 2 else parts[at]
        if not at % 2:
            said.append(part)
        elif part == END:
            return "".join(said), at
        elif part.startswith(RANGE):
            items = find(part.removeprefix(RANGE), value)
            bodies = [_rendered(parts, at + 1, item) for item in items]
            said.extend(body for body, _ in bodies)
            at = _rendered(parts, at + 1, {})[1]
        elif part[:1] in {'"', "'"}:
            said.append(json.loads(f'"{part[1:-1]}"'))
        else:
            said.append(" ".join(_text(found) for found in find(part, value)))
        at += 1
    return "".join(said), at


def find(path: str, value: Any) -> list[Any]:
    """Return all values that a path matches. A missing field matches nothing.

    Raises:
        InvalidInput: the path is invalid.
    """
    found, at = [value], 0
    path = path.strip().removeprefix("$").removeprefix("@")
    while at < len(path) and path[at:] != ".":
        step = _STEP.match(path, at)
        if step is None:
            raise InvalidInput(f"invalid JSONPath {path!r} at {path[at:]!r}")
        found = [one for before in found for one in _taken(step, before)]
        at = step.end()
    return found


def _taken(step: re.Match[str], value: Any) -> Iterator[Any]:
    name = step["name"] or (step["quoted"] or "")[1:-1]
    if step["deep"]:
        for inner in _within(value):
            yield from _field(inner, name)
    elif step["filter"] is not None:
        yield from (one for one in _items(value) if _holds(step["filter"], one))
    elif step["slice"] is not None:
        yield from _sliced(step["slice"], value)
    else:
        yield from _field(value, re.sub(r"\\(.)", r"\1", name))


def _field(value: Any, name: str) -> Iterator[Any]:
    if name == "*":
        yield from _items(value)
    elif isinstance(value, dict) and name in value:
        yield value[name]


def _items(value: Any) -> list[Any]:
    if isinstance(value, dict):
        return list(value.values())
    return value if isinstance(value, list) else []


def _within(value: Any) -> Iterator[Any]:
    yield value
    for one in _items(value):
        yield from _within(one)


def _sliced(typed: str, value: Any) -> list[Any]:
    items = _items(value)
    if typed == "*":
        return items
    numbers = [int(part) if part else None for part in typed.split(":")]
    if len(numbers) > 1:
        return items[slice(*numbers)]
    index = numbers[0] or 0
    return [items[index]] if -len(items) <= index < len(items) else []


def _holds(condition: str, value: Any) -> bool:
    comparison = _COMPARISON.fullmatch(condition)
    if comparison is None:
        raise InvalidInput(
            f'invalid JSONPath filter {condition!r}: expected a test such as @.type=="Ready"'
        )
    path, sign, literal = comparison.groups()
    found = find(path, value)
    if sign is None:
        return bool(found)
    wanted = json.loads(literal.replace("'", '"'))
    return any(type(one) is type(wanted) and _OPERATORS[sign](one, wanted) for one in found)


def _text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
