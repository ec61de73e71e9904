"""Parses resource quantities exactly and formats them in Kubernetes' canonical form."""

import math
import re
from fractions import Fraction
from typing import Any

from swarmpy.errors import InvalidInput

_PATTERN = re.compile(
    r"([+-]?)(\d{0,64})(?:\.(\d{0,64}))?([KMGTPE]i|[numkMGTPE]|[eE][+-]?\d{1,3})?"
)
_BINARY = ("", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei")
_DECIMAL = dict(zip(range(-9, 19, 3), (*"num", "", *"kMGTPE"), strict=True))
_EXPONENTS = {suffix: exponent for exponent, suffix in _DECIMAL.items()}


def parse_quantity(value: Any) -> Fraction:
    """Return the value of a quantity, rounded away from zero to a multiple of 1n.

    Raises:
        InvalidInput: the value is not a quantity.
    """
    sign, whole, fraction, suffix = split_quantity(value)
    number = Fraction(int(whole + fraction), 10 ** len(fraction))
    if suffix.endswith("i"):
        number = min(number * 1024 ** _BINARY.index(suffix), Fraction(2**63 - 1))
    else:
        number *= Fraction(10) ** (_EXPONENTS[suffix] if suffix in _EXPONENTS else int(suffix[1:]))
    return Fraction(math.ceil(number * 10**9), 10**9) * (-1 if sign == "-" else 1)


def format_quantity(number: Fraction, like: Any = "0") -> str:
    """Format a number in the notation (binary, decimal or exponent) of the quantity `like`."""
    suffix = split_quantity(like)[3]
    if number == 0:
        return "0"
    if suffix.endswith("i") and number.denominator == 1 and abs(number) >= 1024:
        power = max(one for one in range(len(_BINARY)) if number % 1024**one == 0)
        return f"{number // 1024**power}{_BINARY[power]}"
    digits, exponent = math.ceil(number * 10**9), -9
    while digits % 1000 == 0:
        digits, exponent = digits // 1000, exponent + 3
    if exponent not in _DECIMAL or (suffix not in _EXPONENTS and not suffix.endswith("i")):
        return f"{digits}e{exponent}" if exponent else str(digits)
    return f"{digits}{_DECIMAL[exponent]}"


def canonical_quantity(value: Any) -> str:
    return format_quantity(parse_quantity(value), value)


def add_quantities(left: Any, right: Any, *, sign: int = 1) -> str:
    """Return `left + sign * right`, in the notation of `left` unless that is zero."""
    first = parse_quantity(left)
    return format_quantity(first + sign * parse_quantity(right), left if first else right)


def split_quantity(value: Any) -> tuple[str, ...]:
    """Return the sign, the digits before and after the point, and the suffix, or raise."""
    if isinstance(value, float) and 1e-6 <= abs(value) < 1e21:
        value = f"{value:.9f}"  # Go writes these without an exponent
    match = _PATTERN.fullmatch(str(value).strip())
    if match is None or not (match[2] or match[3]):
        raise InvalidInput(f"invalid quantity {value!r}: expected a value such as 250m or 64Mi")
    return match.groups("")
