"""Decodes Job, CronJob and standalone Pod."""

from swarmpy.core.orchestrator.cron import FIELDS
from swarmpy.core.validation.errors import DEADLINE_MAX_S
from swarmpy.core.validation.service import FAILURES_MAX
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.metadata import Metadata, read_metadata
from swarmpy.kubernetes.decode.pod.pod import read_pod
from swarmpy.kubernetes.decode.pod.scope import PodScope, read_capped
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder
from swarmpy.kubernetes.decode.workloads import (
    add_pod_objects,
    add_service,
    new_service,
    read_template,
)
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.schedule import check_schedule, note_unapplied_zone
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.specs_pb2 import (
    CONCURRENCY_POLICY_ALLOW,
    CONCURRENCY_POLICY_FORBID,
    CONCURRENCY_POLICY_REPLACE,
    CONTAINER_RESTART_ALWAYS,
    CronJobSpec,
    ServiceSpec,
)
from swarmpy.pb.types_pb2 import RESTART_CONDITION_ON_FAILURE

CONCURRENCY_POLICIES = {
    "Allow": CONCURRENCY_POLICY_ALLOW,
    "Forbid": CONCURRENCY_POLICY_FORBID,
    "Replace": CONCURRENCY_POLICY_REPLACE,
}
COMPLETION_MODES = {"NonIndexed": False, "Indexed": True}
IGNORED = {
    "backoffLimitPerIndex": "failures of all pods are counted together",
    "managedBy": "the swarm manages all jobs",
    "maxFailedIndexes": "failures of all pods are counted together",
    "podFailurePolicy": "every failure counts",
    "podReplacementPolicy": "a pod is replaced after it has terminated",
    "scheduling": "pods are scheduled individually",
    "successPolicy": "a job is complete when all its pods are",
}


def read_bare_pod(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    spec = new_service(metadata)
    spec.bare.SetInParent()
    scope = PodScope(context, spec.name, metadata.namespace, metadata.labels, metadata.annotations)
    read_pod(item, spec, scope)
    return add_service(builder, metadata, spec, scope)


def read_job(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    spec = new_service(metadata)
    scope = _read_job_spec(item, spec, metadata, context)
    return add_service(builder, metadata, spec, scope)


def read_cron_job(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    """Read a CronJob. Its schedule is in UTC unless it sets a time zone."""
    section = item.section("spec")
    if section is None:
        item.error("spec", "is missing", "a schedule and a jobTemplate")
        return []
    cron_job = CronJobSpec(
        name=metadata.stored_name,
        labels=metadata.labels,
        schedule=section.text("schedule"),
        time_zone=section.text("timeZone"),
        concurrency_policy=section.choice(
            "concurrencyPolicy", CONCURRENCY_POLICIES, CONCURRENCY_POLICY_ALLOW
        ),
        suspend=section.boolean("suspend"),
        successful_history=section.integer("successfulJobsHistoryLimit", 3),
        failed_history=section.integer("failedJobsHistoryLimit", 1),
    )
    if section.has("startingDeadlineSeconds"):
        cron_job.starting_deadline_s = section.integer("startingDeadlineSeconds")
    if len(cron_job.schedule.split()) == FIELDS + 1:
        section.error("schedule", "has six fields", "five", "remove the seconds or the time zone")
    else:
        check_schedule(section, "schedule", cron_job.schedule, "")
    check_schedule(section, "timeZone", "@daily", cron_job.time_zone)
    template = section.section("jobTemplate")
    if template is None:
        section.error("jobTemplate", "is missing", "a Job template")
        return []
    job_metadata = read_metadata(template, context, require_name=False)
    if (job_spec := template.section("spec")) is not None:
        context.ignore(job_spec, {"suspend": "suspend the CronJob instead"})
    job = ServiceSpec(labels=job_metadata.labels or metadata.labels)
    scope = _read_job_spec(template, job, metadata, context)
    cron_job.job.CopyFrom(job)
    note_unapplied_zone(section, cron_job, "add timeZone: ")
    template.done()
    section.done()
    builder.stack(metadata).cron_jobs.append(cron_job)
    builder.add_networks(job.task)
    return [
        ObjectName(kind="cron job", name=cron_job.name),
        *add_pod_objects(builder, metadata, scope),
    ]


def _read_job_spec(
    item: Reader, spec: ServiceSpec, metadata: Metadata, context: DecodeContext
) -> PodScope:
    section = item.section("spec")
    if section is None:
        item.error("spec", "is missing", "a pod template")
        return PodScope(context, spec.name, metadata.namespace, {}, {})
    parallelism = section.integer("parallelism", 1)
    spec.replicated_job.parallelism = parallelism
    spec.replicated_job.completions = section.integer("completions", max(parallelism, 1))
    spec.job.backoff_limit = read_capped(section, "backoffLimit", FAILURES_MAX, 6)
    spec.job.active_deadline_s = read_capped(section, "activeDeadlineSeconds", DEADLINE_MAX_S)
    if section.has("ttlSecondsAfterFinished"):
        spec.job.ttl_after_finish_s = section.integer("ttlSecondsAfterFinished")
    spec.task.pod.indexed = section.choice("completionMode", COMPLETION_MODES, default=False)
    section.boolean("suspend")  # The controller does not start a suspended Job.
    for key in ("selector", "manualSelector"):
        section.value(key)  # A job tracks its pods without a selector.
    context.ignore(section, IGNORED)
    scope = read_template(section, spec, metadata, context)
    if spec.task.container_restart == CONTAINER_RESTART_ALWAYS:
        template, expected = section.section("template"), "restartPolicy: OnFailure or Never"
        if template is not None:
            template.error(
                "spec", "restarts its containers forever", expected, "set it in the pod spec"
            )
    spec.ClearField("endpoint")  # jobs do not receive traffic
    spec.task.restart.condition = RESTART_CONDITION_ON_FAILURE
    section.done()
    return scope
