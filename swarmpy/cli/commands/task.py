"""`swarmpy task`: inspects tasks, fetches their logs and runs commands in them."""

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import InspectFlags, ListFlags, ProcessFlags, with_flags
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render
from swarmpy.cli.output.logs import LogFlags, print_logs_of
from swarmpy.cli.output.tasks import show_tasks
from swarmpy.cli.output.terminal import exec_in_task

app = group_app(
    "Inspect tasks, fetch their logs and run commands in them.\n\nTASK is an "
    "ID, a unique ID prefix or SERVICE.SLOT."
)

TaskArgument = Annotated[str, typer.Argument(metavar="TASK")]


@app.command("ls")
@with_flags
def ls(
    node: Annotated[
        str, typer.Option(help="List only the tasks on this node.", show_default=False)
    ] = "",
    every: Annotated[bool, typer.Option("--all", "-a", help="Include terminated tasks.")] = False,
    *,
    flags: ListFlags,
) -> None:
    """List the tasks of all services."""
    with SyncClient.connect() as client:
        show_tasks(client, client.tasks(node=node, ended=every), flags)


@app.command("inspect")
@with_flags
def inspect(task: TaskArgument, flags: InspectFlags) -> None:
    """Display detailed information on a task."""
    with SyncClient.connect() as client:
        render.inspect(client.task(task), flags.output)


@app.command("logs")
@with_flags
def logs(task: TaskArgument, flags: LogFlags) -> None:
    """Fetch the logs of a task."""
    print_logs_of(task, lambda client: client.task(task), flags)


@app.command(
    "exec", context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False}
)
@with_flags
def exec_(
    task: TaskArgument,
    argv: Annotated[list[str], typer.Argument(metavar="COMMAND...")],
    interactive: Annotated[
        bool, typer.Option("--interactive", "-i", help="Pass stdin to the command.")
    ] = False,
    tty: Annotated[bool, typer.Option("--tty", "-t", help="Allocate a pseudo-TTY.")] = False,
    *,
    flags: ProcessFlags,
) -> None:
    """Execute a command in a running task.

    The task can be on any node. The exit code is that of the command.
    """
    if argv[0] == "--" and len(argv) > 1:
        argv = argv[1:]
    with SyncClient.connect() as client:
        exec_in_task(client, task, argv, flags, interactive=interactive, tty=tty)
