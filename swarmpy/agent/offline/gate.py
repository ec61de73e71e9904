"""Tracks whether a node has a leader, and which of its tasks may start while it has none."""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from swarmpy.agent.tasks.dependencies import DependencyCache
from swarmpy.core.container.restarts.offline_restart import may_restart_offline
from swarmpy.core.container.restarts.offline_start import Hold, may_ever_start, task_holds
from swarmpy.core.model.file_versions import secret_references
from swarmpy.pb.dispatcher_pb2 import StoredAssignments
from swarmpy.pb.objects_pb2 import Task

AWAITING_LEADER: Final = Hold("a leader or another node may still respond")


class OfflineGate:
    """The worker and the assignment keeper update it, and the task runners ask it."""

    def __init__(self, dependencies: DependencyCache, now_ms: int) -> None:
        self.lost_at_ms: int | None = now_ms
        """Since when there is no session. None during one, and if the node is not a member."""
        self.leader_lost = asyncio.Event()
        self.has_leader = False
        self.had_leader = False
        """This daemon has received a full assignment set."""
        self.record = StoredAssignments()
        """What is stored, or is about to be, without its items."""
        self.node_hold: Hold | None = None
        """Applies to every task."""
        self.is_due = False
        """The leader and the other nodes have had their time to respond."""
        self.is_forced = False
        self.may_be_clone: Callable[[], bool] = bool
        self.can_use_addresses: Callable[[], bool] = lambda: True
        self.running_ids: set[str] = set()
        """The tasks that this daemon has seen running before it had a leader."""
        self._dependencies = dependencies

    def is_cold(self, task_id: str) -> bool:
        """Return whether a task has been stopped for as long as this daemon has had no leader."""
        return not self.had_leader and task_id not in self.running_ids

    def offline_since_ms(self, task: Task) -> int | None:
        """Return the value for `ObservedState`."""
        is_forced = self.is_forced and not self.had_leader
        allows = may_ever_start if is_forced or self.is_cold(task.id) else may_restart_offline
        return self.lost_at_ms if self.lost_at_ms is not None and allows(task) else None

    def hold(self, task: Task) -> Hold | None:
        """Return why a cold task must not start. A hold that cannot be forced comes first."""
        if not self.is_due:
            return AWAITING_LEADER
        holds = (hold for hold in self._holds(task) if not (hold.may_force and self.is_forced))
        return min(holds, key=lambda hold: hold.may_force, default=None)

    def held(self, tasks: Iterable[Task]) -> dict[Hold, set[str]]:
        """Return the service names of those of the wanted tasks that wait, by their hold."""
        found: dict[Hold, set[str]] = {}
        for task in tasks:
            if self.is_cold(task.id) and may_ever_start(task):
                hold = self.hold(task) or Hold(task.status.volume_error)
                if hold.cause:
                    found.setdefault(hold, set()).add(task.service_name)
        return found

    def _holds(self, task: Task) -> Iterator[Hold]:
        cache = self._dependencies
        if self.lost_at_ms is None or self.may_be_clone():
            yield Hold("the managers do not accept this node")
        if not self.can_use_addresses():
            yield Hold("this host lacks the node's address, and may be a clone")
        if self.node_hold is not None:
            yield self.node_hold
        if task.id in self.record.replaced_task_ids:
            yield Hold("another node knows that the swarm has replaced or removed the task")
        if task.id not in self.record.task_ids:
            yield Hold("this node's file agent/assignments was damaged, or does not list the task")
        if not self.record.policy.stores_secrets and any(
            secret_references(task.spec, delivered=False)
        ):
            yield Hold("this node does not store secrets and project files")
        for name in cache.missing(task):
            yield Hold(f"this node has not received {name}")
        volumes = list(filter(None, map(cache.volumes.get, task.volumes.values())))
        is_needed = self.record.policy.is_needed_for_quorum
        yield from task_holds(task, volumes, is_needed_for_quorum=is_needed)
