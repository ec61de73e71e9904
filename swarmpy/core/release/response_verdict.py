"""Decides whether the errors that responses.py finds are the fault of a service's new version."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from math import inf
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
from swarmpy.core.release.probation import CONFIRM_MS, Probation, last_node_change_ms
from swarmpy.core.release.verdict import start_of
from swarmpy.core.status.crashes import Neighbor, is_healthy_node
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.update.responses import FEW_RESPONSES, Replacement, Window, replacing_errors
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_SUCCEEDED,
    REVISION_OUTCOME_SUPERSEDED,
    ROLLOUT_STATE_COMPLETED,
    ROLLOUT_STATE_NONE,
    Node,
    Revision,
    Service,
    Task,
)

SAMPLE_DELAY_MS: Final = 300
"""The sample that the start of an update triggers still belongs to the previous version."""
_NOT_FAILED: Final = frozenset({REVISION_OUTCOME_SUCCEEDED, REVISION_OUTCOME_SUPERSEDED})


def is_judged_by_responses(service: Service) -> bool:
    rules = rules_of(service.spec)
    return (
        rules.reverts_failures
        and phase(service).is_active
        and not (rules.is_docker or service.spec.update.ignore_responses or is_restored(service))
        and not (is_job(service) or runs_to_completion(service))
    )


def unfinished_probations(history: Sequence[Revision]) -> list[Revision]:
    """Return a service's current version, and those before it that were replaced on probation.

    The errors can have begun with any of them. `history` and the result are newest first.
    """
    found = list(history[:1])
    for row in history:
        verdict = row.verdict
        if verdict.spec_version == found[-1].verdict.spec_version:
            continue
        was_open = start_of(found[-1]) < (verdict.probation_until_ms or inf)
        if not (was_open and verdict.outcome in _NOT_FAILED):
            break
        found.append(row)
    return found


def failing_responses(
    revision: Revision,
    replicas: Replicas,
    windows: Sequence[Window],
    now_ms: int,
    neighbors: Callable[[], Iterable[Neighbor]],
) -> Window | None:
    """Return responses that fail a revision and all later ones, if nothing else explains them."""
    started_ms, nodes = start_of(revision), replicas.nodes
    update = _replacement(replicas, revision, windows)
    if update is None:
        return None
    found = replacing_errors(windows, update)
    if found is None:
        return None
    if last_node_change_ms(nodes) > started_ms:
        return None
    probation = Probation(
        replicas, revision.verdict, started_ms, now_ms, neighbors, is_successor=lambda: False
    )
    used = {task.node_id for task in replicas.tasks}
    for neighbor in neighbors():
        other = neighbor.replicas
        used.update(task.node_id for task in other.tasks if is_serving(task))
        if neighbor.is_deployed_together and _is_unfinished(other):
            return None  # the new version may need the rest of its release
        if probation.calm_since_ms(neighbor, now_ms) > _required_calm_ms(other, started_ms, now_ms):
            return None
    is_healthy = all(is_healthy_node(nodes.get(x)) and not has_broken_path(x, nodes) for x in used)
    return found if is_healthy else None


def _is_unfinished(other: Replicas) -> bool:
    """Return whether a migration is still running, or another service is still being updated."""
    if is_job(other.service) or runs_to_completion(other.service):
        return bool(other.live)
    return has_unfinished_update(other.service)


def _required_calm_ms(other: Replicas, started_ms: int, now_ms: int) -> int:
    """Return since when a neighbor must have been available, so that it explains no errors."""
    if any(has_failed(task) and since_ms(task) > started_ms for task in other.all_tasks):
        return started_ms
    return now_ms - CONFIRM_MS  # its update or restart only delays the verdict


def _replacement(
    replicas: Replicas, revision: Revision, windows: Sequence[Window]
) -> Replacement | None:
    """Return None unless every task from before a revision is gone, and a new one is serving."""
    service, started_ms = replicas.service, start_of(revision)
    if service.rollout.state not in {ROLLOUT_STATE_COMPLETED, ROLLOUT_STATE_NONE}:
        return None
    version = revision.verdict.spec_version
    tasks = [task for task in replicas.all_tasks if task.status.started_at_ms]
    outdated = [task for task in tasks if task.spec_version < service.spec_version]
    new = [x for x in tasks if x.spec_version >= version and x.created_at_ms >= started_ms]
    ready_ms = [readiness_since_ms(task) for task in new if is_serving(task)]
    if not ready_ms or any(map(is_live, outdated)):
        return None
    old = [x for x in outdated if x.spec_version < version and since_ms(x) >= started_ms]
    first_ms = min([*ready_ms, *(x.status.started_at_ms for x in new if not is_live(x))])
    if old:
        ended_ms = [since_ms(task) for task in old]
    elif version < service.spec_version:
        ended_ms = [first_ms]
    else:
        ended_ms = [service.rollout.completed_at_ms]
    replaced_ms = max(first_ms, *ended_ms)
    # After a crash, a restart or a later update, only the later responses are evidence.
    interruptions_ms = map(since_ms, [*outdated, *filter(has_failed, new)])
    settled_ms = max(replaced_ms, min(ready_ms), *interruptions_ms)
    between = (one for one in windows if replaced_ms <= one.start_ms < settled_ms)
    if sum(one.successes for one in between) >= FEW_RESPONSES:
        return None
    return Replacement(
        previous_ms=running_since_ms(old, replicas.nodes),
        began_ms=min(min(task.created_at_ms for task in new) + SAMPLE_DELAY_MS, first_ms),
        exposed_ms=max(first_ms, min(ended_ms)),
        settled_ms=settled_ms,
        replicas=len(ready_ms),
    )


def running_since_ms(tasks: Iterable[Task], nodes: Mapping[str, Node]) -> int:
    """Return when the baseline of these tasks begins, or 0 if there are none.

    A task outlasts an outage of its node, which must not count as a pause in the traffic.
    """
    statuses = ((task.status, nodes.get(task.node_id, Node()).status) for task in tasks)
    return min((max(own.started_at_ms, node.since_ms) for own, node in statuses), default=0)
