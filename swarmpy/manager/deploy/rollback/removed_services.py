"""Relates the services that a stack's deployments have removed to those that use their data now.

A removed service returns as retiring, so core/stack/retirement.py decides whether it may run.
"""

from collections.abc import Iterator

from swarmpy.core.model.service import is_one_off, phase
from swarmpy.core.model.volumes import mounted_volumes
from swarmpy.core.release.rollback.target import RollbackTarget
from swarmpy.core.release.verdict import start_of
from swarmpy.core.stack.retirement import claims_of, needed_claim
from swarmpy.core.stack.route_succession import match_set
from swarmpy.core.storage.model import written_keys
from swarmpy.core.storage.writers import shared_source
from swarmpy.errors import InUse, NotFound
from swarmpy.manager.deploy.history.service_revisions import current_revision
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.objects_pb2 import Retirement, Service
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec, TaskSpec
from swarmpy.store.view import View


def _removed(view: View, stack_id: str) -> Iterator[tuple[ServiceSpec, StackSpec, StackSpec]]:
    """Yield each service that only an earlier revision has, with that spec and the newest one."""
    revisions = releases_of(view, stack_id)
    for row in revisions[:-1]:
        for old in row.spec.services:
            if old.name not in revisions[-1].spec_versions:
                yield old, row.spec, revisions[-1].spec


def writes_removed_data(view: View, stack_id: str, task: TaskSpec) -> bool:
    """Return whether a task writes the data of a removed service, which may yet return."""
    find = volume_finder(view)
    keys = written_keys(task, find)
    if not keys:
        return False
    removed = _removed(view, stack_id)
    return any(shared_source(keys, written_keys(old.task, find)) for old, _, _ in removed)


def is_successor(view: View, service: Service) -> bool:
    """Return whether a service has the data, a port or a route of a removed one."""
    retiring = view.services.by("retiring_in", service.stack_id)
    if any(service.id in row.retirement.successors for row in retiring):
        return True
    if writes_removed_data(view, service.stack_id, service.spec.task):
        return True
    return any(
        not _entry_points(old, before).isdisjoint(_entry_points(service.spec, after))
        for old, before, after in _removed(view, service.stack_id)
    )


def _entry_points(service: ServiceSpec, stack: StackSpec) -> set[int | bytes]:
    routes = (x for x in stack.routes if any(one.service == service.name for one in x.backends))
    return {
        *match_set(routes),
        *(port.published for port in service.endpoint.ports if port.published),
    }


def retirement_of(view: View, target: RollbackTarget, old: ServiceSpec) -> Retirement:
    """Return the state that a removed service had when its deployment succeeded.

    Raises:
        NotFound: one of its volumes has been removed.
        InUse: its data has a user whose changes to it are not observed.
    """
    _require_volumes(view, target, old)
    find = volume_finder(view)
    state = Retirement(claims=sorted(claims_of(old.task, old.endpoint.ports, find)))

    def is_user(spec: ServiceSpec) -> bool:
        return bool(needed_claim(state, spec.task, spec.endpoint.ports, find))

    sharers = {one.name for one in target.previous.services if is_user(one)}
    deployed = (one for row in target.undone for one in row.spec.services)
    for spec in (one for one in deployed if one.name not in sharers and is_user(one)):
        row = next(iter(view.services.by("name", spec.name)), None)
        if row is None or phase(row).is_leaving:
            raise InUse(f"{spec.name} took over from {old.name}, and has been removed")
        state.successors[row.id] = row.spec_version
        state.replaced |= bool(shared_source(state.claims, written_keys(spec.task, find)))
    state.stopped = bool(state.successors)
    for row in view.services:
        if row.id in state.successors or row.cron_job_id or not is_user(row.spec):
            continue
        revision = None if is_one_off(row) else current_revision(view, row)
        since_ms = row.created_at_ms if revision is None else start_of(revision)
        if row.spec.name not in sharers and since_ms >= target.released_ms:
            raise InUse(f"{row.spec.name} uses the data or a port of {old.name}")
        state.sharer_ids.append(row.id)
    return state


def _require_volumes(view: View, target: RollbackTarget, old: ServiceSpec) -> None:
    declared = {one.name for one in target.source_of(old.name).spec.volumes}
    for name in sorted(declared.intersection(mounted_volumes(old.task))):
        rows = (row for row in view.volumes.by("name", name) if not row.removing)
        if not any(row.created_at_ms < target.released_ms for row in rows):
            raise NotFound(f"volume {name} has been removed")
