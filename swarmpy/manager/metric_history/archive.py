"""A manager's metric history of services and nodes: takes samples and answers queries.

One thread of its own does all file operations, so a stalled disk blocks nothing else.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Final

import structlog

from swarmpy.interfaces import Clock
from swarmpy.manager.metric_history.files import HistoryFiles
from swarmpy.manager.metric_history.periods import SAMPLE_MS, Period
from swarmpy.manager.metric_history.query import Query, read_history
from swarmpy.pb.metric_files_pb2 import PeriodValues
from swarmpy.pb.metric_history_pb2 import MetricHistory, MetricSeries

log = structlog.get_logger()


UNWRITTEN_MAX: Final = 140
"""An hour of samples, which stay in memory while they cannot be written."""
READ_TIMEOUT_S: Final = 10.0


class MetricArchive:
    """Without a directory, as in simulations, it has only the samples that fit in memory."""

    def __init__(self, directory: Path | None = None) -> None:
        self._files = None if directory is None else HistoryFiles(directory)
        self._thread = ThreadPoolExecutor(1, "metric-history")
        self._latest: dict[Period, PeriodValues] = {}
        self._unwritten: dict[Period, PeriodValues] = {}
        self._added = asyncio.Event()
        self._write_error = ""

    @property
    def has_files(self) -> bool:
        return self._files is not None

    def add(self, at_ms: int, values: PeriodValues) -> None:
        """Add a sample. It never waits or fails."""
        self._latest = {Period(SAMPLE_MS, at_ms, 1): values}
        self._unwritten.update(self._latest)
        if len(self._unwritten) > UNWRITTEN_MAX:
            del self._unwritten[next(iter(self._unwritten))]
        self._added.set()

    async def write_samples(self, clock: Clock) -> None:
        """Write each added sample, until cancelled. A failed write is repeated with the next."""
        while True:
            await self._added.wait()
            self._added.clear()
            samples = dict(self._unwritten)
            if await self.store(samples, int(clock.now() * 1000)):
                for period in samples:
                    self._unwritten.pop(period, None)

    async def store(self, contents: Mapping[Period, PeriodValues], now_ms: int) -> bool:
        """Write files, and return whether that succeeded."""
        try:
            await self.with_files(lambda files: files.store(contents, now_ms))
        except OSError as error:
            if not self._write_error:
                log.warning("metric_history_not_written", error=str(error))
            self._write_error = _reason(error)
            return False
        self._write_error = ""
        return True

    async def read(self, subjects: Sequence[MetricSeries], query: Query) -> MetricHistory:
        """Return the values of `subjects`, each of which has only its id set.

        If the disk fails, the result has the samples that are in memory, and a warning.
        """
        if query.latest_only and not query.is_range:
            return read_history(subjects, query, self._latest, None)
        read = partial(read_history, subjects, query, dict(self._unwritten))
        if self._files is None:
            return read(None)
        try:
            async with asyncio.timeout(READ_TIMEOUT_S):
                history = await self.with_files(read)
        except OSError as error:  # includes TimeoutError
            history = read(None)
            history.warnings.append(f"the leader cannot read its metric history: {_reason(error)}")
        if self._write_error:
            history.warnings.append(f"the leader cannot store new samples: {self._write_error}")
        return history

    async def with_files[T](self, work: Callable[[HistoryFiles], T]) -> T:
        """Run `work` in the thread that owns the files."""
        assert self._files is not None, "the caller checks has_files"
        return await asyncio.get_running_loop().run_in_executor(self._thread, work, self._files)

    def close(self) -> None:
        self._thread.shutdown(wait=False, cancel_futures=True)


def _reason(error: OSError) -> str:
    """Describe an error without its path, because any member may read the result."""
    return error.strerror or "its disk does not respond"
