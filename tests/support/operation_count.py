"""Counts executed lines of SwarmPy's source: a measure of cost that load does not affect."""

import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType
from typing import Any

import swarmpy

SOURCE = str(Path(swarmpy.__file__).parent)


@contextmanager
def counting_lines() -> Iterator[Counter[str]]:
    """Count the lines that this thread runs in the block, by function. Each loop pass counts."""
    counts: Counter[str] = Counter()

    def on_line(frame: FrameType, _event: str, _argument: Any) -> Any:
        counts[frame.f_code.co_qualname] += 1
        return on_line

    def on_call(frame: FrameType, _event: str, _argument: Any) -> Any:
        return on_line if frame.f_code.co_filename.startswith(SOURCE) else None

    previous = sys.gettrace()
    sys.settrace(on_call)
    try:
        yield counts
    finally:
        sys.settrace(previous)


def assert_same_cost(small: Counter[str], large: Counter[str]) -> None:
    """Fail with the functions that grew most, if `large` exceeds `small` by more than 2%."""
    assert small.total() > 0
    assert large.total() <= small.total() * 1.02, (large - small).most_common(8)
