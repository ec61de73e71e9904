"""A child Python process that serves requests as JSON lines over stdin and stdout.

parent: Child.start(module, config) ── {"order": "write", "id": 7, ...} ──> child: serve_parent
                                    <── {"id": 7, ...} ───────────────────
"""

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

Response = dict[str, Any]


class ChildExited(Exception):
    """The process exited before it responded."""


class Child:
    """The parent's handle. Always call `kill`; the child also exits if its parent does."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self.pid = process.pid
        self._process = process
        self._ids = itertools.count()
        self._pending: dict[int, asyncio.Future[Response]] = {}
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

    async def ask(self, order: str, timeout_s: float = 10.0, **values: object) -> Response:
        """Send a request and return the response.

        Raises:
            ChildExited: the process has exited.
            TimeoutError: there was no response in time. The request may still take effect.
        """
        assert self._process.stdin is not None
        if self._reading.done() or self._process.stdin.is_closing():
            raise ChildExited
        number = next(self._ids)
        response: asyncio.Future[Response] = asyncio.get_running_loop().create_future()
        self._pending[number] = response
        try:
            line = json.dumps({"order": order, "id": number, **values})
            self._process.stdin.write(line.encode() + b"\n")
            async with asyncio.timeout(timeout_s):
                return await response
        finally:
            self._pending.pop(number, None)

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
            response = json.loads(line)
            future = self._pending.pop(response.pop("id"), None)
            if future is not None and not future.done():
                future.set_result(response)
        for future in self._pending.values():
            if not future.done():
                future.set_exception(ChildExited())
        self._pending.clear()


async def serve_parent(handler: Callable[[str, Response], Awaitable[Response]]) -> None:
    """Serve the parent's requests concurrently until stdin is closed."""
    lines = asyncio.StreamReader(limit=LINE_MAX_BYTES)
    await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(lines), sys.stdin
    )

    async def handle(request: Response) -> None:
        number = request.pop("id")
        result = await handler(request.pop("order"), request)
        sys.stdout.write(json.dumps({"id": number, **result}) + "\n")
        sys.stdout.flush()

    async with asyncio.TaskGroup() as tasks:
        while line := await lines.readline():
            tasks.create_task(handle(json.loads(line)))
