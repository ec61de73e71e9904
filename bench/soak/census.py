"""Counts the live objects of this process, and the items in its containers.

It uses only the standard library, because the probe loads it into the processes of a node.
"""

import functools
import gc
import sys
from collections import Counter, deque
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import pairwise
from types import MemberDescriptorType
from typing import Any

CONTAINERS = (dict, list, set, deque, bytearray)
CACHE: Any = type(functools.cache(len))


def take_census() -> Counter[str]:
    """Return the number of objects by type, and of items by the attribute that holds them.

    Keys look like `asyncio.locks.Event` and `swarmpy.store.table.Table._rows[]`. The second kind
    shows strings, numbers and protobuf messages, which the garbage collector does not track.
    A cache has its capacity between the brackets. Frozen objects (`gc.freeze`) are left out.
    """
    counts = Counter({"unreachable objects": gc.collect()})
    for one in gc.get_objects():
        kind = type(one)
        name = f"{kind.__module__}.{kind.__qualname__}"
        counts[name] += 1
        if name.startswith("swarmpy."):
            for attribute, value in _attributes(one):
                if issubclass(type(value), CONTAINERS):
                    counts[f"{name}.{attribute}[]"] += _items(value)
    for name, module in list(sys.modules.items()):
        for attribute, value in list(getattr(module, "__dict__", {}).items()):
            if issubclass(type(value), CONTAINERS) and not attribute.startswith("__"):
                counts[f"{name}.{attribute}[]"] += len(value)
            elif type(value) is CACHE and value.__module__ == name:
                cache = value.cache_info()
                counts[f"{name}.{attribute}[{cache.maxsize or ''}]"] = cache.currsize
    return counts


def steady_growth(censuses: Sequence[Mapping[str, int]]) -> dict[str, int]:
    """Return the total growth of each count that rose in every interval, largest first."""
    growth = {
        name: count - censuses[0].get(name, 0)
        for name, count in censuses[-1].items()
        if all(old.get(name, 0) < new.get(name, 0) for old, new in pairwise(censuses))
    }
    return dict(sorted(growth.items(), key=lambda pair: -pair[1]))


def _attributes(instance: object) -> Iterator[tuple[str, object]]:
    """Yield what an instance stores, without running its `__getattr__` or its properties."""
    with suppress(AttributeError):
        yield from list(object.__getattribute__(instance, "__dict__").items())
    for base in type(instance).__mro__:
        for name, slot in vars(base).items():
            if type(slot) is MemberDescriptorType:
                with suppress(AttributeError):  # the slot is not set
                    yield name, slot.__get__(instance)


def _items(container: object) -> int:
    """Return the length of a container, plus the lengths of the containers in a dictionary."""
    assert isinstance(container, CONTAINERS)
    values = list(dict.values(container)) if isinstance(container, dict) else []
    return len(container) + sum(len(one) for one in values if issubclass(type(one), CONTAINERS))
