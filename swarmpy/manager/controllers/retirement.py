"""Removes retiring services, ports and routes when their stack's newest revision has succeeded.

Until then, core/stack/retirement.py decides whether such a service runs. An access restriction
that a deployment has dropped likewise stays for as long as an earlier version may answer.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import ClassVar

from swarmpy.core.model.actions import (
    NO_ACTION,
    Action,
    CloseRetiringPorts,
    Decision,
    DeleteRow,
    RemoveService,
    SetPreviousBackends,
    SetRestrictedParts,
)
from swarmpy.core.model.events import route_event
from swarmpy.core.model.references import networks_of
from swarmpy.core.model.service import is_restored, phase
from swarmpy.core.model.task import is_serving, occupies_slot
from swarmpy.core.orchestrator.depends_on import dependencies_of
from swarmpy.core.scheduler.node_info import build_node_infos
from swarmpy.core.scheduler.place import Placement, place
from swarmpy.core.stack.retirement import Handover, handover_steps, takes_requests
from swarmpy.core.stack.route_succession import after_success
from swarmpy.core.storage.writers import takes_over_data
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.deploy.history.route_versions import (
    has_changed_rewrites,
    has_restrictions,
    route_changes,
)
from swarmpy.manager.deploy.history.stack_revisions import verdicts_of
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.manager.queries.selectors import scheduling_context
from swarmpy.manager.queries.service_status import service_lookup
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    REVISION_OUTCOME_SUCCEEDED,
    Revision,
    Route,
    Service,
    StackRevision,
    Task,
)
from swarmpy.pb.types_pb2 import TASK_STATE_PENDING
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


def handovers(view: View, stack_id: str = "") -> Iterator[Handover]:
    """Yield the retiring services of one stack, or of all."""
    for key in [stack_id] if stack_id else view.services.distinct("retiring_in"):
        rows = [row for row in view.services.by("retiring_in", key) if phase(row).is_retiring]
        stack = {row.id: row for row in view.services.by("stack_id", key)} if rows else {}
        verdicts = verdicts_of(view, key) if rows else {}
        for row in rows:
            tasks_of = partial(view.tasks.by, "service_id")
            yield Handover(row, stack, tasks_of, volume_finder(view), view.nodes.find, verdicts)


def awaits_successor(view: View, service: Service) -> bool:
    """Return whether a service keeps its old tasks for a port or route that another one takes over.

    It waits until the deployed version of that one has succeeded, so also after its rollback,
    unless that could be waiting too. A restored version waits only as part of a stack's revision,
    and only while the service has a task that serves.
    """
    if not service.retiring_ports:
        return False
    if not (revisions := releases_of(view, service.stack_id)):
        return False
    newest, name = revisions[-1], service.spec.name
    if is_restored(service):
        if newest.spec_versions.get(name) != service.spec_version:
            return False
        if not any(map(is_serving, view.tasks.by("service_id", service.id))):
            return False
    routes = view.routes.by("stack_id", service.stack_id)
    verdicts = verdicts_of(view, service.stack_id)
    for spec in newest.spec.services:
        if not takes_requests(spec, name, service.retiring_ports, routes):
            continue
        deployed = verdicts.get((spec.name, newest.spec_versions.get(spec.name, 0)), Revision())
        is_open = deployed.verdict.outcome in {
            REVISION_OUTCOME_IN_PROGRESS,
            REVISION_OUTCOME_FAILED,
        }
        if is_open and _can_go_first(view, spec.name, service):
            return True
    return False


def _can_go_first(view: View, name: str, old: Service) -> bool:
    """Return whether the named service can be updated while `old` waits."""
    find = service_lookup(view).find
    successor = find(name)
    if successor is None or successor.removing:
        return False
    if successor.retiring_ports:
        return False  # it may be waiting for a successor itself
    if any(one.service == old.spec.name for one in dependencies_of(successor, find)):
        return False
    return not takes_over_data(successor, old, view.tasks.by("service_id", old.id))


class RetirementController(Controller):
    """One key per stack."""

    tables: ClassVar[tuple[str, ...]] = (
        "stack_revisions",
        "revisions",
        "services",
        "routes",
        "tasks",
        "nodes",
    )

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._version_dependent: set[str] = set()
        """The stacks whose routes may need the filters of another revision."""

    def keys(self, view: View) -> Iterable[str]:
        self._version_dependent.clear()
        return [stack.id for stack in view.stacks]

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        if change.table == "nodes":
            return list(self.store.view.services.distinct("retiring_in"))
        row = change.new or change.old
        if change.table == "revisions":
            return self.affected_keys_for_tasks(row.service_id, ())
        if change.table == "services":
            is_relevant = change.new is None or self._has_retiring(row.stack_id)
        else:
            is_relevant = change.table != "routes" or row.retiring or row.previous_backends
        return [row.stack_id] if is_relevant or row.stack_id in self._version_dependent else []

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        service = self.store.view.services.find(service_id)
        key = service.stack_id if service else ""
        return [key] if key in self._version_dependent or self._has_retiring(key) else []

    def _has_retiring(self, stack_id: str) -> bool:
        return bool(self.store.view.services.among("retiring_in", [stack_id]))

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        self._version_dependent.discard(key)
        if not (revisions := releases_of(view, key)):
            return NO_ACTION
        if has_restrictions(revisions) or has_changed_rewrites(revisions):
            self._version_dependent.add(key)
        actions = list(_route_steps(view, key))
        if revisions[-1].outcome == REVISION_OUTCOME_SUCCEEDED:
            return Decision((*actions, *_removals(view, revisions[-1])))
        routes, try_place = view.routes.by("stack_id", key), partial(_place, view, now_ms)
        unused = (row for row in routes if _is_abandoned(view, row))
        actions += [DeleteRow("routes", row.id) for row in unused]
        for one in handovers(view, key):
            actions += handover_steps(one, revisions[-1], try_place, routes, now_ms)
        return Decision(tuple(actions))


def _route_steps(view: View, stack_id: str) -> Iterator[Action]:
    if not view.routes.among("stack_id", [stack_id]):
        return
    for change in route_changes(Transaction(view), stack_id):
        yield change
        if not isinstance(change, SetRestrictedParts):
            continue
        route = view.routes.get(change.route_id)
        if not route.restricted_parts:
            message = (
                "an earlier version may answer, so its access restrictions apply; "
                "to lift them, deploy that version without them"
            )
            yield route_event(route, "RestrictionRestored", message, warning=True)


def _is_abandoned(view: View, route: Route) -> bool:
    """Return whether the services of a retiring route have been removed by other means."""
    names = [one.service for one in route.spec.backends] if route.retiring else []
    return bool(names) and not any(
        table.among("name", names) for table in (view.services, view.load_balancers)
    )


def _removals(view: View, revision: StackRevision) -> Iterator[Action]:
    network_ids: set[str] = set()
    for service in view.services.by("retiring_in", revision.stack_id):
        network_ids.update(service.retirement.network_ids)
        is_retiring = phase(service).is_retiring
        yield RemoveService(service.id) if is_retiring else CloseRetiringPorts(service.id)
    for route in view.routes.by("stack_id", revision.stack_id):
        if route.retiring:
            yield DeleteRow("routes", route.id)
        elif len(kept := after_success(route)) < len(route.previous_backends):
            yield SetPreviousBackends(route.id, kept)
    for network in filter(None, map(view.networks.find, sorted(network_ids))):
        names = (network.id, network.spec.name)
        users = (row for name in names for row in view.services.by("network", name))
        if (
            all(phase(row).is_leaving for row in users)
            and all(one.name != network.spec.name for one in revision.spec.networks)
            and networks_of(row.spec.job for row in view.cron_jobs).isdisjoint(names)
        ):
            yield DeleteRow("networks", network.id)


def _place(view: View, now_ms: int, task: Task, without: Iterable[str]) -> Placement | None:
    """Implement `TryPlacement`. Tasks that are stopping count as gone."""
    gone = set(without)
    staying = (one for one in view.tasks if occupies_slot(one) and one.service_id not in gone)
    node_infos = build_node_infos(view.nodes, staying, now_ms)
    pending = Task()
    pending.CopyFrom(task)
    pending.status.state, pending.pending_reason = TASK_STATE_PENDING, ""
    return next(place([pending], node_infos, scheduling_context(view)), None)
