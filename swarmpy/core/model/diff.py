"""Diffs two versions of a large mapping, so that only the changed entries are recomputed.

A node always receives the complete desired state, so a missed change does no harm. Unchanged
values are the same objects as before, and the identity check that skips them takes nanoseconds.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from itertools import compress, filterfalse
from operator import is_not


def changed_keys[K, V](old: Mapping[K, V], new: Mapping[K, V]) -> list[K]:
    """Return the keys that were added, removed or changed. Values must not be None."""
    if old is new:
        return []
    keys = list(new)
    if keys[: len(old)] == list(old):  # common case: same key order, so no lookups
        candidates = compress(keys, map(is_not, old.values(), new.values(), strict=False))
        return [key for key in candidates if old[key] != new[key]] + keys[len(old) :]
    candidates = compress(keys, map(is_not, map(old.get, keys), new.values(), strict=True))
    return [key for key in candidates if old.get(key) != new[key]] + [
        *filterfalse(new.__contains__, old)
    ]


def patched[K, V](old: Mapping[K, V], updates: Iterable[tuple[K, V | None]]) -> Mapping[K, V]:
    """Return a copy with the updates applied (None deletes a key), or `old` if nothing changes."""
    differing = [(key, value) for key, value in updates if old.get(key) != value]
    if not differing:
        return old
    new = dict(old)
    for key, value in differing:
        if value is None:
            del new[key]
        else:
            new[key] = value
    return new


def without[K, V](old: Mapping[K, V], keys: Collection[K]) -> Mapping[K, V]:
    """Return a copy without `keys`, or `old` if it has none of them."""
    return patched(old, dict.fromkeys(keys).items())


class DerivedMapping[K, V, W]:
    """Incrementally maps a function over successive versions of a mapping, dropping None
    results.
    """

    def __init__(self, derive: Callable[..., W | None]) -> None:
        """The function is called with a key, its value and the context."""
        self._derive = derive
        self._source: Mapping[K, V] = {}
        self._context: tuple[object, ...] = ()
        self._derived: Mapping[K, W] = {}

    def update(self, source: Mapping[K, V], *context: object) -> Mapping[K, W]:
        """Return the derived mapping. A changed context recomputes every entry."""
        same = context == self._context
        stale_keys = changed_keys(self._source, source) if same else {**self._source, **source}
        updates = (
            (k, self._derive(k, source[k], *context) if k in source else None) for k in stale_keys
        )
        self._derived = patched(self._derived, updates)
        self._source, self._context = dict(source), context
        return self._derived
