"""Decides what a deployment does with changes that commands made since the previous one.

A change is manual if the stored object differs from the previous deployment's spec.
"""

from collections.abc import Iterable, Iterator
from copy import deepcopy

from swarmpy.core.findings.catalogue.rollout import SCALE_UNDONE
from swarmpy.core.model.service import desired_replicas
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import CronJob, Service
from swarmpy.pb.specs_pb2 import StackSpec


def with_suspensions(spec: StackSpec, previous: StackSpec, stored: Iterable[CronJob]) -> StackSpec:
    """Return the spec to apply: a manually suspended cron job stays so unless it has `resume`."""
    if not spec.cron_jobs:
        return spec
    by_file = {one.name for one in previous.cron_jobs if one.suspend}
    by_command = {row.spec.name for row in stored if row.spec.suspend} - by_file
    applied = deepcopy(spec)
    for cron_job in applied.cron_jobs:
        cron_job.suspend |= cron_job.name in by_command and not cron_job.resume
        cron_job.resume = False
    return applied


def undone_scales(
    spec: StackSpec, previous: StackSpec, stored: Iterable[Service]
) -> Iterator[Finding]:
    """Yield a warning for each service whose manually set replica count `spec` replaces."""
    before, after = (_replica_counts(one) for one in (previous, spec))
    for service in stored:
        name, current = service.spec.name, desired_replicas(service)
        old, new = before.get(name), after.get(name)
        if None not in {old, new, current} and current not in {old, new}:
            yield SCALE_UNDONE(name, current=current, replicas=new)


def _replica_counts(spec: StackSpec) -> dict[str, int | None]:
    fixed = (one for one in spec.services if not one.HasField("autoscale"))
    return {one.name: desired_replicas(Service(spec=one)) for one in fixed}
