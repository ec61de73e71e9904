"""What belongs to a service as it is now, and not to an earlier version or run of it."""

from __future__ import annotations

from swarmpy.pb.objects_pb2 import JOB_STATE_COMPLETE, JOB_STATE_FAILED, JobStatus, Service, Task


def is_of_this_version(service: Service, task: Task) -> bool:
    """Say whether `task` was made from what the service is now, in a job's present run."""
    made_from = (task.spec_version, task.job_iteration)
    return made_from == (service.spec_version, service.job_iteration)


def recorded(service: Service) -> JobStatus:
    """Return what is recorded of the present run; an empty status when nothing is."""
    run = (service.job.spec_version, service.job.iteration)
    if run == (service.spec_version, service.job_iteration):
        return service.job
    return JobStatus(spec_version=service.spec_version, iteration=service.job_iteration)


def is_over(service: Service) -> bool:
    """Say whether the present run has completed or failed."""
    return recorded(service).state in {JOB_STATE_COMPLETE, JOB_STATE_FAILED}
