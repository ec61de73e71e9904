"""Tables that fit a terminal. This is the only module that uses rich, which is slow to import."""

import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from rich.console import Console
from rich.live import Live
from rich.padding import Padding
from rich.segment import Segment, SegmentLines, Segments
from rich.table import Table
from rich.text import Text

from swarmpy.cli.output.messages import escape_controls, escape_text
from swarmpy.cli.output.table import align_rows

GAP = "  "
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


UNTRUNCATED_COLUMNS = frozenset({"MESSAGE"})
"""Headers of last columns that must never be truncated."""
NAME_COLUMNS = frozenset(
    {"NAME", "HOSTNAME", "NODE", "SERVICE", "TASK", "VOLUME", "OBJECT", "COMMIT"}
)
"""Headers of the columns that users copy into commands. Like ids, these are truncated last."""
MINOR_COLUMNS = (
    "ENGINE", "GOSSIP", "DRIVER", "SERVICES", "AGE", "ZONE", "PLATFORM", "ID", "MODE", "SCOPE",
    "VERSION", "SINCE", "ADDRESS", "IMAGE",
)  # fmt: skip
"""The columns that a narrow table omits to make room for names, in this order."""
READABLE_WIDTH = 28
"""Any other column is truncated to this width before one is omitted."""


def console() -> Console:
    """Return a console for the current stdout. NO_COLOR disables color."""
    return Console(file=sys.stdout, highlight=False, markup=False, emoji=False)


def _table(rows: Sequence[Sequence[str]], headers: Sequence[str], width: int) -> Table:
    """Return a borderless table that fits in `width` by omitting and then truncating columns."""
    result = Table(box=None, pad_edge=False, padding=(0, len(GAP), 0, 0), header_style="bold")
    shown = _shown_columns(rows, headers, width)
    for header in shown:
        result.add_column(_cell(header), no_wrap=header == "ID" or header in NAME_COLUMNS)
    indexes = [headers.index(header) for header in shown]
    for row in rows:
        result.add_row(*(_cell(row[index]) for index in indexes))
    return result


def _shown_columns(rows: Sequence[Sequence[str]], headers: Sequence[str], width: int) -> list[str]:
    """Return the headers without the minor ones for which the names leave no room."""
    if NAME_COLUMNS.isdisjoint(headers):
        return list(headers)
    _, widths = align_rows([headers, *rows])
    needed = {
        header: own if header in NAME_COLUMNS else min(own, READABLE_WIDTH)
        for header, own in zip(headers, widths, strict=True)
    }
    for header in MINOR_COLUMNS:
        if sum(needed.values()) + len(GAP) * (len(needed) - 1) > width:
            needed.pop(header, None)
    return list(needed)


def _cell(text: str) -> Text:
    return Text(escape_controls(text), COLOURS.get(text, ""), no_wrap=True, overflow="ellipsis")


def print_table(rows: Sequence[Sequence[str]], headers: Sequence[str]) -> None:
    """Print a table. If the messages do not fit, each is printed in full below its row."""
    out = console()
    widths = align_rows([headers, *rows], gap=GAP)[1]
    if headers[-1] not in UNTRUNCATED_COLUMNS or sum(widths) + len(GAP) * len(widths) <= out.width:
        out.print(_table(rows, headers, out.width))
        return
    narrow = _table([row[:-1] for row in rows], headers[:-1], out.width)
    head, *lines = out.render_lines(narrow, pad=False)
    out.print(Segments([*head, Segment.line()]), end="")
    for line, row in zip(lines, rows, strict=True):
        out.print(Segments([*line, Segment.line()]), end="")
        if row[-1]:
            out.print(Padding(Text(escape_controls(row[-1])), (0, 0, 0, 4), expand=False))


@contextmanager
def live_table(headers: Sequence[str]) -> Iterator[Callable[[Sequence[Sequence[str]], str], None]]:
    """Yield a function that redraws the table's rows and a footer line."""
    with Live(console=console(), auto_refresh=False, transient=True) as live:

        def update(rows: Sequence[Sequence[str]], footer: str) -> None:
            out = live.console
            room = max(out.height - 1, 1)  # a line that has scrolled away cannot be erased
            last = out.render_lines(Text(escape_text(footer), "dim"), pad=False)[:room]
            table = out.render_lines(_table(rows, headers, out.width), pad=False)
            lines = [*table[: room - len(last)], *last]
            live.update(SegmentLines(lines, new_lines=True), refresh=True)

        yield update
