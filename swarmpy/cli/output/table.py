"""What a row has by the name of a column or field, as filters and templates ask for it.

Prints tables as plain text: columns as wide as they need.

Tens of thousands of rows are printed at once, so there is nothing here that is done for each cell
but measuring and padding it.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

import typer

GAP = "   "
"""Between columns, as kubectl's users know it."""


def lines(
    rows: Sequence[Sequence[str]], widths: Sequence[int] = (), *, gap: str = GAP
) -> tuple[list[str], list[int]]:
    """Return the rows as lines, and how wide the columns are; at least `widths`."""
    columns = list(zip(*rows, strict=True))
    least = [*widths, *[0] * (len(columns) - len(widths))]
    found = [max(low, *map(len, column)) for low, column in zip(least, columns, strict=True)]
    pattern = gap.join(f"{{:<{width}}}" for width in found)
    return [pattern.format(*row).rstrip() for row in rows], found


def say(said: Sequence[str]) -> None:
    """Print lines on stdout."""
    say_text("".join(f"{line}\n" for line in said))


def say_text(text: str) -> None:
    """Print it as it is, without the end of a line."""
    sys.stdout.write(text)
    sys.stdout.flush()


R = TypeVar("R")
Columns = Mapping[str, Callable[[R], str]]
"""Header -> what a row shows there."""

DOCKERS = {
    "replicas": "running",
    "currentstate": "state",
    "status": "state",
    "error": "why",
    "managerstatus": "role",
    "engineversion": "engine",
    "createdat": "age",
}
"""What Docker calls a column -> what it is called here, where the row has no field of that name."""

_FIELD = re.compile(r"\{\{\s*(json)?\s*\.([\w.]*)\s*\}\}")


@dataclass(frozen=True, slots=True)
class Fields(Generic[R]):
    """One row."""

    row: R
    columns: Columns[R]
    plainly: Callable[[R], Any]
    """All there is of it, as JSON would say."""

    def value(self, name: str) -> Any:
        """Return what a column shows, or a field such as `Spec.Labels`; None without either."""
        wanted = _plain_name(name)
        headers = {header.lower(): header for header in self.columns}
        if header := headers.get(wanted) or headers.get(DOCKERS.get(wanted, "")):
            return self.columns[header](self.row).removesuffix(" *").strip(" \\_")
        found = self.plainly(self.row)
        for part in name.split(".") if name else ():
            if not isinstance(found, Mapping):
                return None
            found = {_plain_name(key): value for key, value in found.items()}.get(_plain_name(part))
        return found

    def has(self, key: str, value: str) -> bool:
        """Say whether a filter lets the row through. A part of a name is enough."""
        if key == "label":
            name, equals, wanted = value.partition("=")
            labels = _labels(self.plainly(self.row))
            return name in labels and (not equals or labels[name] == wanted)
        found = self.value(key)
        if found is None:
            known = ", ".join(header.lower() for header in self.columns)
            raise typer.BadParameter(f"--filter {key}=: the columns are {known}, and label")
        text = str(found).lower()
        return value.lower() in text if key == "name" else text.startswith(value.lower())


def _plain_name(name: str) -> str:
    return name.lower().replace("_", "").replace("-", "")


def _labels(found: Any) -> Mapping[str, str]:
    """Return the labels of an object's spec, or of the object in a summary."""
    if not isinstance(found, Mapping):
        return {}
    if isinstance(spec := found.get("spec"), Mapping):
        labels: Mapping[str, str] = spec.get("labels", {})
        return labels
    return next((labels for value in found.values() if (labels := _labels(value))), {})


def chosen(row: Fields[Any], filters: Sequence[str]) -> bool:
    """Say whether a row has one of the values that are given for each key: `KEY=VALUE`."""
    wanted: dict[str, list[str]] = {}
    for text in filters:
        key, equals, value = text.partition("=")
        if not equals:
            raise typer.BadParameter(f"--filter {text}: write name=web or label=tier=front")
        wanted.setdefault(key, []).append(value)
    return all(any(row.has(key, value) for value in values) for key, values in wanted.items())


@dataclass(frozen=True, slots=True)
class Template:
    """A line for each row: `{{.Name}} {{json .Spec.Labels}}`. There is no more of Go's language.

    Source: https://docs.docker.com/engine/cli/formatting/
    """

    text: str
    is_table: bool
    """It began with "table": what tabs divide is aligned, below headers."""

    @classmethod
    def read(cls, text: str) -> Template:
        """Return the template. Raises typer.BadParameter."""
        known = text.replace("\\t", "\t").replace("\\n", "\n").removeprefix("table ")
        if "{{" in _FIELD.sub("", known) or "{{" not in known:
            raise typer.BadParameter(
                f"{text!r} is none of table, json, yaml, nor a template such as "
                "'{{.Name}} {{.Image}}' or '{{json .}}'"
            )
        return cls(known, is_table=text.startswith("table "))

    def fill(self, row: Fields[Any]) -> str:
        """Return the line of a row."""

        def said(match: re.Match[str]) -> str:
            found = row.value(match[2])
            if match[1]:
                return json.dumps(found, ensure_ascii=False)
            return found if isinstance(found, str) else json.dumps(found, ensure_ascii=False)

        return _FIELD.sub(said, self.text)

    def headers(self) -> str:
        """Return the line above all rows."""
        return _FIELD.sub(lambda match: match[2].rpartition(".")[2].upper(), self.text)
