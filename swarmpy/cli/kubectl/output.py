"""Prints objects as tables, in the formats of `-o`, or in the layout of `describe`."""

import json
import re
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import Annotated, Any

import typer

from swarmpy.cli.output import render
from swarmpy.cli.output.messages import write, write_verbatim
from swarmpy.cli.output.table import align_rows, write_lines
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes import jsonpath
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.columns import NO_VALUE, format_selector
from swarmpy.kubernetes.encode.config import write_only_warnings
from swarmpy.kubernetes.encode.kind import Column, ResourceType

INDENT = "  "
_CAMEL_CASE_BOUNDARY = re.compile(r"(?<=[a-z0-9])(?=[A-Z])")


def describe_fields(fields: Mapping[str, Any], indent: str = "") -> Iterator[str]:
    """Yield one line per field, with nested fields indented, as `kubectl describe` does."""
    labels = {name: f"{field_title(name)}:" for name in fields}
    width = max((len(text) for text in labels.values()), default=0) + 2
    for name, value in fields.items():
        if isinstance(value, Mapping) and value:
            if all(isinstance(item, str) for item in value.values()):
                yield from _describe_pairs(f"{indent}{labels[name]:<{width}}", value)
            else:
                yield indent + labels[name]
                yield from describe_fields(value, indent + INDENT)
        elif isinstance(value, list) and value and isinstance(value[0], Mapping):
            yield indent + labels[name]
            yield from _describe_items(value, indent + INDENT)
        else:
            yield f"{indent}{labels[name]:<{width}}{_format_value(value)}"


def field_title(name: str) -> str:
    """Return "Ready Replicas" for readyReplicas. Keys that are not identifiers are unchanged."""
    if not name.isidentifier():
        return name
    words = _CAMEL_CASE_BOUNDARY.sub(" ", name)
    return words[:1].upper() + words[1:]


def _describe_pairs(prefix: str, value: Mapping[str, str]) -> Iterator[str]:
    for key in sorted(value):
        yield f"{prefix}{key}={value[key]}"
        prefix = " " * len(prefix)


def _describe_items(items: list[Mapping[str, Any]], indent: str) -> Iterator[str]:
    """Yield each item under its name, or on one line if it is short."""
    for item in items:
        plain = all(not isinstance(value, Mapping | list) for value in item.values())
        name = item.get("name", item.get("type"))
        rest = {key: value for key, value in item.items() if value is not name}
        if plain and "value" in item:
            yield f"{indent}{name}={item['value']}"
        elif name is not None and rest:
            yield f"{indent}{name}:"
            yield from describe_fields(rest, indent + INDENT)
        elif plain:
            yield indent + ", ".join(f"{key}={_format_value(value)}" for key, value in item.items())
        else:
            yield from describe_fields(item, indent)


def _format_value(value: Any) -> str:
    if isinstance(value, list):
        return " ".join(map(str, value)) or "<none>"
    return "<none>" if value in (None, "", {}) else str(value)


TypedObject = tuple[ResourceType, Object]
FORMATS = "wide, json, yaml, name, jsonpath=TEMPLATE or custom-columns=HEADER:PATH,..."


@dataclass(frozen=True, slots=True)
class OutputFlags:
    """Flags that control the output format."""

    output: Annotated[
        str, typer.Option("--output", "-o", metavar="FORMAT", help=FORMATS, show_default=False)
    ] = ""
    sort_by: Annotated[str, typer.Option(metavar="JSONPATH", help="Sort by this field.")] = ""
    show_labels: Annotated[
        bool, typer.Option("--show-labels", help="Show all labels in the last column.")
    ] = False
    label_columns: Annotated[
        str,
        typer.Option("--label-columns", "-L", metavar="KEYS", help="Show these labels as columns."),
    ] = ""
    no_headers: Annotated[
        bool, typer.Option("--no-headers", help="Do not print column headers.")
    ] = False

    @property
    def is_table(self) -> bool:
        return self.output in {"", "wide"}


def sort_objects(found: Sequence[TypedObject], flags: OutputFlags) -> list[TypedObject]:
    """Sort by --sort-by. Objects without the field come first."""
    if not flags.sort_by:
        return list(found)
    path = flags.sort_by.strip("{}")

    def key(obj: TypedObject) -> tuple[int, float, str]:
        value = next(iter(jsonpath.find(path, obj[1])), None)
        if isinstance(value, int | float):
            return 1, value, ""
        return (0 if value is None else 2), 0.0, str(value)

    return sorted(found, key=key)


def print_objects(found: Sequence[TypedObject], output: str, *, as_list: bool) -> None:
    """Print objects in a non-table format. A single object is wrapped in a List only if `as_list`.

    Raises:
        InvalidInput: the format is unknown.
    """
    objects = [obj for _, obj in found]
    format_name, _, template = output.partition("=")
    if format_name in {"json", "yaml"}:
        objects = [*map(without_managed_fields, objects)]
    for warning in write_only_warnings(objects) if format_name != "name" else ():
        render.note(f"Warning: {warning}")
    is_list = as_list or len(objects) != 1
    value = {"apiVersion": "v1", "kind": "List", "items": objects} if is_list else objects[0]
    match format_name:
        case "name":
            write_lines([f"{kind.resource}/{obj['metadata']['name']}" for kind, obj in found])
        case "json":
            render.echo_document(json.dumps(value, indent=4, ensure_ascii=False))
        case "yaml":
            from swarmpy.cli.output.yaml_text import as_yaml  # noqa: PLC0415  slow to load

            write_verbatim(as_yaml(value), sys.stdout)
        case "jsonpath" if template:
            # Scripts extract exact values in this format, such as the content of a file.
            text = jsonpath.render(template, value)
            (write if sys.stdout.isatty() else write_verbatim)(text, sys.stdout)
        case "custom-columns" if template:
            _custom_columns(objects, template)
        case _:
            raise InvalidInput(f"unknown output format {output!r}", remedy=f"use {FORMATS}")


def without_managed_fields(obj: Object) -> Object:
    """Hide field ownership, as kubectl does by default."""
    metadata = {name: value for name, value in obj["metadata"].items() if name != "managedFields"}
    return obj | {"metadata": metadata}


def _custom_columns(objects: Sequence[Object], column_spec: str) -> None:
    columns = [column.partition(":") for column in column_spec.split(",")]
    rows = [[header for header, _, _ in columns]]
    for obj in objects:
        found = [jsonpath.find(path.strip("{}"), obj) for _, _, path in columns]
        rows.append([",".join(map(str, values)) or NO_VALUE for values in found])
    write_lines(align_rows(rows)[0])


class TablePrinter:
    """Prints tables incrementally: later rows line up under the headers already printed."""

    def __init__(
        self,
        flags: OutputFlags,
        *,
        with_namespace: bool,
        with_kind: bool,
        now_s: Callable[[], float],
    ) -> None:
        self._flags = flags
        self._with_namespace = with_namespace
        self._with_kind = with_kind
        self._now_s = now_s
        self._widths: dict[str, list[int]] = {}

    def show(self, found: Sequence[TypedObject]) -> None:
        """Print one table per kind. For a kind that was printed before, print only the rows."""
        for kind, group in groupby(found, key=lambda obj: obj[0]):
            columns = self._columns(kind)
            now_s = self._now_s()
            rows = [[column.cell(obj, now_s) for column in columns] for _, obj in group]
            widths = self._widths.get(kind.name)
            if widths is None and not self._flags.no_headers:
                rows.insert(0, [column.header for column in columns])
            table, self._widths[kind.name] = align_rows(rows, widths or ())
            write_lines(["", *table] if widths is None and len(self._widths) > 1 else table)

    def cells(self, kind: ResourceType, obj: Object) -> list[str]:
        """Return an object's cells at a fixed time, so that a change in age is not a difference."""
        return [column.cell(obj, 0.0) for column in self._columns(kind)]

    def _columns(self, kind: ResourceType) -> list[Column]:
        columns = [obj for obj in kind.columns if not obj.wide or self._flags.output == "wide"]
        if self._with_kind and columns[0].header == "NAME":
            columns[0] = Column("NAME", lambda obj, _: f"{kind.resource}/{obj['metadata']['name']}")
        if self._with_namespace and kind.has_namespace:
            columns.insert(0, Column("NAMESPACE", lambda obj, _: obj["metadata"]["namespace"]))
        columns.extend(map(_label_column, filter(None, self._flags.label_columns.split(","))))
        if self._flags.show_labels:
            columns.append(
                Column("LABELS", lambda obj, _: format_selector(obj["metadata"].get("labels", {})))
            )
        return columns


def _label_column(key: str) -> Column:
    header = key.rpartition("/")[2].upper()
    return Column(header, lambda obj, _: obj["metadata"].get("labels", {}).get(key, ""))
