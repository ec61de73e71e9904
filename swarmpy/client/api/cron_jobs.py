"""Client methods for cron jobs."""

from swarmpy.client.api.calls import Calls
from swarmpy.pb.control_pb2 import (
    CreateCronJobRequest,
    CronJobSummary,
    GetCronJobRequest,
    GetCronJobResponse,
    ListCronJobsRequest,
    RemoveCronJobRequest,
    RunCronJobRequest,
    UpdateCronJobRequest,
)
from swarmpy.pb.objects_pb2 import CronJob, Service
from swarmpy.pb.specs_pb2 import CronJobSpec


class CronJobCalls(Calls):
    """A cron job is referenced by ID, unique ID prefix or name."""

    async def create_cron_job(self, spec: CronJobSpec) -> CronJob:
        """Create a cron job; past times do not trigger runs. Raises AlreadyExists or
        InvalidInput.
        """
        request = CreateCronJobRequest(spec=spec)
        return await self.connection.write(lambda c: c.CreateCronJob, request)

    async def cron_jobs(self, *, stack: str = "") -> list[CronJobSummary]:
        """List all cron jobs, or those of one stack, with their next time and active run count."""
        request = ListCronJobsRequest(stack=stack)
        response = await self.connection.read(lambda c: c.ListCronJobs, request)
        return list(response.cron_jobs)

    async def cron_job(self, ref: str) -> GetCronJobResponse:
        """Return one cron job and its runs, oldest first. Raises NotFound or Ambiguous."""
        request = GetCronJobRequest(cron_job=ref)
        return await self.connection.read(lambda c: c.GetCronJob, request)

    async def update_cron_job(self, ref: str, spec: CronJobSpec, *, version: int = 0) -> CronJob:
        """Replace the cron job's spec. Runs that have already started are not affected.

        Raises:
            Conflict: the cron job has changed since `version`.
        """
        request = UpdateCronJobRequest(cron_job=ref, version=version, spec=spec)
        return await self.connection.write(lambda c: c.UpdateCronJob, request)

    async def run_cron_job(self, ref: str) -> Service:
        """Start a run now, regardless of the schedule, and return it."""
        request = RunCronJobRequest(cron_job=ref)
        return await self.connection.write(lambda c: c.RunCronJob, request)

    async def remove_cron_job(self, ref: str) -> None:
        """Stop the cron job's runs and remove it."""
        request = RemoveCronJobRequest(cron_job=ref)
        await self.connection.write(lambda c: c.RemoveCronJob, request)
