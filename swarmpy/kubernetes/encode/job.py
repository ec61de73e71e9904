"""Encodes Jobs, including those that cron jobs create, and CronJobs."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from swarmpy.core.model.service import JOB, recorded
from swarmpy.core.model.task import has_completed, has_failed, is_live, is_ready
from swarmpy.core.orchestrator.cron import active
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.metadata import given, metadata, owner_reference, timestamp, whole
from swarmpy.kubernetes.encode.workload import services_of, workload
from swarmpy.pb.objects_pb2 import JOB_STATE_COMPLETE, JOB_STATE_FAILED, CronJob, JobStatus, Service
from swarmpy.pb.specs_pb2 import CONCURRENCY_POLICY_FORBID, CONCURRENCY_POLICY_REPLACE

_CONCURRENCY = {CONCURRENCY_POLICY_FORBID: "Forbid", CONCURRENCY_POLICY_REPLACE: "Replace"}


def jobs(swarm: Swarm) -> Iterator[Object]:
    return (job(swarm, service) for service in services_of(swarm, JOB))


def job(swarm: Swarm, service: Service) -> Object:
    tasks = [
        task for task in swarm.tasks_of(service.id) if task.job_iteration == service.job_iteration
    ]
    run = recorded(service)
    mode, limits = service.spec.replicated_job, service.spec.job
    spec = given(
        completions=mode.completions,
        parallelism=mode.parallelism or mode.completions,
        activeDeadlineSeconds=whole(limits.active_deadline_s),
    )
    if limits.HasField("backoff_limit"):
        spec["backoffLimit"] = limits.backoff_limit
    if limits.HasField("ttl_after_finish_s"):
        spec["ttlSecondsAfterFinished"] = whole(limits.ttl_after_finish_s)
    status = given(
        active=sum(map(is_live, tasks)),
        ready=sum(map(is_ready, tasks)),
        succeeded=len({task.slot or task.node_id for task in tasks if has_completed(task)}),
        failed=sum(map(has_failed, tasks)),
        startTime=timestamp(run.started_at_ms),
        completionTime=timestamp(run.ended_at_ms) if run.state == JOB_STATE_COMPLETE else None,
        conditions=_conditions(run),
    )
    found = workload(swarm, service, spec, status)
    if owner := _owner(swarm, service):
        found["metadata"]["ownerReferences"] = [owner]
    return found


def _conditions(run: JobStatus) -> list[Object]:
    kind = {JOB_STATE_COMPLETE: "Complete", JOB_STATE_FAILED: "Failed"}.get(run.state)
    changed = timestamp(run.ended_at_ms)
    if kind is None:
        return []
    return [
        {"type": kind, "status": "True", **given(message=run.message, lastTransitionTime=changed)}
    ]


def _owner(swarm: Swarm, service: Service) -> dict[str, Any] | None:
    row = swarm.cron_job(service.cron_job_id)
    if row is None:
        return None
    name = swarm.name(row.spec.name, row.stack_id)
    return {**owner_reference("batch/v1", "CronJob", name, row.id), "controller": True}


def cron_jobs(swarm: Swarm) -> Iterator[Object]:
    return (_cron_job(swarm, row) for row in swarm.rows("cron_jobs"))


def _cron_job(swarm: Swarm, row: CronJob) -> Object:
    namespace = swarm.namespace(row.stack_id)
    runs = [run for run in swarm.rows("services") if run.cron_job_id == row.id]
    made_like = swarm.made_like(
        Service(stack_id=row.stack_id, spec=row.spec.job), row.spec.job.task
    )
    spec = row.spec
    return {
        "apiVersion": "batch/v1",
        "kind": "CronJob",
        "metadata": metadata(
            row, swarm.name(spec.name, row.stack_id), namespace=namespace, labels=spec.labels
        ),
        "spec": {
            "schedule": spec.schedule,
            **given(timeZone=spec.time_zone),
            "concurrencyPolicy": _CONCURRENCY.get(spec.concurrency_policy, "Allow"),
            "suspend": spec.suspend,
            "jobTemplate": {"spec": {"template": made_like.plainly()}},
        },
        "status": given(
            active=[
                {"apiVersion": "batch/v1", "kind": JOB, "namespace": namespace}
                | {"name": swarm.name(run.spec.name, run.stack_id), "uid": run.id}
                for run in active(runs)
            ],
            lastScheduleTime=timestamp(row.last_scheduled_at_ms),
        ),
    }
