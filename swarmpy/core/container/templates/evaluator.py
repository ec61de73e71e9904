"""Evaluates a parsed template. Templates can only read their context, and their work is limited."""

from collections import ChainMap
from collections.abc import Callable, Iterator, Mapping, MutableMapping, Sequence
from contextlib import contextmanager

from swarmpy.core.container.templates.functions import (
    BUILTINS,
    Builtin,
    DataError,
    EvaluationError,
    Struct,
    Value,
    require,
    to_text,
    type_name,
)
from swarmpy.core.container.templates.parser import (
    Action,
    Block,
    Constant,
    Name,
    Node,
    Operand,
    Pipeline,
    invalid_action,
)

MAX_STEPS = 500_000
"""The limit on evaluated operands. Only nested loops get near it."""
MAX_ARGUMENTS = 100
MAX_PROCESSED_CHARS = 8 << 20
"""The limit on the total length of the arguments and results of built-in functions."""
MAX_OUTPUT_CHARS = 64 << 20

type Functions = Mapping[str, Callable[[str], str]]
"""Functions in addition to the built-in ones. Each takes one string."""
type _Scope = ChainMap[str, Value]
"""The variables by name, and the current value under "."."""


def evaluate(nodes: Sequence[Node], context: Struct, functions: Functions) -> str:
    """Return the output of a template. Raises InvalidInput, or what one of `functions` raises."""
    return Evaluator(_with_builtins(functions)).run(nodes, context)


def check(nodes: Sequence[Node], sample: Struct, functions: Functions) -> None:
    """Evaluate every branch once on sample values, to find errors that no real values avoid.

    Raises:
        InvalidInput: for an unknown name, a wrong number of arguments, or a wrong type.
    """
    Evaluator(_with_builtins(functions), is_check=True).run(nodes, sample)


def _with_builtins(functions: Functions) -> Mapping[str, Builtin]:
    added = {name: _string_function(function) for name, function in functions.items()}
    return {**BUILTINS, **added}


class Evaluator:
    """Runs one template once. For other kinds of data, override `select` and `text_of`."""

    def __init__(self, functions: Mapping[str, Builtin], *, is_check: bool = False) -> None:
        self._functions = functions
        self._is_check = is_check
        self._output: list[str] = []
        self._steps = self._processed_chars = self._output_chars = 0

    def run(self, nodes: Sequence[Node], context: Value) -> str:
        """Return the output. Raises InvalidInput."""
        self._run_nodes(nodes, ChainMap({".": context, "$": context}))
        return "".join(self._output)

    def select(self, value: Value, fields: Sequence[str]) -> Value:
        """Return what a chain of fields, such as `.Task.Slot`, refers to."""
        for name in fields:
            value = self._field(value, name)
        return value

    def text_of(self, value: Value) -> str:
        """Return what an action prints for its result."""
        return to_text(value)

    def _run_nodes(self, nodes: Sequence[Node], scope: _Scope) -> None:
        for node in nodes:
            if isinstance(node, str):
                self._write(node)
            elif isinstance(node, Block):
                with _errors_of(node.head):
                    self._run_block(node, scope.new_child())
            else:
                with _errors_of(node):
                    value = self._pipeline(node.pipeline, scope)
                    if node.variables:
                        _assign(node, [value], scope)
                    else:
                        self._write(self.text_of(value))

    def _run_block(self, block: Block, scope: _Scope) -> None:
        value = self._pipeline(block.head.pipeline, scope)
        _assign(block.head, [value, value], scope)
        if block.keyword == "range":
            entries = _entries(value)
            for key, item in [("", "")] if self._is_check else entries:
                self._step()
                _assign(block.head, [key, item], scope)
                self._run_nodes(block.body, scope.new_child({".": item}))
        elif value or self._is_check:
            current: dict[str, Value] = {".": value} if block.keyword == "with" else {}
            self._run_nodes(block.body, scope.new_child(current))
        if not value or self._is_check:
            self._run_nodes(block.otherwise, scope.new_child())

    def _write(self, text: str) -> None:
        self._output_chars += len(text)
        self._output.append(text)

    def _step(self) -> None:
        """Count one step, and enforce the limits."""
        self._steps += 1
        if self._output_chars > MAX_OUTPUT_CHARS:
            raise EvaluationError("too much output", f"at most {MAX_OUTPUT_CHARS} characters")
        if self._steps > MAX_STEPS:
            raise EvaluationError("the template takes too long", f"at most {MAX_STEPS} steps")

    def _pipeline(self, pipeline: Pipeline, scope: _Scope) -> Value:
        piped: list[Value] = []
        for first, *operands in pipeline:
            if isinstance(first, Name):
                piped = [self._call(first.name, operands, piped, scope)]
            elif operands or piped:
                raise EvaluationError("only a function takes arguments", "a function name first")
            else:
                piped = [self._operand(first, scope)]
        return piped[0]

    def _call(
        self, name: str, operands: Sequence[Operand], piped: list[Value], scope: _Scope
    ) -> Value:
        self._step()
        function = self._function(name, len(operands) + len(piped))
        arguments = []
        for operand in operands:
            value = self._operand(operand, scope)
            if name == ("or" if value else "and") and not self._is_check:
                return value  # short-circuit evaluation
            arguments.append(value)
        arguments += piped
        self._count_text(arguments)
        try:
            result = function.call(*arguments)
        except DataError:
            if self._is_check:
                return ""
            raise
        if name in BUILTINS:
            self._count_text([result])
        return result

    def _count_text(self, values: Sequence[Value]) -> None:
        self._processed_chars += sum(len(value) for value in values if isinstance(value, str))
        if self._processed_chars > MAX_PROCESSED_CHARS:
            raise EvaluationError(
                "functions process too much text", f"at most {MAX_PROCESSED_CHARS} characters"
            )

    def _function(self, name: str, argument_count: int) -> Builtin:
        function = self._functions.get(name)
        if function is None:
            known = ", ".join(sorted(self._functions))
            raise EvaluationError(f"function {name} is not available here", f"one of {known}")
        low, high = function.min_arguments, function.max_arguments or MAX_ARGUMENTS
        if not low <= argument_count <= high:
            raise EvaluationError(
                f"wrong number of arguments for {name}",
                str(low) if low == high else f"{low} to {high}",
            )
        return function

    def _operand(self, operand: Operand, scope: _Scope) -> Value:
        self._step()
        if isinstance(operand, Constant):
            return operand.value
        if isinstance(operand, Name):
            return self._call(operand.name, (), [], scope)
        if isinstance(operand.base, str):
            value = _scope_of(operand.base, scope)[operand.base]
        else:
            value = self._pipeline(operand.base, scope)
        return self.select(value, operand.fields)

    def _field(self, value: Value, name: str) -> Value:
        if isinstance(value, Struct):
            if name not in value.fields:
                known = ", ".join(f"{value.path}.{field}" for field in value.fields)
                raise EvaluationError(f"unknown field {value.path}.{name}", f"one of {known}")
            return value.fields[name]
        if not isinstance(value, dict):
            raise EvaluationError(
                f"{type_name(value)} has no field {name}",
                '$ before a top-level field, or index MAP "KEY" for a key with dots',
            )
        if name not in value and not self._is_check:
            raise DataError(f"the map has no key {name}", f'that key, or index MAP "{name}"')
        found: Value = value.get(name, "")
        return found


def _entries(value: Value) -> Sequence[tuple[Value, Value]]:
    """Return the keys and items that `range` visits."""
    if value is None:
        return []
    if isinstance(value, list):
        return list(enumerate(value))
    return sorted(require(value, dict).items())


def _string_function(function: Callable[[str], str]) -> Builtin:
    return Builtin(lambda argument: function(require(argument, str)), 1, 1)


def _assign(action: Action, values: Sequence[Value], scope: _Scope) -> None:
    """Store the last of the values in the last of the action's variables, and so on."""
    for name, value in zip(reversed(action.variables), reversed(values), strict=False):
        (scope.maps[0] if action.declares else _scope_of(name, scope))[name] = value


def _scope_of(name: str, scope: _Scope) -> MutableMapping[str, Value]:
    for variables in scope.maps:
        if name in variables:
            return variables
    raise EvaluationError(f"undefined variable {name}", f"{name} := VALUE before it")


@contextmanager
def _errors_of(action: Action) -> Iterator[None]:
    try:
        yield
    except EvaluationError as error:
        raise invalid_action(action.source, error.problem, error.expected) from None
