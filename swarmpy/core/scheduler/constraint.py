"""Parses placement constraints and evaluates them against a node's attributes and labels.

    node.labels.disk == ssd             node.role != manager        node.ip == 10.1.0.0/16
    node.labels.zone in (north, south)  engine.labels.gpu not in (k80, m60)
    node.labels.gpu exists              node.labels.legacy not exists
    node.labels.cores > 8               node.hostname =~ db-[0-9]+
    node.labels.disk == ssd || node.labels.cores > 8

Keys are case-sensitive and values are not. A missing label equals no value, so `!=` and `not in`
accept the node, while numeric comparisons and patterns reject it. A pattern must match the whole
value. All constraints must hold; within one constraint, any `||` alternative is enough.
"""

import ipaddress
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache

from swarmpy.core.scheduler import pattern
from swarmpy.errors import InvalidInput
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER

ROLES = ("manager", "worker")
HOSTNAME = "node.hostname"
ADDRESS = "node.ip"

_FIELDS: Mapping[str, Callable[[Node], str]] = {
    "node.id": lambda node: node.id,
    HOSTNAME: lambda node: node.description.hostname,
    "node.role": lambda node: ROLES[0] if node.role == NODE_ROLE_MANAGER else ROLES[1],
    ADDRESS: lambda node: node.status.address,
    "node.platform.os": lambda node: node.description.platform.os,
    "node.platform.arch": lambda node: node.description.platform.architecture,
}
NODE_LABEL = "node.labels."
_LABELS: Mapping[str, Callable[[Node], Mapping[str, str]]] = {
    NODE_LABEL: lambda node: node.spec.labels,
    "engine.labels.": lambda node: node.description.engine_labels,
}
KEYS = (*_FIELDS, *(f"{prefix}NAME" for prefix in _LABELS))
"""All valid keys, for error messages."""


def is_key(key: str) -> bool:
    """Return whether `key` names a node attribute or label."""
    return key in _FIELDS or all(_label(key))


def find_value(key: str, node: Node) -> str | None:
    """Return the node's value for a valid key, or None if it has none.

    A label can be present and empty. An empty attribute counts as missing.
    """
    if key in _FIELDS:
        return _FIELDS[key](node) or None
    prefix, name = _label(key)
    return _LABELS[prefix](node).get(name)


def value_of(key: str, node: Node) -> str:
    """Return the node's value for a valid key, or "" if it has none."""
    return find_value(key, node) or ""


def _label(key: str) -> tuple[str, str]:
    """Return ("node.labels.", NAME), or ("", "") when the key names no label."""
    for prefix in _LABELS:
        if key.startswith(prefix):
            return prefix, key.removeprefix(prefix)
    return "", ""


_KEY = re.compile(r"\s*([^\s=!<>~(),]+)\s*")
_OPERATORS: tuple[tuple[str, re.Pattern[str]], ...] = (
    ("==", re.compile(r"==\s*(?=[^\s=!~])")),
    ("!=", re.compile(r"!=\s*(?=[^\s=!~])")),
    ("=~", re.compile(r"=~\s*(?=\S)")),
    (">", re.compile(r">\s*(?=[^\s=])")),
    ("<", re.compile(r"<\s*(?=[^\s=])")),
    ("not in", re.compile(r"(?<=\s)not\s+in\s*(?=\()")),
    ("in", re.compile(r"(?<=\s)in\s*(?=\()")),
    ("not exists", re.compile(r"(?<=\s)not\s+exists\s*$")),
    ("exists", re.compile(r"(?<=\s)exists\s*$")),
)
OPERATORS = "==, !=, in (...), not in (...), exists, not exists, >, < or =~"
"""All valid operators, for error messages."""
OR = " || "
NEGATED = frozenset({"!=", "not in", "not exists"})
"""Operators that hold for a node without a value for the key."""


@dataclass(frozen=True, slots=True)
class Constraint:
    """One condition on a node."""

    key: str
    operator: str
    values: tuple[str, ...] = ()
    alternatives: tuple[Constraint, ...] = ()
    """Alternatives, any of which also satisfies the constraint."""

    def holds(self, node: Node) -> bool:
        return self._holds(node) or any(other.holds(node) for other in self.alternatives)

    def _holds(self, node: Node) -> bool:
        actual = find_value(self.key, node)
        if actual is None or self.operator.endswith("exists"):
            return (self.operator in NEGATED) is (actual is None)
        match self.operator:
            case "=~":
                return pattern.matches(self.values[0], actual)
            case ">" | "<":
                return self._compare_number(actual)
            case _:
                return self._equals_any(actual) is (self.operator not in NEGATED)

    def __str__(self) -> str:
        return OR.join((self._format(), *map(str, self.alternatives)))

    def _format(self) -> str:
        if not self.values:
            return f"{self.key} {self.operator}"
        if self.operator in {"in", "not in"}:
            return f"{self.key} {self.operator} ({', '.join(self.values)})"
        return f"{self.key}{self.operator}{self.values[0]}"

    def _compare_number(self, actual: str) -> bool:
        number, bound = _number(actual), float(self.values[0])
        if number is None:
            return False
        return number > bound if self.operator == ">" else number < bound

    def _equals_any(self, actual: str) -> bool:
        if self.key == ADDRESS:
            return any(_is_within(actual, value) for value in self.values)
        return actual.casefold() in map(str.casefold, self.values)


@lru_cache(maxsize=4096)
def parse(expression: str) -> Constraint:
    """Parse a constraint expression.

    Raises:
        InvalidInput: it is invalid; the message gives the position and what was expected.
    """
    first, *others = expression.split(OR)
    if others:
        return replace(parse(first), alternatives=tuple(map(parse, others)))
    key = _KEY.match(expression)
    if key is None:
        at = len(expression) - len(expression.lstrip())
        raise _syntax_error(expression, at, f"KEY==VALUE with a key of {', '.join(KEYS)}")
    if not is_key(key[1]):
        raise InvalidInput(
            f"constraint {expression!r} has the unknown key {key[1]!r}, "
            f"expected one of {', '.join(KEYS)}",
            remedy="label nodes with `swarmpy node update --label NAME=VALUE NODE`",
        )
    for operator, form in _OPERATORS:
        found = form.match(expression, key.end())
        if found is not None:
            values = _values(expression, operator, found.end())
            constraint = Constraint(key[1], operator, values)
            _check(expression, constraint, found.end())
            return constraint
    raise _syntax_error(expression, key.end(), f"{OPERATORS}, with a value")


def matches(expressions: Sequence[str], node: Node) -> bool:
    """Return whether `node` meets every constraint. Raises InvalidInput as `parse` does."""
    return all(parse(expression).holds(node) for expression in expressions)


def _values(expression: str, operator: str, start: int) -> tuple[str, ...]:
    rest = expression[start:].rstrip()
    if operator in {"exists", "not exists"}:
        return ()
    if operator not in {"in", "not in"}:
        return (rest,)
    if not rest.endswith(")"):
        raise _syntax_error(expression, start + len(rest), "a ')' after the last value")
    values = []
    at = start + 1
    for item in rest[1:-1].split(","):
        if not item.strip() or set("()") & set(item):
            raise _syntax_error(expression, at, "comma-separated values such as (a, b)")
        values.append(item.strip())
        at += len(item) + 1
    return tuple(values)


def _check(expression: str, constraint: Constraint, at: int) -> None:
    """Reject values that are invalid for the key or operator. `at` is their start position."""
    operator, values = constraint.operator, constraint.values
    if operator in {"<", ">"} and _number(values[0]) is None:
        raise _syntax_error(expression, at, f"a number after {operator}")
    if operator == "=~":
        _check_pattern(expression, values[0], at)
    elif constraint.key == "node.role":
        if operator not in {"==", "!=", "in", "not in"} or any(
            value.casefold() not in ROLES for value in values
        ):
            raise InvalidInput(
                f"constraint {expression!r} can never match, expected the role manager or worker",
                remedy="use node.role==manager or node.role==worker",
            )
    elif constraint.key == ADDRESS and operator in {"==", "!=", "in", "not in"}:
        for value in values:
            if _network(value) is None:
                expected = "addresses or subnets such as 10.1.0.7 or 10.1.0.0/16"
                raise _syntax_error(expression, expression.index(value, at), expected)


def _check_pattern(expression: str, text: str, at: int) -> None:
    try:
        pattern.compiled(text)
    except InvalidInput as error:
        raise InvalidInput(
            f"invalid constraint {expression!r}: {error.message} "
            f"(the pattern starts at character {at + 1}), expected a simple pattern",
            remedy=error.remedy,
        ) from None


def _syntax_error(expression: str, at: int, expected: str) -> InvalidInput:
    found = repr(expression[at : at + 12]) if at < len(expression) else "the end"
    return InvalidInput(
        f"invalid constraint {expression!r} at character {at + 1}: found {found}, "
        f"expected {expected}",
        remedy="use a form such as node.labels.disk==ssd or node.labels.zone in (north, south)",
    )


def _number(text: str) -> float | None:
    return float(text) if re.fullmatch(r"[+-]?\d{1,18}(\.\d{1,18})?", text) else None


@lru_cache(maxsize=4096)
def _network(text: str) -> ipaddress.IPv4Network | ipaddress.IPv6Network | None:
    try:
        return ipaddress.ip_network(text, strict=False)
    except ValueError:
        return None


def _is_within(address: str, subnet: str) -> bool:
    inner, outer = _network(address), _network(subnet)
    if inner is None or outer is None or inner.version != outer.version:
        return False
    return inner.network_address in outer
