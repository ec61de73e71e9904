"""`swarmpy stack`: lists, stops, rolls back and removes stacks."""

import json
from functools import partial
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags import unsupported
from swarmpy.cli.flags.base import (
    AcceptOption,
    Format,
    ListFlags,
    ShowValuesOption,
    WaitFlags,
    YesOption,
    with_flags,
)
from swarmpy.cli.flags.stack import (
    EnvFilesOption,
    FailOnOption,
    FilesOption,
    NameArgument,
    ProfilesOption,
    ReasonOption,
    TakeOverOption,
    VerboseOption,
    has_project,
    load_compose_files,
    project_name,
    show_file_warnings,
    stack_or_project,
    unread_file_findings,
)
from swarmpy.cli.guard import Guard
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.changes import show_changes
from swarmpy.cli.output.findings import FindingPrinter
from swarmpy.cli.output.logs import LogFlags, print_stack_logs
from swarmpy.cli.output.progress import wait
from swarmpy.cli.output.serialize import enum_value_name
from swarmpy.cli.output.services import report_and_wait, show_services
from swarmpy.cli.output.table import Columns
from swarmpy.cli.output.tasks import show_tasks
from swarmpy.cli.output.volumes import (
    listed_volumes,
    report_removed,
    volumes_of_stack,
)
from swarmpy.cli.stack_context import check_context
from swarmpy.core.findings.catalogue import accepted_codes
from swarmpy.core.findings.finding import demoted
from swarmpy.core.model.service import (
    phase,
)
from swarmpy.core.release.history import as_shown, describe_outcome
from swarmpy.core.stack.masking import mask_revisions
from swarmpy.core.stack.origin import describe_commit, describe_origin, running_revision
from swarmpy.errors import InvalidInput
from swarmpy.pb.control_pb2 import DeployStackRequest, RemoveStackResponse, StackSummary
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_UNKNOWN,
    RevisionKind,
    RevisionOutcome,
    StackRevision,
    Volume,
)
from swarmpy.pb.specs_pb2 import StackSpec

app = group_app(
    "Manage stacks.\n\nIn a project's directory, STACK can be left out, except for rm and follow.",
    more=(
        "swarmpy.cli.commands.stack_deploy",
        "swarmpy.cli.commands.stack_follow",
        "swarmpy.cli.commands.stack_env",
        "swarmpy.cli.commands.stack_backup",
        "swarmpy.cli.commands.stack_restore",
    ),
)
_COLUMNS: Columns[StackSummary] = {
    "NAME": lambda row: row.stack.name,
    "SERVICES": lambda row: str(row.services),
    "RUNNING": lambda row: f"{row.tasks_running}/{row.tasks_wanted}",
    "AGE": lambda row: time.age(row.stack.created_at_ms),
    "STATE": lambda row: (
        "removing"
        if row.stack.removing
        else ", ".join(filter(None, (_stopped(row), row.git_state)))
    ),
}


def _stopped(row: StackSummary) -> str:
    count = row.services_stopped
    return "" if not count else f"{count} stopped" if row.tasks_wanted else "stopped"


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List stacks."""
    with SyncClient.connect() as client:
        stacks = client.stacks()
    render.listing(stacks, _COLUMNS, lambda summary: summary.stack.name, flags)


@app.command("ps")
@with_flags
def ps(stack: NameArgument = None, *, flags: ListFlags) -> None:
    """List the tasks in a stack, including replaced tasks."""
    with SyncClient.connect() as client:
        show_tasks(client, client.tasks(stack=stack_or_project(stack), ended=True), flags)


@app.command("services")
@with_flags
def services(stack: NameArgument = None, *, flags: ListFlags) -> None:
    """List the services in a stack."""
    with SyncClient.connect() as client:
        response = client.services(stack=stack_or_project(stack))
    show_services(response, flags)


ServicesArgument = Annotated[
    list[str] | None,
    typer.Argument(metavar="[STACK] [SERVICE...]", help="Default: all services of the stack."),
]


def _split(client: SyncClient, words: list[str] | None) -> tuple[str, list[str]]:
    """Return the stack and the names of services in `[STACK] [SERVICE...]`."""
    names = list(words or ())
    is_stack = names and (
        not has_project() or any(x.stack.name == names[0] for x in client.stacks())
    )
    return stack_or_project(names.pop(0) if is_stack else None), names


def _refuse_ambiguous_name(client: SyncClient, verb: str, words: list[str] | None) -> None:
    """Raise InvalidInput if the only word is both a stack and a service of this project."""
    if not words or len(words) > 1 or not has_project():
        return
    [name] = words
    try:
        project = project_name()
    except InvalidInput:  # an invalid file must not keep a stack from being stopped
        project = name
    if not {name, project} <= {row.stack.name for row in client.stacks()}:
        return
    services = client.services(stack=project).services
    workloads = {row.spec.name for row in services if not row.cron_job_id}
    workloads.update(row.cron_job.spec.name for row in client.cron_jobs(stack=project))
    if f"{project}_{name}" not in workloads:
        return
    if project != name:
        whole = f"run swarmpy stack {verb} {name} outside this project's directory"
    elif len(workloads) > 1:
        whole = f"swarmpy stack {verb}"
    else:  # both meanings select the same service
        return
    raise InvalidInput(
        f"{name} is both a stack and a service of this directory's project; nothing has changed",
        remedy=f"for the service: swarmpy stack {verb} {project} {name}; "
        f"for the whole stack: {whole}",
    )


@app.command("logs")
@with_flags
def logs(words: ServicesArgument = None, *, flags: LogFlags) -> None:
    """Fetch the logs of a stack's services, merged in time order, all on stdout."""
    with SyncClient.connect() as client:
        print_stack_logs(client, *_split(client, words), flags)


@app.command("restart")
@with_flags
def restart(
    words: ServicesArgument = None,
    *,
    flags: WaitFlags,
    yes: YesOption = False,
    accept: AcceptOption = None,
) -> None:
    """Restart a stack's services with rolling updates. Stopped ones start; jobs do not run."""
    from swarmpy.client.deploy.stack_services import restart_order, selected_services  # noqa: PLC0415  not for listings

    with SyncClient.connect() as client:
        _refuse_ambiguous_name(client, "restart", words)
        stack, names = _split(client, words)
        guard = Guard(stack, yes=yes, accept=accept)
        rows = client.run(selected_services(client.client, stack, names))
        if any(phase(row).is_stopped for row in rows):
            report_and_wait(client, client.start_services(*names, stack=stack), flags)
        ids = [row.id for row in client.run(restart_order(client.client, rows))]
        restarted = [row for _, row in guard.each(client.restart, ids)]
        for row in restarted:
            render.echo(row.spec.name)
        for row in restarted:
            wait(client, row, flags, "restart")


@app.command("stop")
@with_flags
def stop(words: ServicesArgument = None, *, flags: WaitFlags, yes: YesOption = False) -> None:
    """Stop a stack's services and cron jobs, dependents first. Data, logs and scale are kept."""
    with SyncClient.connect() as client:
        _refuse_ambiguous_name(client, "stop", words)
        stack, names = _split(client, words)
        stopped = Guard(stack, yes=yes).run(partial(client.stop_services, *names, stack=stack))
        report_and_wait(client, stopped, flags)


@app.command("start")
@with_flags
def start(words: ServicesArgument = None, *, flags: WaitFlags) -> None:
    """Start a stack's stopped services and their dependencies. Finished jobs do not run again."""
    with SyncClient.connect() as client:
        stack, names = _split(client, words)
        check_context(stack)
        report_and_wait(client, client.start_services(*names, stack=stack), flags)


@app.command("rm")
@with_flags
def rm(
    stacks: Annotated[list[str], typer.Argument(metavar="STACK...")],
    flags: WaitFlags,
    volumes: Annotated[
        bool, typer.Option("--volumes", help="Also delete the volumes of the latest file.")
    ] = False,
    yes: YesOption = False,
    accept: AcceptOption = None,
) -> None:
    """Remove one or more stacks.

    Only what a stack's file has declared is removed, and volume data only with --volumes. Unless
    --detach is given, the stacks can be deployed again when the command returns.
    """
    guard = Guard(*stacks, yes=yes, accept=accept)
    with SyncClient.connect() as client:

        def remove(stack: str) -> tuple[list[Volume], RemoveStackResponse]:
            rows = volumes_of_stack(client, stack) if volumes else []
            return rows, client.remove_stack(stack, volumes=volumes)

        for stack, (rows, response) in guard.each(remove, stacks):
            render.echo(stack)
            for note in (*response.volume_notes, *response.bind_notes):
                render.note(note)
            if response.namespace_kept:
                render.note(f"namespace {stack} stays, with its members, variables and objects")
            kept = {row.id for row in (listed_volumes(client) if rows else ()) if not row.removing}
            report_removed(client, (row for row in rows if row.id not in kept))
            if names := sorted(row.spec.name for row in rows if row.id in kept):
                remedy = "to delete one with its data: swarmpy volume rm NAME"
                render.note(f"keeping {', '.join(names)}; {remedy}")
        if not flags.detach:
            client.wait_gone(stacks=stacks, timeout_s=flags.timeout)


@app.command("hand-over")
def hand_over(stack: Annotated[str, typer.Argument(metavar="STACK")]) -> None:
    """Give a namespace's members the data of earlier namespaces of its name.

    They get the volumes, the project directories and all backups. Nothing is overwritten.
    """
    with SyncClient.connect() as client:
        given = client.hand_over_data(stack)
    for name in (*given.volumes, *given.directories):
        render.echo(name)
    render.note(f"the members of {stack} can now read every backup that was made under its name")


_REVISION_COLUMNS: Columns[StackRevision] = {
    "REVISION": lambda row: str(row.number),
    "KIND": lambda row: enum_value_name(RevisionKind.DESCRIPTOR, row.kind),
    "SERVICES": lambda row: str(len(row.spec.services) + len(row.spec.cron_jobs)),
    "REASON": lambda row: row.reason,
    "AGE": lambda row: time.age(row.created_at_ms),
    "BY": lambda row: row.deployed_by,
    "USER": lambda row: row.origin.user,
    "COMMIT": lambda row: describe_commit(row.origin),
    "OUTCOME": lambda row: enum_value_name(RevisionOutcome.DESCRIPTOR, row.outcome),
    "MESSAGE": describe_outcome,
}


@app.command("history")
@with_flags
def history(
    stack: NameArgument = None, *, flags: ListFlags, show_values: ShowValuesOption = False
) -> None:
    """List the changes to a stack, oldest first. The last revision says what should run."""
    with SyncClient.connect() as client:
        revisions = client.stack_revisions(
            name := stack_or_project(stack), hide_stored=not show_values, with_records=True
        )
        is_table = flags.output is Format.TABLE and not (flags.quiet or flags.filter)
        sources = client.git_sources(name) if is_table else []
    if not show_values:
        mask_revisions(revisions)
    lines = [as_shown(row, revisions) for row in revisions] if is_table else revisions
    render.listing(lines, _REVISION_COLUMNS, lambda row: str(row.number), flags)
    if is_table and (running := running_revision(revisions)):
        render.note(f"revision {running.number} is from {describe_origin(running.origin)}")
    for source in sources:
        from swarmpy.cli.commands.stack_follow import show_source  # noqa: PLC0415

        render.echo("")
        show_source(source, truncate=not flags.no_trunc)


@app.command("export")
def export(
    name: NameArgument = None,
    revision: Annotated[
        int,
        typer.Option(metavar="REVISION", min=0, help="Revision to export. Default: the latest."),
    ] = 0,
    show_values: Annotated[
        bool, typer.Option("--show-values", help="Include the values of stored variables.")
    ] = False,
) -> None:
    """Export a deployed stack as a Compose file. Secret data is not included."""
    stack = stack_or_project(name)
    with SyncClient.connect() as client:
        render.echo_document(client.export_stack(stack, revision, show_values=show_values).rstrip())


@app.command("config", cls=unsupported.command_with(unsupported.SKIP_INTERPOLATION))
def config(
    name: NameArgument = None,
    files: FilesOption = None,
    profiles: ProfilesOption = None,
    env_files: EnvFilesOption = None,
    verbose: VerboseOption = False,
) -> None:
    """Print the final Compose file, after merging and interpolation."""
    from swarmpy.manifest.export.stack import export_with_warnings  # noqa: PLC0415

    printer = FindingPrinter(verbose=verbose)
    loaded = load_compose_files(files, name, profiles, env_files)
    show_file_warnings(loaded, printer)
    printer.show(loaded.findings)
    if not files:
        printer.show(demoted(one, unless=False) for one in unread_file_findings(loaded, None))
    render.echo_document(export_with_warnings(loaded.spec, render.warn).rstrip())


@app.command("schema")
def schema() -> None:
    """Print a JSON Schema of Compose files with the x-swarmpy keys, for editors."""
    from swarmpy.manifest.schema import compose_schema  # noqa: PLC0415

    render.echo_document(json.dumps(compose_schema(), indent=2))


@app.command("rollback")
@with_flags
def rollback(  # noqa: PLR0913  one for each flag
    name: NameArgument = None,
    to: Annotated[
        int,
        typer.Option(
            "--to",
            metavar="REVISION",
            min=0,
            help="Revision to roll back to. Default: the previous successful one.",
        ),
    ] = 0,
    reason: ReasonOption = "",
    show_values: ShowValuesOption = False,
    take_over: TakeOverOption = False,
    *,
    fail_on: FailOnOption = None,
    accept: AcceptOption = None,
    verbose: VerboseOption = False,
    yes: YesOption = False,
    flags: WaitFlags,
) -> None:
    """Roll back a stack to an earlier revision.

    It keeps the passwords of databases, and the variables and secrets that were changed after the
    release that it undoes. The command waits for the services to converge.
    """
    from swarmpy.client.deploy.deployment import Deployment  # noqa: PLC0415  not for listings

    stack = stack_or_project(name)
    guard = Guard(stack, yes=yes)
    with SyncClient.connect() as client:
        number = to or _last_good(client, stack)
        request = DeployStackRequest(
            spec=StackSpec(name=stack),
            revision=number,
            reason=reason or f"back to stack revision {number}",
            take_over=take_over,
            reads_outcome=True,
            accept=accepted_codes(accept or ()),
        )
        with FindingPrinter(verbose=verbose) as printer:
            deployment = Deployment(client.client.connection, request, fail_on, printer)
            deployment.is_printed = printer.has_printed
            client.run(deployment.plan())
            guard.confirm_deployment(deployment, printer)
            response = client.run(deployment.commit(flags.timeout))
        render.echo(f"rolling back {stack} to revision {number}")
        show_changes(response.changes, show_values=show_values)
        undo = ""
        if response.revision > response.base_revision:
            undo = f"swarmpy stack rollback {stack} --to {response.revision - 1}"
            render.note(f"to undo this rollback: {undo}")
        wait(client, response, flags, "rollback", undo)


def _last_good(client: SyncClient, stack: str) -> int:
    target = client.last_good_revision(stack)
    if target.outcome == REVISION_OUTCOME_UNKNOWN:
        render.warn(
            f"revision {target.number} was deployed by an older version of swarmpy, which did not "
            "record whether it succeeded"
        )
    return target.number
