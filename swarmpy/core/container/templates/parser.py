"""Parses the supported subset of Go's text/template syntax.

Supported: fields, variables, string, integer and boolean constants, function calls, pipelines,
parentheses, comments, trim markers, and the actions if, else, with, range and end.

Source: https://pkg.go.dev/text/template
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from swarmpy.errors import InvalidInput

MAX_DEPTH = 50
"""The limit on nested blocks and parentheses. Each `else if` counts as one level."""
ESCAPE_REMEDY = 'correct it, or write {{"{{"}} for literal braces'


@dataclass(frozen=True, slots=True)
class Constant:
    value: str | int | bool


@dataclass(frozen=True, slots=True)
class Name:
    """The name of a function."""

    name: str


@dataclass(frozen=True, slots=True)
class Selector:
    """A chain of fields, such as `.Task.Slot` or `$x.Name`."""

    base: str | Pipeline
    """Either ".", a variable name, or a pipeline in parentheses."""
    fields: tuple[str, ...]


type Operand = Constant | Name | Selector
type Pipeline = tuple[tuple[Operand, ...], ...]
"""Commands. The result of each is passed to the next as its last argument."""


@dataclass(frozen=True, slots=True)
class Action:
    source: str
    """The action as written, for error messages."""
    pipeline: Pipeline
    variables: tuple[str, ...] = ()
    """The variables that receive the result. Without any, the result is printed."""
    declares: bool = False
    """True for `:=`, False for `=`."""


@dataclass(frozen=True, slots=True)
class Block:
    keyword: str
    """One of "if", "with" and "range"."""
    head: Action
    body: tuple[Node, ...]
    otherwise: tuple[Node, ...]


type Node = str | Action | Block

_BLOCKS = ("if", "with", "range")
_UNSUPPORTED = ("define", "template", "block", "break", "continue", "nil")
_OPEN = re.compile(r"\{\{(-\s)?")
_CLOSE = re.compile(r"\s+-\}\}\s*|\s*\}\}")
_COMMENT = re.compile(r"/\*.*?\*/", re.DOTALL)
_FIELDS = r"(?:\.[^\W\d]\w*)+"
_TOKEN = re.compile(
    rf"""\s*(
        :=|[=,|(]
        | (?: "(?:[^"\\]|\\.)*" | `[^`]*` | [+-]?(?:0|[1-9][0-9]{{0,17}}) | [^\W\d]\w*
            | (?:\$\w*|\))(?:{_FIELDS})? | {_FIELDS} | \. )
          (?=[\s=,|():}}]|\Z)
    )""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPE = re.compile(
    rb"\\(x[0-9a-fA-F]{2}|[0-3][0-7]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|.)", re.DOTALL
)
_SIMPLE_ESCAPES = dict(zip(b'abfnrtv\\"', b'\a\b\f\n\r\t\v\\"', strict=True))


def invalid_action(source: str, problem: str, expected: str) -> InvalidInput:
    """Return the error for an action. Its message continues the name of the templated field."""
    shown = source if len(source) <= 100 else f"{source[:97]}..."
    return InvalidInput(
        f"has {shown}, which is invalid: {problem}, expected {expected}",
        remedy=ESCAPE_REMEDY,
    )


def parse_template(text: str) -> tuple[Node, ...]:
    """Return the syntax tree of a template. Raises InvalidInput."""
    nodes, last = _parse_nodes(_scan(text), 0)
    if last is not None:
        raise last.error("no block is open", "if, with or range before it")
    return nodes


class _Tokens:
    """The tokens of one action, which are consumed from the left."""

    def __init__(self, source: str, tokens: list[str]) -> None:
        self.source = source
        self._rest = tokens[::-1]

    def peek(self, offset: int = 0) -> str:
        """Return an upcoming token, or "" past the end."""
        return self._rest[-1 - offset] if offset < len(self._rest) else ""

    def take(self) -> str:
        return self._rest.pop() if self._rest else ""

    def expect_end(self) -> None:
        if self._rest:
            raise self.error(f"unexpected {self.peek()}", "the end of the action")

    def error(self, problem: str, expected: str) -> InvalidInput:
        return invalid_action(self.source, problem, expected)


def _scan(text: str) -> Iterator[str | _Tokens]:
    """Yield literal text and actions, with trim markers applied and comments removed."""
    position = 0
    while opening := _OPEN.search(text, position):
        literal = text[position : opening.start()]
        yield literal.rstrip() if opening[1] else literal
        position, tokens = opening.end(), []
        comment = _COMMENT.match(text, position)
        if comment:
            position = comment.end()
        while not (closing := _CLOSE.match(text, position)):
            token = None if comment else _TOKEN.match(text, position)
            if token is None:
                raise _syntax_error(text, opening.start(), position)
            tokens.append(token[1])
            position = token.end()
        position = closing.end()
        if not comment:
            yield _Tokens(text[opening.start() : position].rstrip(), tokens)
    yield text[position:]


def _syntax_error(text: str, start: int, position: int) -> InvalidInput:
    end = text.find("}}", position)
    if end < 0:
        return InvalidInput("has {{ without }}, expected both", remedy=ESCAPE_REMEDY)
    return invalid_action(
        text[start : end + 2],
        f"cannot parse {text[position:end].strip()[:30]!r}",
        "a field, variable, function, string or decimal integer",
    )


def _parse_nodes(
    items: Iterator[str | _Tokens], depth: int
) -> tuple[tuple[Node, ...], _Tokens | None]:
    """Parse up to the next `else` or `end`. Return that action too, or None at the end."""
    nodes: list[Node] = []
    for item in items:
        if isinstance(item, str):
            nodes.append(item)
        elif item.peek() in {"else", "end"}:
            return tuple(nodes), item
        elif item.peek() in _BLOCKS:
            nodes.append(_parse_block(item, items, depth + 1))
        else:
            nodes.append(_parse_action(item, depth))
    return tuple(nodes), None


def _parse_block(tokens: _Tokens, items: Iterator[str | _Tokens], depth: int) -> Block:
    keyword = tokens.take()
    head = _parse_action(tokens, depth, has_key=keyword == "range")
    body, last = _parse_nodes(items, depth)
    otherwise: tuple[Node, ...] = ()
    if last is not None and last.peek() == "else":
        last.take()
        if last.peek() == keyword != "range":  # `else if` shares the `end` of its block
            return Block(keyword, head, body, (_parse_block(last, items, depth + 1),))
        last.expect_end()
        otherwise, last = _parse_nodes(items, depth)
    if last is None:
        raise tokens.error("the block is not closed", "{{end}} after it")
    if last.take() != "end":
        raise last.error("the block already has an else", "{{end}}")
    last.expect_end()
    return Block(keyword, head, body, otherwise)


def _parse_action(tokens: _Tokens, depth: int, *, has_key: bool = False) -> Action:
    """Parse a pipeline and any assignment before it. `has_key` allows `$key, $value :=`."""
    count = 2 if has_key and tokens.peek(1) == "," else 1
    variables = tuple(tokens.peek(2 * index) for index in range(count))
    operator = tokens.peek(2 * count - 1)
    if operator in {":=", "="} and all(re.fullmatch(r"\$\w+", name) for name in variables):
        for _ in range(2 * count):
            tokens.take()
    else:
        variables = ()
    pipeline = _parse_pipeline(tokens, depth)
    tokens.expect_end()
    return Action(tokens.source, pipeline, variables, declares=operator == ":=")


def _parse_pipeline(tokens: _Tokens, depth: int) -> Pipeline:
    if depth > MAX_DEPTH:
        raise tokens.error("it is nested too deeply", f"at most {MAX_DEPTH} levels")
    commands = []
    while True:
        operands = [_parse_operand(tokens, depth)]
        while tokens.peek()[:1] not in {"", "|", ")"}:
            operands.append(_parse_operand(tokens, depth))
        commands.append(tuple(operands))
        if tokens.peek() != "|":
            return tuple(commands)
        tokens.take()


def _parse_operand(tokens: _Tokens, depth: int) -> Operand:
    token = tokens.take()
    if token == "(":  # noqa: S105  a lexical token
        pipeline = _parse_pipeline(tokens, depth + 1)
        closing, *fields = tokens.take().split(".")
        if closing != ")":
            raise tokens.error("a parenthesis is not closed", "')'")
        return Selector(pipeline, tuple(fields))
    if token.startswith((".", "$")):
        base, *fields = token.split(".")
        return Selector(base or ".", tuple(filter(None, fields)))
    if token.startswith(('"', "`")):
        return Constant(_unquote(token, tokens))
    if token in {"true", "false"}:
        return Constant(token.startswith("t"))
    if token.lstrip("+-").isdecimal():
        return Constant(int(token))
    if token in _UNSUPPORTED:
        raise tokens.error(f"{token} is not supported", "a pipeline, if, with or range")
    if token.isidentifier():
        return Name(token)
    problem = f"unexpected {token}" if token else "a value is missing"
    raise tokens.error(problem, "a field, constant or function")


def _unquote(quoted: str, tokens: _Tokens) -> str:
    if quoted.startswith("`"):
        return quoted[1:-1].replace("\r", "")

    def unescape(escape: re.Match[bytes]) -> bytes:
        code = escape[1]
        if len(code) == 1:
            return bytes([_SIMPLE_ESCAPES[code[0]]])
        number = int(code, 8) if code[:1].isdigit() else int(code[1:], 16)
        if not number:
            raise ValueError("NUL")
        return chr(number).encode() if code[:1] in b"uU" else bytes([number])

    try:
        return _ESCAPE.sub(unescape, quoted[1:-1].encode()).decode()
    except KeyError, ValueError, OverflowError:
        raise tokens.error("invalid escape sequence", "UTF-8 text without NUL") from None
