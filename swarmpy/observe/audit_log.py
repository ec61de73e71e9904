"""Stores a manager's audit entries in rotated files of JSON lines, and searches them.

Denials have files of their own, so that a flood of them cannot push out the record of changes.
"""

import io
import json
import logging
import sys
from collections.abc import Generator
from contextlib import ExitStack, closing, suppress
from logging.handlers import RotatingFileHandler
from pathlib import Path
from typing import Final

import structlog
from google.protobuf import json_format

from swarmpy.core.auth.audit import limit_of, matches, merge
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_DENIED, AuditEntries, AuditEntry, AuditQuery

log = structlog.get_logger()

FORMAT: Final = 1
FILE_BYTES: Final = 8 << 20
FILES: Final = 4
"""For each of the two series, including the file that is being written."""


class _Series(RotatingFileHandler):
    """One rotated file. A failed write loses the entry but never fails the audited call."""

    def __init__(self, path: Path, file_bytes: int) -> None:
        super().__init__(path, "a", file_bytes, FILES - 1, encoding="utf-8", delay=True)
        self.path = path
        self.lost = 0
        self._room_bytes = 0
        with suppress(OSError), path.open("rb+") as file:  # end a line that a crash cut off
            file.seek(-1, io.SEEK_END)
            if file.read(1) != b"\n":
                file.write(b"\n")

    def shouldRollover(self, record: logging.LogRecord) -> bool:  # noqa: N802  logging names it
        """Look at the file only when it may be full, because that takes four system calls."""
        size_bytes = len(record.getMessage()) + 1
        self._room_bytes -= size_bytes
        if self._room_bytes > 0:
            return False
        is_full = bool(super().shouldRollover(record))
        if self.stream and not is_full:
            self._room_bytes = self.maxBytes - self.stream.tell() - size_bytes
        return is_full

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802  logging names it
        del record
        self.lost += 1
        if self.lost.bit_count() == 1:  # the 1st, 2nd, 4th, ... time
            log.error("audit_entries_lost", count=self.lost, error=str(sys.exception()))

    def newest_first(self) -> Generator[bytes]:
        """Yield all lines. Files are opened together, so that a rotation repeats no line."""
        paths = [self.path, *(Path(f"{self.path}.{number}") for number in range(1, FILES))]
        with ExitStack() as stack:
            assert self.lock is not None
            with self.lock:
                files = [stack.enter_context(path.open("rb")) for path in paths if path.exists()]
            for file in files:
                yield from reversed(file.read().splitlines())


class AuditLog:
    """May be used from any thread."""

    def __init__(self, directory: Path, file_bytes: int = FILE_BYTES) -> None:
        with suppress(OSError):  # on a full disk the manager still starts
            directory.mkdir(mode=0o700, exist_ok=True)
        self._calls = _Series(directory / "calls.jsonl", file_bytes)
        self._denials = _Series(directory / "denials.jsonl", file_bytes)

    def record(self, entry: AuditEntry) -> None:
        """Append an entry. It is handed to the kernel at once, but not synced."""
        entry.format = FORMAT
        line = json.dumps(json_format.MessageToDict(entry, preserving_proto_field_name=True))
        series = self._denials if entry.outcome == AUDIT_OUTCOME_DENIED else self._calls
        series.handle(logging.makeLogRecord({"msg": line}))

    def read(self, query: AuditQuery) -> AuditEntries:
        """Return the newest matching entries. It blocks, so call it in a thread."""
        limit = limit_of(query)
        return merge(
            [_search(series, query, limit) for series in (self._calls, self._denials)], limit
        )

    def close(self) -> None:
        for series in (self._calls, self._denials):
            with suppress(OSError):
                series.close()


def _search(series: _Series, query: AuditQuery, limit: int) -> AuditEntries:
    # A text search rules out most lines at a fraction of the cost of parsing them.
    texts = (query.user, query.source, query.verb, *query.object.split())
    needles = [json.dumps(text)[1:-1].encode() for text in texts if text]
    found, damaged = list[AuditEntry](), 0
    with closing(series.newest_first()) as lines:
        for line in lines:
            if not all(needle in line for needle in needles):
                continue
            try:
                entry = json_format.Parse(line, AuditEntry(), ignore_unknown_fields=True)
            except json_format.ParseError, UnicodeDecodeError:
                damaged += 1
                continue
            if matches(query, entry):
                found.append(entry)
            if len(found) > limit:
                break
    result = AuditEntries(entries=reversed(found))
    if damaged:
        result.warnings.append(f"{damaged} damaged lines in {series.path.name} were skipped")
    if series.lost:
        result.warnings.append(f"{series.lost} writes to {series.path.name} failed")
    return result
