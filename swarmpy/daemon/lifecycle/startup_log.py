"""Finds out from the daemon's log why it failed to start."""

import contextlib
import time
from collections.abc import Sequence
from pathlib import Path

from swarmpy.daemon import systemd
from swarmpy.daemon.supervise import EXIT_MESSAGE, log_file
from swarmpy.errors import TimedOut


def log_location(state_dir: Path) -> str:
    """Return the command that shows the daemon's log, or the path of its file."""
    if systemd.is_available():
        return f"journalctl -u {systemd.unit_of(state_dir).stem}"
    return str(log_file(state_dir))


def exit_reason(lines: Sequence[str]) -> tuple[str, str] | None:
    """Return the error and remedy of the first daemon that exited in these lines, if one did."""
    end = next((n for n, line in enumerate(lines) if line.startswith(EXIT_MESSAGE)), None)
    if end is None:
        return None
    start = next((n for n in reversed(range(end)) if lines[n].startswith("error: ")), None)
    if start is not None:
        message, _, remedy = "\n".join(lines[start:end]).partition("\nhint:")
        return message.removeprefix("error: "), remedy.partition("\n")[0].strip()
    texts = [text for line in lines[:end] if (text := line.strip("|+-^ "))]
    return f"{lines[end]}: {texts[-1]}" if texts else lines[end], ""


def last_exit(state_dir: Path) -> tuple[str, str] | None:
    """Return the error and remedy of the last daemon, unless another one has started since."""
    lines = StartupLog(state_dir, earlier_s=3600, earlier_bytes=64 << 10).lines()
    ends = [0, *(n + 1 for n, line in enumerate(lines) if line.startswith(EXIT_MESSAGE))]
    if len(ends) == 1 or any('"node_started"' in line for line in lines[ends[-1] :]):
        return None
    return exit_reason(lines[ends[-2] :])


class StartupLog:
    """The part of the daemon's log that is written after this object is created."""

    def __init__(self, state_dir: Path, earlier_s: float = 0, earlier_bytes: int = 0) -> None:
        """The journal is read from `earlier_s` before now, and a file from `earlier_bytes`."""
        self._state_dir = state_dir
        self._since_s = time.time() - earlier_s
        self._offset = 0
        with contextlib.suppress(OSError):
            self._offset = max(0, log_file(state_dir).stat().st_size - earlier_bytes)

    def raise_if_exited(self) -> None:
        """Raise TimedOut, with the reason, if a daemon has exited with an error."""
        if (reason := exit_reason(self.lines())) is not None:
            message, remedy = reason
            where = f"the full log: {log_location(self._state_dir)}"
            raise TimedOut(
                f"the daemon failed to start: {message}",
                remedy=f"{remedy}; {where}" if remedy else where,
            )

    def lines(self) -> list[str]:
        if systemd.is_available():
            return systemd.journal(self._state_dir, self._since_s)
        try:
            with log_file(self._state_dir).open("rb") as file:
                was_rotated = file.seek(0, 2) < self._offset
                file.seek(0 if was_rotated else self._offset)
                return file.read().decode(errors="replace").splitlines()
        except OSError:
            return []
