"""Parses Kubernetes quantities: 100m, 0.5, 128Mi, 1G, 12e6.

Source: https://kubernetes.io/docs/reference/kubernetes-api/common-definitions/quantity/
"""

import re
from decimal import Decimal
from math import ceil

AMOUNT_LIMIT = 1 << 62
_QUANTITY = re.compile(r"(\d+(?:\.\d*)?|\.\d+)([eE][+-]?\d{1,2})?(Ki|Mi|Gi|Ti|Pi|Ei|[numkMGTPE])?")
_FACTORS = {
    **{letter: Decimal(1000) ** power for power, letter in enumerate(("", *"kMGTPE"))},
    **{f"{letter}i": Decimal(1024) ** power for power, letter in enumerate("KMGTPE", 1)},
    **{letter: Decimal(1000) ** -power for power, letter in enumerate("mun", 1)},
}


def quantity(text: str) -> Decimal | None:
    """Parse a quantity. Return None if it is invalid or negative."""
    match = _QUANTITY.fullmatch(text) if len(text) <= 64 else None
    if match is None or (match[2] and match[3]):
        return None
    return Decimal(match[1] + (match[2] or "")) * _FACTORS[match[3] or ""]


def nano_cpus(text: str) -> int | None:
    """Parse a CPU quantity into billionths of a core."""
    amount = quantity(text)
    return None if amount is None else _bounded(amount * 10**9)


def integer_quantity(text: str) -> int | None:
    """Parse a quantity, such as bytes, into an integer, rounding up."""
    amount = quantity(text)
    return None if amount is None else _bounded(amount)


def _bounded(amount: Decimal) -> int | None:
    """Round up. Return None if the amount is too large to store."""
    return ceil(amount) if amount < AMOUNT_LIMIT else None
