"""The flags that say when a cron job runs, and what becomes of its runs."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy.cli.flags.base import one_of
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.flags.service import ChangeFlags, SpecFlags
from swarmpy.manifest.compose.service.cron import POLICIES
from swarmpy.pb.specs_pb2 import CronJobSpec


@dataclass(frozen=True)
class CronFlags:
    """What a cron job has beside what it runs."""

    time_zone: Annotated[
        str, typer.Option(metavar="ZONE", help="Europe/Berlin or alike. Default: UTC.")
    ] = ""
    concurrency: Annotated[
        str, typer.Option(metavar="allow|forbid|replace", help="Of runs. Default: allow.")
    ] = ""
    starting_deadline: Annotated[
        str, typer.Option(metavar="DURATION", help="A run that is later is left out.")
    ] = ""
    suspend: Annotated[
        bool | None, typer.Option("--suspend/--no-suspend", help="Start no runs for now.")
    ] = None
    successful_history: Annotated[
        int | None, typer.Option(min=0, help="Completed runs that are kept. Default: 3.")
    ] = None
    failed_history: Annotated[
        int | None, typer.Option(min=0, help="Failed runs that are kept. Default: 1.")
    ] = None


@dataclass(frozen=True, slots=True)
class CreateFlags(SpecFlags, CronFlags):
    """What a cron job shall be."""


@dataclass(frozen=True, slots=True)
class UpdateFlags(ChangeFlags, CronFlags):
    """What becomes of a cron job that is there."""

    schedule: Annotated[str, typer.Option(help="'*/5 * * * *', @hourly or alike.")] = ""


def apply_cron_flags(spec: CronJobSpec, flags: CronFlags) -> None:
    """Change `spec` as the flags say. Raises typer.BadParameter."""
    spec.time_zone = flags.time_zone or spec.time_zone
    if flags.concurrency:
        spec.concurrency_policy = one_of(POLICIES, flags.concurrency, "--concurrency")
    if flags.starting_deadline:
        spec.starting_deadline_s = duration_s(flags.starting_deadline)
    if flags.suspend is not None:
        spec.suspend = flags.suspend
    if flags.successful_history is not None:
        spec.successful_history = flags.successful_history
    if flags.failed_history is not None:
        spec.failed_history = flags.failed_history
