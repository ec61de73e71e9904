"""`swarmpy restore`: restores a swarm from a backup file or a repository."""

# ruff: noqa: PLC0415  the imports in functions keep --help fast

import sys
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.volume.repository import (
    EnvFileOption,
    EnvOption,
    NodeCredentialsOption,
    read_password,
)
from swarmpy.cli.commands.volume.snapshot_restore import (
    AtOption,
    describe_result,
    describe_step,
)
from swarmpy.cli.flags.base import Format, FormatOption, with_flags
from swarmpy.cli.flags.credentials import read_credentials
from swarmpy.cli.flags.node import NodeFlags, settings_of
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.prompts import prompt_secret
from swarmpy.cli.output.table import Columns, format_size
from swarmpy.cli.output.volumes import warn_about_old_hosts, warn_about_old_managers
from swarmpy.core.findings.causes import cause_of
from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.volumes import missing_reason
from swarmpy.core.storage.backups.repositories import validate_repository
from swarmpy.core.storage.backups.snapshots import SHORT_ID_LENGTH
from swarmpy.core.storage.recovery.standby_copies import offer
from swarmpy.daemon.keys.key_choice import KeyOptions
from swarmpy.daemon.settings import Settings, is_member, local_backup_file
from swarmpy.errors import InvalidInput, NotFound, SwarmPyError, TimedOut, WrongState
from swarmpy.pb.backups_pb2 import RepositoryAccess
from swarmpy.pb.local_pb2 import LOCK_KIND_PASSPHRASE, LockKind
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER
from swarmpy.security.backup_file import EncryptedBackup

if TYPE_CHECKING:
    from swarmpy.daemon.bootstrap import PreparedNode
    from swarmpy.daemon.restore.saved_swarm import RestoreSource
    from swarmpy.daemon.restore.survivor import Survivor

app = command_app()

REAL_RESTORE = (
    "this is a real restore: the swarm will run its services and cron jobs, send its "
    "notifications, and write to its repositories"
)
WORKERS_REMAIN = (
    "if a worker remains, run this there instead, which keeps the workers and their current data"
)
RECONNECT_S = 60.0
"""How long the command waits for the workers that it has kept."""
FAILURES_AWAITED = 3
"""The command stops waiting for a volume after this many attempts. The leader goes on."""


@app.command()
@with_flags
def restore(  # noqa: PLR0913, PLR0917
    flags: NodeFlags,
    file: Annotated[
        Path | None, typer.Argument(metavar="[FILE]", help="Backup file, from swarmpy backup.")
    ] = None,
    repository: Annotated[
        str,
        typer.Option(
            metavar="LOCATION",
            help="Restore the swarm, its images and its volumes from this repository.",
            show_default=False,
        ),
    ] = "",
    env_file: EnvFileOption = None,
    env: EnvOption = None,
    node_credentials: NodeCredentialsOption = False,
    password_file: Annotated[
        str,
        typer.Option(
            metavar="FILE",
            help="File with the repository's password, if the recovery key does not open it.",
            show_default=False,
        ),
    ] = "",
    at: AtOption = "",
    snapshot: Annotated[
        str,
        typer.Option(
            metavar="ID",
            help="Use this snapshot of the state, and the volumes' snapshots of the same history.",
            show_default=False,
        ),
    ] = "",
    drill: Annotated[
        bool,
        typer.Option("--drill", help="Only verify, in scratch space, what a restore would return."),
    ] = False,
    scratch: Annotated[
        Path | None,
        typer.Option(
            metavar="DIR",
            help="Scratch space for --drill. Default: $TMPDIR, or /var/tmp.",
            show_default=False,
        ),
    ] = None,
    output: FormatOption = Format.TABLE,
) -> None:
    """Restore a swarm from a backup, with this host as its only manager.

    Stop any remaining old managers first. You are prompted for the backup's recovery key or
    passphrase. On a worker of the swarm, the node keeps its ID, settings and current data, and its
    tasks restart. That is refused while one of its managers answers.

    From FILE, the managers in the backup are removed and must join again. Workers reconnect
    automatically if this manager is at an address that they know. Bound, pinned and slot volumes
    are reattached when the hosts that hold them have joined.

    If FILE is state-backup in the state directory of an only manager, it replaces that manager's
    damaged Raft log. The node keeps its ID, settings, volumes and containers.

    With --repository, tasks wait until their volumes are restored. On a worker, the other running
    workers stay in the swarm; on a new host, all other nodes are removed. The exit code is 1 if the
    swarm runs but a volume or such a worker is not back.

    A restored swarm runs its cron jobs and writes to the repository. To test a backup, use --drill,
    which starts nothing and writes nothing. Its exit code is 1 if data is damaged or missing.
    """
    if drill and not repository:
        raise typer.BadParameter("--drill needs --repository")
    if not drill and (scratch or output is not Format.TABLE):
        raise typer.BadParameter("--scratch and --format need --drill")
    if (file is None) != bool(repository):
        raise typer.BadParameter("give either FILE or --repository")
    if file is not None:
        if any((env_file, env, node_credentials, password_file, at, snapshot)):
            raise typer.BadParameter("an option of --repository cannot be combined with FILE")
        _restore_file(file, flags)
        return
    access = RepositoryAccess(
        location=repository,
        password=read_password(password_file) if password_file else "the recovery key",
        environment=read_credentials(env or (), env_file or ()),
    )
    validate_repository("restored", access, node_credentials=node_credentials)
    if not password_file:
        access.password = ""
    not_after_ms = time.past_ms(at) if at else 0
    if at and not_after_ms <= 0:
        raise typer.BadParameter(f"invalid time {at!r}: it is before 1970")
    from swarmpy.daemon.restore.saved_swarm import RestoreSource

    if not drill:
        _announce_real_restore(flags)
    source = RestoreSource(access, prompt_secret("recovery key"), snapshot, not_after_ms)
    if drill:
        _drill(source, scratch, output)
    else:
        _restore_repository(source, flags)


def _announce_real_restore(flags: NodeFlags) -> None:
    render.note(f"{REAL_RESTORE}; to only test the backup, use --drill")
    if not is_member(flags.settings().state_dir):
        render.note(WORKERS_REMAIN)


def _drill(source: RestoreSource, scratch: Path | None, output: Format) -> None:
    from swarmpy.daemon.storage.drill import Finding, run_drill

    def plain(row: Finding) -> dict[str, object]:
        age_s = max(0, time.now_ms() - row.at_ms) // 1000 if row.at_ms else None
        return {**asdict(row), "age_s": age_s}

    findings = run_drill(source, scratch, render.note)
    columns: Columns[Finding] = {
        "DATA": lambda row: row.name,
        "RESULT": lambda row: row.result.replace("_", " "),
        "AGE": lambda row: time.age(row.at_ms),
        "SIZE": lambda row: format_size(row.size_bytes) if row.snapshot_id else "",
        "SNAPSHOT": lambda row: row.snapshot_id[:SHORT_ID_LENGTH],
        "NOTE": lambda row: row.note,
    }
    render.show(findings, columns, output, plain, truncate=False)
    if failed := [row for row in findings if row.is_failure]:
        raise WrongState(
            "\n".join(f"{row.name} cannot be restored: {row.note}" for row in failed),
            remedy="on the swarm, see swarmpy status and swarmpy repository check --read-data; "
            "save a volume now with swarmpy volume backup NAME",
        )
    unsaved = sum(row.result == "not_saved" for row in findings)
    render.note(f"✔ {len(findings) - unsaved} verified, {unsaved} not in the repository")


def _restore_file(file: Path, flags: NodeFlags) -> None:
    from swarmpy.daemon.restore.disaster_recovery import open_state, prepare_restored
    from swarmpy.daemon.restore.survivor import mark_finished
    from swarmpy.daemon.storage import standby_copies
    from swarmpy.raft.storage.file_header import MAGIC

    settings, data = flags.settings(), _read(file)
    is_in_place = file == local_backup_file(file.parent) and is_member(file.parent)
    if is_in_place or data.startswith(MAGIC):
        _restore_local_backup(
            file, flags.state_dir or (file.parent if is_in_place else None), flags
        )
        return
    if _resume(flags):
        return
    backup = EncryptedBackup(str(file), data)
    render.note(f"{REAL_RESTORE}; to only test a repository, use --drill")
    label = "backup passphrase" if backup.needs_passphrase else "backup recovery key"
    content = backup.open(prompt_secret(label))
    survivor, key_options = _open_node(flags)
    if survivor is None:
        prepared = prepare_restored(settings, content, key_options)
    else:
        prepared = survivor.take_over(content)
    volumes = open_state(content).view.volumes
    for copy in standby_copies.find(prepared.settings, volumes, render.warn):
        doubt = "the volume's own host may return with newer data"
        render.warn(offer(copy, volumes.get(copy.volume_id), None, doubt, time.now_ms()))
    _start(prepared, key_options, backup.header.cluster_id, flags)
    mark_finished(prepared.settings)


def _restore_local_backup(file: Path, state_dir: Path | None, flags: NodeFlags) -> None:
    from swarmpy.cli.local.readiness import wait_and_report
    from swarmpy.cli.local.unlock import prompt_for_key
    from swarmpy.daemon import bootstrap
    from swarmpy.daemon.keys.offline import open_manager
    from swarmpy.daemon.restore.local_backup import written_at
    from swarmpy.daemon.restore.local_restore import restore_in_place
    from swarmpy.daemon.restore.recovery import is_running

    settings, written = bootstrap.stored_settings(settings_of(state_dir)), written_at(file)
    was_running = is_running(settings)  # its socket closes briefly while it opens the new log
    other_nodes = restore_in_place(open_manager(settings, prompt_for_key), file)
    render.echo(f"✔ restored the swarm's state of {written}; no volume's data was changed")
    render.echo(f"The damaged log is kept in {settings.damaged_raft_dir}.")
    render.warn(
        f"changes to the swarm after {written} are lost: repeat any later deployment, join or "
        "revocation. Tasks that were created later are replaced. A volume that was created later "
        "stays on its node, and one that was moved later waits for swarmpy volume reattach"
    )
    if other_nodes:
        warn_about_old_hosts("the other nodes")
    if not was_running:
        (bootstrap.run_foreground if flags.foreground else bootstrap.start)(settings)
    wait_and_report(settings, None)


def _restore_repository(source: RestoreSource, flags: NodeFlags) -> None:
    from swarmpy.daemon.restore.repository_restore import RepositoryRestore
    from swarmpy.daemon.restore.saved_swarm import SavedSwarm, temporary_engine

    if _resume(flags):
        return
    survivor, key_options = _open_node(flags)
    with temporary_engine() as engine:
        saved = SavedSwarm(source, engine, render.note)
        job = RepositoryRestore(saved)
        if survivor is None:
            prepared = job.prepare(flags.settings(), key_options)
        else:
            prepared = job.prepare_on(survivor)
    for result in job.results:
        render.echo(f"✔ {result}")
    for warning in job.warnings:
        render.warn(warning)
    _start(prepared, key_options, saved.view.cluster.id, flags)
    _finish(prepared.settings, job.volumes, job.awaited.values())


def _open_node(flags: NodeFlags) -> tuple[Survivor | None, KeyOptions]:
    """Return this host's worker if it has one, and what the restored node needs to get its key."""
    from swarmpy.cli.local.unlock import prompt_for_key
    from swarmpy.daemon.bootstrap import stored_settings
    from swarmpy.daemon.restore.survivor import Survivor
    from swarmpy.observe.logging import LEVEL_VARIABLE, configure

    if not is_member(flags.settings().state_dir):
        return None, flags.key_options()
    configure(sys.stderr, {LEVEL_VARIABLE: "warning"})  # the runtime logs each step
    entered: dict[LockKind.ValueType, str] = {}

    def prompt(kind: LockKind.ValueType) -> str:
        entered[kind] = prompt_for_key(kind)
        return entered[kind]

    survivor = Survivor(stored_settings(flags.settings()), prompt)
    _require_same_settings(flags, survivor.settings)
    return survivor, KeyOptions(passphrase=entered.get(LOCK_KIND_PASSPHRASE, ""))


def _require_same_settings(flags: NodeFlags, stored: Settings) -> None:
    defaults = settings_of(flags.state_dir)
    changed = [
        name
        for name, value in asdict(flags.settings()).items()
        if value not in (getattr(defaults, name), getattr(stored, name))
    ]
    if changed:
        raise InvalidInput(
            f"this node keeps its settings, but the flags would change {', '.join(changed)}",
            remedy="omit those flags; to change a setting, see docs/operations/configuration.md",
        )
    if flags.key_source != "auto":
        render.warn("this node keeps its key, so --key-source has no effect")


def _resume(flags: NodeFlags) -> bool:
    """Finish a restore that had already made this node the manager. Return whether there is one."""
    from swarmpy.cli.local.readiness import start_and_wait
    from swarmpy.daemon import bootstrap
    from swarmpy.daemon.restore.survivor import is_unfinished, mark_finished

    if not is_unfinished(flags.settings()):
        return False
    settings = bootstrap.stored_settings(flags.settings())
    render.note("an interrupted restore has made this node the manager; only finishing that one")
    if flags.foreground:
        mark_finished(settings)
        bootstrap.run_foreground(settings)
    start_and_wait(settings, None)
    with SyncClient.connect(f"unix://{settings.socket_path}") as client:
        volumes = [item.volume for item in client.volumes(host_paths=True)]
    _finish(settings, volumes, ())
    return True


def _finish(settings: Settings, volumes: Iterable[Volume], awaited: Iterable[str]) -> None:
    """Wait for the workers and the volumes. `awaited` describes data on a removed host."""
    from swarmpy.daemon.restore.survivor import mark_finished

    with SyncClient.connect(f"unix://{settings.socket_path}") as client:
        absent = _wait_for_workers(client, settings)
        in_doubt = (item.volume for item in client.volumes() if item.volume.HasField("copy_check"))
        rows = {volume.id: volume for volume in (*volumes, *in_doubt)}
        outcomes = [_wait_for_data(client, volume) for volume in rows.values()]
    mark_finished(settings)
    if problems := [*absent, *filter(None, outcomes), *awaited]:
        raise WrongState(
            "the swarm runs, but not everything is back:\n" + "\n".join(problems),
            remedy="swarmpy status follows these problems",
        )


def _wait_for_workers(client: SyncClient, settings: Settings) -> list[str]:
    """Wait until each worker has connected and reported its volumes. Describe the absent ones."""
    from swarmpy.cli.machine.inventory import wait_until

    def absent() -> list[Node]:
        return [node for node in client.nodes().nodes if not is_ready(node)]

    def have_reported() -> bool:
        is_checking = any(item.volume.copy_check.awaited_node_ids for item in client.volumes())
        return not (is_checking or absent())

    with suppress(TimedOut):
        wait_until(have_reported, RECONNECT_S, TimedOut("a worker has not connected"))
    return [
        f"{node_display_name(node)} has not connected; run this there: "
        f"swarmpy start --manager {settings.api_address}"
        for node in absent()
        if node.spec.role == NODE_ROLE_WORKER
    ]


def _wait_for_data(client: SyncClient, volume: Volume) -> str:
    """Follow a volume's restore, and return why its data is not back, or ""."""
    shown = ""
    try:
        for state in client.follow_volume_restore(volume) if volume.restore.id else ():
            if state.restore.error and state.restore.failures >= FAILURES_AWAITED:
                return f"{describe_step(state)} ({state.restore.remedy})"
            if (step := describe_step(state)) and step != shown:
                render.note(shown := step)
            if not state.restore.id:
                render.echo(describe_result(state))
    except SwarmPyError as error:
        if not isinstance(error, NotFound | WrongState):
            raise
    try:
        row = client.volume(volume.id).volume
    except NotFound:
        return ""
    return row.missing and missing_reason(row.spec, row.missing, cause_of(row))


def _start(prepared: PreparedNode, keys: KeyOptions, swarm_id: str, flags: NodeFlags) -> None:
    from swarmpy.cli.local.start import run_in_foreground, start_node
    from swarmpy.daemon.restore.survivor import mark_finished

    warn_about_old_managers()
    warn_about_old_hosts("the former workers")
    if flags.foreground:
        mark_finished(prepared.settings)
        run_in_foreground(prepared)
        return
    start_node(prepared, keys)
    render.echo(f"✔ this node is the only manager of swarm {swarm_id}")
    render.echo("To add a former host again: swarmpy machine add --replace NODE USER@HOST")
    render.echo("To add more managers: swarmpy token create --role manager")


def _read(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except OSError as error:
        raise InvalidInput(f"{file}: {error.strerror}") from error
