"""The risks that all calls of a block accept.

A command, a dashboard action and a request of the Docker API each make several SDK calls through
shared code, so these values live in a context variable.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

_ACCEPTED: ContextVar[tuple[str, ...]] = ContextVar("accepted", default=())


@contextmanager
def accepting(items: Iterable[str]) -> Iterator[None]:
    """Add these values of --accept to every write in the block."""
    token = _ACCEPTED.set((*_ACCEPTED.get(), *items))
    try:
        yield
    finally:
        _ACCEPTED.reset(token)


def add_accepted(request: Any) -> None:
    """Add the items of the enclosing `accepting` blocks to a request that can have risks."""
    if hasattr(request, "accept"):
        request.accept[:] = dict.fromkeys([*request.accept, *_ACCEPTED.get()])
