"""`swarmpy backup`: writes the swarm's state to one encrypted file."""

import random
import sys
import time
from pathlib import Path
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.node import StateDirOption
from swarmpy.cli.lazy import command_app
from swarmpy.cli.local.locate import local_state_dir
from swarmpy.cli.local.unlock import prompt_for_key
from swarmpy.cli.output import render
from swarmpy.cli.output.prompts import prompt_new_passphrase
from swarmpy.client.transport.address import selected_context
from swarmpy.client.transport.targets import LocalSocket, resolve
from swarmpy.daemon.settings import default_state_dir, is_member, load
from swarmpy.errors import AlreadyExists, DaemonUnreachable, InvalidInput, Locked
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.pb.transaction_pb2 import StoreSnapshot
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.security.backup_file import BackupKey, encode
from swarmpy.security.operator_keys import RECOVERY_KEY

app = command_app()


@app.command()
def backup(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="File to write; it must not exist.")],
    passphrase: Annotated[
        bool,
        typer.Option(
            "--passphrase", help="Encrypt with a passphrase instead of a generated recovery key."
        ),
    ] = False,
    state_dir: StateDirOption = None,
) -> None:
    """Back up the swarm to an encrypted file.

    This works on any manager and does not interrupt the swarm. On a locked or stopped manager, the
    backup is made from the local files, which may be out of date, and you are prompted for the
    unlock key.
    """
    file = file.absolute()
    _check_destination(file)
    content, is_live = _content(state_dir)
    rng = random.SystemRandom()
    if passphrase:
        key = BackupKey.from_passphrase(prompt_new_passphrase("backup passphrase"), rng)
    else:
        key = BackupKey.create(rng)
    cluster_id = _cluster_id(content)
    data = encode(content, cluster_id, int(time.time() * 1000), key, rng)  # noqa: TID251
    try:
        _write(file, data)
    except OSError as error:
        file.with_name(file.name + ".new").unlink(missing_ok=True)
        raise InvalidInput(f"{file}: {error.strerror}", remedy="choose another path") from error
    source = "" if is_live else ", from this manager's local files"
    render.echo(f"✔ backed up swarm {cluster_id} to {file} ({len(data)} bytes{source})")
    if not passphrase:
        render.echo("\nswarmpy restore requires this recovery key. It is shown only once:\n")
        render.echo(f"    {RECOVERY_KEY.format(key.key)}")


def _write(file: Path, data: bytes) -> None:
    if sys.platform == "win32":  # LocalDisk needs POSIX
        file.write_bytes(data)
    else:
        LocalDisk().replace(file, data)


def _check_destination(file: Path) -> None:
    for path in (file, file.with_name(file.name + ".new")):  # the temporary file
        if path.exists():
            raise AlreadyExists(
                f"{path} already exists", remedy="choose another name, or remove it"
            )
    if not file.parent.is_dir():
        raise InvalidInput(f"{file.parent} is not a directory", remedy="choose another path")


def _content(state_dir: Path | None) -> tuple[BackupContent, bool]:
    """Return the swarm's state, and whether it came from a running manager."""
    address = None
    if state_dir is not None:
        address = f"unix://{load(state_dir.absolute(), LocalDisk()).socket_path}"
    try:
        with SyncClient.connect(address) as client:
            return client.backup(), True
    except Locked:
        if address is None and selected_context():  # the local files may be another swarm's
            raise
        return _from_files(local_state_dir(state_dir, default_state_dir())), False
    except DaemonUnreachable:
        if address is None and (selected_context() or not isinstance(resolve(None), LocalSocket)):
            raise
        directory = local_state_dir(state_dir, default_state_dir())
        if not is_member(directory):
            raise
        return _from_files(directory), False


def _from_files(directory: Path) -> BackupContent:
    from swarmpy.daemon.keys.offline import open_manager  # noqa: PLC0415  # keeps --help fast

    return open_manager(load(directory, LocalDisk()), prompt_for_key).backup()


def _cluster_id(content: BackupContent) -> str:
    return StoreSnapshot.FromString(content.state).rows.cluster[0].id
