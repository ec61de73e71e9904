"""Prints tables as plain text: columns as wide as they need.

Tens of thousands of rows are printed at once, so there is nothing here that is done for each cell
but measuring and padding it.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence

GAP = "   "
"""Between columns, as kubectl's users know it."""


def lines(
    rows: Sequence[Sequence[str]], widths: Sequence[int] = (), *, gap: str = GAP
) -> tuple[list[str], list[int]]:
    """Return the rows as lines, and how wide the columns are; at least `widths`."""
    columns = list(zip(*rows, strict=True))
    least = [*widths, *[0] * (len(columns) - len(widths))]
    found = [max(low, *map(len, column)) for low, column in zip(least, columns, strict=True)]
    pattern = gap.join(f"{{:<{width}}}" for width in found)
    return [pattern.format(*row).rstrip() for row in rows], found


def say(said: Sequence[str]) -> None:
    """Print lines on stdout."""
    say_text("".join(f"{line}\n" for line in said))


def say_text(text: str) -> None:
    """Print it as it is, without the end of a line."""
    sys.stdout.write(text)
    sys.stdout.flush()
