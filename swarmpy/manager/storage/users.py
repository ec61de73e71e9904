"""Finds the workloads that use a volume, and the volumes that a workload uses."""

from collections.abc import Iterable, Iterator
from operator import attrgetter
from typing import Any

from swarmpy.core.model.binds import bind_mounts, is_within
from swarmpy.core.model.service import is_one_off, phase
from swarmpy.core.model.volumes import (
    is_derived,
    is_slot_volume,
    mounted_volumes,
    names_of,
    workloads_using,
)
from swarmpy.core.storage.volumes.binding import VolumeUsers
from swarmpy.pb.objects_pb2 import CronJob, Service, Task, Volume
from swarmpy.pb.types_pb2 import Mount
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def as_service(cron_job: CronJob) -> Service:
    """Return a cron job in the form of a service, for decisions about the data of its runs."""
    service = Service(id=cron_job.id, stack_id=cron_job.stack_id, spec=cron_job.spec.job)
    service.spec.name = cron_job.spec.name
    return service


def is_workload(service: Service) -> bool:
    """Return whether a service has data of its own, unlike a run or a one-off task."""
    return phase(service).uses_data and not (service.cron_job_id or is_one_off(service))


def all_workloads(view: View) -> list[Service]:
    cron_jobs = (as_service(row) for row in view.cron_jobs if not row.removing)
    return [*filter(is_workload, view.services), *cron_jobs]


def workload_name(view: View, service: Service) -> str:
    """Return the name of the service or cron job whose data a service's tasks use."""
    cron_job = view.cron_jobs.find(service.cron_job_id) if service.cron_job_id else None
    return service.one_off.service_name or (cron_job or service).spec.name


def find_workload(view: View, name: str) -> Service | None:
    cron_jobs = (as_service(row) for row in view.cron_jobs.by("name", name) if not row.removing)
    return next(filter(is_workload, view.services.by("name", name)), None) or next(cron_jobs, None)


def services_of(view: View, name: str) -> list[Service]:
    """Return the service of this name, or the runs of the cron job."""
    runs = (view.services.by("cron_job_id", row.id) for row in view.cron_jobs.by("name", name))
    return [*view.services.by("name", name), *(run for found in runs for run in found)]


def tasks_of(view: View, name: str) -> Iterator[Task]:
    """Yield the tasks of a workload, including history."""
    for service in services_of(view, name):
        yield from view.tasks.by("service_id", service.id)


def volumes_of(view: View, service: Service) -> list[Volume]:
    """Return a service's named volumes, host paths and anonymous volumes."""
    named = (
        row for name in mounted_volumes(service.spec.task) for row in view.volumes.by("name", name)
    )
    rows = (*named, *view.volumes.by("workload", workload_name(view, service)))
    return [row for row in rows if not row.removing]


def services_mounting(view: View, volume: Volume) -> list[Service]:
    """Return the services that use a volume or own its slot, unless they are being removed.

    One-off tasks are omitted: a volume never moves for one.
    """
    found = {row.id: row for name in names_of(volume) for row in view.services.by("volume", name)}
    if is_slot_volume(volume) and (owner := view.services.find(volume.service_id)) is not None:
        found[owner.id] = owner
    for name in () if volume.anonymous.superseded else workloads_using(volume):
        found.update((row.id, row) for row in services_of(view, name))
    return [row for row in found.values() if not (row.removing or is_one_off(row))]


def workloads_mounting(view: View, volume: Volume) -> list[Service]:
    """Like `services_mounting`, with each cron job in place of its runs."""
    if is_derived(volume):
        named = (row.spec.name for row in volume_users(view, volume.spec.name).services)
        names = dict.fromkeys((*workloads_using(volume), *named))
        return [row for name in names if (row := find_workload(view, name))]
    services = filter(is_workload, services_mounting(view, volume))
    return [*services, *_cron_jobs_mounting(view, volume.spec.name)]


def stopped_backup_services(view: View, volume: Volume) -> list[str]:
    """Return the services that could run a volume's backup command, if all of them are stopped."""
    policy = volume.spec.backup
    rows = workloads_mounting(view, volume) if policy.HasField("command") else ()
    found = [row for row in rows if policy.command.service in {"", row.spec.name}]
    return [row.spec.name for row in found] if all(phase(row).is_stopped for row in found) else []


def _cron_jobs_mounting(view: View, name: str) -> Iterable[Service]:
    rows = (row for row in view.cron_jobs if name in mounted_volumes(row.spec.job.task))
    return (as_service(row) for row in rows if not row.removing)


def volume_users(view: View, name: str) -> VolumeUsers:
    """Return the users of a name."""
    services = [row for row in view.services.by("volume", name) if not row.removing]
    tasks = [task for row in services for task in view.tasks.by("service_id", row.id)]
    return VolumeUsers(
        name, [*filter(is_workload, services), *_cron_jobs_mounting(view, name)], tasks
    )


def redirect_mounts(tx: Transaction, row: Volume, node_id: str) -> None:
    """Point the mounts of a host path to its new node, in every version that may run again."""
    view = tx.view

    def outdated(item: Any, field: str) -> list[Mount]:
        mounts = (one for one in bind_mounts(attrgetter(field)(item)) if one.node_ids)
        inside = (one for one in mounts if is_within(one.source, row.host_path.path))
        return [one for one in inside if node_id not in one.node_ids]

    def redirect(table: str, items: Iterable[Any], field: str) -> None:
        for item in (one for one in items if outdated(one, field)):
            with tx.table(table).edit(item.id) as edited:
                for mount in outdated(edited, field):
                    mount.node_ids[:] = [node_id]

    for name in workloads_using(row):
        redirect("cron_jobs", view.cron_jobs.by("name", name), "spec.job.task")
        for service in services_of(view, name):
            redirect("services", [service], "spec.task")
            redirect("services", [service], "previous_spec.task")
            redirect("revisions", view.revisions.by("service_id", service.id), "spec.task")
            redirect("tasks", view.tasks.by("service_id", service.id), "spec")
    for node in filter(None, map(view.nodes.find, set(row.node_ids) - {node_id})):
        for record in (x for x in node.bind_directories if is_within(x.path, row.host_path.path)):
            with tx.nodes.edit(node.id) as old, tx.nodes.edit(node_id) as new:
                if record in old.bind_directories:
                    old.bind_directories.remove(record)
                    new.bind_directories.append(record)
