"""Parses YAML into a tree with source positions, within the limits of `limits.py`.

Source: YAML 1.2.2 (https://yaml.org/spec/1.2.2/). The parser events come from PyYAML (libyaml).
"""

import base64
import re
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from itertools import islice
from typing import Any

import yaml

from swarmpy.core.findings.catalogue.manifest import NO_EFFECT
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.characters import describe_characters, name_characters
from swarmpy.manifest.json_text import json_as_yaml
from swarmpy.manifest.limits import INPUT_MAX_BYTES, WRITTEN_VALUES_MAX, ExpansionBudget
from swarmpy.manifest.problems import REMEDY, Problems, printable
from swarmpy.manifest.tree import (
    MERGE_TAGS,
    RESET,
    Entry,
    MappingNode,
    Scalar,
    SequenceNode,
    SourcePosition,
    Value,
)
from swarmpy.manifest.yaml_compat import hide_indicators, rename_anchors, restore_indicators

BYTES_MAX = INPUT_MAX_BYTES
DEPTH_MAX = 64
DOCUMENTS_MAX = 10_000

_CORE = "tag:yaml.org,2002:"
_STRING_TAGS = {"!", f"{_CORE}str"}
_PLAIN_TAGS = {_CORE + name for name in ("int", "float", "bool", "null", "timestamp", "merge")}
_COLLECTION_TAGS = {None, "!", *(_CORE + name for name in ("seq", "map", "set", "omap", "pairs"))}
_SYNTAX_ERRORS = {
    "mapping values are not allowed in this context": (
        "unexpected ': ', quote the value or check the indentation"
    ),
    "did not find expected key": "invalid indentation, or a missing quote",
    "found unexpected end of stream": "a quoted string is not closed",
    "did not find expected ',' or '}'": "missing } or comma",
    "did not find expected ',' or ']'": "missing ] or comma",
}
"""Clearer replacements for libyaml's messages."""
_SPECIAL_SPACE_AFTER_KEY = re.compile(r"[ -]*+[^\s:#]++:([^\S\x00-\x7f])")


def read_yaml(text: str, file: str) -> Value:
    """Return the only document of `text`.

    Raises:
        InvalidManifest: as `read_documents`, or there are several documents.
    """
    documents = read_documents(text, file, max_documents=1)
    return documents[0] if documents else MappingNode(SourcePosition(file, 1, 1), {})


def read_documents(
    text: str, file: str, max_documents: int = DOCUMENTS_MAX, *, lenient: Problems | None = None
) -> list[Value]:
    """Return every document of `text`.

    With `lenient`, accept what Compose does: an alias may refer to an earlier document, and an
    unknown !tag is ignored, with a warning recorded there.

    Raises:
        InvalidManifest: invalid YAML, a duplicate key, or a limit is exceeded.
    """
    if len(text) > BYTES_MAX or (not text.isascii() and len(text.encode()) > BYTES_MAX):
        raise InvalidManifest(f"{file}: larger than {BYTES_MAX >> 20} MiB", remedy="split it")
    text = text.removeprefix("\ufeff")
    _check_value_count(text, file)
    text = json_as_yaml(text)
    try:
        try:
            return _Builder(text, file, lenient).documents(max_documents)
        except yaml.MarkedYAMLError as error:
            if error.context not in {"while scanning an anchor", "while scanning an alias"}:
                raise
            return _Builder(rename_anchors(text), file, lenient).documents(max_documents)
    except yaml.MarkedYAMLError as error:
        _reject_special_space_after_key(text, file, error)
        mark = error.problem_mark
        place = (
            SourcePosition(file, mark.line + 1, mark.column + 1)
            if mark
            else SourcePosition(file, 1, 1)
        )
        problem = error.problem or error.context or "invalid YAML"
        what = _explain(problem, text[mark.index :][:1] if mark else "")
        message = name_characters(printable(f"{place}: {what}"), {file: text})
        raise InvalidManifest(message, remedy=REMEDY) from None
    except yaml.reader.ReaderError as error:
        before = text.encode()[: error.position].decode(errors="ignore")
        place = SourcePosition(file, before.count("\n") + 1, len(before) - before.rfind("\n"))
        what = f"control character U+{error.character:04X} is not allowed in YAML, remove it"
        raise InvalidManifest(f"{place}: {what}", remedy=REMEDY) from None


def _reject_special_space_after_key(text: str, file: str, error: yaml.MarkedYAMLError) -> None:
    """Raise InvalidManifest if such a space has hidden a key, which YAML notices only later."""
    if error.problem_mark is None:
        return
    lines = text.split("\n")[: error.problem_mark.line + 1]
    filled = [index for index, line in enumerate(lines) if line.partition("#")[0].strip()]
    suspects = filled[-2:]
    if error.context_mark is not None and error.context_mark.line in filled:
        suspects.insert(0, error.context_mark.line)
    for index in suspects:
        if match := _SPECIAL_SPACE_AFTER_KEY.match(lines[index]):
            place = SourcePosition(file, index + 1, match.end())
            what = f"the key's colon is followed by {describe_characters(match[1])}"
            raise InvalidManifest(printable(f"{place}: {what}"), remedy=REMEDY) from None


def _explain(problem: str, char: str) -> str:
    """Reword a syntax error that libyaml found at the character `char`."""
    if char == "\t":
        return "a tab is used for indentation, use spaces"
    if char == "`":
        return "an unquoted value cannot start with `, quote it or remove the Markdown code fence"
    if char and "cannot start any token" in problem:
        return f"an unquoted value cannot start with {char}, quote it"
    return _SYNTAX_ERRORS.get(problem, problem)


def _check_value_count(text: str, file: str) -> None:
    """Reject a file with too many values before any time and memory is spent on its tree."""
    if len(text) <= WRITTEN_VALUES_MAX:
        return
    events = map(type, iter(yaml.CSafeLoader(text).get_event, None))
    counts: Counter[type] = Counter()
    with suppress(yaml.YAMLError):  # the builder reports it
        while not counts[yaml.StreamEndEvent]:
            counts.update(islice(events, 1000))
            opened = counts[yaml.SequenceStartEvent] + counts[yaml.MappingStartEvent]
            closed = counts[yaml.SequenceEndEvent] + counts[yaml.MappingEndEvent]
            if opened - closed > DEPTH_MAX + 1 or counts[yaml.DocumentStartEvent] > DOCUMENTS_MAX:
                return  # the builder reports these too
            if opened + counts[yaml.ScalarEvent] + counts[yaml.AliasEvent] > WRITTEN_VALUES_MAX:
                what = f"{file}: more than {WRITTEN_VALUES_MAX:,} values"
                raise InvalidManifest(what, remedy="split it")


class _Builder:
    """Builds trees from parser events. An alias shares the subtree of its anchor."""

    def __init__(self, text: str, file: str, lenient: Problems | None) -> None:
        self._file = file
        self._lenient = lenient
        source = hide_indicators(text)
        self._has_placeholders = source != text
        self._next_event: Callable[[], Any] = yaml.CSafeLoader(source).get_event
        self._anchors: dict[str, tuple[Value, str, int, int, int]] = {}
        """Name -> the value, its merge tag, and its number of values, characters and levels."""
        self._budget = ExpansionBudget()
        self._deepest = 0
        self._problems = Problems()

    def documents(self, most: int) -> list[Value]:
        documents: list[Value] = []
        for event in iter(self._next_event, None):
            if isinstance(event, yaml.DocumentStartEvent):
                if len(documents) == most:
                    raise self._error(event, f"too many documents, expected at most {most}")
                if self._lenient is None:
                    self._anchors.clear()
                documents.append(self._value(self._next_event(), 0)[0])
        self._problems.raise_if_any()
        return documents

    def _value(self, event: Any, depth: int) -> tuple[Value, str]:
        """Return the value that starts with `event`, and its merge tag."""
        if event.anchor:
            is_alias = type(event) is yaml.AliasEvent
            return self._alias(event, depth) if is_alias else self._anchored(event, depth)
        if depth > self._deepest:
            self._reach(event, depth)
        start, tag = event.start_mark, event.tag
        place = SourcePosition(self._file, start.line + 1, start.column + 1)
        mark = tag if tag and tag in MERGE_TAGS else ""
        if type(event) is yaml.ScalarEvent:
            text = restore_indicators(event.value) if self._has_placeholders else event.value
            if tag and not mark:
                scalar = self._tagged_scalar(event, place, text)
            else:
                scalar = Scalar(place, text, not event.style)
            self._budget.charge(place, 1, len(scalar.text))
            return scalar, mark
        self._budget.charge(place, 1)
        if not mark and tag not in _COLLECTION_TAGS:
            self._unknown_tag(event)
        if type(event) is yaml.SequenceStartEvent:
            return self._sequence(place, depth), mark
        return self._mapping(event, place, depth), mark

    def _anchored(self, event: Any, depth: int) -> tuple[Value, str]:
        """Like `_value`, and record the value and its size for later aliases."""
        name, event.anchor, budget = event.anchor, None, self._budget
        values, characters, deepest = budget.values, budget.characters, self._deepest
        self._deepest = depth
        value, mark = self._value(event, depth)
        size = budget.values - values, budget.characters - characters, self._deepest - depth
        self._anchors[name] = (value, mark, *size)
        self._deepest = max(deepest, self._deepest)
        return value, mark

    def _alias(self, event: Any, depth: int) -> tuple[Value, str]:
        if event.anchor not in self._anchors:
            raise self._error(event, f"alias *{event.anchor} has no anchor before it")
        value, mark, values, characters, levels = self._anchors[event.anchor]
        self._budget.charge(self._place(event), values, characters)
        self._reach(event, depth + levels)
        return value, mark

    def _reach(self, event: Any, depth: int) -> None:
        if depth > DEPTH_MAX:
            raise self._error(event, f"nested deeper than {DEPTH_MAX} levels")
        self._deepest = max(self._deepest, depth)

    def _unknown_tag(self, event: Any) -> None:
        if self._lenient is None or event.tag.startswith(_CORE):
            raise self._error(event, f"tag {event.tag} is not supported here, remove it")
        self._lenient.warn(
            self._place(event), "tag", f"{event.tag} is unknown and has no effect", NO_EFFECT
        )

    def _tagged_scalar(self, event: Any, place: SourcePosition, text: str) -> Scalar:
        if event.tag == f"{_CORE}binary":
            try:
                text = base64.b64decode("".join(text.split()), validate=True).decode()
            except ValueError:
                raise self._error(event, "!!binary must be UTF-8 text in base64") from None
        elif event.tag not in _STRING_TAGS and event.tag not in _PLAIN_TAGS:
            self._unknown_tag(event)
        return Scalar(place, text, event.tag in _PLAIN_TAGS)

    def _sequence(self, place: SourcePosition, depth: int) -> SequenceNode:
        items = []
        while type(event := self._next_event()) is not yaml.SequenceEndEvent:
            item, mark = self._value(event, depth + 1)
            if mark != RESET:
                items.append(item)
        return SequenceNode(place, tuple(items))

    def _mapping(self, event: Any, place: SourcePosition, depth: int) -> MappingNode:
        entries: dict[str, Entry] = {}
        merged: list[Value] = []
        while type(key_event := self._next_event()) is not yaml.MappingEndEvent:
            key, _ = self._value(key_event, depth + 1)
            if not isinstance(key, Scalar):
                raise self._error(key_event, "a key must be text")
            value, mark = self._value(self._next_event(), depth + 1)
            if key.text == "<<" and key.plain:
                merged.extend(value.items if isinstance(value, SequenceNode) else (value,))
            elif key.text in entries:
                first = entries[key.text].key_position
                self._problems.add(key.place, key.text, f"duplicate key, first defined at {first}")
            else:
                entries[key.text] = Entry(key.place, value, mark)
        for source in merged:
            if not isinstance(source, MappingNode):
                raise self._error(event, "<< needs a mapping, or a list of mappings")
            for name, entry in source.entries.items():
                entries.setdefault(name, entry)
        return MappingNode(place, entries)

    def _place(self, event: Any) -> SourcePosition:
        start = event.start_mark
        return SourcePosition(self._file, start.line + 1, start.column + 1)

    def _error(self, event: Any, message: str) -> InvalidManifest:
        return InvalidManifest(printable(f"{self._place(event)}: {message}"), remedy=REMEDY)
