from __future__ import annotations

import io
import re

import pytest

from swarmpy.cli.flags.base import Format
from swarmpy.cli.output import render
from swarmpy.cli.output.table import Columns

COLUMNS: Columns[tuple[str, ...]] = {
    "ID": lambda row: row[0],
    "IMAGE": lambda row: row[1],
    "MESSAGE": lambda row: row[2],
}
ROWS = [
    ("t8f3k2m9x0q1", "registry.example.com/shop/web:1.2.3", ""),
    ("t8f3k2m9x0q2", "web:2", "no node has 4 free CPUs; host-2 has 3.5 free"),
]


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def render_lines(monkeypatch: pytest.MonkeyPatch, columns: int) -> list[str]:
    """Render the table on a terminal of the given width and return its lines."""
    terminal = Terminal()
    monkeypatch.setattr("sys.stdout", terminal)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", str(columns))
    render.show(ROWS, COLUMNS, Format.TABLE, list)
    return [line.rstrip() for line in re.sub(r"\x1b\[\d+m", "", terminal.getvalue()).splitlines()]


def test_a_message_that_does_not_fit_is_printed_below_its_row(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    head, first, second, *why = render_lines(monkeypatch, 40)
    assert head.split() == ["ID", "IMAGE"]
    assert first.startswith("t8f3k2m9x0q1  registry.example.com/"), "IDs are never truncated"
    assert first.endswith("…")
    assert second == "t8f3k2m9x0q2  web:2"
    assert " ".join(line.strip() for line in why) == ROWS[1][2]


def test_a_wide_terminal_shows_each_row_on_one_line(monkeypatch: pytest.MonkeyPatch) -> None:
    _, first, second = render_lines(monkeypatch, 120)
    assert first.split() == list(ROWS[0][:2])
    assert second.endswith(ROWS[1][2])
