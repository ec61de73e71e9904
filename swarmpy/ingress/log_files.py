"""Stores a node's access log in files, within a size limit. Every method blocks.

Each route has two series of files, one for its 5xx responses and one for the rest. The largest
series loses its oldest file first, so a noisy route displaces only its own entries.

    v1/ROUTE.KIND.FIRST_MS    lines of "AT_MS JSON"; its modification time is that of its last entry
    v1/ROUTE.KIND.expired     empty; entries up to its modification time were deleted for space

ROUTE is the route's id in hexadecimal. A line starts with its line break, so one that a power
failure has cut short does not damage the next.
"""

import json
import os
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from swarmpy.core.routes.access_log import is_selected, passes_filters
from swarmpy.pb.access_log_pb2 import AccessLogQuery, NodeAccessLog, NodeAccessLogRequest
from swarmpy.pb.ingress_local_pb2 import IngressRequest

FORMAT: Final = "v1"
TOTAL_MAX_BYTES: Final = 64 << 20
FILE_MAX_BYTES: Final = 256 << 10
BLOCK_BYTES: Final = 4096
"""Each file is charged this much more than its size, which also limits their number."""
KEPT_MS: Final = 30 * 86_400_000
FILE_SPAN_MS: Final = 7 * 86_400_000
"""A file is deleted as a whole, so it must not hold both expired and new entries for long."""

_NAME: Final = re.compile(r"((?:[0-9a-f]{2})*\.(?:errors|sample))\.([0-9]+|expired)")
_LINE: Final = re.compile(rb"^([0-9]{1,15}) (\{.*\})$", re.MULTILINE)
_NS_PER_MS: Final = 1_000_000


@dataclass(slots=True)
class _File:
    path: Path
    first_ms: int
    last_ms: int
    size_bytes: int = 0


class LogFiles:
    """Use it from one thread at a time. Methods raise OSError."""

    def __init__(self, directory: Path, max_bytes: int = TOTAL_MAX_BYTES) -> None:
        self._directory = directory / FORMAT
        self._max_bytes = max_bytes
        self._series: dict[str, list[_File]] = defaultdict(list)
        self._expired_until_ms: dict[str, int] = {}
        """By series."""
        directory.mkdir(mode=0o700, exist_ok=True)
        self._directory.mkdir(exist_ok=True)
        for path in self._directory.iterdir():
            if match := _NAME.fullmatch(path.name):
                status = path.stat()
                last_ms = status.st_mtime_ns // _NS_PER_MS
                if match[2] == "expired":
                    self._expired_until_ms[match[1]] = last_ms
                else:
                    file = _File(path, int(match[2]), last_ms, status.st_size)
                    self._series[match[1]].append(file)

    def append(self, entries: Iterable[IngressRequest], now_ms: int) -> None:
        """Store entries, and delete the files that are too old or exceed the size limit."""
        by_series: dict[str, list[IngressRequest]] = defaultdict(list)
        for entry in entries:
            kind = "errors" if entry.status >= 500 or entry.dropped else "sample"
            by_series[f"{entry.route_id.encode().hex()}.{kind}"].append(entry)
        for series, own in by_series.items():
            self._write(series, own)
        self._delete_older_than(now_ms - KEPT_MS)
        self._enforce_size_limit()

    def _write(self, series: str, entries: list[IngressRequest]) -> None:
        data = b"".join(map(_encode, entries))
        file = self._file_for(series, min(entry.at_ms for entry in entries))
        with file.path.open("ab") as stream:
            stream.write(data)
        file.size_bytes += len(data)
        file.last_ms = max(file.last_ms, *(entry.at_ms for entry in entries))
        _set_time(file.path, file.last_ms)

    def _file_for(self, series: str, first_ms: int) -> _File:
        for file in self._series[series]:
            has_room = file.size_bytes < FILE_MAX_BYTES or file.first_ms == first_ms
            if has_room and 0 <= first_ms - file.first_ms < FILE_SPAN_MS:
                return file
        file = _File(self._directory / f"{series}.{first_ms}", first_ms, first_ms)
        self._series[series].append(file)
        return file

    def _delete_older_than(self, oldest_ms: int) -> None:
        for series, files in list(self._series.items()):
            for file in [one for one in files if one.last_ms < oldest_ms]:
                self._delete(series, file)
        for series, until_ms in list(self._expired_until_ms.items()):
            if until_ms < oldest_ms:
                (self._directory / f"{series}.expired").unlink(missing_ok=True)
                del self._expired_until_ms[series]

    def _enforce_size_limit(self) -> None:
        sizes = {
            series: sum(file.size_bytes + BLOCK_BYTES for file in files)
            for series, files in self._series.items()
        }
        while sum(sizes.values()) > self._max_bytes:
            series = max(sizes, key=sizes.__getitem__)
            oldest = min(self._series[series], key=lambda file: file.last_ms)
            self._delete(series, oldest)
            sizes[series] -= oldest.size_bytes + BLOCK_BYTES
            marker = self._directory / f"{series}.expired"
            marker.touch()
            _set_time(marker, oldest.last_ms)
            self._expired_until_ms[series] = oldest.last_ms

    def _delete(self, series: str, file: _File) -> None:
        file.path.unlink(missing_ok=True)
        self._series[series].remove(file)
        if not self._series[series]:
            del self._series[series]

    def read(self, request: NodeAccessLogRequest, now_ms: int) -> NodeAccessLog:
        """Return the newest entries that a request selects, oldest first.

        The entries of one millisecond are never split between two results.
        """
        query, result = request.query, NodeAccessLog()
        since_ms = max(query.since_ms, now_ms - KEPT_MS)
        until_ms = query.until_ms or 1 << 62
        route_ids = set(request.route_ids)
        files = [
            file
            for series, files in self._series.items()
            if is_selected(_route_id(series), route_ids)
            for file in files
            if file.first_ms <= until_ms
        ]
        lines: list[tuple[int, bytes]] = []
        for file in sorted(files, key=lambda one: one.last_ms, reverse=True):
            if file.last_ms < since_ms:
                break
            in_range = [line for line in _lines(file.path) if since_ms <= line[0] <= until_ms]
            lines += _filtered(in_range, query)
            lines.sort(key=lambda line: line[0])
            page_since_ms = _start_of_page(lines, query.limit, request.max_bytes)
            if page_since_ms > since_ms:
                since_ms, result.continues_until_ms = page_since_ms, page_since_ms - 1
                lines = [line for line in lines if line[0] >= since_ms]
        result.requests.extend(_decode(lines))
        expired_until_ms = self._expired_until(route_ids)
        if 0 < (query.since_ms or query.until_ms) < now_ms - KEPT_MS:
            expired_until_ms = max(expired_until_ms, now_ms - KEPT_MS)
        if expired_until_ms >= query.since_ms:
            result.expired_until_ms = expired_until_ms
        return result

    def _expired_until(self, route_ids: Collection[str]) -> int:
        times_ms = [
            until_ms
            for series, until_ms in self._expired_until_ms.items()
            if is_selected(_route_id(series), route_ids)
        ]
        return max(times_ms, default=0)


def _route_id(series: str) -> str:
    return bytes.fromhex(series.partition(".")[0]).decode(errors="replace")


def _start_of_page(lines: list[tuple[int, bytes]], limit: int, max_bytes: int) -> int:
    """Return the time from which the sorted `lines` fill a page, or 0 if they do not."""
    size_bytes = 0
    for count, (at_ms, text) in enumerate(reversed(lines), 1):
        size_bytes += len(text)
        if count >= limit or size_bytes >= max_bytes:
            return at_ms
    return 0


def _set_time(path: Path, at_ms: int) -> None:
    os.utime(path, ns=(at_ms * _NS_PER_MS, at_ms * _NS_PER_MS))


def _encode(entry: IngressRequest) -> bytes:
    fields = {field.name: value for field, value in entry.ListFields() if field.name != "at_ms"}
    return b"\n%d %b" % (entry.at_ms, json.dumps(fields, separators=(",", ":")).encode())


def _lines(path: Path) -> list[tuple[int, bytes]]:
    try:
        return [(int(at_ms), text) for at_ms, text in _LINE.findall(path.read_bytes())]
    except FileNotFoundError:  # someone has freed disk space
        return []


def _filtered(lines: list[tuple[int, bytes]], query: AccessLogQuery) -> list[tuple[int, bytes]]:
    """Return the lines that pass a query's filters, and those for dropped entries, which might."""
    if not (query.statuses or query.slower_than):
        return lines
    found = []
    for at_ms, text in lines:
        with suppress(ValueError, TypeError):  # a damaged line
            fields = json.loads(text)
            status, took_s = fields.get("status", 0), fields.get("took_s", 0.0)
            if "dropped" in fields or passes_filters(query, status, took_s):
                found.append((at_ms, text))
    return found


def _decode(lines: Iterable[tuple[int, bytes]]) -> Iterator[IngressRequest]:
    """Skip damaged lines, and the fields of newer versions."""
    known = IngressRequest.DESCRIPTOR.fields_by_name
    for at_ms, text in lines:
        with suppress(ValueError, TypeError):
            fields = {name: value for name, value in json.loads(text).items() if name in known}
            yield IngressRequest(at_ms=at_ms, **fields)
