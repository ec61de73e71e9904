"""The tables of what looks after pods."""

from __future__ import annotations

from swarmpy.kubernetes.encode.age import since, span
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.columns_columns import (
    AGE,
    CONTAINERS,
    NAME,
    NOTHING,
    SELECTOR,
    selector,
    spec,
    status,
)
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.metadata import seconds


def _ready(one: Object, _now_s: float) -> str:
    return f"{one['status'].get('readyReplicas', 0)}/{one['spec']['replicas']}"


def _completions(job: Object, _now_s: float) -> str:
    done = job["status"].get("succeeded", 0)
    return f"{done}/{job['spec'].get('completions', 1)}"


def _duration(job: Object, now_s: float) -> str:
    began, status_ = job["status"].get("startTime"), job["status"]
    if began is None:
        return ""
    ended = status_.get("completionTime")
    return span((seconds(ended) if ended else now_s) - seconds(began))


def _job_status(job: Object, _now_s: float) -> str:
    conditions = [one["type"] for one in job["status"].get("conditions", ())]
    if "deletionTimestamp" in job["metadata"]:
        return "Terminating"
    return conditions[0] if conditions else "Running"


def _last_schedule(cron_job: Object, now_s: float) -> str:
    last = cron_job["status"].get("lastScheduleTime")
    return since(last, now_s) if last else NOTHING


DEPLOYMENT_COLUMNS = (
    NAME,
    Column("READY", _ready),
    status("UP-TO-DATE", "updatedReplicas"),
    status("AVAILABLE", "availableReplicas"),
    AGE,
    *CONTAINERS,
    SELECTOR,
)
REPLICA_SET_COLUMNS = (
    NAME,
    spec("DESIRED", "replicas"),
    status("CURRENT", "replicas"),
    status("READY", "readyReplicas"),
    AGE,
    *CONTAINERS,
    SELECTOR,
)
DAEMON_SET_COLUMNS = (
    NAME,
    status("DESIRED", "desiredNumberScheduled"),
    status("CURRENT", "currentNumberScheduled"),
    status("READY", "numberReady"),
    status("UP-TO-DATE", "updatedNumberScheduled"),
    status("AVAILABLE", "numberAvailable"),
    Column(
        "NODE SELECTOR",
        lambda one, _: selector(one["spec"]["template"]["spec"].get("nodeSelector", {})),
    ),
    AGE,
    *CONTAINERS,
    SELECTOR,
)
STATEFUL_SET_COLUMNS = (NAME, Column("READY", _ready), AGE, *CONTAINERS)
JOB_COLUMNS = (
    NAME,
    Column("STATUS", _job_status),
    Column("COMPLETIONS", _completions),
    Column("DURATION", _duration),
    AGE,
    *CONTAINERS,
    SELECTOR,
)
CRON_JOB_COLUMNS = (
    NAME,
    spec("SCHEDULE", "schedule"),
    spec("TIMEZONE", "timeZone", default=NOTHING),
    spec("SUSPEND", "suspend"),
    Column("ACTIVE", lambda one, _: str(len(one["status"].get("active", ())))),
    Column("LAST SCHEDULE", _last_schedule),
    AGE,
    *CONTAINERS,
)
