"""Runs one restic command, with its credentials in the environment."""

import asyncio
import io
import os
import shutil
import signal
import sys
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections import deque
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final

from swarmpy.errors import WrongState
from swarmpy.pb.backups_pb2 import RepositoryAccess
from swarmpy.runtime.storage.restic.errors import is_item_error, retried_open_error

INTERRUPT_S: Final = 1.0
"""How long an interrupted restic may take to remove its lock."""
OPEN_ATTEMPTS: Final = 3
"""Newer versions try to open a repository for 15 minutes, even with wrong keys or no bucket."""
READ_BYTES: Final = 1 << 20
KEPT_LINES: Final = 200
LINE_MAX_BYTES: Final = 8192

_INHERITED: Final = (
    "PATH", "HOME", "TMPDIR", "SSL_CERT_FILE", "SSL_CERT_DIR",
    "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy",
)  # fmt: skip
# restic must die with the daemon: it would go on to read a copy that the next daemon changes or
# removes. The daemon cannot fork, so a small program sets PR_SET_PDEATHSIG. It also gives up the
# daemon's protection from the OOM killer, and yields the processor to tasks.
_LAUNCHER: Final = """
import ctypes, os, sys
if ctypes.CDLL(None).prctl(1, 9, 0, 0, 0) or os.getppid() != int(sys.argv[1]):
    sys.exit("cannot tie restic to the daemon")
try:
    with open("/proc/self/oom_score_adj", "w") as file:
        file.write("500")
except OSError:
    pass
os.nice(5)
os.execv(sys.argv[2], sys.argv[2:])
"""


class Command(asyncio.Protocol):
    """A running restic. It is also the protocol that reads its stderr."""

    def __init__(self, process: Process) -> None:
        assert process.stdout is not None
        self.stdout = process.stdout
        self.stderr_lines: deque[str] = deque(maxlen=KEPT_LINES)
        self.item_error = ""
        """The first report of a file that a backup cannot read."""
        self._process = process
        self._failed_opens = 0
        self._unfinished_line = b""
        self._stderr_closed = asyncio.Event()

    async def wait(self) -> int:
        """Return the exit code. The caller has read all of stdout."""
        await self._stderr_closed.wait()
        return await self._process.wait()

    async def close(self) -> None:
        """End the process if it still runs."""
        try:
            self._signal(signal.SIGINT)
            await self._wait_briefly()
        finally:
            self._signal(signal.SIGKILL)
        await self._wait_briefly()

    def data_received(self, data: bytes) -> None:
        *lines, rest = (self._unfinished_line + data).split(b"\n")
        self._unfinished_line = rest[:LINE_MAX_BYTES]
        for raw in lines:
            line = raw[:LINE_MAX_BYTES].decode(errors="replace").removeprefix("\x1b[2K").strip()
            if not line or self._failed_opens == OPEN_ATTEMPTS:  # the rest is about the interrupt
                continue
            self.stderr_lines.append(line)
            if fatal := retried_open_error(line):
                self._failed_opens += 1
                if self._failed_opens == OPEN_ATTEMPTS:
                    self.stderr_lines.append(fatal)
                    self._signal(signal.SIGINT)
            if is_item_error(line) and not self.item_error:
                self.item_error = line
                self._signal(signal.SIGINT)  # it would go on to save an incomplete snapshot

    def connection_lost(self, _error: Exception | None) -> None:
        self.data_received(b"\n")
        self._stderr_closed.set()

    async def _wait_briefly(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(INTERRUPT_S):
                while await self.stdout.read(READ_BYTES):
                    pass
                await self._process.wait()

    def _signal(self, number: int) -> None:
        """Only a kill includes ssh and rclone, which restic needs to remove its lock."""
        if self._process.returncode is None:
            with suppress(ProcessLookupError):
                (os.killpg if number == signal.SIGKILL else os.kill)(self._process.pid, number)


@asynccontextmanager
async def running(
    access: RepositoryAccess,
    arguments: Sequence[str],
    cache: Path,
    *,
    directory: Path | None = None,
    stdin: BinaryIO | None = None,
) -> AsyncIterator[Command]:
    """Run restic for the duration of the block. Raises WrongState if it cannot be started."""
    program = shutil.which("restic")
    if program is None:
        raise WrongState(
            f"restic is not installed on {os.uname().nodename}",
            remedy="install restic 0.14 or later there, as a package or from https://restic.net",
        )
    environment = {
        **{name: os.environ[name] for name in _INHERITED if name in os.environ},
        **access.environment,
        "RESTIC_REPOSITORY": access.location,
        "RESTIC_PASSWORD": access.password,
        "RESTIC_KEY_HINT": access.key_hint,
        "RESTIC_CACHE_DIR": str(cache),
        "RESTIC_PROGRESS_FPS": "0.2",
        "TZ": "UTC",  # of --time
    }
    argv = [sys.executable, "-I", "-S", "-c", _LAUNCHER, str(os.getpid()), program, *arguments]
    async with AsyncExitStack() as stack:
        reading, writing = os.pipe()
        stderr = stack.enter_context(io.FileIO(reading))
        try:
            process = await asyncio.create_subprocess_exec(
                *argv,
                stdin=stdin or DEVNULL,
                stdout=PIPE,
                stderr=writing,
                cwd=directory or "/",
                env=environment,
                limit=READ_BYTES,
                start_new_session=True,  # ssh must not ask for a password on the daemon's terminal
            )
        except OSError as error:
            raise WrongState(f"cannot start restic: {error}") from error
        finally:
            os.close(writing)
        command, transport = Command(process), None
        try:
            loop = asyncio.get_running_loop()
            transport, _ = await loop.connect_read_pipe(lambda: command, stderr)
            yield command
        finally:
            if transport is not None:
                stack.callback(transport.close)
            await command.close()
