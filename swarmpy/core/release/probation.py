"""Decides whether the crashes of a version that has started to work are its own fault.

A false rollback is worse than a late one. A crash therefore does not count if

- the task was killed from outside, or exited with code 0;
- any node went down or came up while it ran, or its own is short of memory or disk space;
- its node has a broken path to another node, or any path was broken while it ran;
- a service that it may need was unavailable at any time while the task ran; or
- the previous version crashed too, and did not stay up at least twice as long. If that one was
  still on probation, the same must hold for the version before it.

An unhealthy task counts as crashed, also while it keeps running.

The rest fail the version only if one replica has crashed twice or is not restarted, most replicas
and every node have crashed, and the managers have had time to notice another cause. An unfinished
update waits meanwhile, and fails as soon as one replica has failed the deployment.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cached_property
from math import inf

from swarmpy.core.findings.causes import cause_of
from swarmpy.core.health.deployment import as_crashed
from swarmpy.core.model.events import task_name, termination_reason
from swarmpy.core.model.pod import crash_loop_message
from swarmpy.core.model.service import (
    PROBATION_MS,
    is_current_version,
    is_job,
    rules_of,
    runs_to_completion,
)
from swarmpy.core.model.slots import oldest_first, slot_key
from swarmpy.core.model.task import (
    is_available,
    is_terminated,
    ran_ms,
    readiness_since_ms,
    since_ms,
)
from swarmpy.core.network.paths.broken import has_broken_path
from swarmpy.core.orchestrator.restart import BACKOFF_RESET_MS
from swarmpy.core.status.crashes import Neighbor, has_crashed, is_from_outside, is_healthy_node
from swarmpy.core.status.replicas import Replicas, ReplicaState
from swarmpy.core.update.progress import DEFAULT_MONITOR_MS, MAX_RECOVERY_MS, has_health_check
from swarmpy.core.update.update import stops_at_crashes
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_SUCCEEDED, Node, Task, Verdict
from swarmpy.pb.types_pb2 import TASK_STATE_FAILED

OUTSIDE_CAUSE = " (the cause may be outside the swarm, such as a database or a firewall)"
CONFIRM_MS = 30_000
"""How long a crash loop must last. It covers the detection of a failed node."""
CONFIRM_AT_START_MS = 120_000
"""The same if tasks now exit as they start. The version did start before, so something that the
swarm cannot see has probably changed, such as an outside database."""
REPORT_SKEW_MS = 2_000
"""Crashes on different nodes that are this close may have happened in either order."""


def recovery_ms(crashed_after_ms: int) -> int:
    """Return how long a task must stay up to rule out the crashes before it."""
    return max(CONFIRM_MS, 2 * crashed_after_ms)


def awaits_recovery(verdict: Verdict) -> bool:
    """Return whether crashes count against a version that will soon have recovered or failed."""
    is_soon = recovery_ms(verdict.crashed_after_ms) <= MAX_RECOVERY_MS
    return bool(verdict.crashes) and is_soon and not verdict.has_crash_loop


def is_between_crashes(verdict: Verdict) -> bool:
    """Return whether ready tasks prove nothing yet, because the version has crashed repeatedly."""
    return verdict.crashes > 1 and awaits_recovery(verdict)


def available_since_ms(other: Replicas, needed_since_ms: int) -> float:
    """Return since when a service has been up without a restart; infinity if it is down.

    One that has been down since before `needed_since_ms` is evidently not needed, and gives 0.
    """
    if is_job(other.service) or runs_to_completion(other.service):
        return 0
    started = [task for task in other.all_tasks if task.status.started_at_ms]
    changes_ms = [since_ms(x) if is_terminated(x) else readiness_since_ms(x) for x in started]
    if any(is_available(x) and is_healthy_node(other.nodes.get(x.node_id)) for x in other.tasks):
        return max(changes_ms, default=0)
    nodes = (other.nodes.get(task.node_id) for task in started)
    changes_ms += (node.status.since_ms for node in nodes if node is not None)
    is_done = other.completed and not other.desired
    was_already_down = max(changes_ms, default=0) < needed_since_ms
    return 0 if is_done or was_already_down else inf


def last_node_change_ms(nodes: Mapping[str, Node]) -> int:
    """Return when a node last went down or came up, or a path between two nodes was broken."""
    statuses = (node.status for node in nodes.values())
    return max((max(x.since_ms, x.path_fault_ms) for x in statuses), default=0)


class Probation:
    """The crashes that are held against a service's current version."""

    def __init__(
        self,
        replicas: Replicas,
        verdict: Verdict,
        started_ms: int,
        now_ms: int,
        neighbors: Callable[[], Iterable[Neighbor]],
        *,
        is_successor: Callable[[], bool],
    ) -> None:
        self._replicas, self._verdict, self._neighbors = replicas, verdict, neighbors
        self._started_ms, self._now_ms, self._is_successor = started_ms, now_ms, is_successor

    @cached_property
    def crashes(self) -> list[Task]:
        """The crashes that count, oldest first. There are none once the tasks have recovered."""
        service = self._replicas.service
        if is_job(service) or runs_to_completion(service):
            return []
        if not rules_of(service.spec).reverts_failures:
            return []
        crashes = self._crashes_on_healthy_nodes()
        if not self._began_on_probation(crashes):
            return []
        crashes = self._without_other_cause(crashes)
        if not self._began_on_probation(crashes):
            return []
        if self._recovered_at_ms(crashes) <= self._now_ms:
            return []
        return crashes

    def _crashes_on_healthy_nodes(self) -> list[Task]:
        """Return this version's crashes since it started, succeeded or resumed, oldest first."""
        replicas, service = self._replicas, self._replicas.service
        from_ms = max(
            self._started_ms, self._verdict.succeeded_at_ms, service.rollout.resumed_at_ms
        )
        crashes = (
            task
            for task in map(as_crashed, replicas.all_tasks)
            if has_crashed(task)
            and is_current_version(service, task)
            and since_ms(task) >= from_ms
            and is_healthy_node(replicas.nodes.get(task.node_id))
            and not has_broken_path(task.node_id, replicas.nodes)
        )
        return sorted(crashes, key=since_ms)

    def _began_on_probation(self, crashes: Sequence[Task]) -> bool:
        """Return whether there are crashes, and the first came before the end of probation."""
        until_ms = self._verdict.probation_until_ms or inf
        return bool(crashes) and since_ms(crashes[0]) < until_ms

    def _without_other_cause(self, crashes: Sequence[Task]) -> list[Task]:
        """Omit the crashes that a node or a neighbor explains, or that are no worse than before."""
        first_crash_ms = since_ms(crashes[0])
        neighbors_calm_ms = [self.calm_since_ms(one, first_crash_ms) for one in self._neighbors()]
        calm_ms = max([last_node_change_ms(self._replicas.nodes), *neighbors_calm_ms])
        uptime_limit_ms = self._previous_uptime_ms() / 2
        return [
            task
            for task in crashes
            if calm_ms <= task.created_at_ms and ran_ms(task) < uptime_limit_ms
        ]

    @property
    def failure(self) -> str:
        """Why the version has failed, or ""."""
        if self._verdict.outcome == REVISION_OUTCOME_SUCCEEDED:
            for task in self._replicas.tasks:  # a pod restarts its containers in place
                if message := crash_loop_message(task.status.containers):
                    return f"{task_name(task)}: {message}"
        if failure := self._failure_during_update():
            return failure
        if self._due_ms > self._now_ms:
            return ""
        last = self.crashes[-1]
        verb = "keeps crashing, last" if len(self.crashes) > 1 else "crashed"
        had_worked = self._verdict.outcome == REVISION_OUTCOME_SUCCEEDED
        return (
            f"{task_name(last)} {verb} after {round(ran_ms(last) / 1000)} s: "
            f"{termination_reason(last)}{OUTSIDE_CAUSE if had_worked else ''}"
        )

    def _failure_during_update(self) -> str:
        """Return why a single replica fails an update that late crashes are holding, or ""."""
        if not stops_at_crashes(self._replicas.service):
            return ""
        if not any(map(_has_worked, self.crashes)):
            return ""
        for replica in self._replicas.slots:
            own = [task for task in self.crashes if slot_key(task) == slot_key(replica.task)]
            if own and (failure := replica.failure(own)):
                return failure
        return ""

    @property
    def requeue_at_ms(self) -> int | None:
        times = (self._due_ms, self._recovered_at_ms(self.crashes) if self.crashes else inf)
        return min((int(at_ms) for at_ms in times if self._now_ms < at_ms < inf), default=None)

    @cached_property
    def _due_ms(self) -> float:
        """When the crashes so far fail the version."""
        crashes, verdict = self.crashes, self._verdict
        late_crashes = list(filter(_has_worked, crashes))
        is_proven = verdict.outcome == REVISION_OUTCOME_SUCCEEDED
        if late_crashes and verdict.monitor_ms and not is_proven:
            return 0  # the same spec has crashed before
        is_abandoned = any(one.state is ReplicaState.ABANDONED for one in self._replicas.slots)
        needed = 1 if is_abandoned else 2
        crashes_by_slot = Counter(map(slot_key, crashes))
        if max(crashes_by_slot.values(), default=0) < needed:
            return inf
        if not self._are_widespread(crashes) or self._has_outlived(crashes):
            return inf
        confirm_ms = CONFIRM_MS if len(late_crashes) >= needed else CONFIRM_AT_START_MS
        return since_ms(crashes[0]) + confirm_ms

    def _are_widespread(self, crashes: Sequence[Task]) -> bool:
        """Return whether most replicas have crashed, and every node of several replicas."""
        slots = [one for one in self._replicas.slots if one.is_updated and one.is_awaited]
        nodes = {one.task.node_id for one in slots if one.task.node_id and len(slots) > 1}
        affects_most_replicas = 2 * len(set(map(slot_key, crashes))) > len(slots)
        affects_every_node = nodes <= {task.node_id for task in crashes}
        return affects_most_replicas and affects_every_node

    def _has_outlived(self, crashes: Sequence[Task]) -> bool:
        """Return whether the replicas have now been ready twice as long as any crashed task ran."""
        ready_for_ms = self._now_ms - self._ready_since_ms(crashes)
        return ready_for_ms > 2 * max(map(ran_ms, crashes)) + REPORT_SKEW_MS

    def _recovered_at_ms(self, crashes: Sequence[Task]) -> float:
        return self._ready_since_ms(crashes) + recovery_ms(max(map(ran_ms, crashes)))

    def _ready_since_ms(self, crashes: Sequence[Task]) -> float:
        """Return since when all the replicas that have crashed are ready again."""
        keys = set(map(slot_key, crashes))
        tasks = [one.task for one in self._replicas.slots if slot_key(one.task) in keys]
        return max((readiness_since_ms(t) if is_available(t) else inf for t in tasks), default=0)

    def _previous_uptime_ms(self) -> float:
        """Return how long the previous version stayed up between crashes; infinite without any."""
        service = self._replicas.service
        is_new = (
            not service.proven_version or self._started_ms < service.created_at_ms + PROBATION_MS
        )
        if is_new and self._is_successor():
            return inf  # the previous version is the removed service, not an earlier attempt
        started = (task for task in self._replicas.all_tasks if task.status.started_at_ms)
        earlier = [task for task in started if task.spec_version < service.spec_version]
        previous = [task for task in earlier if service.proven_version in {0, task.spec_version}]
        before = [task for task in earlier if task.spec_version < service.proven_version]
        was_on_probation = any(since_ms(x) > self._started_ms - PROBATION_MS for x in before)
        if was_on_probation:
            return max(self._uptime_ms(previous), self._uptime_ms(before))
        return self._uptime_ms(previous)

    def _uptime_ms(self, tasks: Iterable[Task]) -> float:
        """Return how long the last of these tasks stayed up; infinite if there was no crash."""
        last = max(tasks, key=oldest_first, default=None)
        if last is None:
            return inf
        has_own_failure = any(
            one.state == TASK_STATE_FAILED and not is_from_outside(cause_of(one), one.exit_code)
            for one in (last.status, last.previous)
        )
        if not has_own_failure:
            return inf
        before = last.previous
        before_ms = before.ended_at_ms - before.started_at_ms if before.started_at_ms else 0
        own_ms = ran_ms(last) if is_terminated(last) else self._now_ms - readiness_since_ms(last)
        return max(before_ms, own_ms)

    def calm_since_ms(self, neighbor: Neighbor, first_crash_ms: int) -> float:
        """Return since when a neighbor cannot have caused a crash."""
        other = neighbor.replicas
        if neighbor.is_declared:
            return available_since_ms(other, self._started_ms if not other.desired else 0)
        recent = [
            x for x in other.all_tasks if is_terminated(x) and since_ms(x) >= self._started_ms
        ]
        if any(map(has_crashed, recent)):
            has_crashed_later = min(map(since_ms, recent)) > first_crash_ms + REPORT_SKEW_MS
            if neighbor.is_deployed_together or has_crashed_later:
                return 0  # its crashes are an effect, not the cause
        if self._was_failing(other):
            return 0
        return available_since_ms(other, self._started_ms)

    def _was_failing(self, other: Replicas) -> bool:
        """Return whether a neighbor was in a crash loop before this version was deployed."""
        earlier = [task for task in other.all_tasks if task.created_at_ms < self._started_ms]
        last = max(earlier, key=oldest_first, default=None)
        if last is None or last.previous.failures < 2:
            return False
        up_ms = ran_ms(last) if is_terminated(last) else self._now_ms - since_ms(last)
        return up_ms < BACKOFF_RESET_MS or not last.status.started_at_ms


def _has_worked(task: Task) -> bool:
    """Return whether a crashed task got past its start."""
    has_passed = bool(task.status.started_at_ms) and has_health_check(task)
    return has_passed or ran_ms(task) >= DEFAULT_MONITOR_MS
