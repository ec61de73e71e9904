"""Encodes Jobs, including those that cron jobs create, and CronJobs."""

from collections.abc import Iterator
from typing import Any

from swarmpy.core.findings.causes import cause_of
from swarmpy.core.model.service import JOB, active_runs, recorded_job_status
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.counts import job_counts
from swarmpy.kubernetes.encode.metadata import (
    int_if_whole,
    metadata,
    omit_empty,
    owner_reference,
    timestamp,
)
from swarmpy.kubernetes.encode.stored import job_selector
from swarmpy.kubernetes.encode.workload import services_of, workload
from swarmpy.pb.causes_pb2 import CAUSE_DEADLINE
from swarmpy.pb.objects_pb2 import JOB_STATE_COMPLETE, JOB_STATE_FAILED, CronJob, JobStatus, Service
from swarmpy.pb.specs_pb2 import CONCURRENCY_POLICY_FORBID, CONCURRENCY_POLICY_REPLACE

_CONCURRENCY = {CONCURRENCY_POLICY_FORBID: "Forbid", CONCURRENCY_POLICY_REPLACE: "Replace"}


def jobs(swarm: ClusterView) -> Iterator[Object]:
    return (job(swarm, service) for service in services_of(swarm, JOB))


def job(swarm: ClusterView, service: Service) -> Object:
    run = recorded_job_status(service)
    mode, limits = service.spec.replicated_job, service.spec.job
    spec = omit_empty(
        completions=mode.completions,
        parallelism=mode.parallelism or mode.completions,
        activeDeadlineSeconds=int_if_whole(limits.active_deadline_s),
    )
    if limits.HasField("backoff_limit"):
        spec["backoffLimit"] = limits.backoff_limit
    if limits.HasField("ttl_after_finish_s"):
        spec["ttlSecondsAfterFinished"] = int_if_whole(limits.ttl_after_finish_s)
    status = omit_empty(
        **job_counts(swarm, service),
        startTime=timestamp(run.started_at_ms),
        completionTime=timestamp(run.ended_at_ms) if run.state == JOB_STATE_COMPLETE else None,
        conditions=_conditions(run),
    )
    spec["selector"] = job_selector(swarm.name(service.spec.name, service.stack_id))
    obj = workload(swarm, service, spec, status)
    if owner := _owner(swarm, service):
        obj["metadata"]["ownerReferences"] = [owner]
    return obj


def _conditions(run: JobStatus) -> list[Object]:
    kind = {JOB_STATE_COMPLETE: "Complete", JOB_STATE_FAILED: "Failed"}.get(run.state)
    changed = timestamp(run.ended_at_ms)
    if kind is None:
        return []
    return [
        {
            "type": kind,
            "status": "True",
            "reason": _reason(run),
            **omit_empty(message=run.message, lastTransitionTime=changed),
        }
    ]


def _reason(run: JobStatus) -> str:
    if run.state == JOB_STATE_COMPLETE:
        return "CompletionsReached"
    return "DeadlineExceeded" if cause_of(run) == CAUSE_DEADLINE else "BackoffLimitExceeded"


def _owner(swarm: ClusterView, service: Service) -> dict[str, Any] | None:
    cron_job = swarm.cron_job(service.cron_job_id)
    if cron_job is None:
        return None
    name = swarm.name(cron_job.spec.name, cron_job.stack_id)
    return {**owner_reference("batch/v1", "CronJob", name, swarm.uid(cron_job)), "controller": True}


def cron_jobs(swarm: ClusterView) -> Iterator[Object]:
    return (_cron_job(swarm, cron_job) for cron_job in swarm.sources("cron_jobs"))


def _cron_job(swarm: ClusterView, cron_job: CronJob) -> Object:
    namespace = swarm.namespace(cron_job.stack_id)
    runs = swarm.by("services", "cron_job_id", cron_job.id)
    pod_template = swarm.build_template(
        Service(stack_id=cron_job.stack_id, spec=cron_job.spec.job), cron_job.spec.job.task
    )
    spec = cron_job.spec
    return {
        "apiVersion": "batch/v1",
        "kind": "CronJob",
        "metadata": metadata(
            cron_job,
            swarm.name(spec.name, cron_job.stack_id),
            namespace=namespace,
            labels=spec.labels,
        ),
        "spec": {
            "schedule": spec.schedule,
            **omit_empty(timeZone=spec.time_zone),
            "concurrencyPolicy": _CONCURRENCY.get(spec.concurrency_policy, "Allow"),
            "suspend": spec.suspend,
            "jobTemplate": {"spec": {"template": pod_template.to_object()}},
        },
        "status": omit_empty(
            active=[
                {"apiVersion": "batch/v1", "kind": JOB, "namespace": namespace}
                | {"name": swarm.name(run.spec.name, run.stack_id), "uid": run.id}
                for run in active_runs(runs)
            ],
            lastScheduleTime=timestamp(cron_job.last_scheduled_at_ms),
        ),
    }
