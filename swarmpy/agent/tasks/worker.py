"""Applies assignments: keeps one runner per assigned task and removes everything else.

full set   unassigns the tasks that it does not list, and removes orphaned containers
diff       applies only to the current version; otherwise the session is restarted
"""

import asyncio
from collections.abc import Callable, Collection, Iterable
from typing import Any

import structlog

from swarmpy.agent.network.routes import RouteSync
from swarmpy.agent.storage.volumes.inventory import VolumeSync
from swarmpy.agent.tasks.host_shutdown import stop_in_order
from swarmpy.agent.tasks.stopping import by_task, stop_task
from swarmpy.agent.tasks.task_runner import RunnerContext, TaskRunner
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.container.state import Container
from swarmpy.core.model.node import ENGINE_ERROR
from swarmpy.errors import SwarmPyError, Unavailable
from swarmpy.pb.dispatcher_pb2 import Assignment, AssignmentDiff, AssignmentRemoval, AssignmentSet
from swarmpy.pb.health_pb2 import HealthRule
from swarmpy.pb.http_pb2 import TaskTraffic
from swarmpy.pb.objects_pb2 import Network, NodeFault, Task, TaskStatus
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import TASK_STATE_ACCEPTED, TASK_STATE_READY, TASK_STATE_RUNNING

log = structlog.get_logger()

SWEEP_RETRY_S = 5.0


class Worker:
    """Holds this node's assignments and their task runners."""

    def __init__(
        self,
        context: RunnerContext,
        routes: RouteSync,
        volumes: VolumeSync,
        task_added: asyncio.Event,
    ) -> None:
        self.task_added = task_added
        """Wakes all current waiters when a task is added. It never stays set."""
        self._context = context
        self._routes = routes
        self._volumes = volumes
        self._runners: dict[str, TaskRunner] = {}
        self.tables: dict[str, dict[str, Any]] = {
            **context.dependencies.tables(),
            "service_endpoints": routes.balancers,
            "guards": routes.guards,
            "routes": routes.http.routes,
            "server_certificates": routes.http.certificates,
            "ingress_settings": routes.http.settings,
        }
        """The assigned objects other than tasks, by table name."""
        self.on_assignments: Callable[[], None] = lambda: None
        """Called after each change from the leader, before any task acts on it."""
        self.on_denied: Callable[[], None] = lambda: None
        self._orphans: set[str] = set()
        """Ids of the unassigned tasks whose containers are being removed."""
        self._version = 0
        self._is_shutting_down = False
        self._group: TaskGroup | None = None
        self._sweep_due = asyncio.Event()
        self.files_due = asyncio.Event()
        """Set when live files may have changed."""

    async def run(self) -> None:
        """Resume the checkpointed tasks and run new assignments, until cancelled."""
        async with TaskGroup() as group:
            self._group = group
            for task in self._context.checkpoints.load():
                self._start_runner(task)
                if task.status.state >= TASK_STATE_ACCEPTED:
                    self._context.reporter.report(task.id, task.status)
            self._context.changed.set()
            await self._sweep()

    async def stop_for_shutdown(self, *, has_peers: bool) -> None:
        self._is_shutting_down = True
        await stop_in_order(self._runners.values(), has_peers=has_peers)

    async def tasks_changed(self) -> list[Task]:
        """Wait until a task has changed since the last call, then return `recent_tasks`."""
        await self._context.changed.wait()
        self._context.changed.clear()
        return self.recent_tasks()

    def notify_changed(self) -> None:
        """Make `tasks_changed` return."""
        self._context.changed.set()

    def tasks(self) -> list[Task]:
        """Return all local tasks, each with its last reported status."""
        return [runner.task for runner in self._runners.values()]

    def recent_tasks(self) -> list[Task]:
        """Like `tasks`, without the ended ones whose service has a newer task on this node."""
        runners = self._runners.values()
        ordered = sorted(runners, key=lambda x: (x.assigned.sequence, x.assigned.created_at_ms))
        newest = {runner.assigned.service_id: runner for runner in ordered}
        return [
            runner.task
            for runner in runners
            if runner.status.state <= TASK_STATE_RUNNING
            or runner is newest[runner.assigned.service_id]
            or runner.assigned.loopback_ports  # an ended task still reserves these ports
        ]

    def tasks_matching(self, matches: Callable[[TaskSpec], bool]) -> list[Task]:
        return [runner.task for runner in self._runners.values() if matches(runner.assigned.spec)]

    def wanted_ids(self) -> list[str]:
        """Return the tasks that the managers want to run, also if they have just ended."""
        runners = self._runners.items()
        return [key for key, one in runners if one.assigned.desired_state <= TASK_STATE_RUNNING]

    def wanted_tasks(self) -> list[Task]:
        return [runner.task for runner in self._runners.values() if runner.is_wanted]

    def networks(self) -> list[Network]:
        return list(self._context.dependencies.networks.values())

    def statuses(self) -> list[tuple[str, TaskStatus]]:
        """Return the id and last reported status of every local task."""
        return [(task_id, runner.status) for task_id, runner in self._runners.items()]

    def check_faults(self) -> list[NodeFault]:
        """Return one fault for each service whose health check the engine cannot run."""
        faults: dict[str, NodeFault] = {}
        for runner in self._runners.values():
            if error := runner.check_error:
                task = runner.assigned
                faults[task.service_id] = NodeFault(
                    reason=ENGINE_ERROR,
                    cause=f"the engine cannot run the health check of {task.service_name}: {error}",
                    remedy="on that host, check the disks and journalctl -u docker",
                    service_id=task.service_id,
                )
        return list(faults.values())

    def status(self, task_id: str) -> TaskStatus | None:
        """Return a task's last reported status; None if the task is not on this node."""
        runner = self._runners.get(task_id)
        return None if runner is None else runner.status

    def find_task(self, task_id: str) -> Task | None:
        """Return a local task, with its last reported status."""
        runner = self._runners.get(task_id)
        return None if runner is None else runner.task

    def pid_of(self, task_id: str) -> int | None:
        """Implements `PidLookup`."""
        runner = self._runners.get(task_id)
        return None if runner is None else runner.pid

    def apply_stored(self, items: Iterable[Assignment]) -> None:
        """Serve the assignments of an earlier daemon. They remove and rewrite nothing."""
        self._put(items)
        self._routes.serve(is_stored=True)
        self._context.overlays.refresh()
        for runner in self._runners.values():
            runner.reconsider()

    def set_health_rule(self, task_id: str, rule: HealthRule) -> None:
        """Apply a decision that the node has taken itself. The next leader's rule replaces it."""
        runner = self._runners[task_id]
        task = runner.task
        task.health_rule.CopyFrom(rule)
        runner.assign(task)

    # --- input from the managers

    def apply_set(self, assigned: AssignmentSet) -> None:
        """Replace all assignments with a full set."""
        self._version = assigned.version
        for objects in self.tables.values():
            objects.clear()
        self._routes.serve(is_stored=False)
        offline = self._context.offline
        self._context.gate.is_synced = offline.had_leader = offline.has_leader = True
        offline.lost_at_ms = None
        offline.record.policy.CopyFrom(assigned.offline)
        self._routes.assigned_index = max(self._routes.assigned_index, assigned.routes_index)
        tasks = self._apply_items(assigned.items)
        for task in tasks:
            status = self._runners[task.id].status
            if status.state > task.status.state:
                self._context.reporter.report(task.id, status)
        assigned_ids = {task.id for task in tasks}
        for task_id, runner in self._runners.items():
            if task_id not in assigned_ids:
                runner.unassign()
        self._context.overlays.mark_synced()
        self._sweep_due.set()
        self.on_assignments()

    def apply_diff(self, diff: AssignmentDiff) -> None:
        """Apply an incremental change to the assignments.

        Raises:
            Unavailable: an earlier diff was missed.
        """
        if diff.applies_to != self._version:
            raise Unavailable(
                f"missed an assignment update: the diff applies to version {diff.applies_to}, "
                f"but this node has version {self._version}"
            )
        self._version = diff.results_in
        self._routes.assigned_index = max(self._routes.assigned_index, diff.routes_index)
        networks = dict(self.tables["networks"])
        self._apply_items(diff.changed)
        for removal in diff.removed:
            self._apply_removal(removal)
        if networks != self.tables["networks"]:
            self._context.overlays.refresh()
        if diff.HasField("offline"):
            self._context.offline.record.policy.CopyFrom(diff.offline)
        self.on_assignments()

    def end_session(self, *, is_denied: bool = False) -> None:
        """Record that a session, or an attempt to open one, has ended.

        Nothing starts any more if the managers deny that the node is a member, because its tasks
        have then been replaced.
        """
        if is_denied:
            self._context.offline.lost_at_ms = None
            self.on_denied()
        elif self._context.offline.has_leader:
            self._context.offline.lost_at_ms = self._context.time.now_ms()
            self._context.offline.leader_lost.set()
            for runner in map(self._runners.__getitem__, self.wanted_ids()):
                if not runner.is_wanted:
                    runner.wake()  # it has ended, and now gets no replacement
        self._context.offline.has_leader = False

    def mark_unrouted(self, task_ids: Iterable[str]) -> None:
        """Record that no node routes new traffic to these tasks."""
        for task_id in task_ids:
            if task_id in self._runners:
                self._runners[task_id].mark_unrouted()

    def set_traffic(self, changes: Iterable[TaskTraffic]) -> None:
        """Record what the routers still have open to draining tasks."""
        for traffic in changes:
            if traffic.task_id in self._runners:
                self._runners[traffic.task_id].set_traffic(traffic)

    def set_live_nodes(self, node_ids: Collection[str]) -> None:
        """Record which nodes gossip considers alive."""
        self._context.gate.live_nodes = node_ids

    def _put(self, items: Iterable[Assignment]) -> list[Task]:
        """Put the objects other than tasks into their tables, and return the tasks."""
        tasks = []
        for item in items:
            kind = item.WhichOneof("item")
            if kind == "task":
                tasks.append(item.task)
            elif kind is not None:
                value = getattr(item, kind)
                table = kind if kind in self.tables else f"{kind}s"
                self.tables[table][value.id] = value
        return tasks

    def _apply_items(self, items: Iterable[Assignment]) -> list[Task]:
        """Store the assignments. Tasks come last, because they depend on the other objects."""
        tasks = self._put(items)
        self._routes.refresh()
        self._volumes.refresh()
        self.files_due.set()
        for task in tasks:
            if task.id in self._runners:
                self._runners[task.id].assign(task)
            else:
                self._start_runner(task)
        for runner in self._runners.values():
            if runner.status.state < TASK_STATE_READY:
                runner.reconsider()
        return tasks

    def _apply_removal(self, removal: AssignmentRemoval) -> None:
        if removal.table == "tasks":
            if removal.id in self._runners:
                self._runners[removal.id].unassign()
        elif removal.table in self.tables:
            self.tables[removal.table].pop(removal.id, None)
            self._routes.refresh()
        else:
            log.warning("unknown_removal_table", table=removal.table)

    # --- execution

    def _start_runner(self, task: Task) -> None:
        assert self._group is not None, "assignments arrive only while the worker runs"
        self._context.overlays.add_task(task)
        runner = TaskRunner(task, self._context)
        if self._is_shutting_down:
            runner.stop_for_shutdown()
        self._runners[task.id] = self._context.gate.tasks[task.id] = runner
        self._group.create_task(self._run(task.id, runner), name=f"task {task.id}")
        self.task_added.set()
        self.task_added.clear()

    async def _run(self, task_id: str, runner: TaskRunner) -> None:
        await runner.run()
        del self._runners[task_id], self._context.gate.tasks[task_id]
        self._context.overlays.remove_task(task_id)
        self._context.changed.set()

    async def _sweep(self) -> None:
        """After each full set, remove this node's containers that belong to no assigned task."""
        while True:
            await self._sweep_due.wait()
            self._sweep_due.clear()
            try:
                await self._remove_orphans()
            except (SwarmPyError, OSError) as error:
                await self._sweep_later(error)

    async def _remove_orphans(self) -> None:
        """Begin to remove each one separately, so that a long grace period delays no other."""
        assert self._group is not None, "the sweep runs while the worker does"
        for task_id, containers in by_task(await self._context.runtime.containers()).items():
            if task_id not in self._runners and task_id not in self._orphans:
                self._orphans.add(task_id)
                self._group.create_task(self._remove_orphan(task_id, containers))

    async def _remove_orphan(self, task_id: str, containers: list[Container]) -> None:
        context = self._context
        log.warning(
            "orphan_removed",
            task=task_id,
            running=any(container.running for container in containers),
        )
        try:
            await stop_task(context.runtime, context.clock, context.host, containers)
            await context.runtime.remove(task_id)
        except (SwarmPyError, OSError) as error:
            await self._sweep_later(error)
        finally:
            self._orphans.discard(task_id)

    async def _sweep_later(self, error: Exception) -> None:
        log.warning("sweep_postponed", error=str(error))
        await self._context.clock.sleep(SWEEP_RETRY_S)
        self._sweep_due.set()
