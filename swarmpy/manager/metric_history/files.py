"""Reads and writes the directory of the metric history. Every method blocks.

A file is written once and never synced. A summary that a power loss has damaged is written again
from the finer files, and any damaged file is copied again from another manager.
"""

import errno
import os
import zlib
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

import structlog
from google.protobuf.message import DecodeError

from swarmpy.manager.metric_history.periods import (
    STEPS,
    Period,
    count_samples,
    improvements,
    parse_period,
    sources_by_time,
    summarize,
    surplus,
)
from swarmpy.pb.metric_files_pb2 import PeriodValues

log = structlog.get_logger()

BATCH_BYTES: Final = 64 << 10
"""A batch for another manager ends with the file that exceeds this. Decoded, a batch takes ten
times as much memory, and the process does not return all of that.
"""


class HistoryFiles:
    """Only one thread may use it. Its methods raise OSError."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._sizes: dict[Period, int] | None = None
        """The size of each file. The directory is listed only once."""

    def periods(self) -> list[Period]:
        return list(self._index())

    def load(self, period: Period) -> PeriodValues | None:
        """Return None if the file is missing or damaged. A damaged one is deleted."""
        path = self._directory / period.file_name
        try:
            return PeriodValues.FromString(zlib.decompress(path.read_bytes()))
        except (OSError, zlib.error, DecodeError) as error:
            if isinstance(error, OSError) and error.errno not in {errno.ENOENT, errno.EIO}:
                raise  # for example too many open files, which says nothing about this one
            log.warning("metric_history_file_damaged", path=str(path), error=str(error))
            with suppress(OSError):
                self._delete(period)
            return None

    def store(self, contents: Mapping[Period, PeriodValues], now_ms: int) -> None:
        """Write files and the summaries of periods that have ended, and enforce the limits."""
        self._directory.mkdir(mode=0o700, exist_ok=True)
        try:
            for period, content in contents.items():
                self._write(period, content)
            for step in STEPS[1:]:
                self._write_summaries(step.step_ms, now_ms)
        finally:
            for period in surplus(self._index(), now_ms):
                self._delete(period)

    def batch_for(self, known: Iterable[Period]) -> tuple[dict[Period, PeriodValues], bool]:
        """Return files that a manager with the `known` ones lacks, and whether more may follow."""
        batch: dict[Period, PeriodValues] = {}
        size_bytes = 0
        for period in improvements(self.periods(), known):
            if (content := self.load(period)) is not None:
                batch[period] = content
                size_bytes += content.ByteSize()
            if size_bytes > BATCH_BYTES:
                return batch, True
        return batch, False

    def _write(self, period: Period, content: PeriodValues) -> None:
        partial = self._directory / "partial"
        size_bytes = partial.write_bytes(zlib.compress(content.SerializeToString(), 1))
        partial.replace(self._directory / period.file_name)
        self._index()[period] = size_bytes

    def _delete(self, period: Period) -> None:
        (self._directory / period.file_name).unlink(missing_ok=True)
        self._index().pop(period, None)

    def _write_summaries(self, step_ms: int, now_ms: int) -> None:
        for at_ms, sources in sources_by_time(self.periods(), step_ms).items():
            is_summarized = sources[0].step_ms == step_ms
            if is_summarized or at_ms + step_ms > now_ms:
                continue
            parts = {source: part for source in sources if (part := self.load(source)) is not None}
            if parts:
                period = Period(step_ms, at_ms, count_samples(parts))
                self._write(period, summarize(list(parts.values())))

    def _index(self) -> dict[Period, int]:
        if self._sizes is None:
            sizes = {}
            with suppress(FileNotFoundError), os.scandir(self._directory) as entries:
                for entry in entries:
                    if (period := parse_period(entry.name)) is not None:
                        sizes[period] = entry.stat().st_size
            self._sizes = sizes
        return self._sizes
