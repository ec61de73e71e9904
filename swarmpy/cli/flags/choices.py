"""Puts what flags say where it belongs: one of some words, one of some items."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, MutableSequence
from typing import Any, TypeVar

import typer

T = TypeVar("T")


def one_of(choices: Mapping[str, T], text: str, option: str) -> T:
    """Return what `text` stands for. Raises typer.BadParameter naming the choices."""
    if text not in choices:
        raise typer.BadParameter(f"{text!r} is none of {', '.join(choices)}", param_hint=option)
    return choices[text]


def merge(present: MutableSequence[T], given: Iterable[T], key: Callable[[T], Any]) -> None:
    """Add what is given to what is present; of two with one key the given one stays."""
    for item in given:
        kept = [one for one in present if key(one) != key(item)]
        del present[:]
        present.extend([*kept, item])


def drop(present: MutableSequence[T], keys: Iterable[Any], key: Callable[[T], Any]) -> None:
    """Take away what has one of these keys; what is not there need not be."""
    for gone in keys:
        for one in [one for one in present if key(one) == gone]:
            present.remove(one)
