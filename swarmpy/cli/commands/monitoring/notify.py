"""`swarmpy notify`: manages the receivers that are told of the swarm's problems."""

from typing import Annotated, Literal

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import ListFlags, with_flags
from swarmpy.cli.flags.parse import read_input_text
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.table import Columns
from swarmpy.core.model.enums import enum_value_name
from swarmpy.core.notifications.receivers import failure_of
from swarmpy.errors import InvalidInput
from swarmpy.pb.monitoring_pb2 import Severity
from swarmpy.pb.notifications_pb2 import Receiver

app = group_app(
    "Send the swarm's problems to mail, chat or a webhook.\n\nA receiver gets one message when a "
    "problem of swarmpy status has lasted for a minute, and one when it has ended."
)


def _status(row: Receiver) -> str:
    state, error = row.state, failure_of(row)
    queued = f", {len(state.queue)} queued" if state.queue else ""
    return f"failing{queued}: {error}" if error else f"ok{queued}"


_COLUMNS: Columns[Receiver] = {
    "NAME": lambda row: row.name,
    "TYPE": lambda row: "heartbeat" if row.heartbeat else row.service,
    "SEVERITY": lambda row: enum_value_name(Severity.DESCRIPTOR, row.severity),
    "NAMESPACES": lambda row: ",".join(row.namespaces) or "all",
    "LAST MESSAGE": lambda row: (
        f"{time.age(row.state.delivered_at_ms)} ago" if row.state.delivered_at_ms else ""
    ),
    "STATUS": _status,
}

NameArgument = Annotated[str, typer.Argument(metavar="NAME")]


@app.command("add")
def add(  # noqa: PLR0913, PLR0917
    name: NameArgument,
    url: Annotated[
        str,
        typer.Argument(
            metavar="[URL]",
            help="An Apprise URL, such as ntfys://ntfy.sh/TOPIC, or jsons://HOST/PATH (webhook).",
            show_default=False,
        ),
    ] = "",
    url_file: Annotated[
        str,
        typer.Option(
            metavar="FILE",
            help="File with the URL, which keeps it out of the shell history; - for stdin.",
            show_default=False,
        ),
    ] = "",
    severity: Annotated[
        Literal["warning", "critical"], typer.Option(help="The lowest severity that counts.")
    ] = "warning",
    namespace: Annotated[
        list[str] | None,
        typer.Option(
            "--namespace",
            "-n",
            metavar="NAME",
            help="Only problems in this namespace (stack), and none of nodes. Repeatable.",
        ),
    ] = None,
    heartbeat: Annotated[
        bool,
        typer.Option(
            "--heartbeat",
            help="Send no messages; request this URL every minute while problems can be reported.",
        ),
    ] = False,
    stop_on_problems: Annotated[
        bool | None, typer.Option(help="Also stop the heartbeat while a problem matches.")
    ] = None,
    deployments: Annotated[
        bool, typer.Option("--deployments", help="Also announce each successful deployment.")
    ] = False,
) -> None:
    """Add a receiver, or replace the one with this name."""
    if bool(url) == bool(url_file):
        raise InvalidInput(
            "both a URL and --url-file were given" if url else "missing URL",
            remedy="swarmpy notify add NAME URL, or swarmpy notify add NAME --url-file FILE",
        )
    url = url or _read_url(url_file)
    with SyncClient.connect() as client:
        added = client.add_receiver(
            name,
            url,
            severity=severity,
            namespaces=namespace or (),
            heartbeat=heartbeat,
            stop_on_problems=stop_on_problems,
            deployments=deployments,
        )
    verb, kind = "updated" if added.updated else "added", _COLUMNS["TYPE"](added.receiver)
    render.echo(f"✔ {verb} receiver {name} ({kind}); try it with: swarmpy notify test {name}")


def _read_url(file: str) -> str:
    if "://" in file:
        raise InvalidInput("--url-file is a URL, expected a file", remedy="leave out --url-file")
    return read_input_text(file).strip()


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List receivers. URLs are never shown."""
    with SyncClient.connect() as client:
        rows = client.receivers()
    render.listing(rows, _COLUMNS, lambda row: row.name, flags)


@app.command("test")
def send_test(name: NameArgument) -> None:
    """Send a test message, or one heartbeat, from the leader."""
    with SyncClient.connect() as client:
        client.test_receiver(name)
    render.echo(f"✔ delivered to {name}")


@app.command("rm")
def rm(names: Annotated[list[str], typer.Argument(metavar="NAME...")]) -> None:
    """Remove receivers and their undelivered messages, and close their incidents."""
    with SyncClient.connect() as client:
        for name in names:
            client.remove_receiver(name)
            render.echo(name)
