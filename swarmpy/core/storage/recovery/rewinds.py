"""Finds the migrations that a restore or a failover has undone.

snapshot      migration      restore
───┬──────────────┬─────────────┬──────>
to_ms            lost        at_ms
"""

from collections.abc import Iterable
from typing import Final

from swarmpy.core.model.service import is_job, is_skipped, recorded_job_status, runs_to_completion
from swarmpy.core.model.task import has_completed, since_ms
from swarmpy.core.orchestrator.depends_on import has_run_to_completion
from swarmpy.pb.objects_pb2 import Rewind, Service, Task, Volume

REWINDS_KEPT: Final = 16


def record_rewind(volume: Volume, to_ms: int, now_ms: int) -> None:
    """Note in a mutable volume that its data has gone back to an earlier time."""
    volume.rewinds.add(at_ms=now_ms, to_ms=to_ms)
    del volume.rewinds[:-REWINDS_KEPT]


def record_undated_restore(volume: Volume, now_ms: int) -> None:
    """Note that a mutable volume has got data of an unknown age.

    No rewind is then known to have undone anything. Retention still needs their times.
    """
    for rewind in volume.rewinds:
        rewind.to_ms = rewind.at_ms
    record_rewind(volume, now_ms, now_ms)


def undoing(volume: Volume, written_ms: int) -> Rewind | None:
    """Return the rewind because of which the data lacks what was written at that time.

    A later restore can return to data from before a rewind, which then no longer counts.
    """
    data_ms = None
    for rewind in reversed(volume.rewinds):
        if data_ms is None or rewind.at_ms <= data_ms:
            if rewind.to_ms < written_ms <= rewind.at_ms:
                return rewind
            data_ms = rewind.to_ms
    return None


def migrated_at_ms(service: Service, tasks: Iterable[Task]) -> int:
    """Return when a migration's current spec last completed, or 0 if it is no such migration."""
    tasks = list(tasks)
    if service.removing or not (
        runs_to_completion(service) and has_run_to_completion(service, tasks)
    ):
        return 0
    if is_job(service) and not is_skipped(service):
        return recorded_job_status(service).ended_at_ms
    runs = (task for task in tasks if has_completed(task) and task.spec == service.spec.task)
    return max(map(since_ms, runs), default=0)
