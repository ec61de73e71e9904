"""Renders tables, live progress, warnings and errors. This is the only module that uses rich."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, TypeVar

from google.protobuf.message import Message
from rich.console import Console
from rich.live import Live
from rich.padding import Padding
from rich.segment import Segment, Segments
from rich.table import Table
from rich.text import Text

from swarmpy.cli.flags.base import Format, ListFlags
from swarmpy.cli.output import table as text_table
from swarmpy.cli.output.messages import escape_controls, escaped_lines
from swarmpy.cli.output.serialize import plain
from swarmpy.cli.output.table import Columns, Fields, matches_filters

R = TypeVar("R")
M = TypeVar("M", bound=Message)

PIPE_COLUMNS = 10_000
"""Console width when the output is not a terminal, so that `grep` and `awk` see whole lines."""
COLOURS = {
    "running": "green",
    "ready": "green",
    "complete": "green",
    "completed": "green",
    "active": "green",
    "yes": "green",
    "failed": "red",
    "rejected": "red",
    "orphaned": "red",
    "down": "red",
    "no": "red",
    "warning": "yellow",
    "pending": "yellow",
    "drain": "yellow",
    "pause": "yellow",
}
"""Colors of the cells that consist of exactly one of these words."""
GAP = "  "
UNTRUNCATED_COLUMNS = frozenset({"MESSAGE"})
"""Headers of last columns that must never be truncated."""


def console(*, stderr: bool = False) -> Console:
    """Return a console for the current stdout or stderr. NO_COLOR and pipes disable color."""
    stream = sys.stderr if stderr else sys.stdout
    return Console(
        file=stream,
        width=None if stream.isatty() else PIPE_COLUMNS,
        highlight=False,
        markup=False,
        emoji=False,
        soft_wrap=not stream.isatty(),
    )


def echo(text: str) -> None:
    """Print a line on stdout."""
    console().print(text)


def warn(text: str) -> None:
    """Print a warning on stderr."""
    console(stderr=True).print(Text.assemble(("warning: ", "yellow"), escape_controls(text)))


def fail(message: str, remedy: str) -> None:
    """Print an error message and its hint on stderr."""
    out = console(stderr=True)
    for line in escaped_lines(message):
        out.print(Text.assemble(("error: ", "bold red"), line))
    if remedy:
        out.print(Text.assemble(("hint: ", "cyan"), "\n".join(escaped_lines(remedy))))


def table(rows: Iterable[Sequence[str]], headers: Sequence[str]) -> Table:
    """Return a borderless table. On a narrow terminal, its widest columns are truncated."""
    result = Table(box=None, pad_edge=False, padding=(0, len(GAP), 0, 0), header_style="bold")
    for header in headers:
        result.add_column(_cell(header), no_wrap=header == "ID")
    for row in rows:
        result.add_row(*map(_cell, row))
    return result


def _cell(text: str) -> Text:
    return Text(escape_controls(text), COLOURS.get(text, ""), no_wrap=True, overflow="ellipsis")


def _print_table(rows: Sequence[Sequence[str]], headers: Sequence[str]) -> None:
    """Print a table. If the messages do not fit, each is printed in full below its row."""
    out = console()
    widths = text_table.align_rows([headers, *rows], gap=GAP)[1]
    if headers[-1] not in UNTRUNCATED_COLUMNS or sum(widths) + len(GAP) * len(widths) <= out.width:
        out.print(table(rows, headers))
        return
    narrow = table([row[:-1] for row in rows], headers[:-1])
    head, *lines = out.render_lines(narrow, pad=False)
    out.print(Segments([*head, Segment.line()]), end="")
    for line, row in zip(lines, rows, strict=True):
        out.print(Segments([*line, Segment.line()]), end="")
        if row[-1]:
            out.print(Padding(Text(row[-1]), (0, 0, 0, 4), expand=False))


def show(
    rows: Iterable[R],
    columns: Columns[R],
    output: Format,
    to_plain: Callable[[R], Any],
    *,
    truncate: bool = True,
) -> None:
    """Print rows in the `output` format. `to_plain` converts a row to JSON-compatible values."""
    if output.template:
        lines = [output.template.fill(Fields(row, columns, to_plain)) for row in rows]
        if output.template.is_table:
            cells = [line.split("\t") for line in (output.template.headers(), *lines)]
            lines = text_table.align_rows(cells, gap=GAP)[0]
        text_table.write_lines(lines)
    elif output is Format.TABLE:
        cells = [[escape_controls(column(row)) for column in columns.values()] for row in rows]
        if truncate and is_live():
            _print_table(cells, list(columns))
        else:
            text_table.write_lines(text_table.align_rows([list(columns), *cells], gap=GAP)[0])
    else:
        dump([to_plain(row) for row in rows], output)


def show_one(row: R, columns: Columns[R], output: Format, to_plain: Callable[[R], Any]) -> None:
    """Print one row that follows an earlier list, as a line of text or JSON, or as YAML."""
    if output is Format.TABLE:
        echo("  ".join(escape_controls(column(row)) for column in columns.values()))
    elif output is Format.JSON:
        echo(json.dumps(to_plain(row), ensure_ascii=False))
    else:
        dump([to_plain(row)], output)


def listing(
    rows: Iterable[R],
    columns: Columns[R],
    identify: Callable[[R], str],
    flags: ListFlags,
    to_plain: Callable[[Any], Any] = plain,
) -> None:
    """Filter and print the rows of an `ls` command. With --quiet, print only `identify(row)`."""
    if flags.filter:
        rows = [
            row for row in rows if matches_filters(Fields(row, columns, to_plain), flags.filter)
        ]
    if flags.quiet:
        text_table.write_lines([identify(row) for row in rows])
    else:
        show(rows, columns, flags.output, to_plain, truncate=not flags.no_trunc)


def inspect(value: Message | Mapping[str, Any], output: Format) -> None:
    """Print one object in full. The default is YAML, because a table would omit fields."""
    values = plain(value) if isinstance(value, Message) else value
    dump(values, Format.YAML if output is Format.TABLE else output)


def inspect_all(values: Sequence[Message | Mapping[str, Any]], output: Format) -> None:
    """Print objects in full: several as a list, or as one line each with a template."""
    if len(values) == 1 or output.template:
        for value in values:
            inspect(value, output)
        return
    objects = [plain(value) if isinstance(value, Message) else value for value in values]
    dump(objects, Format.YAML if output is Format.TABLE else output)


def dump(value: Any, output: Format) -> None:
    """Print plain values as JSON or YAML, or through a template."""
    if output.template:
        echo(output.template.fill(Fields(value, {}, lambda found: found)))
    elif output is Format.JSON:
        echo(json.dumps(value, indent=2, ensure_ascii=False))
    else:
        from swarmpy.cli.output.serialize import as_yaml  # noqa: PLC0415  tables need no yaml

        echo(as_yaml(value).rstrip())


@contextmanager
def live_table(headers: Sequence[str]) -> Iterator[Callable[[Sequence[Sequence[str]], str], None]]:
    """Yield a function that redraws the table's rows and a footer line."""
    with Live(console=console(), auto_refresh=False, transient=True) as live:

        def update(rows: Sequence[Sequence[str]], footer: str) -> None:
            grid = Table.grid()
            grid.add_row(table(rows, headers))
            grid.add_row(Text(footer, "dim"))
            live.update(grid, refresh=True)

        yield update


def is_live() -> bool:
    """Return whether stdout is a terminal that supports redrawing."""
    return console().is_terminal and not console().is_dumb_terminal


ORIGIN_COLOURS = ("cyan", "green", "yellow", "magenta", "blue", "bright_cyan", "bright_green")


def echo_log_line(origin: str, timestamp: str, data: bytes, *, stderr: bool) -> None:
    """Print a log line prefixed with its origin. Each origin always gets the same color."""
    colour = ORIGIN_COLOURS[sum(origin.encode()) % len(ORIGIN_COLOURS)]
    line = data.decode(errors="replace")
    text = Text.assemble((f"{origin} | ", colour), (timestamp, "dim"), line)
    console(stderr=stderr).print(text)


def echo_raw(data: bytes) -> None:
    """Write bytes to stdout unchanged, followed by a newline."""
    sys.stdout.buffer.write(data + b"\n")
    sys.stdout.flush()
