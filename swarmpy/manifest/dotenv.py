"""Parses env files: Compose's format for `.env` and `env_file`, and the raw format.

Source: https://docs.docker.com/compose/how-tos/environment-variables/variable-interpolation/
"""

import re
from collections import ChainMap
from collections.abc import Callable, Collection, Iterator, Mapping, MutableMapping
from dataclasses import dataclass
from typing import cast

from swarmpy.core.findings.catalogue.manifest import POSSIBLE_TYPO
from swarmpy.errors import InvalidInput, InvalidManifest
from swarmpy.manifest.interpolate import Expander, InterpolationError
from swarmpy.manifest.limits import ExpansionBudget
from swarmpy.manifest.problems import Problems, printable
from swarmpy.manifest.text_file import require_unicode
from swarmpy.manifest.tree import SourcePosition

_BLANKS = " \t\v\f\r\x85\xa0"
_WHITESPACE = f"{_BLANKS}\n\u1680\u2028\u2029\u202f\u205f\u3000" + "".join(
    map(chr, range(0x2000, 0x200B))
)
"""Unicode white space. `str.strip` and `\\s` would also match U+001C to U+001F."""
_SKIPPED = re.compile(rf"(?>(?:[{_WHITESPACE}]++|#[^\n]*+)*)")
_NAME = re.compile(
    rf"(?>(?:export[ \t\n\f\r]++[{_BLANKS}]*+)?)"
    rf"([\w.\[\]{_BLANKS}-]*+)(?:([=:])[{_BLANKS}]*+|\n|\Z)"
)
_QUOTED = {
    quote: re.compile(rf"{quote}((?>(?:[^{quote}\\]++|\\.)*)){quote}", re.DOTALL) for quote in "'\""
}
_SLASH_COMMENT = re.compile(r"[ \t]*//[^\n]*")
_ESCAPE = re.compile(r"\\(0[0-9]{0,3}|.)", re.DOTALL)
_ESCAPES = dict(zip('abfnrtv"\\', '\a\b\f\n\r\t\v"\\', strict=True))


@dataclass(frozen=True, slots=True)
class _Assignment:
    place: SourcePosition
    name: str
    value: str | None
    """Without its quotes, but with its escapes. None for a name without a value."""
    quote: str = ""
    follows_quote: bool = False
    """True if it starts on the line on which a quoted value ends."""


def load_dotenv(
    text: str,
    file: str,
    values: MutableMapping[str, str],
    outer: Mapping[str, str],
    *,
    problems: Problems,
    budget: ExpansionBudget,
) -> None:
    """Add the variables of an env file to `values`, substituting references as Compose does.

    A reference is looked up in `outer`, then in `values`. A name without a value is copied from
    `outer` if it is set there.

    Raises:
        InvalidManifest: a line is invalid, a required variable is not set, or a limit is exceeded.
    """
    expander = Expander(layered(outer, values), problems, budget)
    for entry in _parse(text, file):
        value = _unescape(entry)
        budget.charge(entry.place, values=2)
        if value is None:
            if entry.follows_quote:
                what = "the text after the closing quote is not part of the value"
                problems.warn(entry.place, "env file", what, POSSIBLE_TYPO)
            if entry.name in outer:
                values[entry.name] = outer[entry.name]
            continue
        if not entry.quote and ("\r" in value or value.startswith("#")):
            part = "a carriage return" if "\r" in value else "the text from # on"
            problems.warn(entry.place, entry.name, f"{part} is part of the value", POSSIBLE_TYPO)
        try:
            is_literal = entry.quote == "'" or "$" not in value
            expanded = value if is_literal else expander.expand(value, entry.place, entry.name)
        except InterpolationError as error:
            raise InvalidManifest(
                printable(f"{entry.place} {entry.name}: {error.without_text}")
            ) from None
        values[entry.name] = expanded


def variable_names(text: str) -> list[str]:
    """Return the names to which an env file gives a value. Raises InvalidManifest."""
    return sorted(unexpanded_values(text))


def unexpanded_values(text: str) -> dict[str, str]:
    """Return the values of an env file as they are written. Raises InvalidManifest."""
    return {one.name: one.value for one in _parse(text, "--env-file") if one.value is not None}


def merge_dotenv(old: str, new: str, removed: Collection[str]) -> str:
    """Return `new` with the other variables of `old`, except `removed`. Raises InvalidInput.

    A kept variable that refers to a new one is moved behind it.
    """
    for name in sorted({*removed}.difference(known := variable_names(old))):
        remedy = f"the stack has: {', '.join(known) or 'none'}"
        raise InvalidInput(f"variable {name!r} is not stored", remedy=remedy)
    later = set(variable_names(new))
    dropped, before, after = later.union(removed), "", ""
    for one in _parse(old, "--env-file"):
        if one.value is None or one.name in dropped:
            continue
        line = f"{one.name}={one.quote}{one.value}{one.quote}"
        if later.isdisjoint([one.name, *re.findall(r"\$\{?(\w+)", one.value)]):
            before += f"{line}\n"
        else:
            later.add(one.name)
            after += f"\n{line}"
    return before + normalized(new) + after


def layered(*layers: Mapping[str, str]) -> Mapping[str, str]:
    """Return a live view of several mappings, in which the first one with a key wins."""
    return ChainMap(*cast("tuple[MutableMapping[str, str], ...]", layers))


def read_raw(text: str, file: str) -> dict[str, str | None]:
    """Return name -> value verbatim, including any quotes; None for a name without a value.

    Raises:
        InvalidManifest: a line has no name.
    """
    values: dict[str, str | None] = {}
    for number, raw_line in enumerate(normalized(text).split("\n"), 1):
        line = raw_line.removesuffix("\r").lstrip(_WHITESPACE)
        if not line or line.startswith("#"):
            continue
        name, equals, value = line.partition("=")
        if not name:
            raise _invalid_line(SourcePosition(file, number, 1))
        values[name.strip()] = value if equals else None
    return values


def _parse(text: str, file: str) -> Iterator[_Assignment]:
    text = normalized(text)
    position, line, counted = 0, 1, 0
    quote_end, previous = None, ""
    while (start := _skip(_SKIPPED.match, text, position)) < len(text):
        line, counted = line + text.count("\n", counted, start), start
        place = SourcePosition(file, line, 1)
        follows_quote = quote_end is not None and "\n" not in text[quote_end:start]
        match = _NAME.match(text, start)
        name = match[1].rstrip(_WHITESPACE) if match else ""
        if follows_quote and not (match and name and (match[2] or match[0].endswith("\n"))):
            what = "unexpected text after the closing quote, quote the whole value"
            raise InvalidManifest(printable(f"{place}: {what}"))
        if not match or not name or " " in name:
            require_unicode(text[start:].partition("\n")[0], str(place))
            raise _invalid_line(place, previous)
        position, quote_end = match.end(), None
        if match[2] and text[position : position + 1] not in "=\n":  # unlike the end of base64
            previous = name
        quote = text[position : position + 1]
        if not match[2]:
            yield _Assignment(place, name, None, follows_quote=follows_quote)
        elif quote in _QUOTED:
            quoted = _QUOTED[quote].match(text, position)
            if quoted is None:
                raise InvalidManifest(
                    printable(f"{place}: the value of {name} has no closing {quote}")
                )
            position = quote_end = _skip(_SLASH_COMMENT.match, text, quoted.end())
            yield _Assignment(place, name, quoted[1], quote)
        else:
            end = text.find("\n", position)
            end = len(text) if end < 0 else end
            yield _Assignment(
                place, name, text[position:end].partition(" #")[0].rstrip(_WHITESPACE)
            )
            position = end


def normalized(text: str) -> str:
    """Remove a byte order mark, and convert the line endings of a file that has only CRs."""
    text = text.removeprefix("\ufeff")
    return text if "\n" in text else text.replace("\r", "\n")


def _skip(match_at: Callable[[str, int], re.Match[str] | None], text: str, position: int) -> int:
    match = match_at(text, position)
    return match.end() if match else position


def _invalid_line(place: SourcePosition, previous: str = "") -> InvalidManifest:
    """The line is not quoted, because it may be part of a key. `previous` is the last variable."""
    hint = f"; if the value of {previous} has several lines, put it in quotes" if previous else ""
    return InvalidManifest(printable(f"{place}: expected NAME=value{hint}"))


def _unescape(entry: _Assignment) -> str | None:
    """Return the value with its escapes resolved. An escaped dollar sign becomes `$$`."""

    def replace(match: re.Match[str]) -> str:
        escaped = match[1]
        if entry.quote == "'":
            return "'" if escaped == "'" else match[0]
        if escaped.startswith("0"):
            is_byte = re.fullmatch("0[0-3][0-7]{2}", escaped)
            return chr(int(escaped, 8)) if is_byte else f"\\{escaped[1:]}"
        return "$$" if escaped == "$" else _ESCAPES.get(escaped, match[0])

    return _ESCAPE.sub(replace, entry.value) if entry.quote and entry.value else entry.value
