"""A terminal for commands that run in the test's process."""

import io
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout

import pytest

from swarmpy.cli.main import app
from swarmpy.cli.output import render
from tests.e2e.manual.pages import screen


class Screen(io.StringIO):
    """Stdout and stderr. `getvalue` has everything that was written."""

    def isatty(self) -> bool:
        return True

    @property
    def rows(self) -> list[str]:
        """What a person sees now."""
        return screen(self.getvalue()).splitlines()


@contextmanager
def on_screen(term: str = "xterm") -> Iterator[Screen]:
    shown = Screen(newline="\r\n")  # as a terminal driver does
    with pytest.MonkeyPatch.context() as patch, redirect_stdout(shown), redirect_stderr(shown):
        patch.setenv("TERM", term)
        render.note("")  # an earlier test may have left a question unanswered
        shown.seek(0)
        shown.truncate()
        try:
            yield shown
        finally:
            render.clear_status()


def run_on_screen(*words: str, term: str = "xterm") -> tuple[int, Screen]:
    """Run `swarmpy`, and return its exit code and the terminal."""
    with on_screen(term) as shown:
        return app(list(words), standalone_mode=False) or 0, shown
