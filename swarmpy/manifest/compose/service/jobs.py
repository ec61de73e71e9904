"""Reads the top-level `jobs`: containers that run to completion, on a schedule or on demand.

    jobs:
      backup:
        image: backup:2
        triggers:
          schedule: [{cron: "30 3 * * *", timezone: Europe/Berlin, concurrency: forbid}]

Each becomes a cron job. One without a schedule is suspended; `swarmpy cronjob run` starts it.
"""

from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.service.container import Declarations
from swarmpy.manifest.compose.service.service import read_service
from swarmpy.manifest.reader import Reader, as_text
from swarmpy.manifest.schedule import check_schedule
from swarmpy.manifest.tree import MappingNode, Value
from swarmpy.pb.specs_pb2 import CONCURRENCY_POLICY_FORBID, CronJobSpec

CONCURRENCY = dict.fromkeys(("forbid", "queue"), CONCURRENCY_POLICY_FORBID)
MISSED_FIRES = {"one": 0.0, "skip": 60.0}
"""`missed_fires` -> the starting deadline in seconds; 0 means no deadline."""
PLACEHOLDER_SCHEDULE = "@yearly"


def read_job(
    name: str, job: Reader, declarations: Declarations, context: Context
) -> list[CronJobSpec]:
    """Return a cron job for each schedule of the job."""
    triggers = job.section("triggers")
    spec, other_schedule = read_service(name, job, declarations, context)
    if other_schedule is not None:
        what = "has a schedule outside triggers, such as x-cron, which only a service can have"
        job.problems.add(job.place, job.path, what, remedy="move it to triggers.schedule")
    spec.replicated_job.completions = 1
    job.warn_ignored({"external_links": "a job finds the services on its networks by their names"})
    if triggers is None:
        job.error("triggers", "is missing", "a schedule or manual: true")
        return []
    if not triggers.boolean("manual", default=True):
        triggers.warn_ignored({"manual": "anyone who can deploy can run a job"})
    found = [_scheduled(item, path, triggers) for path, item in triggers.items("schedule")]
    found = found or [CronJobSpec(schedule=PLACEHOLDER_SCHEDULE, suspend=True)]
    for number, cron_job in enumerate(found, 1):
        cron_job.name = spec.name if number == 1 else f"{spec.name}-{number}"
        cron_job.job.CopyFrom(spec)
        cron_job.job.ClearField("name")
        cron_job.job.task.containers[0].name = cron_job.name.removeprefix(f"{context.stack}_")
    triggers.done()
    return found


def _scheduled(item: Value, path: str, triggers: Reader) -> CronJobSpec:
    """Parse one schedule: a cron expression such as "0 3 * * *", or a mapping."""
    if not isinstance(item, MappingNode):
        text = as_text(item, path, triggers.problems) or ""
        check_schedule(triggers, "schedule", text, "")
        return CronJobSpec(schedule=text)
    schedule = Reader(item, path, triggers.problems)
    found = CronJobSpec(
        schedule=schedule.text("cron"),
        time_zone=schedule.text("timezone"),
        concurrency_policy=schedule.choice("concurrency", CONCURRENCY, CONCURRENCY_POLICY_FORBID),
    )
    deadline_s = schedule.choice("missed_fires", MISSED_FIRES, 0.0)
    if deadline_s:
        found.starting_deadline_s = deadline_s
    check_schedule(schedule, "cron", found.schedule, "")
    check_schedule(schedule, "timezone", "@daily", found.time_zone)
    schedule.done()
    return found
