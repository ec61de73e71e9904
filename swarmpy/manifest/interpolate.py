"""Compose's variable interpolation: $NAME, ${NAME:-default} with nesting, and $$ for a dollar.

Any other dollar sign is literal, as in $(date) and 5$. Substituted text is never parsed again.

Source: https://github.com/compose-spec/compose-spec/blob/main/12-interpolation.md
"""

import re
from collections.abc import Iterable, Mapping
from typing import Self

from swarmpy.manifest.compose.typed_scalars import canonical_form
from swarmpy.manifest.limits import ExpansionBudget
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.text_file import is_unicode
from swarmpy.manifest.tree import (
    Entry,
    MappingNode,
    Scalar,
    SequenceNode,
    SourcePosition,
    TypedScalar,
    Value,
)

NESTING_MAX = 64
_NAME = "[A-Za-z_][A-Za-z0-9_]*"
_REFERENCE = re.compile(
    rf"\$(?:(?P<dollar>\$)|(?P<bare>{_NAME})|\{{(?P<braced>{_NAME})?(?P<operator>\}}|:?[-+?])?)"
)
_BRACE = re.compile(r"\{.?|\}|\n")
_ESCAPE_HINT = "write $$ for a literal dollar sign"


class InterpolationError(Exception):
    """A string has invalid variable syntax, or a required variable is not set."""

    def __init__(self, message: str, without_text: str = "") -> None:
        super().__init__(message)
        self.without_text = without_text or message
        """The message without any part of the string, which may be a password."""


class TracedText(str):  # noqa: SLOT000  a subclass of str can have no slots
    """The value of a traced variable, or a text into which such values were substituted."""

    variables: frozenset[str]

    def __new__(cls, text: str, variables: Iterable[str]) -> Self:
        traced = super().__new__(cls, text)
        traced.variables = frozenset(variables)
        return traced


def traced(values: Mapping[str, str]) -> dict[str, str]:
    """Return variables whose names appear in the position of each scalar that depends on them."""
    return {name: TracedText(value, [name]) for name, value in values.items()}


def traced_variables(text: str | None) -> frozenset[str]:
    return text.variables if isinstance(text, TracedText) else frozenset()


class Expander:
    """Substitutes variables in strings. Warnings about unset variables go to `problems`."""

    def __init__(
        self, variables: Mapping[str, str], problems: Problems, budget: ExpansionBudget
    ) -> None:
        self._variables = variables
        self._problems = problems
        self._budget = budget
        self._traced: set[str] = set()
        self._empty: set[str] = set()

    def expand(self, text: str, place: SourcePosition, path: str) -> str:
        """Return `text` with its variables substituted, as a `TracedText` if one of them is.

        Raises:
            InterpolationError: invalid syntax, or a required variable is not set.
            InvalidManifest: the budget is exhausted.
        """
        unset: dict[str, None] = {}
        self._traced.clear()
        self._empty.clear()
        expanded = self._expand(text, place, unset, 0)
        self._problems.empty_variables.update((name, path) for name in self._empty)
        for name in unset:
            self._problems.unset_variable(place, path, name, ", using an empty string")
        return TracedText(expanded, self._traced) if self._traced else expanded

    def _expand(self, text: str, place: SourcePosition, unset: dict[str, None], depth: int) -> str:
        if depth > NESTING_MAX:
            raise InterpolationError(f"variables are nested deeper than {NESTING_MAX} levels")
        parts, position = [], 0
        while match := _REFERENCE.search(text, position):
            parts.append(text[position : match.start()])
            position = match.end()
            if match["dollar"]:
                parts.append("$")
                continue
            name, operator = _parse_reference(match)
            value = self._lookup(name, place)
            if not operator:
                if value is None:
                    unset[name] = None
                parts.append(self._result(name, value))
                continue
            end = _closing_brace(text, position)
            argument, position = text[position:end], end + 1
            is_set = bool(value) if operator.startswith(":") else value is not None
            if is_set != operator.endswith("+"):  # the argument is not used, so not evaluated
                parts.append(self._result(name, value))
                continue
            argument = self._expand(argument, place, unset, depth + 1)
            if operator.endswith("?"):
                state = "not set" if value is None else "empty"
                raise InterpolationError(
                    f"variable {name} is {state}: {argument or 'it is required'}"
                )
            parts.append(argument if value else self._result(name, argument))
        return "".join((*parts, text[position:]))

    def _result(self, name: str, value: str | None) -> str:
        """Return the text of a reference, and record the variable if it is empty."""
        if not value:
            self._empty.add(name)
        return value or ""

    def _lookup(self, name: str, place: SourcePosition) -> str | None:
        value = self._variables.get(name)
        if isinstance(value, TracedText):
            self._traced |= value.variables
        self._budget.charge(place, 1, len(value or ""))
        if value and not is_unicode(value):
            raise InterpolationError(f"the value of variable {name} is not UTF-8")
        return value


def referenced_names(text: str) -> set[str]:
    """Return the variables that a string refers to, also in defaults."""
    names = (match["bare"] or match["braced"] for match in _REFERENCE.finditer(text))
    return set(filter(None, names))


def _parse_reference(match: re.Match[str]) -> tuple[str, str]:
    """Return the variable's name and the operator, which is "" for $NAME and ${NAME}."""
    text = match.string
    if match["bare"]:
        return match["bare"], ""
    if not match["braced"]:
        raise InterpolationError(
            f"no variable name after ${{ in {text!r}, {_ESCAPE_HINT}",
            f"no variable name after ${{, {_ESCAPE_HINT}",
        )
    if match["operator"]:
        return match["braced"], match["operator"].removesuffix("}")
    if match.end() == len(text):
        raise _unclosed(text)
    raise InterpolationError(
        f"{match[0]} is followed by {text[match.end()]!r}, expected one of }} :- - :? ? :+ +",
        f"${{ is not followed by a variable's name and }}, {_ESCAPE_HINT}",
    )


def _closing_brace(text: str, start: int) -> int:
    """Return the index of the brace that closes the argument at `start`, on the same line.

    As in Compose, braces nest, the character after a `{` is not counted, and an unbalanced
    argument extends to the last `}` of the line.
    """
    depth, end = 1, len(text)
    for brace in _BRACE.finditer(text, start):
        if brace[0] == "\n":
            end = brace.start()
            break
        depth += -1 if brace[0] == "}" else 1
        if depth == 0:
            return brace.start()
    last = text.rfind("}", start, end)
    if last < 0:
        raise _unclosed(text)
    return last


def _unclosed(text: str) -> InterpolationError:
    return InterpolationError(
        f"${{ has no closing }} in {text!r}, {_ESCAPE_HINT}",
        f"${{ has no closing }}, {_ESCAPE_HINT}",
    )


def interpolate(
    value: Value,
    environment: Mapping[str, str],
    problems: Problems,
    path: str = "",
    budget: ExpansionBudget | None = None,
) -> Value:
    """Substitute variables in all values of a Compose tree; keys are not interpolated.

    Unquoted numbers, booleans and dates outside of `x-` extensions become `TypedScalar`s.
    """
    expander = Expander(environment, problems, budget or ExpansionBudget())
    return _TreeInterpolator(expander, problems).visit(value, path, typed=True)


class _TreeInterpolator:
    """Visits each subtree that aliases share only once, and keeps it shared in the result."""

    def __init__(self, expander: Expander, problems: Problems) -> None:
        self._expander = expander
        self._problems = problems
        self._results: dict[tuple[int, bool], Value] = {}

    def visit(self, value: Value, path: str, *, typed: bool) -> Value:
        if isinstance(value, Scalar) and "$" not in value.text:
            if typed and value.plain and (canonical := canonical_form(value.text)) != value.text:
                return TypedScalar(value.place, value.text, plain=True, canonical=canonical)
            return value
        key = id(value), typed
        if key not in self._results:
            self._results[key] = self._rebuild(value, path, typed=typed)
        return self._results[key]

    def _rebuild(self, value: Value, path: str, *, typed: bool) -> Value:
        match value:
            case Scalar(place, text):
                try:
                    text = self._expander.expand(text, place, path)
                except InterpolationError as error:
                    self._problems.add(place, path, str(error))
                    return value
                return Scalar(place.depending_on(traced_variables(text)), str(text), plain=False)
            case SequenceNode(place, items):
                visited = (
                    self.visit(item, f"{path}[{index}]", typed=typed)
                    for index, item in enumerate(items)
                )
                return SequenceNode(place, tuple(visited))
            case MappingNode(place, entries):
                rebuilt = dict(entries)
                for key, entry in entries.items():
                    is_extension = key.startswith("x-") and isinstance(entry.value, MappingNode)
                    inner_path = f"{path}.{key}" if path else key
                    inner = self.visit(entry.value, inner_path, typed=typed and not is_extension)
                    if inner is not entry.value:
                        rebuilt[key] = Entry(entry.key_position, inner, entry.merge_tag)
                return MappingNode(place, rebuilt)
