"""Prints the past usage of services and nodes, with a row for each step."""

import math
from collections.abc import Callable, Iterator, Mapping
from datetime import datetime
from typing import Final, NamedTuple

from swarmpy import SyncClient
from swarmpy.cli.output import render, time
from swarmpy.cli.output.table import align_rows, write_lines
from swarmpy.pb.metric_history_pb2 import MetricHistory


class Column(NamedTuple):
    title: str
    field: str
    format: Callable[[float], str]
    has_peak: bool = False


def _millicores(cores: float) -> str:
    return f"{round(cores * 1000)}m"


def _mebibytes(size_bytes: float) -> str:
    return f"{int(size_bytes) >> 20}Mi"


def _rate(per_s: float) -> str:
    return f"{per_s:.2f}"


def _milliseconds(duration_s: float) -> str:
    return f"{duration_s * 1000:.0f}ms"


COLUMNS: Final = {
    "service": (
        Column("CPU", "cpu_cores", _millicores, has_peak=True),
        Column("MEMORY", "memory_bytes", _mebibytes, has_peak=True),
        Column("REQUESTS/S", "requests_per_s", _rate),
        Column("ERRORS/S", "errors_per_s", _rate),
        Column("P95", "latency_p95_s", _milliseconds),
    ),
    "node": (
        Column("CPU", "host_cpu_used_cores", _millicores, has_peak=True),
        Column("MEMORY", "host_memory_used_bytes", _mebibytes, has_peak=True),
        Column("DISK", "host_disk_used_bytes", _mebibytes),
    ),
}


def print_usage_history(
    client: SyncClient, kind: str, names: Mapping[str, str], since: str, until: str
) -> None:
    """Print the history of each "service" or "node" in `names`, which is by id."""
    since_ms = time.past_ms(since) if since else 0
    until_ms = time.past_ms(until) if until else 0
    columns, rows = COLUMNS[kind], []
    warnings: set[str] = set()
    for key, name in names.items():
        history = client.metric_history(
            service=key if kind == "service" else "",
            node=key if kind == "node" else "",
            since_ms=since_ms,
            until_ms=until_ms,
        )
        warnings.update(history.warnings)
        found = [[name, *cells] for cells in _rows(history, columns)]
        if not found:
            warnings.add(f"{kind} {name} has no samples in this time")
        rows += found
    headers = ["NAME", "TIME"]
    for column in columns:
        headers += [column.title, f"{column.title}(peak)"] if column.has_peak else [column.title]
    if rows:
        write_lines(align_rows([headers, *rows])[0])
    for warning in sorted(warnings):
        render.warn(warning)


def _rows(history: MetricHistory, columns: tuple[Column, ...]) -> Iterator[list[str]]:
    if not history.series:
        return
    means, peaks = history.series[0], (history.peaks or history.series)[0]
    for position, at_ms in enumerate(history.at_ms):
        cells = []
        for column in columns:
            for series in (means, peaks) if column.has_peak else (means,):
                values = getattr(series, column.field)
                is_known = values and not math.isnan(values[position])
                cells.append(column.format(values[position]) if is_known else "-")
        if set(cells) != {"-"}:
            local_time = datetime.fromtimestamp(at_ms / 1000).astimezone()
            yield [local_time.isoformat(timespec="seconds"), *cells]
