"""Predicates on a task's lifecycle and on changes to a task.

A task has two states, and both only advance. `status.state` is the observed state; terminal states
are final. `desired_state` is set by the managers:

    READY     create its container but do not start it; only for a one-off task
    RUNNING   run the task; the restart controller replaces it when it terminates
    COMPLETE  it has terminated, still occupies its slot, and is not replaced
    SHUTDOWN  stop it; it releases its slot and is kept as history
    REMOVE    stop it and delete it

The predicates on an (old, new) pair let each controller ignore the changes that cannot affect its
decision. That matters because a service with 10,000 tasks changes 10,000 times while it starts,
and each decision reads all of its tasks.
"""

from collections.abc import Iterable, Mapping

from swarmpy.core.findings.causes import cause_of
from swarmpy.core.model.node import is_down, is_rebooting
from swarmpy.core.model.pod import follows_kubernetes_rules, needs_sandbox, restarts_of
from swarmpy.pb.causes_pb2 import CAUSE_HANDOVER
from swarmpy.pb.objects_pb2 import Node, Task, TaskStatus
from swarmpy.pb.types_pb2 import (
    TASK_STATE_ASSIGNED,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_NEW,
    TASK_STATE_ORPHANED,
    TASK_STATE_REJECTED,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
    TaskState,
)

FAILED_STATES = frozenset({TASK_STATE_FAILED, TASK_STATE_REJECTED})


def is_valid_transition(current: TaskState.ValueType, next_state: TaskState.ValueType) -> bool:
    """Return whether the observed state may change from the first state to the second.

    States only advance, terminal states are final, and REMOVE is only valid as a desired state.
    """
    if next_state == TASK_STATE_REMOVE:
        return False
    return current == next_state or (current <= TASK_STATE_RUNNING and current < next_state)


def is_terminated(task: Task) -> bool:
    """Return whether the task is in a terminal state."""
    return task.status.state > TASK_STATE_RUNNING


def is_live(task: Task) -> bool:
    """Return whether the task is running or may still start."""
    return not is_terminated(task)


def is_running(task: Task) -> bool:
    """Return whether the task is RUNNING. It has passed its check, or has a failing one."""
    return task.status.state == TASK_STATE_RUNNING


def may_have_started(task: Task) -> bool:
    """Return False only if none of a task's containers has run, as far as the managers know."""
    status = task.status
    unknown_or_running = {
        TASK_STATE_STARTING,
        TASK_STATE_RUNNING,
        TASK_STATE_FAILED,
        TASK_STATE_ORPHANED,
    }
    return status.state in unknown_or_running or bool(
        status.started_at_ms
        or status.exited
        or status.ports
        or any(one.started_at_ms or one.exited for one in status.containers)
    )


def last_node_id(task: Task) -> str:
    """Return the node on which a task ran, or else the one that it restarts; "" if neither did."""
    return task.node_id if may_have_started(task) else task.last_node_id


def has_run_before(task: Task) -> bool:
    """Return whether a plain task replaces one whose container ran."""
    never_ran = {TASK_STATE_NEW, TASK_STATE_REJECTED}
    return task.previous.state not in never_ran and not needs_sandbox(task.spec)


def is_unstarted_pod(task: Task) -> bool:
    """Return whether a Kubernetes pod could not be set up. It has not failed, and is retried."""
    return task.status.state == TASK_STATE_REJECTED and follows_kubernetes_rules(task.spec)


def restart_count(task: Task) -> int:
    """Return a pod's in-place restarts, or how often a plain task's slot has been started again."""
    if needs_sandbox(task.spec):
        return restarts_of(task.status.containers)
    has_started = TASK_STATE_REJECTED != task.status.state >= TASK_STATE_STARTING
    return max(0, task.previous.restarts - (not has_started)) + task.status.offline_restarts.count


def awaits_delayed_restart(task: Task) -> bool:
    """Return whether a plain task waits out the back-off after its predecessor has exited."""
    is_delayed = task.previous.delay_ms > 0
    return has_run_before(task) and is_delayed and task.status.state < TASK_STATE_STARTING


def is_ready(task: Task) -> bool:
    """Return whether the task is running and its containers report that they are ready."""
    return is_running(task) and not task.status.unready


def is_healthy(task: Task) -> bool:
    """Return whether the task is ready and passes its check. An unhealthy one can be ready too."""
    return is_ready(task) and not task.status.failing_checks


def is_working(task: Task) -> bool:
    """Return whether a deployment counts the task as ready: it is healthy, or need not be."""
    return is_ready(task) and not fails_check(task)


def is_available(task: Task) -> bool:
    """Return whether its clients can be expected to work: it is healthy, or wrongly checked."""
    is_broken = task.status.failing_checks and task.health_rule.version_was_healthy
    return is_serving(task) and not is_broken


def fails_check(task: Task) -> bool:
    """Return whether it has a failing check that deployments do not ignore."""
    if not task.status.failing_checks:
        return False
    waived = task.health_rule.failed_digests if task.health_rule.is_waived else ()
    return any(check.digest not in waived for check in task.status.failing_checks)


def may_become_healthy(task: Task) -> bool:
    """Return whether a task with a health rule keeps running although it does not work yet."""
    is_started = TASK_STATE_STARTING <= task.status.state <= TASK_STATE_RUNNING
    if not (is_started and should_run(task) and task.HasField("health_rule")):
        return False
    is_crash_loop = task.previous.failures > 1 and not task.status.failing_checks
    is_awaited = bool(task.status.check_time_s) or task.status.may_be_migrating
    return is_awaited and not (is_working(task) or is_crash_loop)


def is_still_starting(task: Task) -> bool:
    """Return whether a task that may become healthy has not even begun to listen."""
    return may_become_healthy(task) and not is_running(task)


def has_check(task: Task) -> bool:
    """Return whether its node has reported a result of a health check."""
    return task.status.has_health_check or bool(task.status.failing_checks)


def has_passed_check(task: Task) -> bool:
    """Return whether its status shows that its latest run has been healthy."""
    status = task.status
    if status.failing_checks:
        return all(check.was_healthy for check in status.failing_checks)
    return status.has_health_check and not status.unready


def unhealthy_since_ms(task: Task) -> int:
    """Return when its check had used up its retries, limited as in `since_ms`; 0 if it has not."""
    checks = task.status.failing_checks
    if not checks or not checks[0].since_ms:
        return 0
    return max(task.created_at_ms, min(checks[0].since_ms, task.updated_at_ms))


def has_failed(task: Task) -> bool:
    """Return whether the task failed or was rejected."""
    return task.status.state in FAILED_STATES


def has_completed(task: Task) -> bool:
    """Return whether the task exited on its own with code 0."""
    return task.status.state == TASK_STATE_COMPLETE


def has_listened(task: Task, status: TaskStatus) -> bool:
    """Return whether a task with this status, or its predecessor, has listened on a port."""
    return status.listening.found or task.previous_listening.found


def has_node(task: Task) -> bool:
    """Return whether the task was assigned to a node, so that an agent may have it."""
    return task.status.state >= TASK_STATE_ASSIGNED


def is_unschedulable(task: Task) -> bool:
    """Return whether the task should run, and the scheduler has found no node for it."""
    return bool(task.pending_reason) and not has_node(task) and should_run(task)


def awaits_handover(task: Task) -> bool:
    """Return whether a pending task only waits for a volume's hold or a departing writer."""
    return cause_of(task) == CAUSE_HANDOVER


def should_run(task: Task) -> bool:
    """Return whether the task should run, or be replaced if it terminates."""
    return task.desired_state <= TASK_STATE_RUNNING


def occupies_slot(task: Task) -> bool:
    """Return whether the task occupies its slot, which it can do even after it has terminated."""
    return task.desired_state <= TASK_STATE_COMPLETE


def is_being_stopped(task: Task) -> bool:
    """Return whether the task was asked to stop and has not terminated yet."""
    return is_live(task) and not occupies_slot(task)


def is_serving(task: Task) -> bool:
    """Return whether the task is ready and should keep running."""
    return is_ready(task) and should_run(task)


def serves_while_draining(task: Task) -> bool:
    """Return whether a stopping task can take the traffic that no other task can."""
    return task.status.serves_while_draining and is_healthy(task)


def since_ms(task: Task) -> int:
    """Return when the task entered its current state, on the managers' clock.

    An agent's clock may be wrong, so the reported time is clamped between the task's creation and
    its last update.
    """
    return max(task.created_at_ms, min(task.status.since_ms, task.updated_at_ms))


def readiness_since_ms(task: Task) -> int:
    """Return when a running task's readiness last changed, on the managers' clock."""
    reported_ms = task.status.readiness_since_ms
    if not reported_ms:
        return since_ms(task)
    return max(since_ms(task), min(reported_ms, task.updated_at_ms))


def resuming_since_ms(task: Task) -> int:
    """Return since when a task is starting again in its own container, as after a reboot.

    The result is 0 for any other task, and for one in a crash loop.
    """
    status, record = task.status, task.status.offline_restarts
    if not (should_run(task) and is_running(task) and status.unready) or record.failures > 1:
        return 0
    if record.exited_run_id:
        return min(record.exited_at_ms, task.updated_at_ms)
    is_starting = record.is_on_trial and status.readiness_since_ms <= record.restarted_at_ms
    return min(record.restarted_at_ms, task.updated_at_ms) if is_starting else 0


def ran_ms(task: Task) -> int:
    """Return how long a terminated task was RUNNING, or 0 if it never was."""
    if not task.status.started_at_ms:
        return 0
    return max(0, task.status.since_ms - task.status.started_at_ms)


def is_up(task: Task, node: Node | None) -> bool:
    """Return whether a task is serving on a node that is not down."""
    return is_serving(task) and not is_down(node)


def reachable_tasks(tasks: Iterable[Task], nodes: Mapping[str, Node]) -> list[Task]:
    """Return the tasks on nodes that are not down, sorted by id.

    If there are none, return the tasks on down nodes: they may still be running, and no others are.
    """
    known = sorted((task for task in tasks if task.node_id in nodes), key=lambda task: task.id)
    up = [task for task in known if not is_down(nodes[task.node_id])]
    return up or [task for task in known if not is_rebooting(nodes[task.node_id])]


def slot_occupancy_changed(old: Task | None, new: Task | None) -> bool:
    """Return whether the change occupies or releases a slot."""
    return _occupies_slot(old) != _occupies_slot(new)


def awaits_restart(new: Task | None) -> bool:
    """Return whether the task has terminated and its restart has not been decided yet."""
    return new is not None and is_terminated(new) and should_run(new)


def just_terminated(old: Task | None, new: Task | None) -> bool:
    """Return whether the change terminates or deletes the task."""
    return new is None or (is_terminated(new) and not (old is not None and is_terminated(old)))


def readiness_changed(old: Task | None, new: Task | None) -> bool:
    """Return whether the change affects the task's readiness."""
    return _is_ready(old) != _is_ready(new)


def just_assigned(old: Task | None, new: Task | None) -> bool:
    """Return whether the change gives the task a node that it did not have."""
    return new is not None and bool(new.node_id) and (old is None or old.node_id != new.node_id)


def has_released_slot(new: Task | None) -> bool:
    """Return whether the task was deleted or no longer occupies its slot."""
    return new is None or not occupies_slot(new)


def _occupies_slot(task: Task | None) -> bool:
    return task is not None and occupies_slot(task)


def _is_ready(task: Task | None) -> bool:
    return task is not None and is_ready(task)
