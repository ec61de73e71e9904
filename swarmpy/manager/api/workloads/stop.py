"""Handlers that stop and start services and cron jobs. Neither changes a spec or a history.

manager/controllers/stop.py orders a stop, and core/orchestrator/depends_on.py a start.
"""

from collections.abc import Sequence
from copy import deepcopy

from swarmpy.core.findings.catalogue import rollout
from swarmpy.core.findings.catalogue.protection import BACKUP_STOPPED
from swarmpy.core.model.canary import awaits_canary
from swarmpy.core.model.service import (
    has_unfinished_update,
    is_bare,
    is_job_finished,
    is_one_off,
    phase,
    rules_of,
)
from swarmpy.core.stack.plan import StackPlan
from swarmpy.core.stack.reruns import is_running_migration
from swarmpy.core.stack.selection import full_names
from swarmpy.errors import WrongState
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy.history.service_revisions import store_verdict, verdict_of
from swarmpy.manager.events import record_user_action
from swarmpy.manager.queries.stack_ownership import is_from_kubernetes
from swarmpy.manager.storage.users import stopped_backup_services
from swarmpy.pb.control_pb2 import SetStoppedRequest, SetStoppedResponse
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_IN_PROGRESS,
    ROLLOUT_STATE_ROLLED_BACK,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    CronJob,
    Service,
    Stack,
)
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

type Workload = Service | CronJob


class Stops:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def set_stopped(self, request: SetStoppedRequest) -> SetStoppedResponse:
        """Stop or start workloads, all in one transaction. Idempotent."""

        def decide(tx: Transaction) -> list[Workload]:
            found = targets(tx.view, request)
            rows = [row for row in found if not request.stopped or _can_stop(tx.view, row, request)]
            for row in rows:
                (stop if request.stopped else start)(tx, row, self._ctx.now_ms)
            changed = [row for row in rows if phase(row).is_stopped != request.stopped]
            self._record(tx, request, changed)
            return rows

        rows, view = await self._ctx.write(decide), self._ctx.store.view
        names = {row.spec.name for row in rows}
        for volume in view.volumes:
            if names.intersection(stopped_backup_services(view, volume)):
                warn(BACKUP_STOPPED(volume.spec.name))
        found = filter(None, (view.services.find(row.id) for row in rows))
        # A service that a deployment has dropped is removed as soon as the others run.
        services = [row for row in found if request.stopped or not row.HasField("retirement")]
        runs = (run for row in rows for run in view.services.by("cron_job_id", row.id))
        return SetStoppedResponse(
            services=[*services, *(run for run in runs if run.stopped and request.stopped)],
            cron_jobs=[row.spec.name for row in rows if isinstance(row, CronJob)],
        )

    def _record(self, tx: Transaction, request: SetStoppedRequest, changed: list[Workload]) -> None:
        """Record one event for a whole stack, and otherwise one for each workload."""
        subjects: Sequence[Workload | Stack] = changed
        if changed and not request.services:
            subjects = [tx.view.stacks.resolve(request.stack)]
        for row in subjects:
            record_user_action(self._ctx, tx, row, "Stopped" if request.stopped else "Started")


def workloads_in(view: View, stack_id: str) -> list[Workload]:
    services, jobs = view.services.by("stack_id", stack_id), view.cron_jobs.by("stack_id", stack_id)
    return [*(row for row in services if not (row.cron_job_id or is_one_off(row))), *jobs]


def targets(view: View, request: SetStoppedRequest) -> list[Workload]:
    """Return what a request names, and for a start its dependencies in the same stack."""
    if request.stack:
        stack = view.stacks.resolve(request.stack)
        rows = workloads_in(view, stack.id)
        names = full_names(stack.name, request.services, [row.spec.name for row in rows])
        rows = [row for row in rows if row.spec.name in names or not names]
    else:
        rows = [*map(view.services.resolve, dict.fromkeys(request.services))]
    for row in () if request.stopped else rows:
        for dependency in (row.spec if isinstance(row, Service) else row.spec.job).depends_on:
            others = view.services.by("name", dependency.service)
            rows += (one for one in others if one.stack_id == row.stack_id and one not in rows)
    return [row for row in rows if not row.removing]


def _can_stop(view: View, row: Workload, request: SetStoppedRequest) -> bool:
    """If it cannot, warn; or raise WrongState if the request names it."""
    kind, name = "service" if isinstance(row, Service) else "cron job", row.spec.name
    if is_from_kubernetes(view, (kind, name)):
        reason = "a Kubernetes object defines it; scale it to 0 or suspend it instead"
    elif isinstance(row, Service) and (is_bare(row) or row.orphaned or row.cron_job_id):
        reason = "it could not start again; remove it instead"
    else:
        return True
    if request.services:
        raise WrongState(f"{name} cannot be stopped, because {reason}")
    warn(rollout.NOT_STOPPED(name, reason_text=reason))
    return False


def stop(tx: Transaction, row: Workload, now_ms: int) -> None:
    """Stop a service, or a cron job and its active runs."""
    if isinstance(row, CronJob):
        with tx.cron_jobs.edit(row.id) as cron_job:
            cron_job.stopped = True
        for run in tx.view.services.by("cron_job_id", row.id):
            if not is_job_finished(run):
                stop(tx, run, now_ms)
    elif not row.stopped:
        name, tasks = row.spec.name, tx.view.tasks.by("service_id", row.id)
        is_checked = rules_of(row.spec).reverts_failures and not (row.paused or awaits_canary(row))
        is_at_risk = has_unfinished_update(row) and not is_checked
        if is_running_migration(row, tasks):
            warn(rollout.STOP_INTERRUPTS_MIGRATION(name))
        elif is_at_risk and any(x.spec_version < row.spec_version for x in tasks):
            warn(rollout.STOP_DURING_UPDATE(name))
        with tx.services.edit(row.id) as service:
            service.stopped = True
            _end_rollout(service)


def start(tx: Transaction, row: Workload, now_ms: int) -> None:
    """Start a workload if it is stopped. Its deadlines and its schedule count from now."""
    if not row.stopped:
        return
    if isinstance(row, CronJob):
        with tx.cron_jobs.edit(row.id) as cron_job:
            cron_job.stopped, cron_job.considered_until_ms = False, now_ms
        for run in (run for run in tx.view.services.by("cron_job_id", row.id) if run.stopped):
            with tx.services.edit(run.id) as interrupted:
                interrupted.removing = True
        return
    with tx.services.edit(row.id) as service:
        service.stopped = False
        _end_rollout(service)
        status = service.dependencies
        status.after_stop, status.met_at_ms, status.failure = True, now_ms, ""
        if service.job.started_at_ms and not is_job_finished(service):
            service.job.started_at_ms = now_ms
    verdict = deepcopy(verdict_of(tx.view, row))
    if verdict.outcome == REVISION_OUTCOME_IN_PROGRESS and service.revision == row.revision:
        verdict.since_ms = now_ms
        store_verdict(tx, row.id, verdict)


def _end_rollout(service: Service) -> None:
    """No task is left to replace. The verdict on the version stays open until it has run."""
    if service.rollout.state == ROLLOUT_STATE_UPDATING:
        service.ClearField("rollout")
    elif service.rollout.state == ROLLOUT_STATE_ROLLING_BACK:
        service.rollout.state = ROLLOUT_STATE_ROLLED_BACK


def reject_if_stopped(service: Service) -> None:
    """For a change whose client would wait for new tasks."""
    if service.stopped:
        name = service.spec.name
        raise WrongState(f"service {name} is stopped", remedy=f"swarmpy service start {name}")


def start_deployed(tx: Transaction, planned: StackPlan, stack_id: str, now_ms: int) -> None:
    """Start the stopped workloads of a plan that `tx` holds, and add that to its changes."""
    stopped = [row for row in workloads_in(tx.view, stack_id) if row.stopped]
    rows = {("service" if isinstance(x, Service) else "cron job", x.spec.name): x for x in stopped}
    for change in planned.changes:
        row = rows.get((change.kind, change.name))
        if row is None:
            continue
        if change.action != "removed":
            start(tx, row, now_ms)
            change.action = "updated"
            change.fields.add(field="state", before="stopped", after="started")
        elif phase(row).is_retiring and phase(tx.services.find(row.id) or row).is_retiring:
            start(tx, row, now_ms)  # an earlier deployment has failed, and so may this one


def keep_stopped(tx: Transaction, stack_id: str) -> None:
    """Let a rollback or a commit start nothing. What it creates is stopped if all the rest is."""
    rows = workloads_in(tx.view, stack_id)
    names = {row.spec.name for row in rows if row.stopped}
    for table in ("services", "cron_jobs") if 0 < len(names) == len(rows) else ():
        for old, new in tx.table(table).written():
            if old is None:
                new.stopped = True
                names.add(new.spec.name)
    if names:
        warn(rollout.STACK_STAYS_STOPPED(*sorted(names)))
