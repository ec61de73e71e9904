"""`swarmpy service`: manages services and their rolling updates."""

import sys
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import (
    AcceptOption,
    InspectFlags,
    ListFlags,
    ProcessFlags,
    ShowValuesOption,
    WaitFlags,
    YesOption,
    with_flags,
)
from swarmpy.cli.guard import Guard
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.logs import LogFlags, LogSource, print_logs_of
from swarmpy.cli.output.progress import wait
from swarmpy.cli.output.serialize import enum_value_name
from swarmpy.cli.output.services import report_and_wait, show_services
from swarmpy.cli.output.table import Columns
from swarmpy.cli.output.tasks import show_tasks
from swarmpy.cli.output.volumes import listed_volumes, report_removed
from swarmpy.cli.task_lookup import in_project, pick_task
from swarmpy.core.model.service import phase
from swarmpy.core.stack.masking import mask_revisions
from swarmpy.errors import NotFound
from swarmpy.pb.objects_pb2 import Revision, RevisionOutcome

app = group_app(
    "Manage services.\n\nSERVICE is an ID, a unique ID prefix or a name. In a project's directory, "
    "exec, inspect, logs, ps, restart, start and stop also take the name in the Compose file.",
    more=("swarmpy.cli.commands.service_create",),
)

ServiceArgument = Annotated[str, typer.Argument(metavar="SERVICE")]
ServicesArgument = Annotated[list[str], typer.Argument(metavar="SERVICE...")]


@app.command("scale")
@with_flags
def scale(
    scales: Annotated[list[str], typer.Argument(metavar="SERVICE=REPLICAS...")],
    flags: WaitFlags,
    yes: YesOption = False,
    accept: AcceptOption = None,
) -> None:
    """Scale one or more services.

    Give the full name, as in shop_web=3. For a replicated job, REPLICAS is the number of
    completions.
    """
    sizes = [_parse_scale(text) for text in scales]
    guard = Guard(yes=yes, accept=accept)
    with SyncClient.connect() as client:
        results = list(guard.each(lambda wanted: client.scale(*wanted), sizes))
        for (_, size), scaled in results:
            render.echo(f"{scaled.spec.name} scaled to {size}")
            wait(client, scaled, flags, "scaling")


@app.command("rollback")
@with_flags
def rollback(
    service: ServiceArgument,
    to: Annotated[
        int,
        typer.Option(
            "--to",
            metavar="REVISION",
            min=0,
            help="Revision to roll back to. Default: the previous one.",
        ),
    ] = 0,
    *,
    flags: WaitFlags,
    yes: YesOption = False,
    accept: AcceptOption = None,
) -> None:
    """Revert a service to its previous spec or to a given revision."""
    with SyncClient.connect() as client:
        rolled_back = Guard(yes=yes, accept=accept).run(
            partial(client.rollback, service, revision=to)
        )
        render.echo(f"{rolled_back.id} {rolled_back.spec.name}")
        wait(client, rolled_back, flags, "rollback")


_REVISION_COLUMNS: Columns[Revision] = {
    "REVISION": lambda row: str(row.number),
    "IMAGE": lambda row: ", ".join(container.image for container in row.spec.task.containers),
    "REASON": lambda row: row.reason,
    "AGE": lambda row: time.age(row.created_at_ms),
    "BY": lambda row: row.deployed_by,
    "OUTCOME": lambda row: enum_value_name(RevisionOutcome.DESCRIPTOR, row.verdict.outcome),
    "MESSAGE": lambda row: row.verdict.message,
}


@app.command("history")
@with_flags
def history(
    service: ServiceArgument, flags: ListFlags, show_values: ShowValuesOption = False
) -> None:
    """List the revisions of a service and their outcomes. The last one is current."""
    with SyncClient.connect() as client:
        revisions = client.revisions(service, hide_stored=not show_values)
    if not show_values:
        mask_revisions(revisions)
    render.listing(revisions, _REVISION_COLUMNS, lambda row: str(row.number), flags)


@app.command("pause")
def pause(service: ServiceArgument) -> None:
    """Pause updates of a service until it is resumed."""
    with SyncClient.connect() as client:
        render.echo(client.pause(service).spec.name)


@app.command("resume")
@with_flags
def resume(service: ServiceArgument, flags: WaitFlags) -> None:
    """Resume updates of a service.

    This also resumes an update that was paused because it failed.
    """
    with SyncClient.connect() as client:
        resumed = client.resume(service)
        render.echo(resumed.spec.name)
        wait(client, resumed, flags, "update", f"swarmpy service rollback {resumed.spec.name}")


@app.command("promote")
@with_flags
def promote(service: ServiceArgument, flags: WaitFlags) -> None:
    """End the canary of a service early and continue its update.

    To end it and return to the previous version, use `swarmpy service rollback`.
    """
    with SyncClient.connect() as client:
        promoted = client.promote(service)
        render.echo(promoted.spec.name)
        wait(client, promoted, flags, "update", f"swarmpy service rollback {promoted.spec.name}")


@app.command("restart")
@with_flags
def restart(
    service: ServiceArgument, flags: WaitFlags, yes: YesOption = False, accept: AcceptOption = None
) -> None:
    """Restart a service with a rolling update. A job runs again, and a stopped service starts."""
    with SyncClient.connect() as client:
        found = client.service(in_project(client, service))
        if phase(found).is_stopped:
            report_and_wait(client, client.start_services(found.id), flags)
            return
        restarted = Guard(yes=yes, accept=accept).run(partial(client.restart, found.id))
        render.echo(f"{restarted.id} {restarted.spec.name}")
        wait(client, restarted, flags, "restart")


@app.command("stop")
@with_flags
def stop(services: ServicesArgument, flags: WaitFlags, yes: YesOption = False) -> None:
    """Stop one or more services. Data, logs and replica counts are kept."""
    with SyncClient.connect() as client:
        names = [in_project(client, name) for name in services]
        stopped = Guard(yes=yes).run(partial(client.stop_services, *names))
        report_and_wait(client, stopped, flags)


@app.command("start")
@with_flags
def start(services: ServicesArgument, flags: WaitFlags) -> None:
    """Start one or more stopped services, and their dependencies."""
    with SyncClient.connect() as client:
        names = [in_project(client, name) for name in services]
        report_and_wait(client, client.start_services(*names), flags)


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List services."""
    with SyncClient.connect() as client:
        response = client.services()
    show_services(response, flags)


@app.command("ps")
@with_flags
def ps(
    service: ServiceArgument,
    *,
    flags: ListFlags,
) -> None:
    """List the tasks of a service by slot, including replaced tasks."""
    with SyncClient.connect() as client:
        found = client.service(in_project(client, service))
        show_tasks(client, client.tasks(service=found.id, ended=True), flags, service=found)


@app.command("inspect")
@with_flags
def inspect(services: ServicesArgument, flags: InspectFlags) -> None:
    """Display detailed information on one or more services."""
    with SyncClient.connect() as client:
        render.inspect_all([client.service(in_project(client, x)) for x in services], flags.output)


@app.command("logs")
@with_flags
def logs(service: ServiceArgument, flags: LogFlags) -> None:
    """Fetch the logs of a service, merged in time order."""

    def find(client: SyncClient) -> LogSource:
        try:
            return client.service(in_project(client, service))
        except NotFound:
            if flags.has_time_range:
                with suppress(NotFound):
                    return client.cron_job(service).summary.cron_job
            raise

    print_logs_of(service, find, flags)


@dataclass(frozen=True, slots=True)
class CommandFlags(ProcessFlags):
    """Flags of `service exec`, which `service run` also has."""

    interactive: Annotated[
        bool,
        typer.Option("--interactive/--no-interactive", "-i", help="Pass stdin to the command."),
    ] = True
    tty: Annotated[
        bool | None,
        typer.Option(
            "--tty/--no-tty",
            "-t/-T",
            help="Allocate a pseudo-TTY. Default: if stdin and stdout are terminals.",
            show_default=False,
        ),
    ] = None

    @property
    def wants_terminal(self) -> bool:
        is_usable = self.interactive and sys.stdin.isatty() and sys.stdout.isatty()
        return is_usable if self.tty is None else self.tty


@dataclass(frozen=True, slots=True)
class RunFlags(CommandFlags):
    """Flags of `service run`."""

    entrypoint: Annotated[
        str | None, typer.Option(metavar="PROGRAM", help="Replace the entrypoint; '' removes it.")
    ] = None
    removes: Annotated[bool, typer.Option("--rm", hidden=True)] = True
    """Accepted for Compose compatibility: the task is always removed."""


def _command_line(words: list[str] | None) -> list[str]:
    """Return the words after SERVICE. Flags end there, so that the command keeps its own."""
    first, *rest = words or ["--"]
    if first == "--":
        return rest
    if first.startswith("-"):
        raise typer.BadParameter(
            f"{first} follows SERVICE: put flags of swarmpy before it, or -- before the command"
        )
    return [first, *rest]


@app.command("run", context_settings={"allow_interspersed_args": False})
@with_flags
def run(
    service: ServiceArgument,
    argv: Annotated[list[str] | None, typer.Argument(metavar="[--] [COMMAND...]")] = None,
    *,
    flags: RunFlags,
) -> None:
    """Run a command in a one-off task of a service.

    The task has the service's image, environment, secrets, networks and volumes, but not its ports,
    routes or health check. It is removed afterwards. The exit code is that of the command.

    SERVICE.SLOT selects the volumes of one replica. Example: service run shop_web -- rails console
    """
    from swarmpy.cli.output import terminal  # noqa: PLC0415  slow to import

    command, environment = _command_line(argv), flags.environment()
    tty = terminal.can_have_terminal(interactive=flags.interactive, tty=flags.wants_terminal)
    with (
        SyncClient.connect() as client,
        terminal.forwarded_input(flags.interactive, tty=tty) as stdin,
        ExitStack() as started,
    ):
        for event in client.run_task(
            service,
            command,
            stdin=stdin,
            tty=tty,
            container=flags.container,
            environment=environment,
            user=flags.user,
            working_dir=flags.workdir,
            entrypoint=flags.entrypoint,
        ):
            if event.progress:
                render.note(event.progress)
            elif event.task_id:  # until now, Ctrl-C has cancelled the wait
                started.enter_context(terminal.raw_terminal(tty and flags.interactive))
            else:
                terminal.write_output(event.output)


@app.command("exec", context_settings={"allow_interspersed_args": False})
@with_flags
def exec_(
    service: ServiceArgument,
    argv: Annotated[list[str] | None, typer.Argument(metavar="[--] [COMMAND...]")] = None,
    *,
    flags: CommandFlags,
) -> None:
    """Execute a command in a ready task of a service. Default: sh.

    The exit code is that of the command. If no task is running, use swarmpy service run.
    """
    from swarmpy.cli.output.terminal import exec_in_task  # noqa: PLC0415  slow to import

    command = _command_line(argv) or ["sh"]
    with SyncClient.connect() as client:
        exec_in_task(
            client,
            pick_task(client, client.service(in_project(client, service))).id,
            command,
            flags,
            interactive=flags.interactive,
            tty=flags.wants_terminal,
        )


@app.command("rm")
@with_flags
def rm(
    services: ServicesArgument,
    flags: WaitFlags,
    volumes: Annotated[
        bool,
        typer.Option(
            "--volumes", help="Also delete the services' slot volumes and anonymous volumes."
        ),
    ] = False,
    yes: YesOption = False,
) -> None:
    """Remove one or more services.

    Unless --detach is given, the names can be reused when the command returns.
    """
    with SyncClient.connect() as client:
        removed_ids, rows = [], listed_volumes(client) if volumes else []
        remove = partial(client.remove_service, volumes=volumes)
        for service, removed_id in Guard(yes=yes).each(remove, services):
            removed_ids.append(removed_id)
            render.echo(service)
            report_removed(client, (row for row in rows if row.service_id == removed_id))
        if not flags.detach:
            client.wait_gone(services=removed_ids, timeout_s=flags.timeout)


def _parse_scale(text: str) -> tuple[str, int]:
    service, _, replicas = text.rpartition("=")
    if not service or not replicas.isdecimal():
        raise typer.BadParameter(
            f"invalid argument {text!r}: expected SERVICE=REPLICAS, such as web=3"
        )
    return service, int(replicas)
