"""`swarmpy cronjob`: manages jobs that run on a schedule."""

from collections.abc import Callable
from functools import partial
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.service_create import default_service_name
from swarmpy.cli.flags.base import (
    ACCEPT_ADD_SUFFIX,
    InspectFlags,
    ListFlags,
    WaitFlags,
    YesOption,
    with_flags,
)
from swarmpy.cli.flags.cron import CreateFlags, UpdateFlags, apply_cron_flags
from swarmpy.cli.flags.service_spec import apply_change, apply_flags
from swarmpy.cli.go_flags import COMMAND_METAVAR
from swarmpy.cli.guard import Guard
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.findings import show_finding
from swarmpy.cli.output.progress import wait
from swarmpy.cli.output.serialize import enum_value_name
from swarmpy.cli.output.table import Columns
from swarmpy.core.model.service import forbidden_overlap, phase
from swarmpy.errors import InUse
from swarmpy.pb.control_pb2 import CronJobSummary
from swarmpy.pb.objects_pb2 import JobState, Service
from swarmpy.pb.specs_pb2 import (
    ContainerSpec,
    CronJobSpec,
    ReplicatedJobMode,
    ServiceSpec,
    TaskSpec,
)
lazy from swarmpy.core.findings.catalogue.manifest import CRON_RUNS_IN_UTC
lazy from swarmpy.core.orchestrator.cron import unapplied_zone

app = group_app("Manage cron jobs.\n\nCRONJOB is an ID, a unique ID prefix or a name.")

CronJobArgument = Annotated[str, typer.Argument(metavar="CRONJOB")]


@app.command("create")
@with_flags
def create(
    schedule: Annotated[
        str,
        typer.Argument(metavar="SCHEDULE", help="Cron schedule (e.g. '*/5 * * * *' or @hourly)."),
    ],
    image: Annotated[str, typer.Argument(metavar="IMAGE")],
    argv: Annotated[
        list[str] | None, typer.Argument(metavar=COMMAND_METAVAR, show_default=False)
    ] = None,
    name: Annotated[
        str, typer.Option(help="Cron job name. Default: the image name.", show_default=False)
    ] = "",
    *,
    flags: CreateFlags,
) -> None:
    """Create a cron job."""
    container = ContainerSpec(name="main", image=image, args=argv or [])
    job = ServiceSpec(
        replicated_job=ReplicatedJobMode(completions=1), task=TaskSpec(containers=[container])
    )
    apply_flags(job, flags)
    spec = CronJobSpec(name=name or default_service_name(image), schedule=schedule, job=job)
    apply_cron_flags(spec, flags)
    if zone := unapplied_zone(spec):
        detail = f"the schedule is in UTC; add --time-zone {zone}"
        show_finding(CRON_RUNS_IN_UTC(spec.name, detail=detail))
    with SyncClient.connect() as client:
        cron_job = client.create_cron_job(spec)
        render.echo(f"{cron_job.id} {cron_job.spec.name}")


@app.command("update", context_settings=ACCEPT_ADD_SUFFIX)
@with_flags
def update(cron_job: CronJobArgument, flags: UpdateFlags, yes: YesOption = False) -> None:
    """Update a cron job. Runs that have already started are not affected."""

    def change(spec: CronJobSpec) -> None:
        spec.schedule = flags.schedule or spec.schedule
        apply_cron_flags(spec, flags)
        apply_change(spec.job, flags)

    _update_spec(cron_job, change, yes=yes)


def _next_run(row: CronJobSummary) -> str:
    if row.cron_job.removing:
        return "removing"
    idle = "stopped" if phase(row.cron_job).is_stopped else "suspended"
    return f"in {time.remaining(row.next_ms)}" if row.next_ms else idle


_COLUMNS: Columns[CronJobSummary] = {
    "ID": lambda row: row.cron_job.id,
    "NAME": lambda row: row.cron_job.spec.name,
    "SCHEDULE": lambda row: row.cron_job.spec.schedule,
    "ZONE": lambda row: row.cron_job.spec.time_zone or "UTC",
    "LAST": lambda row: time.age(row.cron_job.last_scheduled_at_ms),
    "NEXT": _next_run,
    "ACTIVE": lambda row: str(row.active),
    "IMAGE": lambda row: ", ".join(item.image for item in row.cron_job.spec.job.task.containers),
}


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List cron jobs."""
    with SyncClient.connect() as client:
        cron_jobs = client.cron_jobs()
    render.listing(cron_jobs, _COLUMNS, lambda summary: summary.cron_job.id, flags)


@app.command("inspect")
@with_flags
def inspect(cron_job: CronJobArgument, flags: InspectFlags) -> None:
    """Display detailed information on a cron job and its runs."""
    with SyncClient.connect() as client:
        render.inspect(client.cron_job(cron_job), flags.output)


def _state(run: Service) -> str:
    if run.removing:
        return "removing"
    return enum_value_name(JobState.DESCRIPTOR, run.job.state) if run.job.state else "waiting"


def _duration(run: Service) -> str:
    if not run.job.ended_at_ms:
        return ""
    return time.format_duration((run.job.ended_at_ms - run.job.started_at_ms) / 1000)


_RUN_COLUMNS: Columns[Service] = {
    "NAME": lambda row: row.spec.name,
    "SCHEDULED": lambda row: (
        time.format_timestamp(row.scheduled_at_ms) if row.scheduled_at_ms else "manual"
    ),
    "STATE": _state,
    "STARTED": lambda row: time.age(row.job.started_at_ms),
    "DURATION": _duration,
    "MESSAGE": lambda row: row.job.message,
}


@app.command("runs")
@with_flags
def runs(cron_job: CronJobArgument, flags: ListFlags) -> None:
    """List the retained runs of a cron job, oldest first."""
    with SyncClient.connect() as client:
        found = list(client.cron_job(cron_job).runs)
    render.listing(found, _RUN_COLUMNS, lambda run: run.id, flags)


@app.command("run")
@with_flags
def run(
    cron_job: CronJobArgument,
    flags: WaitFlags,
    force: Annotated[
        bool, typer.Option("--force", help="Run beside an active run despite concurrency: forbid.")
    ] = False,
) -> None:
    """Run a cron job now and wait for it to complete."""
    with SyncClient.connect() as client:
        found = client.cron_job(cron_job)
        if not force and (overlap := forbidden_overlap(found.summary.cron_job, found.runs)):
            raise InUse(overlap, remedy="wait for it to end, or pass --force")
        started = client.run_cron_job(cron_job)
        render.echo(f"{started.id} {started.spec.name}")
        wait(client, started, flags, "run")


@app.command("suspend")
def suspend(cron_job: CronJobArgument, yes: YesOption = False) -> None:
    """Suspend a cron job. Active runs continue."""
    _update_spec(cron_job, lambda spec: setattr(spec, "suspend", True), yes=yes)


@app.command("resume")
def resume(cron_job: CronJobArgument) -> None:
    """Resume a cron job from its next scheduled time."""
    _update_spec(cron_job, lambda spec: setattr(spec, "suspend", False), yes=True)


@app.command("rm")
def rm(
    cron_jobs: Annotated[list[str], typer.Argument(metavar="CRONJOB...")], yes: YesOption = False
) -> None:
    """Remove one or more cron jobs and all their runs."""
    with SyncClient.connect() as client:
        for cron_job, _ in Guard(yes=yes).each(client.remove_cron_job, cron_jobs):
            render.echo(cron_job)


def _update_spec(reference: str, change: Callable[[CronJobSpec], None], *, yes: bool) -> None:
    with SyncClient.connect() as client:
        found = client.cron_job(reference).summary.cron_job
        spec = CronJobSpec()
        spec.CopyFrom(found.spec)
        change(spec)
        Guard(yes=yes).run(partial(client.update_cron_job, found.id, spec, version=found.version))
        render.echo(found.spec.name)
