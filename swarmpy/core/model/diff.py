"""Finds what differs between two versions of a large mapping, and makes only that anew.

A node is always given all that is wanted, so a change that was missed costs nothing. What has not
changed is the very same object as before, and is passed over in some nanoseconds.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from itertools import compress, filterfalse
from operator import is_not
from typing import Generic, TypeVar

K = TypeVar("K")
V = TypeVar("V")
W = TypeVar("W")


def changed_keys(old: Mapping[K, V], new: Mapping[K, V]) -> list[K]:
    """Return the keys that came, went, or stand for something else. No value is None."""
    if old is new:
        return []
    keys = list(new)
    if keys[: len(old)] == list(old):  # the usual case: nothing is looked up
        others = compress(keys, map(is_not, old.values(), new.values()))
        return [key for key in others if old[key] != new[key]] + keys[len(old) :]
    others = compress(keys, map(is_not, map(old.get, keys), new.values()))
    return [key for key in others if old.get(key) != new[key]] + [
        *filterfalse(new.__contains__, old)
    ]


def patched(old: Mapping[K, V], news: Iterable[tuple[K, V | None]]) -> Mapping[K, V]:
    """Return a mapping with other values, or None for none; itself when nothing differs."""
    differing = [(key, value) for key, value in news if old.get(key) != value]
    if not differing:
        return old
    new = dict(old)
    for key, value in differing:
        if value is None:
            del new[key]
        else:
            new[key] = value
    return new


def without(old: Mapping[K, V], keys: Collection[K]) -> Mapping[K, V]:
    """Return a mapping without some keys; itself when it has none of them."""
    return patched(old, dict.fromkeys(keys).items())


class Derived(Generic[K, V, W]):
    """What a function makes of each item of one mapping after the other; None is left out."""

    def __init__(self, make: Callable[..., W | None]) -> None:
        """`make` takes a key, its value, and the context."""
        self._make = make
        self._source: Mapping[K, V] = {}
        self._context: tuple[object, ...] = ()
        self._made: Mapping[K, W] = {}

    def of(self, source: Mapping[K, V], *context: object) -> Mapping[K, W]:
        """Return it; in another context all is made anew."""
        same = context == self._context
        due = changed_keys(self._source, source) if same else {**self._source, **source}
        news = ((k, self._make(k, source[k], *context) if k in source else None) for k in due)
        self._made = patched(self._made, news)
        self._source, self._context = dict(source), context
        return self._made
