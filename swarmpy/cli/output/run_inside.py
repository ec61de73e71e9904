"""Runs a command inside a task, and is that command for whoever watches this terminal."""

from __future__ import annotations

import sys
from collections.abc import Sequence

import typer

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.cli.output.terminal import raw_terminal, typed
from swarmpy.errors import TaskRefused


def run_inside(
    client: SyncClient,
    task: str,
    argv: Sequence[str],
    *,
    interactive: bool,
    tty: bool,
    container: str,
) -> None:
    """Hand on stdin, if `interactive`, and what the command writes; end with its exit code.

    Raises:
        TaskRefused: it could not be run.
    """
    if tty and interactive and not sys.stdin.isatty():
        render.warn("stdin is no terminal, so the command gets none either")
        tty = False
    with raw_terminal(tty and interactive):
        stdin = typed() if interactive else None
        for output in client.exec(task, argv, stdin=stdin, tty=tty, container=container):
            for data, stream in ((output.stdout, sys.stdout), (output.stderr, sys.stderr)):
                if data:
                    stream.buffer.write(data)
                    stream.flush()
            if output.error:
                raise TaskRefused(f"{task}: {output.error}", remedy="see that the command exists")
            if output.exited:
                raise typer.Exit(output.exit_code)
