"""A child Python process that serves requests as JSON lines over stdin and stdout.

parent: Child.start(module, config) ── {"order": "write", "id": 7, ...} ──> child: serve_parent
                                    <── {"id": 7, ...} ───────────────────
"""

from __future__ import annotations

import asyncio
import itertools
import json
import os
import signal
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, Self

from tests.e2e.paths import REPO_ROOT

LINE_MAX_BYTES = 64 << 20

Answer = dict[str, Any]


class Gone(Exception):
    """The process exited before it responded."""


class Child:
    """The parent's handle. Always call `kill`; the child also exits if its parent does."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self.pid = process.pid
        self._process = process
        self._ids = itertools.count()
        self._asked: dict[int, asyncio.Future[Answer]] = {}
        self._reading = asyncio.get_running_loop().create_task(self._read())

    @classmethod
    async def start(cls, module: str, config: object, log: Path) -> Self:
        """Run a module with `config` as a JSON argument, appending its stderr to `log`."""
        with log.open("ab") as stderr:
            process = await asyncio.create_subprocess_exec(
                *(sys.executable, "-m", module, json.dumps(config)),
                cwd=REPO_ROOT,
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                stderr=stderr,
                limit=LINE_MAX_BYTES,
            )
        return cls(process)

    async def ask(self, order: str, timeout_s: float = 10.0, **values: object) -> Answer:
        """Send a request and return the response.

        Raises:
            ChildExited: the process has exited.
            TimeoutError: there was no response in time. The request may still take effect.
        """
        assert self._process.stdin is not None
        if self._reading.done() or self._process.stdin.is_closing():
            raise Gone
        number = next(self._ids)
        answer: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
        self._asked[number] = answer
        try:
            line = json.dumps({"order": order, "id": number, **values})
            self._process.stdin.write(line.encode() + b"\n")
            async with asyncio.timeout(timeout_s):
                return await answer
        finally:
            self._asked.pop(number, None)

    def signal(self, number: int) -> None:
        """Send a signal unless the process has exited."""
        if self._process.returncode is None:
            with suppress(ProcessLookupError):  # it exited, but asyncio has not noticed yet
                os.kill(self.pid, number)

    async def kill(self) -> None:
        """Send SIGKILL and wait for the process to exit."""
        self.signal(signal.SIGKILL)
        await self._process.wait()
        await self._reading

    async def _read(self) -> None:
        assert self._process.stdout is not None
        while (line := await self._process.stdout.readline()).endswith(b"\n"):
            answer = json.loads(line)
            asked = self._asked.pop(answer.pop("id"), None)
            if asked is not None and not asked.done():
                asked.set_result(answer)
        for asked in self._asked.values():
            if not asked.done():
                asked.set_exception(Gone())
        self._asked.clear()


async def answer_parent(answer: Callable[[str, Answer], Awaitable[Answer]]) -> None:
    """Serve the parent's requests concurrently until stdin is closed."""
    lines = asyncio.StreamReader(limit=LINE_MAX_BYTES)
    await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(lines), sys.stdin
    )

    async def handle(question: Answer) -> None:
        number = question.pop("id")
        found = await answer(question.pop("order"), question)
        sys.stdout.write(json.dumps({"id": number, **found}) + "\n")
        sys.stdout.flush()

    async with asyncio.TaskGroup() as tasks:
        while line := await lines.readline():
            tasks.create_task(handle(json.loads(line)))
