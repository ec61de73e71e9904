"""Resolves unquoted scalars as Compose does: 010 is 8, 1_000 is 1000, and 1.10 is 1.1.

Compose parses YAML with Go's library, which keeps some YAML 1.1 forms, and converts the result
back to a string in Go's default format wherever it needs text, such as in `environment`.
"""

import math
import re
from datetime import datetime
from decimal import Decimal

from swarmpy.manifest.scalars import as_boolean

_FIRST_CHARACTERS = frozenset("0123456789+-.tTfF")
_INTEGER = re.compile(r"([-+]?)(0[xX][0-9a-fA-F]+|0[bB][01]+|0[oO]?[0-7]+|[1-9][0-9]*|0)")
_FLOAT = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
_TIMESTAMP = re.compile(
    r"(\d{4})-(\d\d?)-(\d\d?)"
    r"(?:([Tt]| +)(\d\d?):(\d\d?):(\d\d?)(?:[.,](\d+))?(Z|[-+]\d\d:\d\d)?)?",
    re.ASCII,
)
_LENGTH_MAX = 400


def canonical_form(text: str) -> str:
    """Return the string that Compose produces for the unquoted scalar `text`."""
    if text[:1] not in _FIRST_CHARACTERS or len(text) > _LENGTH_MAX:
        return text
    if as_boolean(text) is not None:
        return text.lower()
    return _number(text) or _timestamp(text) or text


def _number(text: str) -> str:
    if text.startswith(".") and re.search(r"(?<![0-9])_|_(?![0-9])", text):
        return ""
    digits = text.replace("_", "")
    if text != "-0" and (match := _INTEGER.fullmatch(digits)):
        sign, body = match.groups()
        number = int(sign + body, 8 if body.isdigit() and body.startswith("0") else 0)
        if -(1 << 63) <= number < 1 << (63 if sign else 64):
            return str(number)
    if _FLOAT.fullmatch(digits) and math.isfinite(float(digits)):
        return _format_float(float(digits))
    return ""


def _format_float(number: float) -> str:
    """Format with the fewest digits, and with an exponent below 1e-4 and from 1e6."""
    decimal = Decimal(repr(number)).normalize()
    exponent = decimal.adjusted()
    if -4 <= exponent < 6:
        return f"{decimal:f}"
    return f"{decimal.scaleb(-exponent):f}e{exponent:+03d}"


def _timestamp(text: str) -> str:
    match = _TIMESTAMP.fullmatch(text)
    if match is None:
        return ""
    year, month, day, separator, hour, minute, second, fraction, zone = match.groups("")
    if (separator in {"T", "t"}) != bool(zone):
        return ""
    clock = f"{hour:0>2}:{minute:0>2}:{second:0>2}"
    moment = f"{year}-{month:0>2}-{day:0>2} {clock}"
    try:
        datetime.fromisoformat(moment)
    except ValueError:
        return ""
    offset = zone.replace(":", "")
    zone_text = f"{offset} {offset}" if offset.strip("Z+-0") else "+0000 UTC"
    return f"{moment}{f'.{fraction[:9]}'.rstrip('0').rstrip('.')} {zone_text}"
