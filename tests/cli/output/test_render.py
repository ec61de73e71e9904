import io
import re
from operator import itemgetter

import pytest

from swarmpy.cli.flags.base import Format
from swarmpy.cli.output import render
from swarmpy.cli.output.table import Columns
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import load_stack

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


def render_lines(
    monkeypatch: pytest.MonkeyPatch, width: int, rows=ROWS, columns=COLUMNS
) -> list[str]:
    """Render the table on a terminal of the given width and return its lines."""
    terminal = Terminal()
    monkeypatch.setattr("sys.stdout", terminal)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", str(width))
    render.show(rows, columns, Format.TABLE, list)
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


def test_a_narrow_table_omits_minor_columns_and_truncates_no_cell(monkeypatch) -> None:
    node = {
        "ID": "t8f3k2m9x0q1",
        "HOSTNAME": "ubuntu-4gb-fsn1-production-1",
        "STATE": "ready",
        "GOSSIP": "alive",
        "AVAILABILITY": "active",
        "ROLE": "leader",
        "ADDRESS": "192.0.2.10",
        "ENGINE": "docker-28.5.1",
        "AGE": "3d",
        "VERSION": "0.6.0",
    }
    columns = {header: itemgetter(header) for header in node}
    shown = {}
    for width in range(60, 131):
        head, row = render_lines(monkeypatch, width, [node], columns)
        shown[width] = head.split()
        assert row.split() == [node[header] for header in shown[width]]
    assert shown[80] == ["HOSTNAME", "STATE", "AVAILABILITY", "ROLE", "ADDRESS", "VERSION"]
    assert shown[130] == list(node)


def test_a_long_image_is_truncated_before_a_longer_name(monkeypatch) -> None:
    service = {"NAME": "n" * 48, "IMAGE": "i" * 40}
    columns = {header: itemgetter(header) for header in service}
    _, row = render_lines(monkeypatch, 80, [service], columns)
    assert row.split()[0] == service["NAME"]
    assert row.endswith("i…")


def test_an_unset_variable_remains_a_warning_beside_an_error(tmp_path, capsys) -> None:
    path = tmp_path / "compose.yaml"
    path.write_text("services: {web: {image: i, ports: ['eighty:80'], environment: [A=$A, B=$B]}}")
    with pytest.raises(InvalidManifest) as raised:
        load_stack([path], name="shop", environment={})
    render.fail(raised.value.message, "")
    lines = capsys.readouterr().err.splitlines()
    assert [line.split()[0] for line in lines] == ["error:", "warning:", "warning:"]


def test_the_history_shows_the_whole_commit_and_deployer_at_80_columns(monkeypatch) -> None:
    revision = {
        "REVISION": "12",
        "SERVICES": "3",
        "REASON": "new checkout",
        "AGE": "3d",
        "BY": "system:admin",
        "USER": "deploy",
        "COMMIT": "1a2b3c4-dirty",
        "OUTCOME": "in-progress",
    }
    columns = {header: itemgetter(header) for header in revision}
    _, row = render_lines(monkeypatch, 80, [revision], columns)
    assert {"system:admin", "1a2b3c4-dirty", "3d"} <= set(row.split())
