"""Asks the person at the terminal, in commands that scripts also run.

A script can have a pseudo-terminal. So a question expires if no key is pressed, and input that was
waiting before the question, such as the script's next line, is never taken for an answer.
"""

import os
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

import typer

from swarmpy.cli.output import render
from swarmpy.errors import StateConflict

TIMEOUT_S = 120.0
_POLL_S = 0.02
_ANSWERS = {"y": True, "yes": True, "n": False, "no": False}
_ENTER_KEYS = {"\r", "\n"}
_ERASE_KEYS = {"\b", "\x7f"}
_ABORT_KEYS = {"", "\x03", "\x04"}
"""A closed terminal, Ctrl-C and Ctrl-D."""


def cancelled() -> StateConflict:
    return StateConflict(
        "cancelled, because the answer was not yes",
        remedy="to continue without this question, as in a script, add --yes",
    )


class Questions:
    """The yes-or-no questions of one command."""

    def __init__(self, *, assume_yes: bool) -> None:
        self._assume_yes = assume_yes

    @property
    def can_ask(self) -> bool:
        if self._assume_yes or "CI" in os.environ:
            return False
        is_terminal = sys.stdin is not None and sys.stdin.isatty() and sys.stderr.isatty()
        return is_terminal and _is_in_foreground()

    def ask(self, question: str, flag: str) -> bool:
        """Return the answer, which is False for Enter and for silence. It requires `can_ask`.

        `flag` is the one that skips this question. Raises typer.Abort for Ctrl-D.
        """
        prompt = f"{question} [y/N] "
        with _single_keys():
            typed_ahead = _unread_keys()
            render.note(f"After two minutes without input, the answer is no. {flag} skips this.")
            render.write(prompt, sys.stderr)
            if not _wait_for_key(typed_ahead):
                render.note("no (no input)")
                return False
            for _ in range(typed_ahead):
                _read_key()
            while answer := _read_line().strip().lower():
                if answer in _ANSWERS:
                    return _ANSWERS[answer]
                render.write(prompt, sys.stderr)
        return False


def _wait_for_key(typed_ahead: int) -> bool:
    """Return whether a key is pressed in time. Nothing is read."""
    deadline_s = time.monotonic() + TIMEOUT_S
    while _unread_keys() == typed_ahead:
        if time.monotonic() >= deadline_s:
            return False
        time.sleep(_POLL_S)  # noqa: TID251  select cannot wait for more than the unread keys
    return True


def _read_line() -> str:
    line = ""
    while (key := _read_key()) not in _ENTER_KEYS:
        if key in _ABORT_KEYS:
            raise typer.Abort
        if key in _ERASE_KEYS and line:
            line = line[:-1]
            render.write("", sys.stderr, prefix="\b \b")
        elif key.isprintable():
            line += key
            render.write(key, sys.stderr)
    render.write("\n", sys.stderr)
    return line


if sys.platform == "win32":
    import msvcrt

    def _is_in_foreground() -> bool:
        return True  # Windows has no job control

    @contextmanager
    def _single_keys() -> Iterator[None]:
        while msvcrt.kbhit():  # waiting keys cannot be counted
            msvcrt.getwch()
        yield

    def _unread_keys() -> int:
        return int(msvcrt.kbhit())

    def _read_key() -> str:
        return msvcrt.getwch()

else:

    def _is_in_foreground() -> bool:
        try:
            return os.tcgetpgrp(sys.stdin.fileno()) == os.getpgrp()
        except OSError:  # it is not this process's controlling terminal
            return False

    @contextmanager
    def _single_keys() -> Iterator[None]:
        """Turn off echo and line editing, so that a key counts as input before Enter."""
        import termios  # noqa: PLC0415
        import tty  # noqa: PLC0415

        before = termios.tcgetattr(sys.stdin)
        try:
            tty.setcbreak(sys.stdin, termios.TCSANOW)
            yield
        finally:
            termios.tcsetattr(sys.stdin, termios.TCSANOW, before)

    def _unread_keys() -> int:
        import fcntl  # noqa: PLC0415
        import termios  # noqa: PLC0415

        return int.from_bytes(fcntl.ioctl(sys.stdin, termios.FIONREAD, bytes(4)), sys.byteorder)

    def _read_key() -> str:
        return os.read(sys.stdin.fileno(), 1).decode(errors="replace")
