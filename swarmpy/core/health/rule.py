"""Derives the parts of a task's health rule that depend on its service, its stack and its past."""

from collections.abc import Sequence
from copy import deepcopy

from swarmpy.core.health.decision import is_being_replaced
from swarmpy.core.model.service import is_restored, is_stateful, phase, runs_once
from swarmpy.core.model.slots import occupied_slots, oldest_first
from swarmpy.core.model.task import has_passed_check, is_serving
from swarmpy.core.network.task_names import are_peers, named_services
from swarmpy.core.orchestrator.depends_on import ServiceByName, dependencies_of
from swarmpy.core.storage.model import writes_exclusive_data
from swarmpy.pb.health_pb2 import HealthRule, UnhealthyPolicy
from swarmpy.pb.objects_pb2 import Service, Task


def policy_of(service: Service) -> UnhealthyPolicy | None:
    """Return a service's policy. By default, a job or a migration is not left half done."""
    policy = service.spec.replace_unhealthy
    if not service.spec.HasField("replace_unhealthy") or policy.immediately:
        return None
    if runs_once(service) and not policy.HasField("wait_s"):
        return UnhealthyPolicy(never=True)
    return policy


def initial_rule(service: Service, task: Task, tasks: Sequence[Task]) -> HealthRule:
    """Return the rule of a new task of a service with a policy. `tasks` are the stored ones."""
    rule = HealthRule(policy=policy_of(service))
    for other in tasks:
        if other.id == task.previous.task_id:
            rule.replacements = other.health_rule.replacements + is_being_replaced(other)
    passed = list(filter(has_healthy_version, tasks))
    rule.version_was_healthy = any(_is_same_version(task, other) for other in passed)
    accepted = (one for one in tasks if _is_accepted(service, one) and _is_same_version(task, one))
    previous = next(accepted, None) or _predecessor(service, tasks)
    if rule.version_was_healthy or previous is None or not previous.health_rule.failed_digests:
        return rule
    if previous.spec_version == task.spec_version:
        rule.failed_digests.extend(previous.health_rule.failed_digests)
        rule.is_waived = previous.health_rule.is_waived
    elif not any(_has_same_checks(previous, other) for other in passed):
        rule.failed_digests.extend(previous.health_rule.failed_digests)
        rule.is_waived = True
    return rule


def has_healthy_version(task: Task) -> bool:
    """Return whether this task shows that its version has passed its check at some time."""
    return task.health_rule.version_was_healthy or has_passed_check(task)


def _is_accepted(service: Service, task: Task) -> bool:
    """Return whether a rollback may return to this task's version in spite of its check."""
    has_served = task.status.started_at_ms and task.health_rule.is_waived
    return bool(has_served) and is_restored(service)


def _is_same_version(task: Task, other: Task) -> bool:
    """A rollback or a restart gives the same spec a new version number."""
    if task.spec_version == other.spec_version:
        return True
    spec = deepcopy(other.spec)
    spec.force_update = task.spec.force_update
    return task.spec == spec and task.image_digests == other.image_digests


def _has_same_checks(task: Task, other: Task) -> bool:
    checks = [container.health_check for container in task.spec.containers]
    return checks == [container.health_check for container in other.spec.containers]


def _predecessor(service: Service, tasks: Sequence[Task]) -> Task | None:
    """Return the task that has had the service's traffic most recently."""

    def rank(task: Task) -> tuple[bool, bool, object]:
        has_served = task.spec_version == service.proven_version or task.health_rule.gets_traffic
        return is_serving(task), has_served or not task.status.failing_checks, oldest_first(task)

    return max((task for task in tasks if task.status.started_at_ms), key=rank, default=None)


def dependency_ids(
    service: Service, siblings: Sequence[Service], stack: str, find: ServiceByName
) -> list[str]:
    """Return the services without which a replacement would not be healthy either.

    Those are in `depends_on`, or are `siblings` in its stack that its settings name. Services that
    need each other must not all wait, so a name that closes a cycle does not count.
    """
    rows = [service, *siblings]
    needs: dict[str, list[Service]] = {}

    def declared(row: Service) -> list[Service]:
        return [other for one in dependencies_of(row, find) if (other := find(one.service))]

    def leads_back(start: Service) -> bool:
        reached, pending = {start.id}, [start]
        while pending and service.id not in reached:
            row = pending.pop()
            if row.id not in needs:
                needs[row.id] = declared(row) + named_services(row.spec, rows, stack)
            pending += [other for other in needs[row.id] if other.id not in reached]
            reached.update(other.id for other in needs[row.id])
        return service.id in reached

    named = named_services(service.spec, siblings, stack)
    needed = declared(service) + [row for row in named if not leads_back(row)]
    return sorted({row.id for row in needed if not runs_once(row)})


def may_fail_on_purpose(
    service: Service, tasks: Sequence[Task], siblings: Sequence[Service], stack: str
) -> bool:
    """Return whether it may be a member of a cluster, whose check passes only on the primary."""
    if is_stateful(service):
        return True
    if not any(map(writes_exclusive_data, tasks)):
        return False
    if len(occupied_slots(tasks)) > 1:
        return True
    staying = (other for other in siblings if not phase(other).is_leaving)
    return any(are_peers(service.spec, other.spec, stack) for other in staying)
