"""Checks the times that a manifest gives a cron job."""

from __future__ import annotations

from swarmpy.core.orchestrator.cron import parse
from swarmpy.errors import InvalidInput
from swarmpy.manifest.reader import Reader


def check_schedule(cron: Reader, key: str, schedule: str, zone: str) -> None:
    """Record at `key` why a schedule, or a time zone, means no times."""
    try:
        parse(schedule, zone)
    except InvalidInput as error:
        what, _, expected = error.message.partition(", expected ")
        cron.fault(key, what, expected, error.remedy)
