"""Accepts the `//` comments of many tutorials, although YAML only has `#`.

Quoted strings, block scalars and therefore JSON are never changed. Two cases remain:

    labels:          // of the pods     invalid YAML: parsed again with `#` in place of `//`
    replicas: 3      // three pods      valid YAML: the field decides whether this is a comment

Line and column numbers are preserved, so errors point into the original file.
"""

import re
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import yaml

from swarmpy.core.findings.catalogue.manifest import POSSIBLE_TYPO
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.tree import Entry, MappingNode, Scalar, SequenceNode, SourcePosition, Value
from swarmpy.manifest.yaml_tree import BYTES_MAX, DEPTH_MAX, read_documents

FREE_TEXT = frozenset(
    {
        "annotations", "args", "binaryData", "command", "data", "description", "mountOptions",
        "options", "parameters", "stringData", "value", "volumeAttributes",
    }
)  # fmt: skip
"""Fields that hold arbitrary text, such as `a // b` in a script. Nothing is removed from them."""
LABELS_AND_PATHS = frozenset(
    {
        "labels", "matchLabels", "mountPath", "nodeSelector", "path", "selector", "subPath",
        "subPathExpr", "values", "workingDir",
    }
)  # fmt: skip
"""Fields in which a space is accepted but unusual. Only an obvious comment is removed from them.

All other fields hold names, numbers or keywords, which are invalid with ` //` in them.
"""
OBVIOUS_COMMENT = re.compile(r"(?<=\S)(?:(?:\s{2,}|\t)//|\s//(?!\S)).*", re.DOTALL)
"""`a // b` and `a   //b`, but not `mount //nas/media`."""
REMOVED = "// was treated as a comment, but YAML comments start with #"
KEPT = "// is part of this value; write # for a comment, or quote the value"

_ANY_COMMENT = re.compile(r"(?<=\S)\s+//.*", re.DOTALL)
_SLASHES = re.compile(r"(?<!\S)//")
_AFTER_LINE_BREAK = re.compile("(?<=[\n\x85\u2028\u2029])|(?<=\r)(?!\n)")
_KEY_INDICATOR = re.compile(r":(?!\S)")

Position = tuple[int, int]
"""Line and column, counted from 0 as libyaml does."""


def read_tolerantly(text: str, file: str, problems: Problems) -> list[Value]:
    """Return the documents of a file. Raises InvalidManifest as `read_documents`."""
    if "//" not in text or len(text) > BYTES_MAX:
        return read_documents(text, file)
    removed: list[SourcePosition] = []
    kept: list[SourcePosition] = []
    try:
        documents = read_documents(text, file)
    except InvalidManifest as invalid:
        lines = _AFTER_LINE_BREAK.split(text.removeprefix("\ufeff"))
        try:
            comments = list(_comments(lines))
            documents = read_documents(_with_hashes(lines, comments), file)
        except InvalidManifest, yaml.YAMLError:
            raise invalid from None
        removed += [SourcePosition(file, line + 1, column + 1) for line, column in comments]
    documents = [_without_comments(item, _ANY_COMMENT, removed, kept) for item in documents]
    for places, message in ((removed, REMOVED), (kept, KEPT)):
        if places:
            suffix = f" (also in {len(places) - 1} other places)" if len(places) > 1 else ""
            problems.warn(min(places), "comments", message + suffix, POSSIBLE_TYPO)
    return documents


# --- comments that make a file invalid YAML


@dataclass(frozen=True, slots=True)
class _Span:
    """The location of a scalar, or of the bracket that closes a flow collection."""

    start: Position
    end: Position
    style: str
    """Empty for a plain scalar, otherwise the quote, the block indicator or `]`."""
    parent_column: int
    in_flow: bool


def _comments(lines: Sequence[str]) -> Iterator[Position]:
    """Yield each `//` that is not part of a scalar. Raises yaml.YAMLError.

    A trial parse with `#` for every `//` locates the scalars: the replacement does not change
    where a quoted string or a block scalar ends.
    """
    candidates = [
        (number, found.start())
        for number, line in enumerate(lines)
        for found in _SLASHES.finditer(line)
        if not _closes_bracket(line[found.start() :])
    ]
    spans = list(_scalar_spans(_with_hashes(lines, candidates)))
    starts = [span.start for span in spans]
    decided_line = -1
    for position in candidates:
        number, column = position
        index = bisect_right(starts, position)
        previous = spans[index - 1] if index else None
        if number == decided_line or (previous and _contains(previous, position)):
            continue
        decided_line = number
        gap_start = previous.end[1] if previous and previous.end[0] == number else 0
        if "#" in lines[number][gap_start:column]:
            continue
        if not (previous and _continues(previous, position, lines)):
            yield position


def _closes_bracket(text: str) -> bool:
    """Return whether `text` closes a flow collection, as the end of `[mount, //nas/media]` does."""
    return text.count("]") + text.count("}") > text.count("[") + text.count("{")


def _contains(span: _Span, position: Position) -> bool:
    in_block_header = span.style in {"|", ">"} and position[0] == span.start[0]
    return position < span.end and not in_block_header


def _continues(span: _Span, position: Position, lines: Sequence[str]) -> bool:
    """Return whether the text at `position` is a value, or the rest of the plain scalar `span`."""
    number, column = position
    rest = lines[number][column:].partition(" #")[0]
    stands_alone = not rest[2:3].strip()
    on_same_line = span.end[0] == number
    after_span = lines[span.end[0]][span.end[1] : column if on_same_line else None]
    gap = after_span + ("" if on_same_line else lines[number][:column])
    if span.style and not gap.strip():
        return False
    follows_directly = not span.style and not gap.strip()
    if follows_directly and on_same_line and span.start != span.end:
        return span.in_flow or not _KEY_INDICATOR.search(rest)
    if span.in_flow:
        return not stands_alone
    is_nested = on_same_line or column > span.parent_column >= 0
    return follows_directly and is_nested and not stands_alone and not _KEY_INDICATOR.search(rest)


def _scalar_spans(text: str) -> Iterator[_Span]:
    parents = [(-1, False)]
    events: Iterator[Any] = yaml.parse(text, Loader=yaml.CSafeLoader)
    for event in events:
        start, end = event.start_mark, event.end_mark
        if isinstance(event, yaml.CollectionStartEvent):
            parents.append((start.column, bool(event.flow_style)))
            if len(parents) > 2 * DEPTH_MAX:
                raise yaml.YAMLError("nested too deeply")
        elif isinstance(event, yaml.CollectionEndEvent):
            _, was_flow = parents.pop()
            if was_flow:
                yield _Span((start.line, start.column), (end.line, end.column), "]", *parents[-1])
        elif isinstance(event, yaml.ScalarEvent):
            style = event.style or ""
            yield _Span((start.line, start.column), (end.line, end.column), style, *parents[-1])


def _with_hashes(lines: Sequence[str], positions: Iterable[Position]) -> str:
    changed = [list(line) for line in lines]
    for number, column in positions:
        changed[number][column] = "#"
    return "".join(map("".join, changed))


# --- comments that YAML reads as part of a plain scalar


def _without_comments(
    value: Value,
    comment: re.Pattern[str] | None,
    removed: list[SourcePosition],
    kept: list[SourcePosition],
) -> Value:
    """Remove matches of `comment` from plain scalars, and record where `//` was found."""
    match value:
        case Scalar(place, text, True) if " //" in text or "\t//" in text or text.startswith("// "):
            stripped = comment.sub("", text) if comment else text
            (kept if stripped == text else removed).append(place)
            return Scalar(place, stripped, plain=True)
        case SequenceNode(place, items):
            return SequenceNode(
                place, tuple(_without_comments(item, comment, removed, kept) for item in items)
            )
        case MappingNode(place, entries):
            found = {}
            for key, entry in entries.items():
                inner = _without_comments(entry.value, _comment_in(key, comment), removed, kept)
                found[key] = Entry(entry.key_position, inner, entry.merge_tag)
            return MappingNode(place, found)
        case _:
            return value


def _comment_in(key: str, outer: re.Pattern[str] | None) -> re.Pattern[str] | None:
    """Return what counts as a comment under `key`. Below labels and data, keys are user names."""
    if outer is not _ANY_COMMENT:
        return outer
    if key in FREE_TEXT:
        return None
    return OBVIOUS_COMMENT if key in LABELS_AND_PATHS else _ANY_COMMENT
