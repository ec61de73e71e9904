"""Checks the schedule of a cron job in a manifest."""

from swarmpy.core.findings.catalogue.manifest import CRON_RUNS_IN_UTC
from swarmpy.core.orchestrator.cron import parse, unapplied_zone
from swarmpy.errors import InvalidInput
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import CronJobSpec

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


def note_unapplied_zone(cron: Reader, spec: CronJobSpec, remedy: str) -> None:
    """Record a note if `TZ` suggests a local time. The zone's name is appended to `remedy`."""
    if zone := unapplied_zone(spec):
        what = f"the schedule is in UTC, because TZ applies only in the container; {remedy}{zone}"
        cron.problems.warn(cron.place, cron.path, what, CRON_RUNS_IN_UTC)
