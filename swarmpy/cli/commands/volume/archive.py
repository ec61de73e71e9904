"""`swarmpy volume backup` and `swarmpy volume restore`."""

import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Annotated, BinaryIO, TextIO

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.volume.snapshot_restore import (
    RestoreFlags,
    parse_at,
    restore_from_repository,
)
from swarmpy.cli.commands.volume.snapshots import back_up_to_repository
from swarmpy.cli.flags.base import YesOption, with_flags
from swarmpy.cli.guard import Guard
from swarmpy.cli.output import render
from swarmpy.cli.output.table import format_size
from swarmpy.cli.output.volumes import warning_about_holders
from swarmpy.client.volume_archives import ArchiveProgress, OnProgress
from swarmpy.core.findings.catalogue.confirmations import DELETES_DATA
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.volumes import describe
from swarmpy.core.storage.backups.snapshots import SHORT_ID_LENGTH
from swarmpy.errors import InvalidInput
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.volume_archive_pb2 import VolumeArchiveSummary

LIVE_WARNING = (
    "--live copies files while tasks change them, so the archive is not a snapshot: a database "
    "restored from it may be corrupt or lack committed writes"
)

VolumeArgument = Annotated[str, typer.Argument(metavar="VOLUME")]


def backup(
    volume: VolumeArgument,
    file: Annotated[
        str | None, typer.Argument(metavar="[FILE]", help="Archive to write; - for stdout.")
    ] = None,
    repository: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="Repository to back up to. Default, without FILE: the one that the volume uses.",
            show_default=False,
        ),
    ] = "",
    live: Annotated[
        bool,
        typer.Option(
            "--live",
            help="Do not stop the volume's tasks. Files that change during the copy can be "
            "inconsistent, which can corrupt a database.",
        ),
    ] = False,
    node: Annotated[
        str,
        typer.Option(help="The node to read, if the volume exists on several.", show_default=False),
    ] = "",
) -> None:
    """Back up a volume to a repository, or to a tar archive.

    A backup to a repository restarts no task. For an archive, the tasks that use the volume are
    stopped and started again, and FILE is written only after its checksum has been verified.
    """
    if file is None:
        if live or node:
            raise InvalidInput("--live and --node need FILE", remedy="omit them, or name a file")
        back_up_to_repository(volume, repository)
        return
    if repository:
        raise InvalidInput("both FILE and --repository are given", remedy="omit one of them")
    target = _standard_stream(sys.stdout, "write an archive to") if file == "-" else file
    if live:
        render.warn(LIVE_WARNING)
    with terminable(), SyncClient.connect() as client, _progress() as report:
        summary = client.backup_volume(volume, target, live=live, node=node, on_progress=report)
    where = "stdout" if file == "-" else file
    line = f"backed up volume {summary.volume} on {summary.hostname} to {where}"
    _print_summary(summary, line, sys.stderr if file == "-" else sys.stdout)


@with_flags
def restore(
    volume: VolumeArgument,
    flags: RestoreFlags,
    file: Annotated[
        str | None, typer.Argument(metavar="[FILE]", help="Archive to read; - for stdin.")
    ] = None,
    yes: YesOption = False,
) -> None:
    """Restore a volume's data from a repository, or from an archive.

    Without FILE, the newest snapshot is used, and the restore continues if you interrupt the
    command. FILE comes from swarmpy volume backup, or is any tar, tar.gz or tar.zst file. The
    data is replaced only after all of it has been verified. The tasks that use the volume are
    stopped for that and started again.
    """
    if file is None and flags.output is not None:
        _download_output(volume, flags.output, flags)
        return
    guard = Guard(yes=yes)
    if file is None:
        restore_from_repository(volume, flags, guard)
        return
    force, node = flags.force, flags.node
    if flags != RestoreFlags(force=force, node=node):
        raise InvalidInput("only --force and --node can be combined with FILE", remedy="omit FILE")
    source = _standard_stream(sys.stdin, "read an archive from") if file == "-" else file
    if force and guard.questions.can_ask:
        guard.confirm(_overwritten(volume))
    with (
        terminable(),
        SyncClient.connect() as client,
        warning_about_holders(client, volume),
        _progress() as report,
    ):
        summary = client.restore_volume(volume, source, force=force, node=node, on_progress=report)
    _print_summary(summary, f"restored volume {summary.volume} on {summary.hostname}", sys.stdout)


def _overwritten(volume: str) -> list[Finding]:
    """Return what to confirm before an upload. The leader cannot preview a stream."""
    with SyncClient.connect() as client:
        row = client.volume(volume).volume
        stack = next((one.stack for one in client.stacks() if one.stack.id == row.stack_id), None)
    if stack is None or not stack.fail_on:
        return []
    return [DELETES_DATA(f"the current data of {describe(row)}", stack=stack.name)]


def _download_output(volume: str, file: str, flags: RestoreFlags) -> None:
    if flags.force or flags.node or flags.into or flags.cancel:
        raise InvalidInput(
            "only --repository, --snapshot and --at can be combined with --output",
            remedy="omit the other flags: a download does not change the volume",
        )
    target, not_after_ms = download_target(file), parse_at(flags.at)
    with terminable(), SyncClient.connect() as client:
        snapshot = client.download_backup_output(
            volume,
            target,
            repository=flags.repository,
            snapshot_id=flags.snapshot,
            not_after_ms=not_after_ms,
        )
    render.note(
        f"✔ wrote the output in snapshot {snapshot.id[:SHORT_ID_LENGTH]} of "
        f"{format_utc_time(snapshot.at_ms)} to {'stdout' if file == '-' else file}"
    )


def download_target(output: str) -> str | BinaryIO:
    """Return the path or the stream that --output names."""
    if not output:
        raise InvalidInput("--output is empty", remedy="name a file, or - for stdout")
    return _standard_stream(sys.stdout, "write a backup to") if output == "-" else output


def _standard_stream(stream: TextIO, action: str) -> BinaryIO:
    """Return the unbuffered stream, which a thread can block on without holding a lock."""
    if stream.isatty():
        raise InvalidInput(f"cannot {action} a terminal", remedy="use a pipe, or name a file")
    return getattr(stream.buffer, "raw", stream.buffer)


def _print_summary(summary: VolumeArchiveSummary, line: str, stream: TextIO) -> None:
    for warning in summary.warnings:
        render.warn(warning)
    noun = "entry" if summary.entries == 1 else "entries"
    totals = f"{summary.entries} {noun}, {format_size(summary.archive_bytes)}"
    render.write(f"✔ {line} ({totals})\n", stream)
    if summary.stopped_tasks:
        render.note(f"starting {', '.join(summary.stopped_tasks)} again")


@contextmanager
def _progress() -> Iterator[OnProgress]:
    """Report stopped tasks on stderr, and on a terminal also the size so far."""

    def report(progress: ArchiveProgress) -> None:
        if progress.stopping:
            render.note(f"stopping {', '.join(progress.stopping)}")
        elif render.can_redraw():
            render.show_status(f"copied {format_size(progress.archive_bytes)}")

    try:
        yield report
    finally:
        render.clear_status()


@contextmanager
def terminable() -> Iterator[None]:
    """Treat SIGTERM like Ctrl-C, so that a partial file is removed."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    previous = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, previous)
