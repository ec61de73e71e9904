"""Runs a handler up to its first transaction, and hands that over instead of committing it."""

from collections.abc import Awaitable
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass

from swarmpy.store.transaction import Transaction


@dataclass(slots=True)
class _Preview:
    is_running: bool = True
    """A task that the handler has started inherits the preview, and may outlive it."""
    tx: Transaction | None = None


class _PreviewEnded(Exception):
    pass


_CURRENT: ContextVar[_Preview | None] = ContextVar("preview", default=None)


async def first_transaction(call: Awaitable[object]) -> Transaction | None:
    """Return the admitted transaction that a handler would commit first. Raises its errors."""
    preview = _Preview()
    token = _CURRENT.set(preview)
    try:
        with suppress(_PreviewEnded):
            await call
    finally:
        preview.is_running = False
        _CURRENT.reset(token)
    return preview.tx


def is_preview() -> bool:
    preview = _CURRENT.get()
    return preview is not None and preview.is_running


def end_if_preview(tx: Transaction) -> None:
    """In a preview, end the handler, with `tx` as the result of `first_transaction`."""
    preview = _CURRENT.get()
    if preview is not None and preview.is_running:
        preview.tx = tx
        raise _PreviewEnded
