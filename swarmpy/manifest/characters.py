"""Names invisible and look-alike characters in error messages, where users cannot see them."""

import re
import unicodedata
from collections.abc import Mapping

_ESCAPE = re.compile(r"\\(?:\\|x([0-9a-f]{2})|u([0-9a-f]{4})|U(000[0-9a-f]{5}))")
"""How `repr` writes a backslash, or a character that is not printable."""
_POSITION = re.compile(r"(.+?):([0-9]{1,9})(?::[0-9]+)?:? ")
_NAMED = re.compile(r"U\+[0-9A-F]{4}")
_SYNTAX = re.compile(r"(?m)^[ -]*+(?:[\w.-]++:? ?)?([^\x00-\x7f])")
"""The first character of a line that is not ASCII, if it is where YAML expects punctuation."""
_BLANK = re.compile("[\u034f\u115f\u1160\u2800\u3164\ufe00-\ufe0f\uffa0]")
"""Invisible, although Unicode classifies them as letters, marks or symbols."""
_LOOK_ALIKES = {
    **dict.fromkeys("\u2018\u2019\u201a\u201b\u2032\u00b4\u02bc", "'"),
    **dict.fromkeys("\u201c\u201d\u201e\u201f\u2033\u00ab\u00bb", '"'),
    **dict.fromkeys("\u2236\ua789\u02d0", ":"),
    **dict.fromkeys("\u2044\u2215", "/"),
    **dict.fromkeys("\u2212\u2022", "-"),
    "\u2217": "*",
    "\u3002": ".",
}
_SCRIPTS = ("CYRILLIC", "GREEK")
"""Scripts with letters that look like Latin ones."""
SHOWN_MAX = 3


def describe_characters(text: str) -> str:
    """Return the name of each invisible or look-alike character of a text, with its remedy."""
    found: dict[str, None] = {}
    for index, char in enumerate(text if not text.isascii() else ""):
        if remedy := _remedy(char, text[max(0, index - 1) : index + 2]):
            name = unicodedata.name(char, "control character").lower()
            found[f"U+{ord(char):04X} ({name}), {remedy}"] = None
            if len(found) == SHOWN_MAX:
                break
    return "; ".join(found)


def _remedy(char: str, surroundings: str) -> str:
    if char.isascii():
        return ""
    category = unicodedata.category(char)
    if category == "Zs":
        return "replace it with a plain space or remove it"
    if category in {"Cc", "Cf", "Zl", "Zp"} or _BLANK.match(char):
        return "remove it"
    plain = "-" if category == "Pd" else str(unicodedata.decimal(char, ""))
    plain = plain or _LOOK_ALIKES.get(char) or unicodedata.normalize("NFKC", char)
    if plain.isascii():
        return f"replace it with {plain}"
    is_foreign = unicodedata.name(char, "").startswith(_SCRIPTS)
    return "use a Latin letter" if is_foreign and re.search("[A-Za-z0-9]", surroundings) else ""


def name_characters(message: str, sources: Mapping[str, str] | None = None) -> str:
    """Add the names of such characters to each line of an error message that lacks them.

    `sources` maps file names to their text. With it, the line that an error points to is searched
    too, and then all indentation and punctuation, because YAML reports those errors elsewhere.
    """
    texts = sources or {}
    lines = [_with_names(line, texts) for line in message.split("\n")]
    if not any(map(_NAMED.search, lines)):
        lines += filter(None, (_first_in_syntax(*item) for item in texts.items()))
    return "\n".join(lines)


def _with_names(line: str, sources: Mapping[str, str]) -> str:
    if _NAMED.search(line):
        return line
    position = _POSITION.match(line)
    if found := describe_characters(
        _ESCAPE.sub(_unescape, line[position.end() if position else 0 :])
    ):
        return f"{line}; it contains {found}"
    text = sources.get(position[1], "").removeprefix("\ufeff") if position else ""
    if position and not text.isascii():
        number = int(position[2])
        written = "".join(text.split("\n", number)[number - 1 : number])
        if found := describe_characters(written.partition(" #")[0]):
            return f"{line}; the line contains {found}"
    return line


def _unescape(escape: re.Match[str]) -> str:
    return chr(int(escape[escape.lastindex], 16)) if escape.lastindex else "\\"


def _first_in_syntax(file: str, text: str) -> str:
    text = text.removeprefix("\ufeff")
    for match in _SYNTAX.finditer(text if not text.isascii() else ""):
        if found := describe_characters(match[1]):
            line = text.count("\n", 0, match.start()) + 1
            return f"{file}:{line}:{len(match[0])}: the cause may be {found}"
    return ""
