"""Keeps the health rule of each task up to date. The decisions are in core/health/."""

from collections.abc import Iterable, Iterator, Sequence
from copy import deepcopy
from functools import cache, partial
from typing import ClassVar

from swarmpy.core.health.decision import replica_health, review
from swarmpy.core.health.rule import (
    dependency_ids,
    has_healthy_version,
    may_fail_on_purpose,
    policy_of,
)
from swarmpy.core.model.actions import NO_ACTION, Decision, SetHealthRule, batch_steps
from swarmpy.core.model.node import can_replace_tasks, is_down
from swarmpy.core.model.service import is_current_version, is_one_off, phase
from swarmpy.core.model.task import (
    fails_check,
    has_check,
    is_live,
    is_ready,
    occupies_slot,
    should_run,
    unhealthy_since_ms,
)
from swarmpy.core.orchestrator.replacement import is_being_rolled_back
from swarmpy.core.release.verdict import start_of
from swarmpy.core.stack.retirement import takes_requests
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.controllers.service_base import nodes_of, tasks_of
from swarmpy.manager.deploy.history.service_revisions import current_revision
from swarmpy.manager.queries.service_status import service_lookup
from swarmpy.pb.health_pb2 import ReplicaHealth
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class HealthController(Controller):
    """One key per service."""

    tables: ClassVar[tuple[str, ...]] = ("services", "tasks", "nodes", "revisions", "routes")

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._checked: dict[str, set[str]] = {}
        """Keys whose tasks have a check -> the ids of their stack and their dependencies."""
        self._failing: set[str] = set()
        """Those of them with a failing check."""

    def keys(self, view: View) -> Iterable[str]:
        self._checked.clear()
        self._failing.clear()
        return [service.id for service in view.services]

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        yield from sorted(self._failing)
        if change.table != "services":
            return
        old, new = change.old, change.new
        if old and new and policy_of(old) != policy_of(new):
            yield change.id
        if self._checked and _settings(old) != _settings(new):
            ids = {change.id, (new or old).stack_id}
            yield from (key for key, related in self._checked.items() if ids & related)

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        yield from (key for key in sorted(self._failing) if service_id in self._checked[key])
        service = self.store.view.services.find(service_id)
        if service is None or policy_of(service) is None:
            return
        if service_id in self._checked or any(one.new and has_check(one.new) for one in changes):
            yield service_id

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        self._checked.pop(key, None)
        self._failing.discard(key)
        if (service := view.services.find(key)) is None:
            return NO_ACTION
        wanted = [task for task in tasks_of(view, service) if is_live(task) and should_run(task)]
        if changes := list(_policy_changes(service, wanted)):
            return batch_steps(((change,) for change in changes), now_ms)
        checked = [task for task in wanted if task.HasField("health_rule") and has_check(task)]
        replicas_of, steps, times_ms = cache(partial(_replicas_of, view)), [], []
        for task in _with_current_inputs(view, service, checked):
            self._checked[key] = {service.stack_id, *task.health_rule.dependency_ids}
            if task.status.failing_checks:
                self._failing.add(key)
            rule, next_ms = review(
                task,
                replicas_of,
                now_ms,
                can_restart=_can_restart(view, task),
                is_held=_is_held(view, service, task, now_ms),
            )
            if rule != view.tasks.get(task.id).health_rule:
                steps.append((SetHealthRule(task.id, rule),))
            times_ms.append(next_ms)
        return batch_steps(steps, min(filter(None, times_ms), default=None))


def _settings(service: Service | None) -> object:
    """Return what the rules of other services depend on."""
    return service and (service.spec, service.awaited_to_completion, phase(service))


def _policy_changes(service: Service, tasks: Iterable[Task]) -> Iterator[SetHealthRule]:
    """A policy applies to the tasks of all versions, and its change replaces none."""
    policy = policy_of(service)
    for task in tasks:
        if policy == (task.health_rule.policy if task.HasField("health_rule") else None):
            continue
        rule = None
        if policy is not None:
            rule = deepcopy(task.health_rule)
            rule.policy.CopyFrom(policy)
        yield SetHealthRule(task.id, rule)


def _with_current_inputs(view: View, service: Service, checked: Sequence[Task]) -> Iterator[Task]:
    """Yield copies of the tasks whose rules have what `review` cannot derive from one task."""
    if not checked:
        return
    tasks, stack = tasks_of(view, service), checked[0].stack_name
    rows = view.services.by("stack_id", service.stack_id) if stack else ()
    siblings = [row for row in rows if row.id != service.id and not is_one_off(row)]
    needed = dependency_ids(service, siblings, stack, service_lookup(view).find)
    on_purpose = may_fail_on_purpose(service, list(filter(occupies_slot, tasks)), siblings, stack)
    healthy_versions = {task.spec_version for task in tasks if has_healthy_version(task)}
    for task in map(deepcopy, checked):
        rule = task.health_rule
        rule.dependency_ids[:] = needed
        rule.may_fail_on_purpose = on_purpose
        rule.version_was_healthy |= task.spec_version in healthy_versions
        rule.is_waived |= _is_deployed_again(view, service, task)
        yield task


def _is_deployed_again(view: View, service: Service, task: Task) -> bool:
    """Return whether an unhealthy task is its own previous version: after a retry or a rollback."""
    if not (is_ready(task) and fails_check(task) and is_current_version(service, task)):
        return False
    revision = current_revision(view, service)
    if revision is None or service.proven_version not in {0, service.spec_version}:
        return False
    return 0 < unhealthy_since_ms(task) < start_of(revision)


def _is_held(view: View, service: Service, task: Task, now_ms: int) -> bool:
    """Return whether the requests of an unhealthy task are left to the version before it."""
    if is_ready(task) or not fails_check(task):
        return False
    tasks = tasks_of(view, service)
    if is_being_rolled_back(service, task, tasks, nodes_of(view, tasks), now_ms):
        return True
    routes = view.routes.by("stack_id", service.stack_id)
    for old in view.services.by("retiring_in", service.stack_id):
        is_other = old.id != service.id and not old.retirement.HasField("data_changes")
        if is_other and takes_requests(service.spec, old.spec.name, old.ports, routes):
            return not task.health_rule.version_was_healthy
    return False


def _replicas_of(view: View, service_id: str) -> list[ReplicaHealth]:
    return [
        replica_health(task, can_restart=_can_restart(view, task))
        for task in view.tasks.by("service_id", service_id)
        if occupies_slot(task) and not is_down(view.nodes.find(task.node_id))
    ]


def _can_restart(view: View, task: Task) -> bool:
    node = view.nodes.find(task.node_id)
    return node is not None and can_replace_tasks(node)
