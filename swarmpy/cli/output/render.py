"""Prints results in the requested format, warnings and errors."""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Any, TextIO, TypeVar

import typer
from google.protobuf.message import Message

from swarmpy.cli.flags.base import Format, ListFlags
from swarmpy.cli.output import table as text_table
from swarmpy.cli.output.messages import escape_controls, escaped_lines
from swarmpy.cli.output.serialize import plain
from swarmpy.cli.output.table import Columns, Fields, matches_filters

R = TypeVar("R")
M = TypeVar("M", bound=Message)

GAP = "  "
_OVERWRITING = re.compile("[\a\b\v\f\r]")


def is_live() -> bool:
    """Return whether stdout is a terminal that supports redrawing."""
    return is_terminal(sys.stdout)


def is_terminal(stream: TextIO) -> bool:
    is_forced = bool(os.environ.get("FORCE_COLOR"))
    return (is_forced or stream.isatty()) and os.environ.get("TERM") not in {"dumb", "unknown"}


def styled(text: str, stream: TextIO, **style: Any) -> str:
    """Return `text` in a style of `typer.style`. NO_COLOR and pipes disable styles."""
    if not is_terminal(stream) or os.environ.get("NO_COLOR"):
        return text
    return typer.style(text, **style)


def write(text: str, stream: TextIO) -> None:
    """Write and flush text, without the control characters that overwrite earlier output."""
    stream.write(_OVERWRITING.sub("", text))
    stream.flush()


def echo(text: str) -> None:
    """Print a line on stdout."""
    write(f"{text}\n", sys.stdout)


def note(text: str) -> None:
    """Print information on stderr, where it does not disturb scripts."""
    write(f"{escape_controls(text)}\n", sys.stderr)


def warn(text: str) -> None:
    """Print a warning on stderr."""
    write(f"{styled('warning: ', sys.stderr, fg='yellow')}{escape_controls(text)}\n", sys.stderr)


def fail(message: str, remedy: str) -> None:
    """Print an error message and its hint on stderr."""
    prefix = styled("error: ", sys.stderr, fg="red", bold=True)
    lines = [prefix + line for line in escaped_lines(message)]
    if remedy:
        lines.append(styled("hint: ", sys.stderr, fg="cyan") + "\n".join(escaped_lines(remedy)))
    write("\n".join(lines) + "\n", sys.stderr)


def live_table(
    headers: Sequence[str],
) -> AbstractContextManager[Callable[[Sequence[Sequence[str]], str], None]]:
    """Return a context that yields a function to redraw the table's rows and a footer line."""
    from swarmpy.cli.output import rich_tables  # noqa: PLC0415

    return rich_tables.live_table(headers)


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
            from swarmpy.cli.output import rich_tables  # noqa: PLC0415

            rich_tables.print_table(cells, list(columns))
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
        from swarmpy.cli.output.yaml_text import as_yaml  # noqa: PLC0415  tables need no yaml

        echo(as_yaml(value).rstrip())


def echo_raw(data: bytes) -> None:
    """Write bytes to stdout unchanged, followed by a newline."""
    sys.stdout.buffer.write(data + b"\n")
    sys.stdout.flush()
