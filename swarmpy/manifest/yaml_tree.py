"""Reads YAML text into a tree with places. Limits keep a hostile file from costing much.

Source: YAML 1.2.2 (https://yaml.org/spec/1.2.2/); parsing events are PyYAML's (libyaml).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Any

import yaml

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.json_text import json_as_yaml
from swarmpy.manifest.problems import REMEDY, Problems
from swarmpy.manifest.tree import MARKS, Entry, Fields, Items, Place, Scalar, Value
from swarmpy.manifest.yaml_words import in_words

BYTES_MAX = 1 << 20
DEPTH_MAX = 64
NODES_MAX = 100_000
"""Of one document, counted after aliases are followed."""
DOCUMENTS_MAX = 10_000

_STRING_TAGS = {None, "!", "tag:yaml.org,2002:str"}
_COLLECTION_TAGS = {None, "!", "tag:yaml.org,2002:seq", "tag:yaml.org,2002:map"}
_PLAIN_TAGS = {f"tag:yaml.org,2002:{name}" for name in ("int", "float", "bool", "null")}
_SCALAR_TAGS = _STRING_TAGS | _PLAIN_TAGS


def read_yaml(text: str, file: str) -> Value:
    """Return the only document of `text`. Raises InvalidManifest as `read_documents`, and when
    there are several.
    """
    documents = read_documents(text, file, most=1)
    return documents[0] if documents else Fields(Place(file, 1, 1), {})


def read_documents(text: str, file: str, most: int = DOCUMENTS_MAX) -> list[Value]:
    """Return every document of `text`.

    Raises:
        InvalidManifest: no YAML, too many documents, a duplicate key, or past a limit.
    """
    if len(text.encode()) > BYTES_MAX:
        raise InvalidManifest(f"{file}: larger than {BYTES_MAX >> 20} MiB", remedy="split it")
    text = json_as_yaml(text)
    try:
        return _Builder(text, file).documents(most)
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark
        place = Place(file, mark.line + 1, mark.column + 1) if mark else Place(file, 1, 1)
        problem = error.problem or error.context or "it is no YAML"
        what = in_words(problem, text, mark) if mark else problem
        raise InvalidManifest(f"{place}: {what}", remedy=REMEDY) from None
    except yaml.YAMLError as error:
        raise InvalidManifest(f"{file}: {error}", remedy=REMEDY) from None


class _Builder:
    def __init__(self, text: str, file: str) -> None:
        self._file = file
        self._events: Iterator[Any] = yaml.parse(text, Loader=yaml.CSafeLoader)
        self._anchors: dict[str, tuple[Value, int]] = {}
        self._nodes = 0
        self._problems = Problems()

    def documents(self, most: int) -> list[Value]:
        found: list[Value] = []
        for event in self._events:
            if isinstance(event, yaml.DocumentStartEvent):
                if len(found) == most:
                    raise self._fault(
                        event, f"another document begins here, expected {most} at most"
                    )
                self._nodes = 0
                self._anchors.clear()
                found.append(self._value(next(self._events), 0))
        self._problems.raise_if_any()
        return found

    def _value(self, event: Any, depth: int) -> Value:
        if depth > DEPTH_MAX:
            raise self._fault(event, f"nested deeper than {DEPTH_MAX}")
        if isinstance(event, yaml.AliasEvent):
            return self._alias(event)
        before = self._nodes
        self._count(event, 1)
        value: Value
        if isinstance(event, yaml.ScalarEvent):
            value = self._scalar(event)
        elif isinstance(event, yaml.SequenceStartEvent):
            value = self._sequence(event, depth)
        else:
            value = self._mapping(event, depth)
        if event.anchor:
            self._anchors[event.anchor] = (value, self._nodes - before)
        return value

    def _alias(self, event: Any) -> Value:
        if event.anchor not in self._anchors:
            raise self._fault(event, f"alias *{event.anchor} names no anchor before it")
        value, nodes = self._anchors[event.anchor]
        self._count(event, nodes)
        return value

    def _mark(self, event: Any) -> str:
        """Return how the value that begins here is laid over another, and forget its tag."""
        if isinstance(event, yaml.AliasEvent) or event.tag not in MARKS:
            return ""
        mark, event.tag = event.tag, None
        if isinstance(event, yaml.ScalarEvent):
            event.implicit = (not event.style, False)
        return str(mark)

    def _check_tag(self, event: Any, known: Collection[str | None]) -> None:
        if event.tag not in known:
            raise self._fault(event, f"tag {event.tag} is not supported here, remove it")

    def _scalar(self, event: Any) -> Scalar:
        self._check_tag(event, _SCALAR_TAGS)
        plain = event.tag in _PLAIN_TAGS or (event.tag is None and event.implicit[0])
        return Scalar(self._place(event), event.value, plain)

    def _sequence(self, event: Any, depth: int) -> Items:
        self._check_tag(event, _COLLECTION_TAGS)
        items = []
        while not isinstance(inner := next(self._events), yaml.SequenceEndEvent):
            items.append(self._value(inner, depth + 1))
        return Items(self._place(event), tuple(items))

    def _mapping(self, event: Any, depth: int) -> Fields:
        entries: dict[str, Entry] = {}
        merged: list[Value] = []
        self._check_tag(event, _COLLECTION_TAGS)
        while not isinstance(key_event := next(self._events), yaml.MappingEndEvent):
            key = self._value(key_event, depth + 1)
            if not isinstance(key, Scalar):
                raise self._fault(key_event, "a key must be text")
            value_event = next(self._events)
            mark = self._mark(value_event)
            value = self._value(value_event, depth + 1)
            if key.plain and key.text == "<<":
                merged.extend(value.items if isinstance(value, Items) else (value,))
            elif key.text in entries:
                first = entries[key.text].key_place
                self._problems.add(
                    key.place, key.text, "duplicate key", remedy=f"it stands at {first} already"
                )
            else:
                entries[key.text] = Entry(key.place, value, mark)
        for source in merged:
            if not isinstance(source, Fields):
                raise self._fault(event, "<< needs a mapping, or a list of mappings")
            for name, entry in source.entries.items():
                entries.setdefault(name, entry)
        return Fields(self._place(event), entries)

    def _count(self, event: Any, nodes: int) -> None:
        self._nodes += nodes
        if self._nodes > NODES_MAX:
            raise self._fault(event, f"more than {NODES_MAX} values, counting through aliases")

    def _place(self, event: Any) -> Place:
        return Place(self._file, event.start_mark.line + 1, event.start_mark.column + 1)

    def _fault(self, event: Any, message: str) -> InvalidManifest:
        return InvalidManifest(f"{self._place(event)}: {message}", remedy=REMEDY)
