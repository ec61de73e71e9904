"""Creating, updating, running and removing cron jobs."""

import pytest

from swarmpy.errors import AlreadyExists, Conflict, InUse, InvalidInput, NotFound
from swarmpy.manager.api.files import Configs
from swarmpy.manager.api.workloads.cron_jobs import CronJobs
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import (
    CreateConfigRequest,
    CreateCronJobRequest,
    GetCronJobRequest,
    ListCronJobsRequest,
    RemoveConfigRequest,
    RemoveCronJobRequest,
    RunCronJobRequest,
    UpdateCronJobRequest,
)
from swarmpy.pb.objects_pb2 import CronJob, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_SLOT, ConfigSpec, CronJobSpec, VolumeSpec
from swarmpy.pb.types_pb2 import FileReference
from tests.manager.one_manager import leader_context, put
from tests.support.builders import cron_job_spec


async def created(ctx: ManagerContext, spec: CronJobSpec | None = None) -> CronJob:
    return await CronJobs(ctx).create_cron_job(CreateCronJobRequest(spec=spec or cron_job_spec()))


async def updated(ctx: ManagerContext, spec: CronJobSpec, version: int = 0) -> CronJob:
    request = UpdateCronJobRequest(cron_job="nightly", spec=spec, version=version)
    return await CronJobs(ctx).update_cron_job(request)


async def test_times_before_creation_are_ignored() -> None:
    ctx = await leader_context()
    assert (await created(ctx)).considered_until_ms == ctx.now_ms
    with pytest.raises(AlreadyExists):
        await created(ctx)


async def test_an_invalid_cron_job_is_not_stored() -> None:
    ctx = await leader_context()
    with pytest.raises(InvalidInput, match="schedule: is 'soon'"):
        await created(ctx, cron_job_spec(schedule="soon"))
    missing = cron_job_spec()
    missing.job.task.containers[0].secrets.append(FileReference(name="key", target="/key"))
    with pytest.raises(NotFound, match="secret 'key' not found"):
        await created(ctx, missing)
    assert not list(ctx.store.view.cron_jobs)


@pytest.mark.parametrize(
    ("change", "restarts"),
    [
        ({"schedule": "@daily"}, True),
        ({"time_zone": "Asia/Tokyo"}, True),
        ({"suspend": True}, True),
        ({"failed_history": 7}, False),
    ],
    ids=str,
)
async def test_a_timing_change_restarts_the_schedule(
    change: dict[str, object], restarts: bool
) -> None:
    ctx = await leader_context()
    row = await created(ctx)
    async with ctx.store.update() as tx:
        with tx.cron_jobs.edit(row.id) as edited:
            edited.considered_until_ms = 1
    spec = cron_job_spec()
    spec.MergeFrom(CronJobSpec(**change))  # type: ignore[arg-type]
    assert (await updated(ctx, spec)).considered_until_ms == (ctx.now_ms if restarts else 1)


async def test_an_update_with_a_stale_version_conflicts() -> None:
    ctx = await leader_context()
    row = await created(ctx)
    await updated(ctx, cron_job_spec(schedule="@daily"), row.version)
    with pytest.raises(Conflict):
        await updated(ctx, cron_job_spec(schedule="@hourly"), row.version)


async def test_a_run_can_be_started_regardless_of_the_schedule() -> None:
    ctx = await leader_context()
    row = await created(ctx)
    run = await CronJobs(ctx).run_cron_job(RunCronJobRequest(cron_job="nightly"))
    assert (run.cron_job_id, run.scheduled_at_ms, run.spec_version) == (row.id, 0, 1)
    assert run.spec.name.startswith("nightly-")
    found = await CronJobs(ctx).get_cron_job(GetCronJobRequest(cron_job="nightly"))
    assert [listed.id for listed in found.runs] == [run.id]
    (summary,) = (await CronJobs(ctx).list_cron_jobs(ListCronJobsRequest())).cron_jobs
    assert summary == found.summary
    assert (summary.active, summary.next_ms % 300_000) == (1, 0)
    assert summary.next_ms > ctx.now_ms


async def test_removal_is_idempotent_and_prevents_new_runs() -> None:
    ctx = await leader_context()
    row = await created(ctx)
    for _ in range(2):
        await CronJobs(ctx).remove_cron_job(RemoveCronJobRequest(cron_job="nightly"))
    assert ctx.store.view.cron_jobs.get(row.id).removing
    with pytest.raises(InUse, match="is being removed"):
        await CronJobs(ctx).run_cron_job(RunCronJobRequest(cron_job="nightly"))


async def test_a_config_that_a_cron_job_references_is_in_use() -> None:
    ctx = await leader_context()
    config = ConfigSpec(name="motd", data=b"hello")
    await Configs(ctx).create_config(CreateConfigRequest(spec=config))
    spec = cron_job_spec()
    spec.job.task.containers[0].configs.append(FileReference(name="motd", target="/motd"))
    await created(ctx, spec)
    with pytest.raises(InUse, match="config 'motd' is used by nightly"):
        await Configs(ctx).remove_config(RemoveConfigRequest(config="motd"))


async def test_a_cron_job_cannot_mount_a_per_slot_volume() -> None:
    ctx = await leader_context()
    row = Volume(id="v", spec=VolumeSpec(name="data", scope=VOLUME_SCOPE_SLOT))
    await put(ctx.store, volumes=[row])
    spec = cron_job_spec()
    spec.job.task.containers[0].mounts.add(source="data", target="/data")
    with pytest.raises(InvalidInput, match="'nightly' is not stateful"):
        await CronJobs(ctx).create_cron_job(CreateCronJobRequest(spec=spec))
