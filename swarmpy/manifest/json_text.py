r"""Converts JSON to YAML with the same values, so that one parser reads both formats.

libyaml implements YAML 1.1, which is not a superset of JSON. It rejects surrogate pairs such as
\ud83d\ude00 and some raw control characters, and folds U+0085, U+2028 and U+2029 as line breaks.
"""

import json
import re

_WHITESPACE = re.compile(r"[ \t\r\n]*")
_INCOMPATIBLE = re.compile(
    r"(?P<pair>\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2})"
    r"|\\\\"  # An escaped backslash does not start an escape sequence.
    r"|(?P<raw>[\x7f-\x9f\u2028\u2029\ufffe\uffff])"
)


def json_as_yaml(text: str) -> str:
    """Return YAML for one or more JSON objects, and any other text unchanged."""
    if text.isascii() and "\\u" not in text and "\x7f" not in text:
        return text
    return _INCOMPATIBLE.sub(_escape, text) if _is_json(text.removeprefix("\ufeff")) else text


def _is_json(text: str) -> bool:
    decoder, end = json.JSONDecoder(), 0
    while True:
        start = _WHITESPACE.match(text, end).end()  # type: ignore[union-attr]  # always matches
        if not text.startswith("{", start):
            return end > 0 and start == len(text)
        try:
            _, end = decoder.raw_decode(text, start)
        except ValueError, RecursionError:
            return False


def _escape(match: re.Match[str]) -> str:
    if match["pair"]:
        character = json.loads(f'"{match[0]}"')
        return f"\\U{ord(character):08x}"
    return f"\\u{ord(match[0]):04x}" if match["raw"] else match[0]
