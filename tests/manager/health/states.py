"""Builds snapshots for the health and metrics tests."""

from swarmpy.manager.health.snapshot import Snapshot
from swarmpy.pb.objects_pb2 import Cluster, CronJob, JobStatus
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from swarmpy.store.view import View
from tests.manager.one_manager import AUTHORITY
from tests.manager.stopped_clock import EPOCH_S
from tests.support import builders as b

NOW = int(EPOCH_S * 1000)
MINUTE = 60_000
DAY = 24 * 60 * MINUTE


def snapshot(managers=("n1",), reachable=None, now=NOW, **tables):
    view = View()
    cluster = Cluster(id="c1", ca_certificate_pem=AUTHORITY.ca_certificate_pem)
    for name, rows in {"clusters": [cluster], "nodes": [b.node("n1")], **tables}.items():
        view.table(name).put_all({row.id: row for row in rows})
    return Snapshot(view, frozenset(managers), frozenset(reachable or managers), now)


def changed(message, **fields):
    message.MergeFrom(type(message)(**fields))
    return message


def web(replicas=2, **fields):
    return changed(b.service("s1", b.service_spec(replicas=replicas)), **fields)


def task(slot=1, state=TASK_STATE_RUNNING, age=10 * MINUTE, on="n1", of=None, **fields):
    row = b.task(f"t{slot}", of=of or web(), slot=slot, on=on, state=state)
    row.created_at_ms = row.updated_at_ms = row.status.since_ms = NOW - age
    if state >= TASK_STATE_RUNNING:
        row.status.started_at_ms = NOW - age
    return changed(row, **fields)


def cron_job(**fields):
    return CronJob(id="cj", spec=b.cron_job_spec(), **fields)


def run(number, state, cron_job_id="cj"):
    spec = changed(b.cron_job_spec().job, name=f"nightly-{number}")
    at = NOW - DAY + number * MINUTE
    job = JobStatus(state=state, message="exit code 1", spec_version=1, ended_at_ms=at + 1000)
    row = b.service(f"run{number}", spec)
    return changed(row, cron_job_id=cron_job_id, created_at_ms=at, scheduled_at_ms=at, job=job)
