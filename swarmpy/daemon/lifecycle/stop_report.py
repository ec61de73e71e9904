"""Passes what became of a node's standby volumes from its daemon to the command that stops it.

The file holds lines of text for a person, and is removed once it has been read.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

FILE_NAME: Final = "stop-report"
WARNING: Final = "warning: "


def write(state_dir: Path, notes: Sequence[tuple[str, bool]]) -> None:
    """Each note is a text, and whether it is a warning."""
    lines = (WARNING * is_warning + " ".join(text.split()) + "\n" for text, is_warning in notes)
    with contextlib.suppress(OSError):  # a full disk; the daemon's log has them too
        (state_dir / FILE_NAME).write_text("".join(lines), encoding="utf-8")


@contextlib.contextmanager
def printed(
    state_dir: Path, echo: Callable[[str], None], warn: Callable[[str], None]
) -> Iterator[list[str]]:
    """Print the report of a daemon that stops within the block, and add its lines to the list."""
    path, lines = state_dir / FILE_NAME, list[str]()
    with contextlib.suppress(OSError):
        path.unlink()
    yield lines
    with contextlib.suppress(OSError):
        lines += path.read_text(encoding="utf-8", errors="replace").splitlines()
        path.unlink()
    for line in lines:
        (warn if line.startswith(WARNING) else echo)(line.removeprefix(WARNING))
