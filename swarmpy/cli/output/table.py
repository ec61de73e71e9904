"""Plain-text tables, and the column and field lookup behind --filter and --format templates.

A table can have tens of thousands of rows, so the only work per cell is measuring and padding.
"""

import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import typer

from swarmpy.cli.output.messages import escape_controls, write

GAP = "   "
"""Space between columns, as in kubectl."""


def align_rows(
    rows: Sequence[Sequence[str]], widths: Sequence[int] = (), *, gap: str = GAP
) -> tuple[list[str], list[int]]:
    """Return the rows as aligned lines, and the column widths, which are at least `widths`.

    Cells are escaped first, so that they are measured as they are shown.
    """
    rows = [row if "".join(row).isprintable() else [*map(escape_controls, row)] for row in rows]
    columns = list(zip(*rows, strict=True))
    minimums = [*widths, *[0] * (len(columns) - len(widths))]
    result_widths = [
        max(low, *map(len, column)) for low, column in zip(minimums, columns, strict=True)
    ]
    pattern = gap.join(f"{{:<{width}}}" for width in result_widths)
    return [pattern.format(*row).rstrip() for row in rows], result_widths


def write_lines(output: Sequence[str]) -> None:
    """Print lines on stdout."""
    write("".join(f"{line}\n" for line in output), sys.stdout)


type Columns[R] = Mapping[str, Callable[[R], str]]
"""Header -> function that returns a row's cell in that column."""

COLUMN_ALIASES = {
    "replicas": "running",
    "currentstate": "state",
    "status": "state",
    "error": "message",
    "managerstatus": "role",
    "engineversion": "engine",
    "createdat": "age",
    "name": "hostname",
}
"""Alternative column name, mostly Docker's -> header. Used if no header has the given name."""


@dataclass(frozen=True, slots=True)
class Fields[R]:
    """Looks up the columns and fields of one row by name."""

    row: R
    columns: Columns[R]
    to_plain: Callable[[R], Any]
    """Converts the row to the values of its JSON output."""

    def value(self, name: str) -> Any:
        """Return a column's cell or a field such as `Spec.Labels`; None if neither exists."""
        wanted = _normalize_name(name)
        headers = {header.lower(): header for header in self.columns}
        if header := headers.get(wanted) or headers.get(COLUMN_ALIASES.get(wanted, "")):
            return self.columns[header](self.row).removesuffix(" *").strip(" \\_")
        return field_of(self.to_plain(self.row), name.split(".") if name else ())

    def matches(self, key: str, value: str) -> bool:
        """Return whether the row passes one filter. `name` matches by substring."""
        if key in {"label", "node.label"}:
            name, equals, wanted = value.partition("=")
            labels = _labels(self.to_plain(self.row))
            return name in labels and (not equals or labels[name] == wanted)
        found = self.value(key)
        if found is None:
            known = ", ".join(header.lower() for header in self.columns)
            raise typer.BadParameter(f"invalid filter key {key!r}: expected one of {known}, label")
        text = str(found).lower()
        return value.lower() in text if key == "name" else text.startswith(value.lower())


def field_of(found: Any, path: Sequence[str]) -> Any:
    """Return a nested field of plain values, or None. Case, `_` and `-` in names are ignored."""
    for name in path:
        if not isinstance(found, Mapping):
            return None
        by_name = {_normalize_name(key): value for key, value in found.items()}
        found = by_name.get(_normalize_name(name))
    return found


def _normalize_name(name: str) -> str:
    return name.lower().replace("_", "").replace("-", "")


def _labels(found: Any) -> Mapping[str, str]:
    """Return the labels of an object's spec, or of the object in a summary."""
    if not isinstance(found, Mapping):
        return {}
    if isinstance(spec := found.get("spec"), Mapping):
        labels: Mapping[str, str] = spec.get("labels", {})
        return labels
    return next((labels for value in found.values() if (labels := _labels(value))), {})


def matches_filters(row: Fields[Any], filters: Sequence[str]) -> bool:
    """Return whether, for each key of the `KEY=VALUE` filters, the row matches one value."""
    wanted: dict[str, list[str]] = {}
    for text in filters:
        key, equals, value = text.partition("=")
        if not equals:
            raise typer.BadParameter(
                f"invalid filter {text!r}: expected a value such as name=web or label=tier=front"
            )
        wanted.setdefault(key, []).append(value)
    return all(any(row.matches(key, value) for value in values) for key, values in wanted.items())


def format_size(size_bytes: float) -> str:
    """Format a size in decimal units, as Docker does: 512B, 1.5MB."""
    for unit in ("B", "kB", "MB", "GB"):
        if size_bytes < 999.5:
            return f"{size_bytes:.3g}{unit}"
        size_bytes /= 1000
    return f"{size_bytes:.1f}TB"
