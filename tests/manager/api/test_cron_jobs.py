"""Creating, updating, running and removing cron jobs."""

from __future__ import annotations

import pytest

from swarmpy.errors import AlreadyExists, Conflict, InUse, InvalidInput, NotFound
from swarmpy.manager.api.cron_jobs import CronJobs
from swarmpy.manager.api.files import Configs
from swarmpy.manager.context import Seat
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
from swarmpy.testing.builders import cron_job_spec
from tests.manager.one_manager import leading_seat, put


async def created(seat: Seat, spec: CronJobSpec | None = None) -> CronJob:
    return await CronJobs(seat).create_cron_job(CreateCronJobRequest(spec=spec or cron_job_spec()))


async def updated(seat: Seat, spec: CronJobSpec, version: int = 0) -> CronJob:
    request = UpdateCronJobRequest(cron_job="nightly", spec=spec, version=version)
    return await CronJobs(seat).update_cron_job(request)


async def test_times_before_creation_are_ignored() -> None:
    seat = await leading_seat()
    assert (await created(seat)).considered_until_ms == seat.now_ms
    with pytest.raises(AlreadyExists):
        await created(seat)


async def test_an_invalid_cron_job_is_not_stored() -> None:
    seat = await leading_seat()
    with pytest.raises(InvalidInput, match="schedule: is 'soon'"):
        await created(seat, cron_job_spec(schedule="soon"))
    missing = cron_job_spec()
    missing.job.task.containers[0].secrets.append(FileReference(name="key", target="/key"))
    with pytest.raises(NotFound, match="secret 'key' not found"):
        await created(seat, missing)
    assert not list(seat.store.view.cron_jobs)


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
    seat = await leading_seat()
    row = await created(seat)
    async with seat.store.update() as tx:
        with tx.cron_jobs.edit(row.id) as edited:
            edited.considered_until_ms = 1
    spec = cron_job_spec()
    spec.MergeFrom(CronJobSpec(**change))  # type: ignore[arg-type]
    assert (await updated(seat, spec)).considered_until_ms == (seat.now_ms if restarts else 1)


async def test_an_update_with_a_stale_version_conflicts() -> None:
    seat = await leading_seat()
    row = await created(seat)
    await updated(seat, cron_job_spec(schedule="@daily"), row.version)
    with pytest.raises(Conflict):
        await updated(seat, cron_job_spec(schedule="@hourly"), row.version)


async def test_a_run_can_be_started_regardless_of_the_schedule() -> None:
    seat = await leading_seat()
    row = await created(seat)
    run = await CronJobs(seat).run_cron_job(RunCronJobRequest(cron_job="nightly"))
    assert (run.cron_job_id, run.scheduled_at_ms, run.spec_version) == (row.id, 0, 1)
    assert run.spec.name.startswith("nightly-")
    found = await CronJobs(seat).get_cron_job(GetCronJobRequest(cron_job="nightly"))
    assert [one.id for one in found.runs] == [run.id]
    (summary,) = (await CronJobs(seat).list_cron_jobs(ListCronJobsRequest())).cron_jobs
    assert summary == found.summary
    assert (summary.active, summary.next_ms % 300_000) == (1, 0)
    assert summary.next_ms > seat.now_ms


async def test_removal_is_idempotent_and_prevents_new_runs() -> None:
    seat = await leading_seat()
    row = await created(seat)
    for _ in range(2):
        await CronJobs(seat).remove_cron_job(RemoveCronJobRequest(cron_job="nightly"))
    assert seat.store.view.cron_jobs.get(row.id).removing
    with pytest.raises(InUse, match="is being removed"):
        await CronJobs(seat).run_cron_job(RunCronJobRequest(cron_job="nightly"))


async def test_a_config_that_a_cron_job_references_is_in_use() -> None:
    seat = await leading_seat()
    config = ConfigSpec(name="motd", data=b"hello")
    await Configs(seat).create_config(CreateConfigRequest(spec=config))
    spec = cron_job_spec()
    spec.job.task.containers[0].configs.append(FileReference(name="motd", target="/motd"))
    await created(seat, spec)
    with pytest.raises(InUse, match="config 'motd' is used by nightly"):
        await Configs(seat).remove_config(RemoveConfigRequest(config="motd"))


async def test_a_cron_job_cannot_mount_a_per_slot_volume() -> None:
    seat = await leading_seat()
    row = Volume(id="v", spec=VolumeSpec(name="data", scope=VOLUME_SCOPE_SLOT))
    await put(seat.store, volumes=[row])
    spec = cron_job_spec()
    spec.job.task.containers[0].mounts.add(source="data", target="/data")
    with pytest.raises(InvalidInput, match="'nightly' is not stateful"):
        await CronJobs(seat).create_cron_job(CreateCronJobRequest(spec=spec))
