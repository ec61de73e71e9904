"""Finds the revisions whose versions may answer the requests of a stack's routes.

core/release/rollback/restrictions.py turns their routes into restrictions. Each task also gets the
prefix filters of its own version.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise

from swarmpy.core.model.actions import (
    Action,
    SetPreviousBackends,
    SetRestrictedParts,
    SetStackRevision,
    SetTaskPrefixes,
)
from swarmpy.core.model.service import is_job, runs_to_completion
from swarmpy.core.model.task import is_live, is_ready, should_run
from swarmpy.core.orchestrator.depends_on import dependencies_of
from swarmpy.core.release.history import has_changed, releases_in
from swarmpy.core.release.outcome import is_open
from swarmpy.core.release.rollback.restrictions import restricted_parts
from swarmpy.core.release.rollback.target import rollback_spec, source_of
from swarmpy.core.routes.filter import restrictions
from swarmpy.core.stack.route_succession import (
    predecessors_of,
    previous_prefixes,
    rewrites,
    routes_to,
)
from swarmpy.core.storage.changed_data import assess
from swarmpy.core.update.status import version_after_rollback
from swarmpy.manager.deploy.history.probation import is_same_release
from swarmpy.manager.deploy.history.stored import releases_of, revisions_after, rows_after
from swarmpy.pb.http_pb2 import RouteSpec, TaskPrefixes
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    REVISION_OUTCOME_SUCCEEDED,
    Revision,
    Route,
    Service,
    StackRevision,
)
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def has_restrictions(revisions: Iterable[StackRevision]) -> bool:
    return any(restrictions(route.filters) for row in revisions for route in row.spec.routes)


def has_changed_rewrites(revisions: Iterable[StackRevision]) -> bool:
    """Return whether the routes that rewrite paths differ between revisions."""
    rewriting = (list(filter(rewrites, row.spec.routes)) for row in revisions)
    return any(first != second for first, second in pairwise(rewriting))


def recorded_routes(view: View, stack_id: str) -> list[RouteSpec]:
    """Return the routes whose restrictions `route_changes` can keep."""
    return [one for row in releases_of(view, stack_id) for one in row.spec.routes]


def route_changes(tx: Transaction, stack_id: str) -> list[Action]:
    """Return the changes that a stack's routes need after what `tx` has written."""
    routes = rows_after(tx, "routes", "stack_id", stack_id)
    if not routes:
        return []
    revisions = releases_in(revisions_after(tx, stack_id))
    services = {row.spec.name: row for row in rows_after(tx, "services", "stack_id", stack_id)}
    changes = _restriction_changes(tx, routes, services, revisions)
    may_differ = has_changed_rewrites(revisions)
    for route in routes:
        prefixes = tuple(_task_prefixes(tx, route, services, revisions)) if may_differ else ()
        if prefixes != tuple(route.task_prefixes):
            changes.append(SetTaskPrefixes(route.id, prefixes))
    if may_differ or has_restrictions(revisions):
        routed = {one.service for route in routes for one in route.spec.backends} & services.keys()
        changes += _origin_changes(tx, [services[name] for name in sorted(routed)], revisions)
    return changes


def _origin_changes(
    tx: Transaction, services: Iterable[Service], revisions: Sequence[StackRevision]
) -> Iterator[SetStackRevision]:
    """Record where each current version comes from, while the service's history still shows it."""
    for service in services:
        history = _history_by_version(tx, service)
        current = history.get(service.spec_version)
        origins = _origins(tx.view, service, service.spec_version, history, revisions)
        if current is not None and origins and current.stack_revision != origins[-1].number:
            yield SetStackRevision(current.id, origins[-1].number)


def _task_prefixes(
    tx: Transaction,
    route: Route,
    services: Mapping[str, Service],
    revisions: Sequence[StackRevision],
) -> Iterator[TaskPrefixes]:
    if all(route.spec not in row.spec.routes for row in revisions):
        return  # it was changed outside a deployment
    names = {one.service for one in (*route.spec.backends, *route.previous_backends)}
    for name in sorted(names & services.keys()):
        service = services[name]
        history = _history_by_version(tx, service)
        tasks = list(filter(is_live, tx.view.tasks.by("service_id", service.id)))
        for version in sorted({task.spec_version for task in tasks}):
            deployed = _origins(tx.view, service, version, history, revisions)
            newest = revisions[-1]
            is_as_deployed = route.spec in newest.spec.routes and newest in deployed
            if not is_as_deployed:
                # The routes of a revision that did not succeed may have been rolled back.
                deployed.sort(key=lambda row: row.outcome == REVISION_OUTCOME_SUCCEEDED)
            filters = previous_prefixes(route.spec, _last_predecessors(route, name, deployed))
            if filters is not None:
                task_ids = sorted(task.id for task in tasks if task.spec_version == version)
                yield TaskPrefixes(task_ids=task_ids, filters=filters)


def _restriction_changes(
    tx: Transaction,
    routes: Sequence[Route],
    services: Mapping[str, Service],
    revisions: Sequence[StackRevision],
) -> list[Action]:
    is_restricted = has_restrictions(revisions) or any(row.restricted_parts for row in routes)
    if not (revisions and is_restricted):
        return [SetRestrictedParts(row.id, ()) for row in routes if row.restricted_parts]
    newest = revisions[-1]
    stored = [row.spec for row in routes if not row.retiring]
    is_rolled_back = any(one not in stored for one in newest.spec.routes)
    changes: list[Action] = []
    for route in routes:
        names = {one.service for one in route.spec.backends} & services.keys()
        if is_open(newest):  # the backend may be a proxy for the service that changes
            names |= {
                x.service for one in names for x in dependencies_of(services[one], services.get)
            }
        answering = {
            row.number: row
            for name in sorted(names & services.keys())
            for row in _answering_revisions(tx, services[name], revisions)
            if row is not newest or route.spec not in newest.spec.routes
        }
        declared = [_routes_of(row, revisions) for _, row in sorted(answering.items())]
        added = newest.spec.routes if names and is_rolled_back else ()
        inherited = list(_inherited_routes(tx, route, services, revisions))
        parts = restricted_parts(route.spec, stored, declared, added, inherited)
        changes += _drop_unrecorded_backends(route, revisions)
        if parts != list(route.restricted_parts):
            changes.append(SetRestrictedParts(route.id, tuple(parts)))
    return changes


def _routes_of(row: StackRevision, revisions: Sequence[StackRevision]) -> Sequence[RouteSpec]:
    return (row.spec if row is revisions[-1] else rollback_spec(row, revisions)).routes


def _inherited_routes(
    tx: Transaction,
    route: Route,
    services: Mapping[str, Service],
    revisions: Sequence[StackRevision],
) -> Iterator[list[RouteSpec]]:
    """Yield the routes of each version that may answer as a previous backend."""
    current = {one.service for one in route.spec.backends}
    for name in dict.fromkeys(one.service for one in route.previous_backends):
        if name not in current:
            yield _last_predecessors(route, name, revisions)
        if name not in services:
            continue
        for row in _answering_revisions(tx, services[name], revisions):
            if row is not revisions[-1]:
                declared = _routes_of(row, revisions)
                yield predecessors_of(route.spec, declared, name)
                yield routes_to({name}, declared)


def _last_predecessors(
    route: Route, service: str, revisions: Sequence[StackRevision]
) -> list[RouteSpec]:
    """Return the newest recorded routes that led a route's requests to a service."""
    found = (predecessors_of(route.spec, row.spec.routes, service) for row in reversed(revisions))
    return next(filter(None, found), [])


def _drop_unrecorded_backends(route: Route, revisions: Sequence[StackRevision]) -> Iterator[Action]:
    """The restrictions of a previous service are unknown once its revision has been deleted."""
    current = {one.service for one in route.spec.backends}
    kept = tuple(
        one
        for one in route.previous_backends
        if one.service in current or _last_predecessors(route, one.service, revisions)
    )
    if len(kept) < len(route.previous_backends):
        yield SetPreviousBackends(route.id, kept)


def _answering_revisions(
    tx: Transaction, service: Service, revisions: Sequence[StackRevision]
) -> Iterator[StackRevision]:
    """Yield the newest revision with each version of a service that may get a request."""
    if is_job(service) or runs_to_completion(service):
        return
    by_version = _history_by_version(tx, service)
    tasks = tx.view.tasks.by("service_id", service.id)
    versions = {task.spec_version for task in tasks if is_live(task) and should_run(task)}
    versions.update(task.spec_version for task in tasks if is_ready(task))  # also while it drains
    versions.add(service.spec_version)
    outcome = by_version.get(service.spec_version, Revision()).verdict.outcome
    if outcome == REVISION_OUTCOME_IN_PROGRESS:
        versions.update(task.spec_version for task in tasks if is_live(task))
    is_unproven = outcome in {REVISION_OUTCOME_IN_PROGRESS, REVISION_OUTCOME_FAILED}
    is_restart = _has_succeeded_before(tx.view, service, by_version)
    if is_unproven and not is_restart and assess(service, tasks, {}).obstacle is None:
        versions.add(service.proven_version)  # a held request can still reach it
    for version in sorted(versions - {0}):
        yield from _origins(tx.view, service, version, by_version, revisions)[-1:]


def _history_by_version(tx: Transaction, service: Service) -> dict[int, Revision]:
    history = sorted(
        rows_after(tx, "revisions", "service_id", service.id), key=lambda row: row.number
    )
    return {row.verdict.spec_version: row for row in history}


def _origins(
    view: View,
    service: Service,
    version: int,
    by_version: dict[int, Revision],
    revisions: Sequence[StackRevision],
) -> list[StackRevision]:
    """Return the revisions that deployed a version, or the one from which commands derived it."""
    name = service.spec.name
    # A service that was created again counts its versions from 1.
    own = [row for row in revisions[:-1] if row.created_at_ms >= service.created_at_ms > 0]
    deployed = [(row.spec_versions.get(name, 0), row) for row in (*own, revisions[-1])]
    # The service's own history can be too short to show what a rollback has restored.
    restored = [
        (version_after_rollback(number), source_of(row, name, revisions))
        for number, row in deployed
        if number and name in row.rollback.restored and has_changed(row, name, number)
    ]
    while version > 0:
        same = {version, *_same_versions(view, service, version, by_version)}
        if found := [row for number, row in deployed if number in same]:
            return found
        recorded = _recorded_origin(view, service, same)
        if found := [row for row in revisions if row.number == recorded]:
            return found
        sources = (row for number, row in restored if number in same)
        if found := [row for row in sources if name in row.spec_versions]:
            return found
        version = min(same)
        if version == service.restored_version:
            # Its original is no longer on record, but it precedes the deployment that it undid.
            version = max((number for number, _ in deployed if number < version), default=0)
        version -= 1
    return []


def _recorded_origin(view: View, service: Service, versions: set[int]) -> int:
    """Return the number of the stack's revision that was last recorded for these versions, or 0."""
    rows = view.revisions.by("service_id", service.id)
    known = (row for row in rows if row.stack_revision and row.verdict.spec_version in versions)
    return max(known, key=lambda row: row.number, default=Revision()).stack_revision


def _same_versions(
    view: View, service: Service, version: int, by_version: dict[int, Revision]
) -> list[int]:
    if (own := by_version.get(version)) is None:
        return []
    return [key for key, row in by_version.items() if is_same_release(view, service, own, row)]


def _has_succeeded_before(view: View, service: Service, by_version: dict[int, Revision]) -> bool:
    """Return whether the current version restarts one that is on probation, and has not failed."""
    same = _same_versions(view, service, service.spec_version, by_version)
    outcomes = {by_version[x].verdict.outcome for x in same if x > service.proven_version}
    return REVISION_OUTCOME_SUCCEEDED in outcomes and REVISION_OUTCOME_FAILED not in outcomes
