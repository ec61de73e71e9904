"""Writes the CLI's output. Text from a swarm must not be able to control the reader's terminal.

All human-readable output goes through `write`, which escapes control characters. Only JSON, YAML
and the output of containers use `write_verbatim`. This module imports nothing that is slow.
"""

import re
import sys
from typing import TextIO

import typer

from swarmpy.cli.output.status_line import STATUS_LINE
from swarmpy.errors import InvalidInput, NotFound, SwarmPyError

_CONTROLS = re.compile("[\0-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
"""C0 and C1 controls except tab and newline, line separators, bidirectional overrides, and
surrogates, which stdout may encode as arbitrary bytes.
"""


def escape_text(text: str) -> str:
    """Replace the characters that a terminal would interpret, except tab and newline."""
    return _CONTROLS.sub(lambda match: repr(match[0])[1:-1], text)


def escape_controls(text: str) -> str:
    """Return text as one line in which every character is visible, for a cell or a message."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else repr(char)[1:-1] for char in text)


def escaped_lines(text: str) -> list[str]:
    """Split a message at newlines, and escape all other control characters."""
    return [escape_controls(line) for line in text.removesuffix("\n").split("\n")]


def write(text: str, stream: TextIO, *, prefix: str = "") -> None:
    """Write and flush human-readable text, with its control characters escaped.

    `prefix` is not escaped. It is for the CLI's own sequences, such as those of `render.styled`.
    """
    write_verbatim(prefix + escape_text(text), stream)


def write_verbatim(text: str, stream: TextIO) -> None:
    """Write and flush text that programs read, or that a container has written."""
    STATUS_LINE.write_above(text, stream)


def warn(text: str) -> None:
    """Print a one-line warning on stderr."""
    write(f"warning: {escape_controls(text)}\n", sys.stderr)


def message_of(error: SwarmPyError | typer.TyperException) -> str:
    """Return an error's message. One about input names invisible and look-alike characters."""
    from swarmpy.manifest.characters import name_characters  # noqa: PLC0415  only errors need it

    is_about_input = isinstance(error, InvalidInput | NotFound | typer.TyperException)
    return name_characters(error.message) if is_about_input else error.message
