"""`swarmpy repository`: manages the restic repositories that backups are stored in."""

from functools import partial
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import ListFlags, YesOption, with_flags
from swarmpy.cli.flags.credentials import read_credentials
from swarmpy.cli.flags.parse import read_input_text
from swarmpy.cli.guard import Guard
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.table import Columns
from swarmpy.pb.backups_pb2 import Repository

app = group_app(
    "Manage the restic repositories that backups are stored in.\n\nCredentials are sent only to "
    "managers, and to nodes that back up or restore a volume."
)


def _last_check(row: Repository) -> str:
    if not row.check.at_ms:
        return "never"
    return f"{'failed' if row.check.error else 'passed'} {time.age(row.check.at_ms)} ago"


def _state_backup(row: Repository) -> str:
    status = row.state_backup
    if not row.state_policy.schedule:
        return "off"
    last = f"{time.age(status.snapshot_at_ms)} ago" if status.snapshot_at_ms else "none"
    return f"{last} (failing)" if status.error else last


_COLUMNS: Columns[Repository] = {
    "NAME": lambda row: row.name,
    "DEFAULT": lambda row: "yes" if row.is_default else "",
    "LOCATION": lambda row: row.access.location,
    "STATE BACKUP": _state_backup,
    "LAST CHECK": _last_check,
    "APPEND-ONLY": lambda row: "yes" if row.append_only else "",
}

NameArgument = Annotated[str, typer.Argument(metavar="NAME")]
EnvFileOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="FILE",
        help="File with the storage's credentials, as NAME=VALUE lines for a shell, such as "
        "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.",
    ),
]
EnvOption = Annotated[
    list[str] | None,
    typer.Option(
        "--env",
        "-e",
        metavar="NAME[=VALUE]",
        help="A variable for restic. Without a value, it is taken from this shell.",
    ),
]
NodeCredentialsOption = Annotated[
    bool,
    typer.Option(
        "--node-credentials", help="Use the nodes' own S3 credentials, such as instance roles."
    ),
]


@app.command("add")
def add(  # noqa: PLR0913, PLR0917
    name: NameArgument,
    location: Annotated[
        str,
        typer.Argument(
            metavar="LOCATION", help="As in restic, such as s3:https://s3.example.com/BUCKET."
        ),
    ],
    password_file: Annotated[
        str,
        typer.Option(
            metavar="FILE", help="File with the password that encrypts the backups; - for stdin."
        ),
    ],
    env_file: EnvFileOption = None,
    env: EnvOption = None,
    default: Annotated[
        bool,
        typer.Option(
            "--default", help="Use it for volumes that name none. The first one is the default."
        ),
    ] = False,
    node_credentials: NodeCredentialsOption = False,
    state_schedule: Annotated[
        str,
        typer.Option(
            metavar="SCHEDULE",
            help="When to back up the swarm's state and images, or off. Default: @hourly.",
            show_default=False,
        ),
    ] = "",
    new_recovery_key: Annotated[
        bool, typer.Option("--new-recovery-key", help="Replace the recovery key, and print it.")
    ] = False,
    append_only: Annotated[
        bool | None,
        typer.Option(
            "--append-only/--no-append-only",
            help="Let no snapshot expire and prune nothing, for storage that forbids deletions. "
            "Default: as before.",
            show_default=False,
        ),
    ] = None,
) -> None:
    """Add a repository, and create it if the location has none.

    Nothing is stored unless it can be opened. Repeat the command to change its credentials.
    """
    password = read_password(password_file)
    environment = read_credentials(env or (), env_file or ())
    with SyncClient.connect() as client:
        added = client.add_repository(
            name,
            location,
            password,
            environment=environment,
            default=default,
            node_credentials=node_credentials,
            state_schedule=state_schedule,
            new_recovery_key=new_recovery_key,
            append_only=append_only,
        )
    row = added.repository
    verb = "updated" if added.updated else "created" if added.initialized else "added existing"
    suffix = " (default)" * row.is_default + " (append-only)" * row.append_only
    render.echo(f"✔ {verb} repository {row.name} at {row.access.location}{suffix}")
    if added.recovery_key:
        render.echo(
            "\nAfter the loss of all hosts, swarmpy restore --repository requires this recovery "
            "key.\nStore it outside the swarm. It is shown only once:\n"
        )
        render.echo(f"    {added.recovery_key}")


def read_password(file: str) -> str:
    """Read a password as `restic --password-file` does, without the whitespace around it."""
    return read_input_text(file).strip()


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List repositories. Credentials are never shown."""
    with SyncClient.connect() as client:
        rows = client.repositories()
    render.listing(rows, _COLUMNS, lambda row: row.name, flags)


@app.command("check")
def check(
    name: Annotated[
        str, typer.Argument(metavar="[NAME]", help="Default: the default repository.")
    ] = "",
    read_data: Annotated[
        bool, typer.Option("--read-data", help="Also download and verify all data.")
    ] = False,
) -> None:
    """Verify a repository, and that the nodes which use it can open it.

    Backups wait meanwhile. A failure is a problem in swarmpy status until a check passes.
    """
    with SyncClient.connect() as client:
        row = client.check_repository(name, read_data=read_data)
    render.echo(f"✔ repository {row.name} has no errors")


@app.command("rm")
def rm(
    names: Annotated[list[str], typer.Argument(metavar="NAME...")],
    force: Annotated[
        bool, typer.Option("--force", "-f", help="Also if volumes use it; their backups then fail.")
    ] = False,
    yes: YesOption = False,
) -> None:
    """Remove repositories and their credentials from the swarm. Their snapshots stay."""
    with SyncClient.connect() as client:
        for name, _ in Guard(yes=yes).each(partial(client.remove_repository, force=force), names):
            render.echo(name)
