"""`jobs`: containers that run to their end, at times or when asked to.

    jobs:
      backup:
        image: backup:2
        triggers:
          schedule: [{cron: "30 3 * * *", timezone: Europe/Berlin, concurrency: forbid}]

Each is a cron job; one without a schedule is suspended: `swarmpy cronjob run` starts it.
"""

from __future__ import annotations

from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.service.container import Surroundings
from swarmpy.manifest.compose.service.service import read_service
from swarmpy.manifest.reader import Reader, as_text
from swarmpy.manifest.schedule import check_schedule
from swarmpy.manifest.tree import Fields, Value
from swarmpy.pb.specs_pb2 import CONCURRENCY_POLICY_FORBID, CronJobSpec

CONCURRENCY = dict.fromkeys(("forbid", "queue"), CONCURRENCY_POLICY_FORBID)
MISSED = {"one": 0.0, "skip": 60.0}
"""What becomes of missed runs -> how late one may be, in seconds; 0 is without bound."""
NEVER = "@yearly"


def read_job(name: str, job: Reader, around: Surroundings, context: Context) -> list[CronJobSpec]:
    """Return a cron job for each schedule of the job."""
    triggers = job.section("triggers")
    spec, _ = read_service(name, job, around, context)
    spec.replicated_job.completions = 1
    if triggers is None:
        job.fault("triggers", "is missing", "when it is to run")
        return []
    if not triggers.boolean("manual", default=True):
        triggers.pass_over({"manual": "who may deploy may run a job"})
    found = [_scheduled(item, path, triggers) for path, item in triggers.items("schedule")]
    found = found or [CronJobSpec(schedule=NEVER, suspend=True)]
    for number, one in enumerate(found, 1):
        one.name = spec.name if number == 1 else f"{spec.name}-{number}"
        one.job.CopyFrom(spec)
        one.job.ClearField("name")
        one.job.task.containers[0].name = one.name.removeprefix(f"{context.stack}_")
    triggers.done()
    return found


def _scheduled(item: Value, path: str, triggers: Reader) -> CronJobSpec:
    """Return the times of "0 3 * * *", or of a mapping."""
    if not isinstance(item, Fields):
        text = as_text(item, path, triggers.problems) or ""
        check_schedule(triggers, "schedule", text, "")
        return CronJobSpec(schedule=text)
    schedule = Reader(item, path, triggers.problems)
    found = CronJobSpec(
        schedule=schedule.text("cron"),
        time_zone=schedule.text("timezone"),
        concurrency_policy=schedule.choice("concurrency", CONCURRENCY, CONCURRENCY_POLICY_FORBID),
    )
    late_s = schedule.choice("missed_fires", MISSED, 0.0)
    if late_s:
        found.starting_deadline_s = late_s
    check_schedule(schedule, "cron", found.schedule, "")
    check_schedule(schedule, "timezone", "@daily", found.time_zone)
    schedule.done()
    return found
