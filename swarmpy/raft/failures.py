"""Passes exceptions from event loop callbacks to a task. The loop itself would only log them."""

import asyncio
from types import TracebackType


class Failures:
    """Use `with failures:` in callbacks and `raise_first` in a task. Keeps the first error."""

    def __init__(self) -> None:
        self._failed = asyncio.Event()
        self._first: Exception | None = None

    @property
    def is_empty(self) -> bool:
        return self._first is None

    async def raise_first(self) -> None:
        """Wait for the first failure and raise it."""
        await self._failed.wait()
        assert self._first is not None
        raise self._first

    def __enter__(self) -> None:
        pass

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> bool:
        if not isinstance(error, Exception):
            return False
        self._first = self._first or error
        self._failed.set()
        return True
