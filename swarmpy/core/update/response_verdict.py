"""Decides whether the errors that responses.py finds are the fault of a service's new version."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from swarmpy.core.model.service import (
    has_unfinished_update,
    is_job,
    is_restored,
    phase,
    rules_of,
    runs_to_completion,
)
from swarmpy.core.model.task import has_failed, is_live, is_serving, readiness_since_ms, since_ms
from swarmpy.core.network.paths.broken import has_broken_path
from swarmpy.core.status.crashes import Neighbor, is_healthy_node
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.update.probation import CONFIRM_MS, Probation
from swarmpy.core.update.responses import Replacement, Window, replacing_errors
from swarmpy.core.update.verdict import start_of
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_COMPLETED, Node, Revision, Service

SAMPLE_DELAY_MS: Final = 300
"""The sample that the start of an update triggers still belongs to the previous version."""


def is_judged_by_responses(service: Service) -> bool:
    rules = rules_of(service.spec)
    return (
        bool(service.proven_version)
        and rules.reverts_failures
        and phase(service).is_active
        and not (rules.is_docker or service.spec.update.ignore_responses or is_restored(service))
        and not (is_job(service) or runs_to_completion(service))
    )


def failing_responses(
    revision: Revision,
    replicas: Replicas,
    windows: Sequence[Window],
    now_ms: int,
    neighbors: Callable[[], Iterable[Neighbor]],
) -> Window | None:
    """Return the responses that fail the current revision, unless they may have another cause."""
    started_ms, nodes = start_of(revision), replicas.nodes
    update = _replacement(replicas, started_ms)
    if update is None or (found := replacing_errors(windows, update)) is None:
        return None
    if any(max(x.status.since_ms, x.status.path_fault_ms) > started_ms for x in nodes.values()):
        return None
    probation = Probation(replicas, revision.verdict, started_ms, now_ms, neighbors)
    used = {task.node_id for task in replicas.tasks}
    for neighbor in neighbors():
        other, limit_ms = neighbor.replicas, started_ms
        used.update(task.node_id for task in other.tasks if is_serving(task))
        if neighbor.is_deployed_together:  # the new version may need the rest of its release
            is_migration = is_job(other.service) or runs_to_completion(other.service)
            if other.live if is_migration else has_unfinished_update(other.service):
                return None
            if not any(has_failed(x) and since_ms(x) > started_ms for x in other.all_tasks):
                limit_ms = now_ms - CONFIRM_MS
        if probation.calm_since_ms(neighbor, now_ms) > limit_ms:
            return None
    is_healthy = all(is_healthy_node(nodes.get(x)) and not has_broken_path(x, nodes) for x in used)
    return found if is_healthy else None


def _replacement(replicas: Replicas, started_ms: int) -> Replacement | None:
    """Return None unless an update has replaced every task, and none has failed since."""
    service, tasks = replicas.service, replicas.all_tasks
    new = [x for x in tasks if x.spec_version == service.spec_version]
    new = [x for x in new if x.created_at_ms >= started_ms]
    old = [x for x in tasks if x.spec_version < service.spec_version and x.status.started_at_ms]
    ready_ms = [readiness_since_ms(task) for task in new if is_serving(task)]
    is_done = service.rollout.state == ROLLOUT_STATE_COMPLETED and not any(map(is_live, old))
    if not (is_done and ready_ms) or any(has_failed(x) and x.status.started_at_ms for x in new):
        return None
    old = [task for task in old if since_ms(task) >= started_ms]
    ended_ms = [since_ms(task) for task in old] or [service.rollout.completed_at_ms]
    # A task outlasts an outage of its node, which must not count as a pause in the traffic.
    statuses = ((x.status, replicas.nodes.get(x.node_id, Node()).status) for x in old)
    return Replacement(
        previous_ms=min((max(x.started_at_ms, node.since_ms) for x, node in statuses), default=0),
        began_ms=min(min(task.created_at_ms for task in new) + SAMPLE_DELAY_MS, *ready_ms),
        exposed_ms=max(min(ready_ms), min(ended_ms)),
        settled_ms=max(min(ready_ms), *ended_ms),
        replicas=len(ready_ms),
    )
