"""Escapes control characters in messages, and prints warnings without importing rich."""

from __future__ import annotations

import typer


def escape_controls(text: str) -> str:
    """Replace the characters that a terminal would interpret, including newlines, with escapes."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else repr(char)[1:-1] for char in text)


def escaped_lines(text: str) -> list[str]:
    """Split a message at newlines, and escape all other control characters."""
    return [escape_controls(line) for line in text.removesuffix("\n").split("\n")]


def warn(text: str) -> None:
    """Print a one-line warning on stderr."""
    typer.echo(f"warning: {escape_controls(text)}", err=True)
