"""Serves the transfer `image.build`: runs one build process at a time, and enforces its limits."""

import asyncio
import io
import os
import shutil
import signal
import sys
import tempfile
from contextlib import suppress
from pathlib import Path
from subprocess import PIPE
from typing import IO, Final

from swarmpy.agent.images.exchange import disk_errors
from swarmpy.agent.pressure_watch import MemoryReader
from swarmpy.core.cluster.memory import memory_pressure
from swarmpy.errors import Unavailable
from swarmpy.interfaces import Clock
from swarmpy.interfaces.transfer import TransferStream
from swarmpy.manager.cancel_scope import run_until_first_done
from swarmpy.pb.builds_pb2 import BuildRequest, BuildResult
from swarmpy.rpc.transfer_stream import in_background, receive_file, send_file

CHECK_INTERVAL_S: Final = 0.2
CLEANUP_TIMEOUT_S: Final = 60.0
LOG_MAX_BYTES: Final = 32 << 20
LOG_TAIL_BYTES: Final = 64 << 10
OTHER_NODE: Final = (
    "build on a larger node: swarmpy node update NODE --label-add swarmpy.build=true"
)
_INHERITED: Final = ("PATH", "PYTHONPATH", "DOCKER_CERT_PATH", "DOCKER_TLS_VERIFY")
"""They locate the programs and the engine."""


class NodeBuilder:
    """`directory` is private to it."""

    def __init__(
        self, directory: Path, engine_host: str, clock: Clock, read_memory: MemoryReader
    ) -> None:
        self._directory = directory.absolute()
        self._engine_host = engine_host
        self._clock = clock
        self._read_memory = read_memory
        self._lock = asyncio.Lock()
        self._process: asyncio.subprocess.Process | None = None

    async def serve(self, stream: TransferStream, _subject: str) -> None:
        """See builds.proto. The process cleans up after this has returned."""
        async with self._lock:
            await self.wait_for_cleanup()
            if pressure := memory_pressure(*self._read_memory(), ""):
                raise Unavailable(pressure, remedy=OTHER_NODE)
            with disk_errors():
                self._directory.mkdir(mode=0o700, exist_ok=True)
                work, data = Path(tempfile.mkdtemp(dir=self._directory)), io.BytesIO()
                await receive_file(stream, data, asyncio.to_thread)
                with (work / "tree.tar").open("wb") as file:
                    await receive_file(stream, file, asyncio.to_thread)
                (work / "request").write_bytes(data.getvalue())
                process = self._process = await self._start(work)
            assert process.stdin is not None, "it is a pipe"
            try:
                request = BuildRequest.FromString(data.getvalue())
                await self._respond(stream, process, work / "log", request)
            finally:
                process.stdin.close()

    async def wait_for_cleanup(self) -> None:
        """Wait for the previous process, and remove what it or a crash has left."""
        if self._process is not None:
            try:
                await asyncio.wait_for(self._process.wait(), CLEANUP_TIMEOUT_S)
            except TimeoutError:
                with suppress(ProcessLookupError):
                    os.killpg(self._process.pid, signal.SIGKILL)
        await asyncio.to_thread(shutil.rmtree, self._directory, ignore_errors=True)

    async def _start(self, work: Path) -> asyncio.subprocess.Process:
        environment = {name: os.environ[name] for name in _INHERITED if name in os.environ}
        environment |= dict.fromkeys(("HOME", "TMPDIR", "DOCKER_CONFIG"), str(work))
        environment |= {"DOCKER_HOST": self._engine_host, "BUILDX_GIT_INFO": "0"}
        plugins = Path(os.environ.get("DOCKER_CONFIG") or Path.home() / ".docker", "cli-plugins")
        with (work / "log").open("ab") as log:
            return await asyncio.create_subprocess_exec(
                *(sys.executable, "-P", "-m", "swarmpy.gitops.builds.process", work, plugins),
                stdin=PIPE, stdout=PIPE, stderr=log, env=environment, start_new_session=True,
                umask=0o022,
            )  # fmt: skip

    async def _respond(
        self,
        stream: TransferStream,
        process: asyncio.subprocess.Process,
        log: Path,
        request: BuildRequest,
    ) -> None:
        result = BuildResult()
        has_ended = asyncio.Event()

        async def read_result() -> None:
            assert process.stdout is not None, "it is a pipe"
            if not result.MergeFromString(await process.stdout.read()):
                result.error, result.aborted = "the build process ended without a result", True

        async def until_closed() -> None:
            await stream.receive()

        async def supervise() -> None:
            """The limits also apply while a slow leader blocks the sending of the log."""
            limits = self._enforce_limits(result, output, request.timeout_s)
            try:
                await run_until_first_done(read_result(), limits, until_closed())
            finally:
                has_ended.set()
            if result.aborted:
                assert process.stdin is not None, "it is a pipe"
                process.stdin.close()

        with log.open("rb") as output:
            async with in_background(supervise()):
                while not has_ended.is_set():
                    if lines := new_lines(output):
                        await _send(stream, BuildResult(log=lines, is_partial=True))
                    await self._clock.sleep(CHECK_INTERVAL_S)
            result.log = new_lines(output)
        await _send(stream, result)
        if not result.error:
            await until_closed()

    async def _enforce_limits(self, result: BuildResult, log: IO[bytes], timeout_s: int) -> None:
        """Return when the build has passed a limit, and name that in `result`."""
        deadline_s = self._clock.monotonic() + timeout_s
        while not result.error:
            await self._clock.sleep(CHECK_INTERVAL_S)
            if pressure := memory_pressure(*self._read_memory(), ""):
                result.error, result.remedy = f"it was aborted because {pressure}", OTHER_NODE
            elif self._clock.monotonic() > deadline_s:
                result.error, result.remedy = f"it took more than {timeout_s} s", OTHER_NODE
            elif os.fstat(log.fileno()).st_size > LOG_MAX_BYTES:
                result.error = f"it printed more than {LOG_MAX_BYTES >> 20} MiB"
        result.aborted = True


async def _send(stream: TransferStream, result: BuildResult) -> None:
    await send_file(stream, io.BytesIO(result.SerializeToString()), asyncio.to_thread)


def new_lines(log: IO[bytes]) -> str:
    """Read the last lines after the current position of a growing file.

    Only complete lines are read, because the leader could not recognize a part of a secret.
    """
    position = log.tell()
    start = log.seek(max(position, log.seek(0, os.SEEK_END) - LOG_TAIL_BYTES))
    data = log.read(LOG_TAIL_BYTES)
    lines = data[: data.rfind(b"\n") + 1]
    if not lines:
        log.seek(position)
        return ""
    log.seek(start + len(lines))
    if start > position:
        lines = b"...\n" + lines.partition(b"\n")[2]
    return lines.decode(errors="replace")
