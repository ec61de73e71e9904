"""Finds the texts in the source that can reach a user."""

import ast
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple

SOURCE = Path(__file__).parents[2] / "swarmpy"
NOT_PRINTED = {"pb", "testing"}


class Message(NamedTuple):
    place: str
    """The file and its outermost function or constant, as in `core/model/events.py:start_hint`."""
    text: str
    """With `{}` for each interpolated value."""


@cache
def source_messages() -> list[Message]:
    return [
        message
        for path in sorted(SOURCE.rglob("*.py"))
        if path.relative_to(SOURCE).parts[0] not in NOT_PRINTED
        for message in messages_in(str(path.relative_to(SOURCE)), path.read_text())
    ]


def messages_in(file: str, source: str) -> Iterator[Message]:
    for name, node in _definitions(ast.parse(source).body):
        yield from (Message(f"{file}:{name}", text) for text in _texts(node))


def _definitions(body: list[ast.stmt]) -> Iterator[tuple[str, ast.stmt]]:
    for node in body:
        match node:
            case ast.ClassDef():
                yield from _definitions(node.body)
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                yield node.name, node
            case ast.Assign(targets=[target, *_]) | ast.AnnAssign(target=target):
                yield ast.unparse(target), node
            case _:
                yield "", node


def _texts(node: ast.AST) -> Iterator[str]:
    """Yield the strings except docstrings, and the commands that are built from single words."""
    match node:
        case ast.Expr(value=ast.Constant()):
            return
        case ast.Constant(value=str(text)):
            yield text
            return
        case ast.JoinedStr(values=parts):
            yield "".join(part.value if isinstance(part, ast.Constant) else "{}" for part in parts)
            return
        case ast.Call(args=items) | ast.List(elts=items) | ast.Tuple(elts=items):
            words = [str(item.value) for item in items if isinstance(item, ast.Constant)]
            if len(words) > 1 and all(" " not in word for word in words):
                yield " ".join(words)
    for child in ast.iter_child_nodes(node):
        yield from _texts(child)
