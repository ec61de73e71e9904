"""The orchestrators: controllers that create, restart, update and orphan tasks.

The decisions are in core/orchestrator/, and for rolling updates in core/update/.
"""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import ClassVar

from swarmpy.core.model.actions import NO_ACTION, Decision
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import (
    BARE,
    GLOBAL,
    JOB_MODES,
    LONG_RUNNING_MODES,
    REPLICATED,
    STATEFUL,
    awaits_dependencies,
    has_orphaned_pods,
    runs_to_completion,
)
from swarmpy.core.model.slots import Slot
from swarmpy.core.model.task import (
    awaits_restart,
    has_released_slot,
    is_being_stopped,
    is_terminated,
)
from swarmpy.core.orchestrator.cron import reconcile as reconcile_cron
from swarmpy.core.orchestrator.cron import with_data_policy
from swarmpy.core.orchestrator.depends_on import dependencies_of
from swarmpy.core.orchestrator.eviction import orphan_tasks
from swarmpy.core.orchestrator.global_mode import reconcile as reconcile_global_mode
from swarmpy.core.orchestrator.jobs import reconcile as reconcile_jobs
from swarmpy.core.orchestrator.previous_version import version_to_start
from swarmpy.core.orchestrator.replacement import fall_back, update_migration
from swarmpy.core.orchestrator.replicated import reconcile as reconcile_replicated
from swarmpy.core.orchestrator.restart import restart
from swarmpy.core.orchestrator.standalone import reconcile as reconcile_bare
from swarmpy.core.orchestrator.stateful import reconcile as reconcile_stateful
from swarmpy.core.release.probation import available_since_ms, awaits_recovery
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.core.storage.volumes.relocation import delays_update
from swarmpy.core.update.canary import canary_obstacle
from swarmpy.core.update.fit import Capacity, Fit, check_fit
from swarmpy.core.update.image_pull import nodes_to_pull
from swarmpy.core.update.rollout import ClusterLookup, is_rollout_idle, roll_out
from swarmpy.core.update.strategies import Replacement
from swarmpy.core.update.update import Update
from swarmpy.interfaces import Clock
from swarmpy.manager.auth.quotas import ScheduledRuns
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.controllers.retirement import awaits_successor
from swarmpy.manager.controllers.service_base import (
    ServiceController,
    SlotController,
    nodes_of,
    tasks_of,
)
from swarmpy.manager.deploy.history.probation import restarted_revision
from swarmpy.manager.deploy.history.service_revisions import verdict_of
from swarmpy.manager.queries.selectors import node_wait_of, scheduling_context
from swarmpy.manager.queries.service_status import service_lookup
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.storage.users import volumes_of
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class BareController(SlotController):
    """Creates the tasks of bare services. One key per service."""

    modes = frozenset({BARE})

    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        tasks = tasks_of(view, service)
        service, may_start = _version_to_start(view, service, tasks)
        return reconcile_bare(service, tasks, nodes_of(view, tasks), now_ms, may_start=may_start)


class RestartController(ServiceController):
    """Replaces tasks that exited, according to their restart policy. One key per service."""

    tables: ClassVar[tuple[str, ...]] = ("services", "tasks")
    modes = LONG_RUNNING_MODES | JOB_MODES

    def is_affected_by(self, changes: Sequence[RowChange]) -> bool:
        return any(awaits_restart(change.new) for change in changes)

    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        return restart(service, tasks_of(view, service), now_ms)


class GlobalController(SlotController):
    """Keeps one task of each global service on every node. A node change affects every key."""

    modes = frozenset({GLOBAL})

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        affected = super().affected_keys(change)
        return self.service_ids if change.table == "nodes" else affected

    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        tasks = tasks_of(view, service)
        service, may_start = _version_to_start(view, service, tasks)
        return reconcile_global_mode(
            service, tasks, view.nodes.by_id(), now_ms, may_start=may_start
        )


class CronController(Controller):
    """Starts the runs of cron jobs. One key per cron job, woken by its schedule and its runs."""

    tables: ClassVar[tuple[str, ...]] = ("cron_jobs", "services")

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._scheduled = ScheduledRuns()

    def keys(self, view: View) -> Iterable[str]:
        return [cron_job.id for cron_job in view.cron_jobs]

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        if change.table == "cron_jobs":
            return [change.id]
        cron_job_id = (change.new or change.old).cron_job_id
        return [cron_job_id] if cron_job_id else []

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        cron_job = view.cron_jobs.find(key)
        if cron_job is None:
            return NO_ACTION
        check = None
        if cron_job.subject_to_quota and self.kubernetes is not None:
            check = partial(self._scheduled.check, self.kubernetes, view)
        cron_job = with_data_policy(cron_job, view.volumes.by("workload", cron_job.spec.name))
        return reconcile_cron(cron_job, view.services.by("cron_job_id", key), now_ms, check)


class JobController(SlotController):
    """Runs jobs to completion. One key per job; any node change may affect a global job."""

    modes = JOB_MODES

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        affected = super().affected_keys(change)
        return self.service_ids if change.table == "nodes" else affected

    def is_affected_by(self, changes: Sequence[RowChange]) -> bool:
        """A task's end matters, and so does the restart controller's later decision about it."""
        return super().is_affected_by(changes) or any(
            new is None or is_terminated(new) for _, _, _, new in changes
        )

    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        tasks = tasks_of(view, service)
        return reconcile_jobs(
            service,
            tasks,
            view.nodes.by_id(),
            now_ms,
            may_start=not awaits_dependencies(service),
            find_volume=view.volumes.find,
            node_wait_ms=node_wait_of(view, service),
        )


class OrphanController(Controller):
    """Orphans tasks whose node cannot report that they stopped.

    One key per node, including deleted nodes that tasks still refer to.
    """

    tables: ClassVar[tuple[str, ...]] = ("nodes", "tasks")

    def keys(self, view: View) -> Iterable[str]:
        named = dict.fromkeys(filter(None, view.tasks.distinct("node_id")))
        return {node.id: None for node in view.nodes} | named

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        return [change.id]

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        tasks = (change.new for change in changes if change.new is not None)
        return [task.node_id for task in tasks if is_being_stopped(task) and task.node_id]

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        node = view.nodes.find(key)
        if node is not None and not is_down(node):
            return NO_ACTION
        return orphan_tasks(key, node, view.tasks.by("node_id", key), now_ms)


class ReplicatedController(SlotController):
    """Keeps replicated services at their replica count. One key per service."""

    modes = frozenset({REPLICATED})

    def is_affected_by(self, changes: Sequence[RowChange]) -> bool:
        """Ignore task creations unless they exceed the replica count: most come from here."""
        if not super().is_affected_by(changes):
            return False
        view = self.store.view
        service = view.services.find((changes[0].new or changes[0].old).service_id)
        return (
            service is None
            or any(change.old is not None for change in changes)
            or len(tasks_of(view, service)) > service.spec.replicated.replicas
        )

    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        tasks = tasks_of(view, service)
        service, may_start = _version_to_start(view, service, tasks)
        return reconcile_replicated(
            service,
            tasks,
            nodes_of(view, tasks),
            now_ms,
            may_start=may_start,
            find_volume=view.volumes.find,
            node_wait_ms=node_wait_of(view, service),
        )


class StatefulController(SlotController):
    """Keeps stateful services at their replica count, slot by slot. One key per service."""

    modes = frozenset({STATEFUL})

    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        tasks = tasks_of(view, service)
        service, may_start = _version_to_start(view, service, tasks)
        nodes = nodes_of(view, tasks)
        return reconcile_stateful(
            service,
            tasks,
            nodes,
            now_ms,
            may_start=may_start,
            find_volume=view.volumes.find,
            node_wait_ms=node_wait_of(view, service),
        )


class RolloutController(ServiceController):
    """Performs rolling updates and rollbacks. One key per long-running service."""

    tables: ClassVar[tuple[str, ...]] = (*ServiceController.tables, "revisions")
    modes = LONG_RUNNING_MODES

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._converged: set[str] = set()
        """Services that match their spec, with one task in each slot."""

    def keys(self, view: View) -> Iterable[str]:
        self._converged.clear()
        return super().keys(view)

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        if change.table == "revisions":  # see `awaits_successor` and `_has_crashes`
            services = self.store.view.services
            row = services.find((change.new or change.old).service_id)
            own = [row] if row and change.old and change.old.verdict.crashes else []
            return [x.id for x in (*own, *services.by("retiring_in", row.stack_id))] if row else []
        if change.table == "services" and change.new is None:
            self._converged.discard(change.id)
        return super().affected_keys(change)

    def is_affected_by(self, changes: Sequence[RowChange]) -> bool:
        """For a converged service, only removed, outdated and stop-first tasks are relevant."""
        first = changes[0].new
        service = None if first is None else self.store.view.services.find(first.service_id)
        if service is None or service.id not in self._converged:
            return True
        return any(
            has_released_slot(new) or new.spec_version != service.spec_version or new.stop_first
            for _, _, _, new in changes
        )

    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        if has_orphaned_pods(service):
            return NO_ACTION
        tasks = tasks_of(view, service)
        volumes = volumes_of(view, service)
        is_delayed = awaits_dependencies(service) or any(
            delays_update(service, volume, view.nodes.find(owner_id(volume))) for volume in volumes
        )
        is_delayed = is_delayed or awaits_successor(view, service)
        nodes = nodes_of(view, tasks)
        if runs_to_completion(service):
            self._converged.discard(service.id)
            return update_migration(service, tasks, nodes, now_ms, is_delayed=is_delayed)
        lookup = ClusterLookup(
            partial(_nodes_to_pull, view),
            partial(_canary_obstacle, view),
            partial(_check_fit, view),
            partial(_calm_since_ms, view),
            partial(_has_crashes, view),
            partial(restarted_revision, view),
        )
        decision = roll_out(service, tasks, nodes, now_ms, is_delayed=is_delayed, lookup=lookup)
        if not decision.actions and (fallback := fall_back(service, tasks, nodes, now_ms)).actions:
            decision = fallback
        if decision == NO_ACTION and is_rollout_idle(service, tasks):
            self._converged.add(service.id)
        else:
            self._converged.discard(service.id)
        return decision


def _calm_since_ms(view: View, service: Service) -> float:
    lookup = service_lookup(view)
    others = (lookup.find(one.service) for one in dependencies_of(service, lookup.find))
    found = (lookup.replicas_of(row) for row in others if row is not None)
    return max((available_since_ms(one, 0) for one in found if one.desired), default=0)


def _has_crashes(view: View, service: Service) -> bool:
    verdict = verdict_of(view, service)
    return verdict.spec_version == service.spec_version and awaits_recovery(verdict)


def _nodes_to_pull(view: View, service: Service, slots: Sequence[Slot]) -> list[str]:
    context = scheduling_context(view)
    return nodes_to_pull(service, slots, view.nodes, view.tasks, context, volume_finder(view))


def _check_fit(view: View, update: Update, due: Sequence[Replacement]) -> Fit:
    capacity = Capacity(
        view.nodes.by_id(),
        partial(view.tasks.by, "node_id"),
        partial(view.tasks.by, "service_id"),
        scheduling_context(view),
        volume_finder(view),
    )
    return check_fit(update, due, capacity)


def _version_to_start(view: View, service: Service, tasks: Sequence[Task]) -> tuple[Service, bool]:
    return version_to_start(service, tasks, awaits_successor=awaits_successor(view, service))


def _canary_obstacle(view: View, service: Service) -> str:
    """A route's backend is a load balancer, if one has the service's name."""
    name = service.spec.name
    routes = () if view.load_balancers.by("name", name) else view.routes.by("backend", name)
    return canary_obstacle(service, (route.spec for route in routes), view.nodes)
