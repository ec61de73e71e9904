"""Takes the leader's decisions about this node's unhealthy tasks while there is no leader.

Such nodes announce a summary of each task by gossip, as an endpoint without an address. Of a node
that announces none, only the ready tasks are known, and they count as healthy.
"""

from collections import defaultdict
from typing import Final

from swarmpy.agent.pressure_watch import PressureWatch
from swarmpy.agent.tasks.task_runner import RunnerContext
from swarmpy.agent.tasks.worker import Worker
from swarmpy.core.container.restarts.offline_restart import OFFLINE_AFTER_MS, may_restart_offline
from swarmpy.core.health.decision import replica_health, review
from swarmpy.core.model.task import is_live, occupies_slot, should_run
from swarmpy.interfaces import GossipMembership
from swarmpy.pb.gossip_pb2 import GOSSIP_HEALTH_HEALTHY, GOSSIP_HEALTH_STARTING, GossipEndpoint
from swarmpy.pb.health_pb2 import ReplicaHealth
from swarmpy.pb.objects_pb2 import Task

SUMMARIES: Final = "task-health"
ANNOUNCE_AFTER_S: Final = 7.0
"""Longer than an election, and early enough to reach the other nodes before they decide."""
INTERVAL_S: Final = 1.0


class OfflineHealth:
    def __init__(
        self,
        context: RunnerContext,
        worker: Worker,
        membership: GossipMembership,
        pressure: PressureWatch,
    ) -> None:
        self._context = context
        self._worker = worker
        self._membership = membership
        self._pressure = pressure
        self._own: list[ReplicaHealth] = []

    def announcements(self) -> list[GossipEndpoint]:
        return [
            GossipEndpoint(
                network_id=SUMMARIES,
                task_id=one.task_id,
                health=GOSSIP_HEALTH_STARTING,
                replica=one,
            )
            for one in self._own
        ]

    async def run(self) -> None:
        gate, clock = self._context.offline, self._context.clock
        while True:
            await clock.sleep(ANNOUNCE_AFTER_S)
            while gate.lost_at_ms is not None:
                await self._review()
                await clock.sleep(INTERVAL_S)
            self._announce([])
            gate.leader_lost.clear()
            await gate.leader_lost.wait()

    async def _review(self) -> None:
        is_failing = any(status.failing_checks for _, status in self._worker.statuses())
        can_start = is_failing and await self._pressure.can_start_tasks()
        lost_ms, now_ms = self._context.offline.lost_at_ms, self._context.time.now_ms()
        tasks = [
            task
            for task in self._worker.tasks()
            if occupies_slot(task) and task.HasField("health_rule")
        ]
        for task in tasks:
            task.updated_at_ms = now_ms  # it limits the times of a status

        def can_restart(task: Task) -> bool:
            return can_start and may_restart_offline(task)

        self._announce([replica_health(task, can_restart=can_restart(task)) for task in tasks])
        if lost_ms is None or now_ms < lost_ms + OFFLINE_AFTER_MS or not tasks:
            return
        replicas = self._replicas()
        for task in filter(should_run, filter(is_live, tasks)):
            rule, _ = review(
                task, replicas.__getitem__, now_ms, can_restart=can_restart(task), is_held=False
            )
            if rule != task.health_rule:
                self._worker.set_health_rule(task.id, rule)

    def _announce(self, summaries: list[ReplicaHealth]) -> None:
        if summaries != self._own:
            self._own = summaries
            self._context.changed.set()

    def _replicas(self) -> defaultdict[str, list[ReplicaHealth]]:
        """Return what is known of all tasks, by service id."""
        known: dict[str, ReplicaHealth] = {}
        for one in self._membership.picture.endpoints.values():
            if one.network_id == SUMMARIES:
                known[one.task_id] = one.replica
            elif one.service_id and one.health == GOSSIP_HEALTH_HEALTHY:
                ready = ReplicaHealth(
                    task_id=one.task_id,
                    service_id=one.service_id,
                    is_healthy=True,
                    is_available=True,
                )
                known.setdefault(one.task_id, ready)
        known.update((summary.task_id, summary) for summary in self._own)
        replicas = defaultdict(list)
        for summary in known.values():
            replicas[summary.service_id].append(summary)
        return replicas
