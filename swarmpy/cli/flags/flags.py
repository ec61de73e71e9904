"""Lets a command take many flags as one dataclass, so that commands can share them."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from dataclasses import MISSING, Field, field, fields
from typing import Any, TypeAlias, get_type_hints

import typer

Texts: TypeAlias = list[str]

ADDS = {"token_normalize_func": lambda word: word.removesuffix("-add")}
"""Context settings of a command that understands Docker's --label-add where --label is."""


def many(metavar: str, about: str, *names: str) -> Any:
    """Return an option that may be given often; its field's default is `none()`."""
    return typer.Option(*names, metavar=metavar, help=f"{about} May be given often.")


def none() -> Any:
    return field(default_factory=list)


def with_flags(command: Callable[..., None]) -> Callable[..., None]:
    """Return `command` as typer wants it: each field of its parameter `flags` is an option.

    The fields are annotated as typer's parameters are: `Annotated[int, typer.Option(...)]`.
    """
    hints = get_type_hints(command, include_extras=True)
    kind = hints.pop("flags")
    field_hints = get_type_hints(kind, include_extras=True)
    own = [
        parameter.replace(annotation=hints[name], kind=inspect.Parameter.KEYWORD_ONLY)
        for name, parameter in inspect.signature(command).parameters.items()
        if name != "flags"
    ]
    options = [
        inspect.Parameter(
            one.name,
            inspect.Parameter.KEYWORD_ONLY,
            annotation=field_hints[one.name],
            default=_default(one),
        )
        for one in fields(kind)
    ]

    @functools.wraps(command)
    def called(**values: Any) -> None:
        flags = kind(**{one.name: values.pop(one.name) for one in fields(kind)})
        command(**values, flags=flags)

    del called.__wrapped__  # typer would look through it
    called.__signature__ = inspect.Signature([*own, *options])  # type: ignore[attr-defined]
    called.__annotations__ = {one.name: one.annotation for one in [*own, *options]}
    return called


def _default(one: Field[Any]) -> Any:
    if one.default is not MISSING:
        return one.default
    if one.default_factory is not MISSING:
        return one.default_factory()
    return inspect.Parameter.empty
