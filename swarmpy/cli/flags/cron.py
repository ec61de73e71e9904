"""Flags for a cron job's schedule, concurrency and history."""

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy.cli.flags.base import parse_choice
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.flags.service import ChangeFlags, SpecFlags
from swarmpy.manifest.compose.service.cron import POLICIES
from swarmpy.pb.specs_pb2 import CronJobSpec


@dataclass(frozen=True)
class CronFlags:
    """Cron job settings other than the job's own spec."""

    time_zone: Annotated[
        str,
        typer.Option(
            metavar="ZONE", help="Time zone of the schedule (e.g. Europe/Berlin). Default: UTC."
        ),
    ] = ""
    concurrency: Annotated[
        str,
        typer.Option(
            metavar="allow|forbid|replace", help="Policy for concurrent runs. Default: allow."
        ),
    ] = ""
    starting_deadline: Annotated[
        str,
        typer.Option(
            metavar="DURATION",
            help="Skip a run that cannot start within this time of its schedule.",
        ),
    ] = ""
    suspend: Annotated[
        bool | None, typer.Option("--suspend/--no-suspend", help="Do not start new runs.")
    ] = None
    successful_history: Annotated[
        int | None, typer.Option(min=0, help="Number of successful runs to keep. Default: 3.")
    ] = None
    failed_history: Annotated[
        int | None, typer.Option(min=0, help="Number of failed runs to keep. Default: 1.")
    ] = None


@dataclass(frozen=True, slots=True)
class CreateFlags(SpecFlags, CronFlags):
    """Flags of `cronjob create`."""


@dataclass(frozen=True, slots=True)
class UpdateFlags(ChangeFlags, CronFlags):
    """Flags of `cronjob update`."""

    schedule: Annotated[
        str, typer.Option(help="Cron schedule (e.g. '*/5 * * * *' or @hourly).")
    ] = ""


def apply_cron_flags(spec: CronJobSpec, flags: CronFlags) -> None:
    """Apply the flags to `spec`. Raises typer.BadParameter."""
    spec.time_zone = flags.time_zone or spec.time_zone
    if flags.concurrency:
        spec.concurrency_policy = parse_choice(POLICIES, flags.concurrency, "--concurrency")
        spec.may_wait_for_data = False
    if flags.starting_deadline:
        spec.starting_deadline_s = duration_s(flags.starting_deadline)
    if flags.suspend is not None:
        spec.suspend = flags.suspend
    if flags.successful_history is not None:
        spec.successful_history = flags.successful_history
    if flags.failed_history is not None:
        spec.failed_history = flags.failed_history
