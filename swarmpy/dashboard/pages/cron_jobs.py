"""Cron jobs, their runs, and the action that starts a run."""

from collections import defaultdict

from swarmpy.client.client import Client
from swarmpy.core.model.enums import enum_value_name
from swarmpy.core.model.service import active_runs, phase
from swarmpy.core.orchestrator.cron import next_ms
from swarmpy.dashboard.cache import SwarmState
from swarmpy.dashboard.views import Json, Offer, Params, View, ViewContext, paged, permitted
from swarmpy.errors import NotFound
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_COMPLETE,
    JOB_STATE_FAILED,
    JOB_STATE_RUNNING,
    CronJob,
    Service,
)
from swarmpy.pb.specs_pb2 import ConcurrencyPolicy

TABLES = ("cron_jobs", "services", "stacks")
REFRESH_S = 10.0
RUN_STATES = {
    JOB_STATE_RUNNING: ("running", "info"),
    JOB_STATE_COMPLETE: ("succeeded", "ok"),
    JOB_STATE_FAILED: ("failed", "bad"),
}


async def cron_jobs(ctx: ViewContext) -> Json:
    state, runs = ctx.state, _runs_by_cron_job(ctx.state)
    rows = sorted(state.tables["cron_jobs"].values(), key=lambda row: row.spec.name)
    page = await paged(
        ctx,
        rows,
        lambda row: _summary(ctx, row, runs[row.id]),
        lambda row: f"{row.spec.name} {row.spec.schedule}",
    )
    by_id = {row.id: row for row in rows}
    for summary in page["rows"]:
        summary["offers"] = await _offers(ctx, by_id[summary["id"]])
    return page


async def cron_job(ctx: ViewContext) -> Json:
    name = ctx.params.text("name")
    rows = ctx.state.tables["cron_jobs"].values()
    row: CronJob | None = next((row for row in rows if name in {row.id, row.spec.name}), None)
    if row is None:
        raise NotFound(f"cron job {name!r} does not exist, or you may not read it")
    runs, containers = _runs_by_cron_job(ctx.state)[row.id], row.spec.job.task.containers
    return {
        **_summary(ctx, row, runs),
        "images": [container.image for container in containers],
        "command": [word for item in containers[:1] for word in (*item.command, *item.args)],
        "concurrency": enum_value_name(ConcurrencyPolicy.DESCRIPTOR, row.spec.concurrency_policy),
        "labels": dict(row.spec.labels),
        "runs": [_run(run) for run in runs],
        "offers": await _offers(ctx, row),
    }


def _idle_state(row: CronJob) -> str:
    return "stopped" if phase(row).is_stopped else "suspended" if row.spec.suspend else ""


def _runs_by_cron_job(state: SwarmState) -> defaultdict[str, list[Service]]:
    """Return each cron job's runs, newest first."""
    runs: defaultdict[str, list[Service]] = defaultdict(list)
    found = (service for service in state.services.values() if service.cron_job_id)
    for run in sorted(found, key=lambda run: -run.created_at_ms):
        runs[run.cron_job_id].append(run)
    return runs


def _summary(ctx: ViewContext, row: CronJob, runs: list[Service]) -> Json:
    return {
        "id": row.id,
        "name": row.spec.name,
        "stack": ctx.state.stack_name(row),
        "schedule": row.spec.schedule,
        "time_zone": row.spec.time_zone or "UTC",
        "inactive": "removing" if row.removing else _idle_state(row),
        "next_ms": next_ms(row, ctx.now_ms) or 0,
        "active": len(active_runs(runs)),
        "last": _run(runs[0]) if runs else None,
    }


def _run(run: Service) -> Json:
    state, tone = RUN_STATES.get(run.job.state, ("starting", "info"))
    return {
        "id": run.id,
        "name": run.spec.name,
        "state": state,
        "tone": tone,
        "message": run.job.message,
        "manual": not run.scheduled_at_ms,
        "started_at_ms": run.job.started_at_ms or run.created_at_ms,
        "ended_at_ms": run.job.ended_at_ms,
    }


async def _offers(ctx: ViewContext, row: CronJob) -> list[Json]:
    namespace = ctx.state.stack_name(row) or "default"
    offer = Offer(
        "run_cron_job",
        "Run now",
        {"cron_job": row.id},
        AccessQuestion(verb="create", resource="jobs", namespace=namespace),
        confirm="A run starts immediately, even if another one is still running.",
    )
    name = row.spec.name.removeprefix(f"{namespace}_")
    read = AccessQuestion(verb="get", resource="cronjobs", namespace=namespace, name=name)
    can_run = not row.removing and await ctx.permissions.allows(read)
    return await permitted(ctx, row.spec.name, [offer] if can_run else [])


async def run_cron_job(client: Client, params: Params) -> Json:
    run = await client.run_cron_job(params.text("cron_job"))
    return {"message": f"started run {run.spec.name}"}


VIEWS = {
    "cron_jobs": View(cron_jobs, TABLES, REFRESH_S),
    "cron_job": View(cron_job, TABLES, REFRESH_S),
}
ACTIONS = {"run_cron_job": run_cron_job}
