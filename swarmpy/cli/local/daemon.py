"""`swarmpy daemon`: shows the local daemon's log and settings."""

import os
import subprocess
import sys
from collections import deque
from collections.abc import Iterable
from pathlib import Path
from typing import Annotated, Any

import typer

from swarmpy.cli.flags.base import Format, FormatOption
from swarmpy.cli.flags.node import StateDirOption
from swarmpy.cli.lazy import group_app
from swarmpy.cli.local.locate import local_state_dir
from swarmpy.cli.output import render, time
from swarmpy.cli.output.table import Columns
from swarmpy.client.transport.address import selected_context
from swarmpy.client.transport.targets import LocalSocket
from swarmpy.daemon import config_keys, systemd
from swarmpy.daemon.log_file import LogReader, since
from swarmpy.daemon.settings import Settings, default_state_dir, is_member, load
from swarmpy.daemon.supervise import log_file
from swarmpy.errors import NotFound, PermissionDenied
from swarmpy.raft.storage.disk import LocalDisk

app = group_app("Show the local daemon's log and settings.")


@app.command()
def logs(
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Follow log output.")] = False,
    tail: Annotated[
        str,
        typer.Option(
            "--tail", "-n", metavar="N|all", help="Number of lines to show from the end of the log."
        ),
    ] = "all",
    since_text: Annotated[
        str,
        typer.Option(
            "--since",
            metavar="DURATION|TIME",
            help="Show the log since a time (e.g. 2026-12-01T22:00Z) or a duration ago (e.g. 10m).",
        ),
    ] = "",
    state_dir: StateDirOption = None,
) -> None:
    """Show the log of the local daemon and its child processes.

    Reads the journal if the node runs under systemd, and daemon.log otherwise. The daemon does not
    have to be running.
    """
    if tail != "all" and not (tail.isascii() and tail.isdecimal() and len(tail) < 10):
        raise typer.BadParameter(f"invalid --tail {tail!r}: expected a number or all")
    count = None if tail == "all" else int(tail)
    since_s = time.past_ms(since_text) / 1000 if since_text else None
    try:
        directory = local_state_dir(state_dir, default_state_dir())
        if systemd.is_available() and (unit := systemd.unit_of(directory)).exists():
            os.execvp("journalctl", _journal_command(unit.name, count, since_s, follow=follow))
        _print_file(directory, count, since_s, follow=follow)
    except PermissionError as error:
        raise _unreadable(error) from None


def _journal_command(
    unit: str, count: int | None, since_s: float | None, *, follow: bool
) -> list[str]:
    """Return the journalctl command that prints the same as `logs` does from a file."""
    command = ["journalctl", f"--unit={unit}", "--all", "--no-pager", "--quiet"]
    if count is not None and since_s is not None:
        # With both limits, journalctl prints the first lines instead of the last. Use the tighter.
        probe = [*command, f"--lines={count}", "--output=short-unix"]
        oldest = subprocess.run(probe, capture_output=True, check=False).stdout.split(maxsplit=1)
        if oldest and float(oldest[0]) < since_s:
            count = None
        else:
            since_s = None
    command += ["--output=cat", "--no-tail" if count is None else f"--lines={count}"]
    if since_s is not None:
        command.append(f"--since=@{max(since_s, 0):.3f}")
    return [*command, "--follow"] if follow else command


def _print_file(state_dir: Path, count: int | None, since_s: float | None, *, follow: bool) -> None:
    path = log_file(state_dir)
    if not path.exists():
        if not is_member(state_dir):
            raise _no_node(state_dir)
        raise NotFound(
            f"{path} does not exist",
            remedy="a node that runs with --foreground logs to its standard error",
        )
    reader = LogReader(path)
    selected = iter if since_s is None else since(since_s)
    lines = selected(reader.all_lines())
    _write(lines if count is None else deque(lines, count))
    if follow:
        for batch in reader.follow():
            _write(selected(batch))


def _no_node(state_dir: Path) -> NotFound:
    context = selected_context()
    if context is None or isinstance(context.target, LocalSocket):
        return NotFound(f"no node found in {state_dir}", remedy="give its --state-dir")
    return NotFound(
        "daemon logs reads the node on this host and ignores the context, but this host has none",
        remedy="run the command on the node's host; from here, use swarmpy ingress logs for HTTP "
        "requests, or swarmpy events",
    )


def _write(lines: Iterable[bytes]) -> None:
    sys.stdout.buffer.writelines(lines)
    sys.stdout.buffer.flush()


def _unreadable(error: PermissionError) -> PermissionDenied:
    return PermissionDenied(
        f"cannot read {error.filename}: {error.strerror}", remedy="run the command as root"
    )


_COLUMNS: Columns[dict[str, Any]] = {
    "SETTING": lambda row: row["name"],
    "VALUE": lambda row: _text(row["value"]),
    "SOURCE": lambda row: row["source"],
    "AFTER RESTART": lambda row: (
        "" if row["after_restart"] == row["value"] else _text(row["after_restart"]) or '""'
    ),
}


@app.command("config")
def show_config(
    file: Annotated[
        Path | None,
        typer.Option(help="Check this file instead of the node's own.", show_default=False),
    ] = None,
    output: FormatOption = Format.TABLE,
    state_dir: StateDirOption = None,
) -> None:
    """Check the node's configuration file and list the settings.

    To change a setting, add it to config.yaml in the state directory and run swarmpy restart. The
    source "fixed" marks the settings that the file cannot change.

    Exit codes: 2 the file has errors, 1 a new port is not available.
    """
    from swarmpy.daemon import config  # noqa: PLC0415  keeps --help fast

    try:
        settings = load(local_state_dir(state_dir, default_state_dir()), LocalDisk())
    except PermissionError as error:
        raise _unreadable(error) from None
    changed = config.check(settings, file)
    rows = [
        {
            "name": name,
            "value": _value(settings, name),
            "source": "fixed" if name in config_keys.FIXED else _source(settings, name),
            "after_restart": _value(changed, name),
        }
        for name in config_keys.setting_names()
    ]
    render.show(rows, _COLUMNS, output, dict)
    if output is Format.TABLE:
        render.write(
            f"\nconfiguration file: {config.config_file(settings.state_dir)}\n", sys.stderr
        )


def _source(settings: Settings, name: str) -> str:
    return "file" if name in settings.overridden else "initial"


def _value(settings: Settings, name: str) -> Any:
    value = getattr(settings, name)
    return str(value) if isinstance(value, Path) else value


def _text(value: Any) -> str:
    if isinstance(value, dict):
        return ",".join(f"{key}={item}" for key, item in value.items())
    if isinstance(value, list):
        return ",".join(value)
    if isinstance(value, bool):
        return str(value).lower()
    return "" if value is None else str(value)
