"""Finds what a deployment drops or changes that the previous revision does not describe.

Commands can stop, change or remove a workload between two deployments. An automatic rollback must
not undo that, and the deployment is the last time at which the workload can be seen.
"""

from collections.abc import Iterator, Mapping, Sequence

from swarmpy.core.container.images import digests_for
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.service import desired_replicas, phase
from swarmpy.core.model.task import is_serving
from swarmpy.core.release.rollback.target import rollback_spec, source_of
from swarmpy.pb.objects_pb2 import ChangedService, CronJob, Service, StackRevision
from swarmpy.pb.specs_pb2 import CronJobSpec, ServiceSpec
from swarmpy.store.transaction import Transaction

_CHANGED = "a command had changed it"
_STOPPED = "it was not running"


def exclusions(
    tx: Transaction, before: Sequence[StackRevision], revision: StackRevision
) -> Iterator[ChangedService]:
    """Yield `StackRollback.excluded` for the deployment of `revision`, which `tx` holds."""
    view = tx.view
    previous = rollback_spec(before[-1], before)
    for spec in (one for one in previous.services if one.name not in revision.spec_versions):
        row = next(iter(view.services.by("name", spec.name)), Service(removing=True))
        digests = source_of(before[-1], spec.name, before).image_digests
        if reason := _service_reason(tx, row, spec, digests):
            is_up = any(map(is_serving, view.tasks.by("service_id", row.id)))
            yield ChangedService(name=spec.name, kept_because=reason, was_healthy=is_up)
    deployed = {one.name for one in revision.spec.cron_jobs}
    for job in previous.cron_jobs:
        stored = next(iter(view.cron_jobs.by("name", job.name)), None)
        if stored is None or not is_cron_job_of(stored, job):
            yield ChangedService(name=job.name, kept_because=_CHANGED)
        elif job.name not in deployed and (stored.spec.suspend or phase(stored).is_stopped):
            yield ChangedService(name=job.name, kept_because=_STOPPED)


def is_idle(service: Service) -> bool:
    return service.removing or phase(service).is_stopped or desired_replicas(service) == 0


def _service_reason(
    tx: Transaction, row: Service, spec: ServiceSpec, digests: Mapping[str, str]
) -> str:
    if is_idle(row):
        return _STOPPED
    if (tx.services.find(row.id) or row).removing:
        return "it was removed at once"
    has_same_images = all(digests.get(x, one) == one for x, one in digests_for(row).items())
    return "" if has_same_images and _program(row.spec) == _program(spec) else _CHANGED


def is_cron_job_of(row: CronJob, spec: CronJobSpec) -> bool:
    """Return whether a stored cron job runs what a revision's spec says, and at those times."""
    if row.removing or (row.spec.schedule, row.spec.time_zone) != (spec.schedule, spec.time_zone):
        return False
    return _program(row.spec.job) == _program(spec.job)


def _program(spec: ServiceSpec) -> list[object]:
    """Return what a workload runs, without the ids and nodes that a deployment fills in."""
    return [
        (
            one.image,
            one.command,
            one.args,
            one.environment,
            [(x.source, x.target) for x in one.mounts],
        )
        for one in all_containers(spec.task)
    ]
