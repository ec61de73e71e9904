"""Selects and removes the volumes of `stack rm --volumes`: those of the stack's latest file."""

from collections.abc import Collection

from swarmpy.core.model.references import task_spec
from swarmpy.core.model.volumes import data_kind, mounted_volumes
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.errors import InUse
from swarmpy.manager.api.volumes import mark_volume_removing, users_of
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.manager.queries.stack_ownership import foreign_objects
from swarmpy.pb.objects_pb2 import CronJob, Service, Stack, Volume
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

type Workload = Service | CronJob

_WORKLOAD_KINDS = ("service", "cron job")


def remove_stack_volumes(tx: Transaction, stack: Stack) -> None:
    """Mark the volumes of a stack's latest file for removal. Those of earlier files stay.

    Raises:
        InUse: a service or cron job that stays, such as one of another stack, mounts one of them.
    """
    view = tx.view
    foreign = {name for kind, name in foreign_objects(view, stack) if kind in _WORKLOAD_KINDS}
    workloads: list[Workload] = [*view.services, *view.cron_jobs]
    own = [row for row in workloads if row.stack_id == stack.id and row.spec.name not in foreign]
    remaining = {row.spec.name for row in workloads if not row.removing}
    remaining -= {row.spec.name for row in own}
    for row in _volumes_of_latest_file(view, stack, own):
        if users := users_of(view, row) & remaining:
            raise InUse(
                f"volume {row.spec.name!r} is used by {', '.join(sorted(users))}",
                remedy="remove these first, or omit --volumes",
            )
        mark_volume_removing(tx, row)


def _volumes_of_latest_file(view: View, stack: Stack, own: Collection[Workload]) -> list[Volume]:
    """Return its named volumes, its services' anonymous ones, and the records of host paths."""
    revisions = releases_of(view, stack.id)
    if revisions:
        tasks = {name: one.task for name, one in workloads_of(revisions[-1].spec).items()}
    else:
        # `docker stack deploy` leaves no revision, so its services say what its file has.
        tasks = {row.spec.name: task_spec(row) for row in own}
    mounted = {name for task in tasks.values() for name in mounted_volumes(task)}
    declared = {one.name for one in revisions[-1].spec.volumes} if revisions else mounted

    selected = []
    for row in view.volumes.by("stack_id", stack.id):
        is_declared = (row.made_like or row.spec.name) in declared
        if is_declared or data_kind(row).is_host_path:
            selected.append(row)
    # Those of an earlier stack of this name have another stack id until a task uses them.
    for row in view.volumes.by("kind", "anonymous"):
        is_current = row.anonymous.workload in tasks and not row.anonymous.superseded
        is_external = row.spec.name in mounted
        if row.anonymous.stack == stack.name and is_current and not is_external:
            selected.append(row)
    return [row for row in selected if not (row.removing or row.standalone)]
