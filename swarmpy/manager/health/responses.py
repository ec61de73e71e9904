"""Keeps the recent responses of each service with a route, and stores what follows from them.

The counts are in the leader's memory. While errors prevail, an open verdict has a copy.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from copy import deepcopy
from functools import partial
from itertools import chain, product
from operator import attrgetter
from typing import Final

from swarmpy.core.model.references import networks_of
from swarmpy.core.model.service import phase
from swarmpy.core.model.task import is_live, since_ms
from swarmpy.core.orchestrator.depends_on import dependencies_of
from swarmpy.core.release.response_verdict import (
    failing_responses,
    is_judged_by_responses,
    running_since_ms,
    unfinished_probations,
)
from swarmpy.core.release.verdict import is_open, revoked, start_of
from swarmpy.core.status.crashes import Neighbor
from swarmpy.core.status.service import service_status
from swarmpy.core.update.migrations import postpone_for_migration
from swarmpy.core.update.responses import (
    BASELINE_MS,
    Window,
    has_recovered,
    last_requests_succeeded,
    lasting_errors,
    total,
)
from swarmpy.errors import SwarmPyError
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.verdicts import neighbors_of
from swarmpy.manager.deploy.history.service_revisions import current_revision, store_verdict
from swarmpy.manager.health.error_origin import (
    has_changed_version,
    has_only_restarted,
    revision_at_fault,
)
from swarmpy.manager.health.gateway import is_version_at_fault
from swarmpy.manager.queries.service_status import service_lookup
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_FAILED,
    ResponseCounts,
    ResponseWindow,
    Revision,
    Service,
    Verdict,
)
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

RETENTION_MS: Final = 3 * BASELINE_MS
"""A baseline, an update and its probation."""


class ResponseMonitor:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx
        self._windows: dict[str, list[Window]] = {}
        """By service id, oldest first. A service without recent requests has none."""
        saved = (row.verdict for row in ctx.store.view.revisions if row.verdict.responses)
        for verdict in sorted(saved, key=lambda one: one.responses[-1].end_ms):
            values = map(attrgetter(*Window._fields), verdict.responses)
            self._windows[verdict.routed_service_id] = list(map(Window._make, values))

    async def add(
        self, latest: Mapping[str, Window], empty: Window, routed_ids: Collection[str]
    ) -> None:
        """Add a window to each service; `empty` is for those that had no requests."""
        latest = self._with_renamed(latest, empty)
        for key in {*self._windows, *latest}:
            known = self._windows.pop(key, [])
            retention_ms = _retention_ms(self._ctx.store.view, key)
            kept = [one for one in known if 0 <= empty.end_ms - one.end_ms < retention_ms]
            if key in latest or any(one.requests for one in kept):
                self._windows[key] = [*kept, latest.get(key, empty)]

        def decide(tx: Transaction) -> None:
            for key, counts in list(self._problems(tx.view, routed_ids)):
                with tx.services.edit(key) as service:
                    service.error_responses.CopyFrom(counts)
                    if not counts.errors:
                        service.ClearField("error_responses")
            failures_last = sorted(self._verdicts(tx.view), key=lambda x: x[1].response_failure)
            for key, verdict in failures_last:
                store_verdict(tx, key, verdict)

        view = self._ctx.store.view
        if any(self._problems(view, routed_ids)) or any(self._verdicts(view)):
            with suppress(SwarmPyError):  # the next round tries again
                await self._ctx.write(decide)

    def _with_renamed(self, latest: Mapping[str, Window], empty: Window) -> dict[str, Window]:
        """Count the responses of a service's old name for its new name too."""
        result = dict(latest)
        for new, old in _renamed(self._ctx.store.view):
            if new not in self._windows:
                self._windows[new] = self._inherited_baseline(new, old)
            if old in result:
                both = total(result.get(new, empty), result[old])
                result[new] = both._replace(duration_ms=empty.duration_ms)
        return result

    def _inherited_baseline(self, new_id: str, old_id: str) -> list[Window]:
        """Return the responses of the tasks that a renamed service replaces."""
        view = self._ctx.store.view
        renamed_ms = view.services.get(new_id).created_at_ms
        old = service_lookup(view).replicas_of(view.services.get(old_id))
        started = (task for task in old.all_tasks if task.status.started_at_ms)
        replaced = [task for task in started if is_live(task) or since_ms(task) >= renamed_ms]
        from_ms = running_since_ms(replaced, old.nodes)
        return [one for one in self._windows.get(old_id, ()) if one.end_ms > from_ms]

    def _problems(
        self, view: View, routed_ids: Collection[str]
    ) -> Iterator[tuple[str, ResponseCounts]]:
        """Yield the counts to store, by service id."""
        reported = (row.id for row in view.services.by("responses", "errors"))
        for service in filter(None, map(view.services.find, sorted({*self._windows, *reported}))):
            counts = self._errors(view, service) if service.id in routed_ids else ResponseCounts()
            if _is_worth_storing(service.error_responses, counts):
                yield service.id, counts

    def _errors(self, view: View, service: Service) -> ResponseCounts:
        """Return the counts of a service's problem. They are empty if it has none."""
        now_ms = self._ctx.now_ms
        stored = service.error_responses
        windows = self._windows.get(service.id, ())
        is_attributed = stored.errors > 0 and stored.spec_version == service.spec_version
        found = lasting_errors(windows, is_reported=stored.errors > 0)
        if found is None:
            is_unresolved = is_attributed and not _may_have_ended(view, service, windows)
            return stored if is_unresolved else ResponseCounts()
        counts = ResponseCounts(
            requests=found.requests, errors=found.all_5xx, unavailable=found.unavailable
        )
        status = service_status(service, service_lookup(view), now_ms)
        from_ms = now_ms - found.duration_ms
        if (
            is_attributed
            or is_version_at_fault(status, from_ms, now_ms)
            or has_only_restarted(view, service, from_ms)
        ):
            counts.spec_version = service.spec_version
        counts.stack_revision = stored.stack_revision
        if not stored.errors:
            reached = chain(*_reached_by(view, service))
            counts.stack_revision = revision_at_fault(view, service, reached, windows)
        return counts

    def _verdicts(self, view: View) -> Iterator[tuple[str, Verdict]]:
        lookup, now_ms = service_lookup(view), self._ctx.now_ms
        for revision in view.revisions.by("responses", "failed"):
            service, verdict = view.services.find(revision.service_id), deepcopy(revision.verdict)
            if (
                service is not None
                and service.revision == revision.number
                and has_recovered(self._windows.get(verdict.routed_service_id, ()), now_ms)
                and not lookup.replicas_of(service).has_outdated
            ):
                verdict.response_failure = verdict.routed_service_id = ""
                yield service.id, verdict
        for key, windows in sorted(self._windows.items()):
            routed = view.services.find(key) if windows[-1].errors else None
            if routed is None or routed.spec.update.ignore_responses:
                continue
            for service, revision in _suspects(view, routed, now_ms):
                verdict = deepcopy(revision.verdict)
                verdict.routed_service_id = key
                del verdict.responses[:]
                has_failed = verdict.outcome == REVISION_OUTCOME_FAILED
                replicas = lookup.replicas_of(service)
                is_postponed = postpone_for_migration(verdict, replicas, windows, now_ms)
                failure = None if is_postponed else _failure(view, routed, service, windows, now_ms)
                if failure:
                    found, earlier = failure
                    # An error is counted when its response begins, and a request when it ends.
                    requests = max(found.requests, found.errors)
                    verdict.response_failure = (
                        f"since the update of {service.spec.name}, {found.errors} of "
                        f"{requests} requests to {routed.spec.name} got a 5xx response"
                    )
                    yield service.id, verdict
                    for row in earlier:
                        yield service.id, revoked(row.verdict, verdict.response_failure)
                elif windows[-1].errors > windows[-1].successes and not has_failed:
                    verdict.responses.extend(ResponseWindow(**one._asdict()) for one in windows)
                    yield service.id, verdict


def _may_have_ended(view: View, routed: Service, windows: Sequence[Window]) -> bool:
    """Return whether requests have succeeded, or reach another version, since the last error."""
    if last_requests_succeeded(windows):
        return True
    error_times = (one.start_ms for one in windows if one.all_5xx)
    last_error_ms = max(error_times, default=routed.updated_at_ms)
    return any(
        has_changed_version(view.tasks.by("service_id", row.id), last_error_ms)
        for row in chain(*_reached_by(view, routed))
    )


def _retention_ms(view: View, service_id: str) -> int:
    """A longer progress deadline in a service's stack can postpone the verdict by as much."""
    routed = view.services.find(service_id) or Service()
    rows = view.services.by("stack_id", routed.stack_id) if routed.stack_id else [routed]
    return RETENTION_MS + int(1000 * max(row.spec.update.progress_deadline_s for row in rows))


def _is_worth_storing(old: ResponseCounts, new: ResponseCounts) -> bool:
    """The counts of a problem are not written again while the shares are similar."""
    if bool(old.errors) != bool(new.errors) or old.spec_version != new.spec_version:
        return True
    return any(abs(a - b) > 0.25 for a, b in zip(_shares(old), _shares(new), strict=True))


def _shares(counts: ResponseCounts) -> tuple[float, float]:
    return counts.errors / (counts.requests or 1), counts.unavailable / (counts.requests or 1)


def _renamed(view: View) -> list[tuple[str, str]]:
    """Return the ids of each new service that takes over a route, and of the removed one."""
    pairs = {
        (new.id, old.id)
        for route in view.routes
        for before, after in product(route.previous_backends, route.spec.backends)
        for old in view.services.by("name", before.service)
        for new in view.services.by("name", after.service)
        if phase(old).is_retiring and phase(new).is_active and not new.proven_version
    }
    return sorted(pairs)


def _failure(
    view: View, routed: Service, service: Service, windows: Sequence[Window], now_ms: int
) -> tuple[Window, list[Revision]] | None:
    """Return the responses that fail a service, and its earlier versions that gave them too."""
    history = sorted(view.revisions.by("service_id", service.id), key=lambda row: -row.number)
    versions = unfinished_probations(history)
    replicas = service_lookup(view).replicas_of(service)
    for count, first in enumerate(versions, 1):
        others = partial(_neighbors, view, routed, service, start_of(first))
        if found := failing_responses(first, replicas, windows, now_ms, others):
            return found, versions[1:count]
    return None


def _reached_by(view: View, routed: Service) -> tuple[list[Service], list[Service]]:
    """Return a service with its dependencies, and those of its stack that it can reach."""
    find, networks = service_lookup(view).find, networks_of([routed.spec])
    declared = filter(None, (find(one.service) for one in dependencies_of(routed, find)))
    stack = view.services.by("stack_id", routed.stack_id) if routed.stack_id else ()
    return [routed, *declared], [
        row
        for row in stack
        if networks & networks_of([row.spec])
        and all(one.service != routed.spec.name for one in row.spec.depends_on)
    ]


def _suspects(view: View, routed: Service, now_ms: int) -> list[tuple[Service, Revision]]:
    """Return the open revisions that may cause a service's errors. `depends_on` narrows them."""

    def updated(rows: Iterable[Service]) -> list[tuple[Service, Revision]]:
        # A route in one stack must not roll back another stack.
        own = (row for row in rows if row.stack_id == routed.stack_id)
        return [(row, revision) for row in own if (revision := current_revision(view, row))]

    declared, reachable = map(updated, _reached_by(view, routed))
    starts = {start_of(revision) for _, revision in declared}
    return [
        (row, revision)
        for row, revision in (*declared, *(x for x in reachable if start_of(x[1]) not in starts))
        if is_judged_by_responses(row)
        and (row.proven_version or row.id == routed.id)
        and is_open(revision.verdict, now_ms)
        and not revision.verdict.response_failure
    ]


def _neighbors(view: View, routed: Service, service: Service, started_ms: int) -> list[Neighbor]:
    """Return the other services that a request may pass."""
    lookup, revision = service_lookup(view), current_revision(view, routed) or Revision()
    is_together = start_of(revision) == started_ms
    found = [x for row in (routed, service) for x in neighbors_of(view, row, started_ms, lookup)]
    found += [
        Neighbor(lookup.replicas_of(routed), is_declared=True, is_deployed_together=is_together)
    ]
    return [one for one in found if one.replicas.service.id != service.id]
