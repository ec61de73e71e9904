"""Runs a command on a pseudo-terminal, as a user at a keyboard does."""

import os
import pty
import select
import subprocess
import termios
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

TIMEOUT_S = 60


@dataclass
class Terminal:
    process: subprocess.Popen[bytes]
    descriptor: int
    unread: str = ""

    def type(self, keys: str) -> None:
        os.write(self.descriptor, keys.encode())

    def resize(self, rows: int, columns: int) -> None:
        termios.tcsetwinsize(self.descriptor, (rows, columns))

    def expect(self, text: str) -> str:
        """Read up to `text`, and return what came before it."""
        while text not in self.unread:
            assert select.select([self.descriptor], [], [], TIMEOUT_S)[0], (text, self.unread)
            self.unread += os.read(self.descriptor, 4096).decode(errors="replace")
        before, _, self.unread = self.unread.partition(text)
        return before

    def is_raw(self) -> bool:
        return not termios.tcgetattr(self.descriptor)[3] & termios.ICANON


@contextmanager
def on_terminal(
    argv: Sequence[str],
    environment: Mapping[str, str],
    wrap: Callable[..., list[str]] = lambda *words: list(words),
) -> Iterator[Terminal]:
    """Start a command on a terminal of 24 rows and 80 columns. `wrap` selects its host."""
    primary, secondary = pty.openpty()
    termios.tcsetwinsize(primary, (24, 80))
    command = wrap("setsid", "--ctty", "--wait", *argv)
    process = subprocess.Popen(
        command, env=environment, stdin=secondary, stdout=secondary, stderr=secondary
    )
    try:
        yield Terminal(process, primary)
    finally:
        process.kill()
        process.wait()
        os.close(primary)
        os.close(secondary)
