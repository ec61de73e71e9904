"""Handlers that create, update, run, remove and list cron jobs."""

from collections.abc import Mapping
from copy import deepcopy
from dataclasses import replace

from swarmpy.core.container.images import cron_digests
from swarmpy.core.findings.catalogue.rollout import RUNS_OVERLAP
from swarmpy.core.model.service import active_runs, forbidden_overlap
from swarmpy.core.orchestrator.cron import new_run, next_ms
from swarmpy.core.stack.images import digest_change
from swarmpy.core.stack.plan import StackPlan
from swarmpy.core.stack.services import resolve_cron_job
from swarmpy.core.stack.volumes import reject_invalid_slot_mounts
from swarmpy.core.validation.stack import validate_cron_job, validate_cron_job_update
from swarmpy.errors import AlreadyExists, Conflict, InUse
from swarmpy.manager.api.lookup import assign_namespace
from swarmpy.manager.api.workloads.services import names_for
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.events import record_user_action
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.control_pb2 import (
    CreateCronJobRequest,
    CronJobSummary,
    GetCronJobRequest,
    GetCronJobResponse,
    ListCronJobsRequest,
    ListCronJobsResponse,
    RemoveCronJobRequest,
    RemoveCronJobResponse,
    RunCronJobRequest,
    UpdateCronJobRequest,
)
from swarmpy.pb.objects_pb2 import CronJob, Service
from swarmpy.pb.specs_pb2 import CronJobSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


class CronJobs:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def create_cron_job(self, request: CreateCronJobRequest) -> CronJob:
        validate_cron_job(request.spec)
        cron_job_id = self._ctx.ids.new_id()

        def decide(tx: Transaction) -> None:
            if tx.view.cron_jobs.by("name", request.spec.name):
                raise AlreadyExists.named("cron job", request.spec.name)
            spec = resolve_cron_job(request.spec, names_for(request.spec.job, tx.view))
            reject_invalid_slot_mounts([(spec.name, spec.job)], volume_finder(tx.view))
            cron_job = init_cron_job(CronJob(id=cron_job_id, spec=spec), self._ctx.now_ms)
            assign_namespace(tx.view, [cron_job])
            tx.cron_jobs.create(cron_job)

        await self._ctx.write(decide)
        return self._ctx.store.view.cron_jobs.get(cron_job_id)

    async def update_cron_job(self, request: UpdateCronJobRequest) -> CronJob:
        """Replace the spec. Runs that have already started are not affected.

        Raises:
            Conflict: the request has a version, and the cron job has changed since.
        """

        def decide(tx: Transaction) -> str:
            found = _resolve_active(tx.view, request.cron_job)
            if request.version and request.version != found.version:
                raise Conflict(
                    f"cron job {found.spec.name!r} changed since it was read",
                    remedy="read it again and repeat the change",
                )
            validate_cron_job_update(found.spec, request.spec)
            spec = resolve_cron_job(request.spec, names_for(request.spec.job, tx.view))
            reject_invalid_slot_mounts([(spec.name, spec.job)], volume_finder(tx.view))
            with tx.cron_jobs.edit(found.id) as cron_job:
                set_spec(cron_job, spec, self._ctx.now_ms)
            return found.id

        return self._ctx.store.view.cron_jobs.get(await self._ctx.write(decide))

    async def run_cron_job(self, request: RunCronJobRequest) -> Service:
        """Start one run now, regardless of the schedule and the concurrency policy."""
        run_id = self._ctx.ids.new_id()

        def decide(tx: Transaction) -> None:
            cron_job = _resolve_active(tx.view, request.cron_job)
            runs = tx.view.services.by("cron_job_id", cron_job.id)
            if overlap := forbidden_overlap(cron_job, runs):
                warn(RUNS_OVERLAP(cron_job.spec.name, reason_text=overlap))
            run = new_run(cron_job, name=run_id[:8])
            run.id = run_id
            tx.services.create(run)
            tx.cron_jobs.check(cron_job.id)

        await self._ctx.write(decide)
        return self._ctx.store.view.services.get(run_id)

    async def remove_cron_job(self, request: RemoveCronJobRequest) -> RemoveCronJobResponse:
        """Mark a cron job for removal. It is deleted once its runs have stopped. Idempotent."""

        def decide(tx: Transaction) -> None:
            found = tx.view.cron_jobs.resolve(request.cron_job)
            with tx.cron_jobs.edit(found.id) as cron_job:
                cron_job.removing = True
            if not found.removing:
                record_user_action(self._ctx, tx, found, "Removed")

        await self._ctx.write(decide)
        return RemoveCronJobResponse()

    async def list_cron_jobs(self, request: ListCronJobsRequest) -> ListCronJobsResponse:
        view = await self._ctx.read()
        if request.stack:
            rows = view.cron_jobs.by("stack_id", view.stacks.resolve(request.stack).id)
        else:
            rows = list(view.cron_jobs)
        return ListCronJobsResponse(cron_jobs=[self._summary(view, row) for row in rows])

    async def get_cron_job(self, request: GetCronJobRequest) -> GetCronJobResponse:
        view = await self._ctx.read()
        cron_job = view.cron_jobs.resolve(request.cron_job)
        runs = view.services.by("cron_job_id", cron_job.id)
        return GetCronJobResponse(
            summary=self._summary(view, cron_job),
            runs=sorted(runs, key=lambda run: run.created_at_ms),
        )

    def _summary(self, view: View, cron_job: CronJob) -> CronJobSummary:
        return CronJobSummary(
            cron_job=cron_job,
            next_ms=next_ms(cron_job, self._ctx.now_ms) or 0,
            active=len(active_runs(view.services.by("cron_job_id", cron_job.id))),
        )


def init_cron_job(cron_job: CronJob, now_ms: int) -> CronJob:
    """Prepare a new cron job for storing. Scheduled times before `now_ms` are ignored."""
    cron_job.considered_until_ms = now_ms
    return cron_job


def set_spec(cron_job: CronJob, spec: CronJobSpec, now_ms: int) -> None:
    """Set a cron job's spec. A changed or resumed schedule starts from `now_ms`."""

    def schedule(candidate: CronJobSpec) -> tuple[str, str, bool]:
        return candidate.schedule, candidate.time_zone, candidate.suspend

    if schedule(spec) != schedule(cron_job.spec):
        cron_job.considered_until_ms = now_ms
    cron_job.spec.CopyFrom(spec)
    _set_digests(cron_job, cron_digests(cron_job, spec, {}))


def _set_digests(cron_job: CronJob, digests: Mapping[str, str]) -> None:
    cron_job.image_digests.clear()
    cron_job.image_digests.update(digests)


def pin_cron_jobs(tx: Transaction, planned: StackPlan, resolved: Mapping[str, str]) -> StackPlan:
    """Pin the cron jobs of a plan that `tx` holds, and return the plan with those changes."""
    ids = {row.spec.name: row.id for row in (*tx.view.cron_jobs, *planned.create_cron_jobs)}
    updates = dict(planned.update_cron_jobs)
    changes = tuple(deepcopy(one) if one.kind == "cron job" else one for one in planned.changes)
    for change in changes:
        if change.kind != "cron job" or change.action == "removed":
            continue
        row = tx.cron_jobs.find(ids[change.name])
        assert row is not None, "the plan lists it"
        old, new = dict(row.image_digests), cron_digests(row, row.spec, resolved)
        if old == new:
            continue
        with tx.cron_jobs.edit(row.id) as edited:
            _set_digests(edited, new)
        if change.action != "created":
            updates[row.id], change.action = row.spec, "updated"
            change.fields.extend(
                digest_change(image, old.get(image, ""), digest)
                for image, digest in new.items()
                if digest != old.get(image)
            )
    return replace(planned, update_cron_jobs=tuple(updates.items()), changes=changes)


def _resolve_active(view: View, reference: str) -> CronJob:
    """Return a cron job that is not being removed. Raises NotFound, Ambiguous or InUse."""
    found = view.cron_jobs.resolve(reference)
    if found.removing:
        raise InUse(
            f"cron job {found.spec.name!r} is being removed",
            remedy="create it again after the removal has finished",
        )
    return found
