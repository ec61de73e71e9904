"""Finds what a person has to confirm in a transaction, including what controllers do later."""

from collections.abc import Callable, Iterator
from typing import Any

from swarmpy.core.findings.catalogue.confirmations import (
    DELETES_DATA,
    DELETES_VALUE,
    REMOVES_WORKLOAD,
    STOPS_WORKLOAD,
)
from swarmpy.core.model.service import desired_replicas, is_job_finished, is_one_off, phase
from swarmpy.core.model.volumes import describe, holds_data
from swarmpy.core.storage.policy_changes import keeps_less
from swarmpy.manager.git.interface import GitBackend
from swarmpy.manager.queries.lost_values import lost_values
from swarmpy.manager.queries.volumes import unretained_volumes
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import CronJob, Service, Volume
from swarmpy.pb.stack_variables_pb2 import UpdateStackVariablesRequest
from swarmpy.store.transaction import TableWriter, Transaction
from swarmpy.store.view import View


def confirmations(tx: Transaction, request: Any, git: Callable[[], GitBackend]) -> list[Finding]:
    """Return the deletions on any stack, and the stops on a stack that has `fail_on`."""
    assigned = request.values if isinstance(request, UpdateStackVariablesRequest) else ()
    return [
        *_deleted_data(tx),
        *_overwritten_data(tx),
        *(DELETES_VALUE(one.subject, stack=one.stack) for one in lost_values(tx, git, assigned)),
        *_lost_repository_passwords(tx),
        *_ended_workloads(tx),
    ]


def _changed(table: TableWriter[Any]) -> Iterator[tuple[Any, Any]]:
    """Yield each row that exists before and after the transaction, in both versions."""
    return ((old, new) for old, new in table.written() if old is not None)


def _stack_of(view: View, volume: Volume) -> str:
    stack = view.stacks.find(volume.stack_id)
    return volume.origin_stack if stack is None else stack.name


def _stack_with_fail_on(view: View, row: Volume | Service | CronJob) -> str:
    stack = view.stacks.find(row.stack_id)
    return stack.name if stack is not None and stack.fail_on else ""


def _deleted_data(tx: Transaction) -> Iterator[Finding]:
    """Yield the volumes, and the copies that have data which the volume itself lacks."""
    for old, new in _changed(tx.volumes):
        stack = _stack_of(tx.view, old)
        if new.removing and not old.removing and holds_data(old):
            yield DELETES_DATA(f"the data of {describe(old)}", stack=stack)
        if _diverged_ids(old) - _diverged_ids(new):
            yield DELETES_DATA(f"the diverged copy of {describe(old)}", stack=stack)
        if old.backup.snapshot_id and keeps_less(old.spec, new.spec):
            yield DELETES_DATA(f"older backups of {describe(old)}", stack=stack)
    for volume in filter(holds_data, unretained_volumes(tx)):
        yield DELETES_DATA(f"the data of {describe(volume)}", stack=_stack_of(tx.view, volume))


def _diverged_ids(volume: Volume) -> set[str]:
    return {copy.id for copy in volume.standby.diverged if not copy.obsolete}


def _overwritten_data(tx: Transaction) -> Iterator[Finding]:
    """A restore may be an emergency, and already needs --force. So it counts only as a stop."""
    volumes = [old for old, new in _changed(tx.volumes) if _begins_to_overwrite(old, new)]
    for old, new in _changed(tx.stacks):
        if new.restore.id != old.restore.id:
            volumes += filter(
                None, (tx.view.volumes.find(x.volume_id) for x in new.restore.volumes)
            )
    for volume in volumes:
        if stack := _stack_with_fail_on(tx.view, volume):
            yield DELETES_DATA(f"the current data of {describe(volume)}", stack=stack)


def _begins_to_overwrite(old: Volume, new: Volume) -> bool:
    return new.restore.force and new.restore.id != old.restore.id


def _lost_repository_passwords(tx: Transaction) -> Iterator[Finding]:
    """Yield a removed repository once for each volume that has its last backup there."""
    for repository in tx.repositories.removed():
        subject = f"the password of repository {repository.name}"
        for old, new in _changed(tx.volumes):
            if old.backup.snapshot_id and not new.backup.snapshot_id:
                yield DELETES_VALUE(subject, stack=_stack_of(tx.view, old))


def _ended_workloads(tx: Transaction) -> Iterator[Finding]:
    for old, new in _changed(tx.services):
        if old.cron_job_id or is_one_off(old) or is_job_finished(old) or phase(old).is_leaving:
            continue
        if not (stack := _stack_with_fail_on(tx.view, old)):
            continue
        if phase(new).is_leaving:
            yield REMOVES_WORKLOAD(f"service {old.spec.name}", stack=stack)
        elif _is_switched_on(old) and not _is_switched_on(new):
            yield STOPS_WORKLOAD(f"service {old.spec.name}", stack=stack)
    for old, new in _changed(tx.cron_jobs):
        if not (stack := _stack_with_fail_on(tx.view, old)):
            continue
        if phase(new).is_leaving and not phase(old).is_leaving:
            yield REMOVES_WORKLOAD(f"cron job {old.spec.name}", stack=stack)
        elif _is_scheduled(old) and not _is_scheduled(new):
            yield STOPS_WORKLOAD(f"cron job {old.spec.name}", stack=stack)


def _is_switched_on(service: Service) -> bool:
    return phase(service).is_active and desired_replicas(service) != 0


def _is_scheduled(cron_job: CronJob) -> bool:
    return phase(cron_job).is_active and not cron_job.spec.suspend
