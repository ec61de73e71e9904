"""Evaluates `-o jsonpath` templates: text with expressions in braces.

    {.items[*].metadata.name}    {range .items[*]}{.metadata.name}{", "}{end}
    {.status.conditions[?(@.type=="Ready")].status}    {..image}    {.items[0]['kind']}

Source: Kubernetes, "JSONPath Support".
"""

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
    text, _ = _render_parts(parts, 0, value)
    return text


def _render_parts(parts: list[str], start: int, value: Any) -> tuple[str, int]:
    """Render to the last part or a range's {end}. `parts` alternates text and expressions."""
    output, position = [], start
    while position < len(parts):
        part = parts[position].strip() if position % 2 else parts[position]
        if not position % 2:
            output.append(part)
        elif part == END:
            return "".join(output), position
        elif part.startswith(RANGE):
            items = find(part.removeprefix(RANGE), value)
            bodies = [_render_parts(parts, position + 1, item) for item in items]
            output.extend(body for body, _ in bodies)
            position = _render_parts(parts, position + 1, {})[1]
        elif part[:1] in {'"', "'"}:
            output.append(json.loads(f'"{part[1:-1]}"'))
        else:
            output.append(" ".join(_text(found) for found in find(part, value)))
        position += 1
    return "".join(output), position


def find(path: str, value: Any) -> list[Any]:
    """Return all values that a path matches. A missing field matches nothing.

    Raises:
        InvalidInput: the path is invalid.
    """
    found, position = [value], 0
    path = path.strip().removeprefix("$").removeprefix("@")
    while position < len(path) and path[position:] != ".":
        step = _STEP.match(path, position)
        if step is None:
            raise InvalidInput(f"invalid JSONPath {path!r} at {path[position:]!r}")
        found = [item for before in found for item in _apply_step(step, before)]
        position = step.end()
    return found


def _apply_step(step: re.Match[str], value: Any) -> Iterator[Any]:
    name = step["name"] or (step["quoted"] or "")[1:-1]
    if step["deep"]:
        for inner in _descendants(value):
            yield from _field(inner, name)
    elif step["filter"] is not None:
        yield from (item for item in _items(value) if _matches_filter(step["filter"], item))
    elif step["slice"] is not None:
        yield from _slice(step["slice"], value)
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


def _descendants(value: Any) -> Iterator[Any]:
    yield value
    for item in _items(value):
        yield from _descendants(item)


def _slice(text: str, value: Any) -> list[Any]:
    items = _items(value)
    if text == "*":
        return items
    numbers = [int(part) if part else None for part in text.split(":")]
    if len(numbers) > 1:
        return items[slice(*numbers)]
    index = numbers[0] or 0
    return [items[index]] if -len(items) <= index < len(items) else []


def _matches_filter(condition: str, value: Any) -> bool:
    comparison = _COMPARISON.fullmatch(condition)
    if comparison is None:
        raise InvalidInput(
            f'invalid JSONPath filter {condition!r}: expected a test such as @.type=="Ready"'
        )
    path, sign, literal = comparison.groups()
    found = find(path, value)
    if sign is None:
        return bool(found)
    expected = json.loads(literal.replace("'", '"'))
    return any(type(item) is type(expected) and _OPERATORS[sign](item, expected) for item in found)


def _text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
