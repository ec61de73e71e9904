"""An asyncio event loop whose clock jumps to the next timer instead of waiting.

Sleeping takes no real time, and a run is deterministic for a given seed. Tasks hash by their serial
number, so even a set of tasks has a stable iteration order.
"""

import asyncio
import contextvars
import gc
import random
import selectors
from collections.abc import Callable, Coroutine, Generator
from typing import Any, NoReturn

NAMED_TASKS = 20
"""Maximum number of waiting tasks listed in a deadlock report. The rest are counted."""


class Deadlock(AssertionError):
    """All tasks are blocked and no timer is set."""


class VirtualLoop(asyncio.SelectorEventLoop):
    """An event loop in virtual time. Threads and sockets need real time and are rejected."""

    def __init__(self) -> None:
        self._virtual_time = _VirtualTimeSelector(self._describe_waiting)
        super().__init__(self._virtual_time)
        self._virtual_time.sealed = True
        self._serial = 0
        self.set_task_factory(self._make_task)

    def time(self) -> float:
        return self._virtual_time.now

    def run_in_executor(self, *_args: Any) -> NoReturn:  # type: ignore[override]
        raise AssertionError("threads use real time and cannot run under a virtual loop")

    def _make_task[T](
        self,
        _loop: asyncio.AbstractEventLoop,
        coro: Coroutine[Any, Any, T] | Generator[Any, None, T],
        context: contextvars.Context | None = None,
        name: str | None = None,
    ) -> asyncio.Future[T]:
        self._serial += 1
        task: asyncio.Task[T] = _SerialTask(coro, self, context, self._serial)
        task.set_name(name or f"task-{self._serial}")
        return task

    def _describe_waiting(self) -> str:
        tasks = sorted(asyncio.all_tasks(self), key=hash)
        lines = [f"  {task.get_name()}: {_suspended_at(task)}" for task in tasks[:NAMED_TASKS]]
        if len(tasks) > NAMED_TASKS:
            lines.append(f"  and {len(tasks) - NAMED_TASKS} more")
        return "\n".join(lines)


def run[T](main: Callable[[random.Random], Coroutine[Any, Any, T]], seed: int) -> T:
    """Run `main(rng)` to completion in virtual time, with `rng` seeded from `seed`.

    The cyclic garbage collector is disabled during the run. Its timing varies between processes, so
    it would close abandoned async generators nondeterministically.

    Raises:
        Deadlock: all tasks are blocked. The message lists them.
    """
    gc_was_enabled = gc.isenabled()
    gc.disable()
    try:
        with asyncio.Runner(loop_factory=VirtualLoop) as runner:
            return runner.run(main(random.Random(seed)))
    finally:
        if gc_was_enabled:
            gc.enable()


class _VirtualTimeSelector(selectors.SelectSelector):
    """A selector that advances virtual time instead of blocking."""

    def __init__(self, describe_waiting: Callable[[], str]) -> None:
        super().__init__()
        self.now = 0.0
        self.sealed = False
        self._describe_waiting = describe_waiting

    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        assert not self.sealed, "sockets use real time and cannot run under a virtual loop"
        return super().register(fileobj, events, data)

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout is None:
            raise Deadlock(
                "all tasks are blocked and no timer is set:\n" + self._describe_waiting()
            )
        self.now += timeout
        return []


class _SerialTask[T](asyncio.Task[T]):
    """A task that hashes by creation order instead of by memory address."""

    def __init__(
        self,
        coro: Any,
        loop: asyncio.AbstractEventLoop,
        context: contextvars.Context | None,
        serial: int,
    ) -> None:
        self._serial_number = serial
        super().__init__(coro, loop=loop, context=context)

    def __hash__(self) -> int:
        return self._serial_number

    def __eq__(self, other: object) -> bool:
        return self is other


def _suspended_at(task: asyncio.Task[Any]) -> str:
    """Return the source location at which the task is suspended."""
    frames = task.get_stack()
    if not frames:
        return "waits"
    frame = frames[-1]
    return f"{frame.f_code.co_qualname} at {frame.f_code.co_filename}:{frame.f_lineno}"
