"""Validates the schedule of a cron job in a manifest."""

from swarmpy.core.orchestrator.cron import parse
from swarmpy.errors import InvalidInput
from swarmpy.manifest.reader import Reader

SCHEDULE_MAX_CHARS = 1000


def check_schedule(cron: Reader, key: str, schedule: str, zone: str) -> None:
    """Record an error at `key` if the schedule or the time zone is invalid."""
    if len(schedule) > SCHEDULE_MAX_CHARS:
        cron.error(key, "is too long", f"at most {SCHEDULE_MAX_CHARS} characters")
        return
    try:
        parse(schedule, zone)
    except InvalidInput as error:
        what, _, expected = error.message.partition(", expected ")
        cron.error(key, what, expected, error.remedy)
