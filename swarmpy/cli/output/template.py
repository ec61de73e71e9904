"""Templates for --format: Go's syntax, applied to the columns and fields of each row.

Source: https://docs.docker.com/engine/cli/formatting/
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, override

import typer

from swarmpy.cli.output.messages import escape_text
from swarmpy.cli.output.table import Fields, field_of
from swarmpy.core.container.templates.evaluator import Evaluator
from swarmpy.core.container.templates.functions import (
    BUILTINS,
    Builtin,
    Struct,
    Value,
    require,
    to_text,
)
from swarmpy.core.container.templates.parser import (
    Action,
    Block,
    Name,
    Node,
    Operand,
    Pipeline,
    Selector,
    parse_template,
)
from swarmpy.errors import InvalidInput

_ROW = Struct("", {})
"""Stands for the current row, whose fields are computed only when they are used."""


@dataclass(frozen=True, slots=True)
class Template:
    """A template that yields one line per row, such as `{{.Name}} {{json .Spec.Labels}}`."""

    nodes: Sequence[Node]
    is_table: bool
    """The template starts with "table": tab-separated fields are aligned under headers."""

    @classmethod
    def parse(cls, text: str) -> Template:
        """Parse a template. Raises typer.BadParameter."""
        body = text.replace("\\t", "\t").replace("\\n", "\n").removeprefix("table ")
        if "{{" not in body:
            raise typer.BadParameter(
                f"invalid format {text!r}: expected table, json, yaml or a template such as "
                "'{{.Name}} {{.Image}}' or '{{json .}}'"
            )
        try:
            nodes = parse_template(body)
        except InvalidInput as error:
            raise typer.BadParameter(f"the template {error.message}") from None
        for operand in _operands(nodes):
            if isinstance(operand, Name) and operand.name not in _FUNCTIONS:
                raise typer.BadParameter(
                    f"the template has the unknown function {operand.name}, expected a field "
                    f"such as .Name, or one of {', '.join(sorted(_FUNCTIONS))}"
                )
        return cls(nodes, is_table=text.startswith("table "))

    def fill(self, row: Fields[Any]) -> str:
        """Render the template for one row, with control characters escaped. Raises InvalidInput."""
        try:
            return _RowEvaluator(row).run(self.nodes, _ROW)
        except InvalidInput as error:
            remedy = "to see the fields: --format '{{json .}}'"
            raise InvalidInput(f"--format {error.message}", remedy=remedy) from None

    def headers(self) -> str:
        """Return the header line, in which each action or block is named after its first field."""
        return "".join(node if isinstance(node, str) else _header(node) for node in self.nodes)


def _header(node: Action | Block) -> str:
    for operand in _operands([node]):
        if isinstance(operand, Selector) and operand.fields:
            return operand.fields[-1].upper()
    return ""


def _operands(nodes: Sequence[Node]) -> Iterator[Operand]:
    for node in nodes:
        if isinstance(node, Block):
            yield from _operands([node.head, *node.body, *node.otherwise])
        elif isinstance(node, Action):
            yield from _pipeline_operands(node.pipeline)


def _pipeline_operands(pipeline: Pipeline) -> Iterator[Operand]:
    for command in pipeline:
        for operand in command:
            if isinstance(operand, Selector) and not isinstance(operand.base, str):
                yield from _pipeline_operands(operand.base)
            yield operand


class _RowEvaluator(Evaluator):
    """A field that a row lacks is no error, because unset messages are left out."""

    def __init__(self, row: Fields[Any]) -> None:
        super().__init__(_FUNCTIONS)
        self._row = row

    @override
    def select(self, value: Value, fields: Sequence[str]) -> Any:
        return self._row.value(".".join(fields)) if value is _ROW else field_of(value, fields)

    @override
    def text_of(self, value: Value) -> str:
        return escape_text(value) if isinstance(value, str) else _json(value)


def _json(value: Value) -> str:
    """Return JSON that `escape_text` leaves unchanged."""
    text = json.dumps(value, ensure_ascii=False)
    return text if escape_text(text) == text else json.dumps(value)


def _index(found: Any, *keys: Value) -> Any:
    """Return an item of nested maps and lists; "" for a missing key, and None beyond a list."""
    for key in keys:
        if isinstance(found, list):
            position: int = require(key, int)
            found = found[position] if 0 <= position < len(found) else None
        elif found is not None:
            found = require(found, dict).get(require(key, str), "")
    return found


def _join(items: Value, separator: Value) -> str:
    return str(require(separator, str).join(map(to_text, require(items or [], list))))


def _split(text: Value, separator: Value) -> list[str]:
    whole: str = require(text, str)
    return whole.split(require(separator, str)) if separator else list(whole)


_FUNCTIONS: Mapping[str, Builtin] = {
    **BUILTINS,
    "index": Builtin(_index, 2),
    "join": Builtin(_join, 2, 2),
    "json": Builtin(_json, 1, 1),
    "lower": Builtin(lambda text: require(text, str).lower(), 1, 1),
    "split": Builtin(_split, 2, 2),
    "truncate": Builtin(lambda text, length: require(text, str)[: require(length, int)], 2, 2),
    "upper": Builtin(lambda text: require(text, str).upper(), 1, 1),
}
"""Go's functions and the docker CLI's, whose `join` differs from that of a service's templates."""
