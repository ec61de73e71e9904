"""Prints results in the requested format, warnings and errors."""

import json
import os
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from enum import Enum, auto
from typing import Any, TextIO

import typer
from google.protobuf.message import Message

from swarmpy.cli.flags.base import Format, ListFlags
from swarmpy.cli.output import table as text_table
from swarmpy.cli.output.messages import escape_controls, escape_text, escaped_lines, write_verbatim
from swarmpy.cli.output.messages import write as write  # noqa: PLC0414  part of this interface
from swarmpy.cli.output.serialize import plain
from swarmpy.cli.output.status_line import STATUS_LINE
from swarmpy.cli.output.table import Columns, Fields, matches_filters

GAP = "  "
WARNING_PREFIX = "warning: "


class ProgressMode(Enum):
    """How builds and pushes report their progress on stderr."""

    NONE = auto()
    LINE = auto()
    """In the status line, which leaves nothing behind."""
    LOG = auto()
    """In lines that stay."""


def progress_mode(*, quiet: bool, verbose: bool) -> ProgressMode:
    if quiet:
        return ProgressMode.NONE
    return ProgressMode.LINE if can_redraw() and not verbose else ProgressMode.LOG


def can_redraw() -> bool:
    """Return whether stderr can have a status line. The log of a job with FORCE_COLOR cannot."""
    return sys.stderr.isatty() and is_terminal(sys.stderr)


def is_for_person() -> bool:
    """Return whether stdout is a terminal of any kind. Results on a pipe keep their format."""
    return sys.stdout.isatty()


def is_live() -> bool:
    """Return whether stdout is a terminal that supports redrawing."""
    return is_terminal(sys.stdout)


def is_terminal(stream: TextIO) -> bool:
    is_forced = bool(os.environ.get("FORCE_COLOR"))
    return (is_forced or stream.isatty()) and os.environ.get("TERM") not in {"dumb", "unknown"}


def styled(text: str, stream: TextIO, **style: Any) -> str:
    """Return a prefix for `write` in a style of `typer.style`. NO_COLOR and pipes disable that."""
    text = escape_controls(text)
    if not is_terminal(stream) or os.environ.get("NO_COLOR"):
        return text
    return typer.style(text, **style)


def echo(text: str) -> None:
    """Print a line on stdout."""
    write(f"{text}\n", sys.stdout)


def echo_document(text: str) -> None:
    """Print JSON or YAML unchanged on stdout, followed by a newline."""
    write_verbatim(f"{text}\n", sys.stdout)


def show_status(text: str) -> None:
    """Show progress in the status line, until the next output. It requires `can_redraw`."""
    STATUS_LINE.show(escape_controls(text))


def clear_status() -> None:
    STATUS_LINE.clear()


def confirm(question: str) -> None:
    """Ask on stderr whether to continue. Raises typer.Abort unless the answer is yes."""
    typer.confirm(escape_text(question), abort=True, err=True)


def note(text: str) -> None:
    """Print information on stderr, where it does not disturb scripts."""
    write(f"{escape_controls(text)}\n", sys.stderr)


def warn(text: str) -> None:
    """Print a warning on stderr."""
    prefix = styled(WARNING_PREFIX, sys.stderr, fg="yellow")
    write(f"{escape_controls(text)}\n", sys.stderr, prefix=prefix)


def fail(message: str, remedy: str) -> None:
    """Print an error message and its hint on stderr."""
    prefix = styled("error: ", sys.stderr, fg="red", bold=True)
    for line in escaped_lines(message):
        if line.startswith(WARNING_PREFIX):  # see InvalidManifest
            warn(line.removeprefix(WARNING_PREFIX))
        else:
            write(f"{line}\n", sys.stderr, prefix=prefix)
    if remedy:
        prefix = styled("hint: ", sys.stderr, fg="cyan")
        write("\n".join(escaped_lines(remedy)) + "\n", sys.stderr, prefix=prefix)


def live_table(
    headers: Sequence[str],
) -> AbstractContextManager[Callable[[Sequence[Sequence[str]], str], None]]:
    """Return a context that yields a function to redraw the table's rows and a footer line."""
    from swarmpy.cli.output import rich_tables  # noqa: PLC0415

    return rich_tables.live_table(headers)


def show[R](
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
        write_verbatim("".join(f"{line}\n" for line in lines), sys.stdout)  # `fill` has escaped
    elif output is Format.TABLE:
        cells = [[column(row) for column in columns.values()] for row in rows]
        if truncate and is_live():
            from swarmpy.cli.output import rich_tables  # noqa: PLC0415

            rich_tables.print_table(cells, list(columns))
        else:
            text_table.write_lines(text_table.align_rows([list(columns), *cells], gap=GAP)[0])
    else:
        dump([to_plain(row) for row in rows], output)


def show_one[R](row: R, columns: Columns[R], output: Format, to_plain: Callable[[R], Any]) -> None:
    """Print one row that follows an earlier list, as a line of text or JSON, or as YAML."""
    if output.template:
        write_verbatim(f"{output.template.fill(Fields(row, columns, to_plain))}\n", sys.stdout)
    elif output is Format.TABLE:
        echo("  ".join(escape_controls(column(row)) for column in columns.values()))
    elif output is Format.JSON:
        echo_document(json.dumps(to_plain(row), ensure_ascii=False))
    else:
        dump([to_plain(row)], output)


def listing[R](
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
        write_verbatim(
            output.template.fill(Fields(value, {}, lambda found: found)) + "\n", sys.stdout
        )
    elif output is Format.JSON:
        echo_document(json.dumps(value, indent=2, ensure_ascii=False))
    else:
        from swarmpy.cli.output.yaml_text import as_yaml  # noqa: PLC0415  tables need no yaml

        echo_document(as_yaml(value).rstrip())


def echo_raw(data: bytes) -> None:
    """Write bytes to stdout unchanged, followed by a newline."""
    sys.stdout.buffer.write(data + b"\n")
    sys.stdout.flush()
