"""Passes what became of a node's standby volumes from its daemon to the command that stops it.

The file holds lines of text for a person, and is removed once it has been read. In a line, a tab
precedes the part that does not apply to a node that leaves the swarm.
"""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

FILE_NAME: Final = "stop-report"
WARNING: Final = "warning: "
AFTER_LEAVING: Final = (
    "Its data stays on this host, and its tasks wait for it. To continue, join again, or see "
    "swarmpy status on a manager; a failover loses the writes since the last copy"
)


def write(state_dir: Path, notes: Sequence[tuple[str, str, bool]]) -> None:
    """Each note is a `StopNote`."""
    lines = (
        WARNING * is_warning + "\t".join(" ".join(text.split()) for text in texts if text) + "\n"
        for *texts, is_warning in notes
    )
    with contextlib.suppress(OSError):  # a full disk; the daemon's log has them too
        (state_dir / FILE_NAME).write_text("".join(lines), encoding="utf-8")


@contextlib.contextmanager
def printed(
    state_dir: Path,
    echo: Callable[[str], None],
    warn: Callable[[str], None],
    *,
    is_leaving: bool = False,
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
        outcome, stays, while_stopped = line.removeprefix(WARNING).partition("\t")
        text = f"{outcome}. {AFTER_LEAVING if is_leaving else while_stopped}" if stays else outcome
        (warn if line.startswith(WARNING) else echo)(text)
