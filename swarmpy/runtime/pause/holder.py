"""Runs the process that holds a pause, and resumes what a killed one has left paused.

An empty file in `directory` names each target until it has been resumed. It is not flushed,
because no pause outlasts a power loss.
"""

import asyncio
import subprocess
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import structlog

from swarmpy.concurrency.task_group import uninterrupted
from swarmpy.errors import EngineUnavailable, WrongState
from swarmpy.runtime.pause import holder_main
from swarmpy.runtime.pause.pauses import limit_passed
from swarmpy.system.linux import outside_unit

log = structlog.get_logger()

PROCESS_GROUPS = "-"


def interrupted() -> WrongState:
    return WrongState("a container was resumed or restarted from outside during its pause")


class Holder:
    def __init__(self, directory: Path, engine_socket: str) -> None:
        """With `PROCESS_GROUPS` as the socket, the targets are process groups."""
        self._directory = directory
        self._socket = engine_socket
        self._held: set[Path] = set()

    @asynccontextmanager
    async def holding(self, targets: Sequence[str], limit_s: float) -> AsyncIterator[None]:
        """Keep the targets paused in the block. Raises like `Runtime.paused`."""
        if not targets:
            yield
            return
        records = [self._directory / target for target in targets]
        self._held.update(records)
        try:
            await asyncio.to_thread(self._record, records)
            argv = await asyncio.to_thread(outside_unit, self._argv(limit_s, targets))
            process = subprocess.Popen(  # noqa: ASYNC220  asyncio would kill it on a shutdown
                argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True
            )
        except BaseException:
            self._held.difference_update(records)
            raise
        assert process.stdin is not None
        assert process.stdout is not None
        try:
            line = (await asyncio.to_thread(process.stdout.readline)).decode().strip()
            if line != holder_main.PAUSED:
                raise EngineUnavailable(f"could not pause a container: {line or 'no response'}")
            yield
        finally:
            process.stdin.close()
            loop = asyncio.get_running_loop()
            # Even if the caller is cancelled, the next pause must not overlap this one.
            code = await uninterrupted(loop.run_in_executor(None, self._finish, process, records))
        if code:
            raise limit_passed(limit_s) if code == holder_main.LIMIT_PASSED else interrupted()

    async def resume_leftovers(self) -> None:
        """Resume what stayed paused because the daemon and the holder were both killed."""
        if records := [path for path in self._directory.glob("*") if path not in self._held]:
            await asyncio.to_thread(self._resume, records)

    def _argv(self, limit_s: float, targets: Sequence[str]) -> list[str]:
        script = holder_main.__file__
        return [sys.executable, "-I", "-S", script, str(limit_s), self._socket, *targets]

    def _record(self, records: Sequence[Path]) -> None:
        with suppress(OSError):  # a full disk must not prevent a backup
            self._directory.mkdir(parents=True, exist_ok=True)
            for path in records:
                path.touch()

    def _finish(self, process: subprocess.Popen[bytes], records: Sequence[Path]) -> int:
        assert process.stdout is not None
        code = process.wait()
        process.stdout.close()
        if code in {0, holder_main.LIMIT_PASSED}:
            _remove(records)
        else:
            self._resume(records)
        self._held.difference_update(records)
        return code

    def _resume(self, records: Sequence[Path]) -> None:
        targets = [path.name for path in records]
        if subprocess.run(self._argv(0, targets), check=False).returncode:
            log.error("containers_not_resumed", containers=targets, remedy="docker unpause")
        else:
            _remove(records)


def _remove(records: Sequence[Path]) -> None:
    for path in records:
        with suppress(OSError):
            path.unlink()
