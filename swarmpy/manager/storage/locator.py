"""Stores where the data of volumes and host paths is, before any of their tasks is scheduled.

The decisions are in core/storage/volumes/binding.py and core/storage/host_paths.py. A plan calls
the same functions (preview.py).
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache, partial
from typing import ClassVar, Final

from swarmpy.core.auth.pod_security import runs_host_processes
from swarmpy.core.model.actions import Action, BindVolume, Decision, DeleteRow
from swarmpy.core.model.binds import bind_mounts
from swarmpy.core.model.node import is_down, is_ready
from swarmpy.core.model.service import desired_replicas, rules_of
from swarmpy.core.model.task import has_node, is_live
from swarmpy.core.model.template_text import is_template
from swarmpy.core.model.volumes import (
    bound_path,
    data_kind,
    is_bound,
    mount_sources,
    mounted_volumes,
    workload_of,
    workloads_using,
)
from swarmpy.core.storage.host_paths import PathState, Workload, locate_paths, unlocated_workloads
from swarmpy.core.storage.survey import Survey
from swarmpy.core.storage.volumes import binding
from swarmpy.core.storage.volumes.identity import discarded_keys
from swarmpy.core.storage.volumes.reattach import stop_waiting
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.base import Controller, wait_for_either
from swarmpy.manager.queries.selectors import cluster_settings
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.storage.users import (
    as_service,
    is_workload,
    tasks_of,
    volume_users,
)
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_PAUSED, Service, Task, Volume
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange

HOST_PATHS: Final = "/"
"""The one key for all host paths, which can overlap. The other keys are names of volumes."""
VERIFY_MS: Final = 10_000
CONNECT_WAIT_S: Final = 15.0
"""How long a survey waits for the nodes that have yet to connect to a new leader."""


def binding_state(view: View, name: str, survey: Survey, now_ms: int) -> binding.BindingState:
    survey.discarded |= discarded_keys(view.volumes.by("name", name))
    return binding.BindingState(
        view.nodes.by_id(),
        survey,
        now_ms,
        is_enabled=not cluster_settings(view).per_node_volumes,
    )


def binding_actions(view: View, name: str, survey: Survey, now_ms: int) -> tuple[Action, ...]:
    """Return the actions that decide the binding of a mounted name, if any are due."""
    volume, users = volume_finder(view)(name), volume_users(view, name)
    if volume is None:
        if is_template(name) or not users.services or view.volumes.by("name", name):
            return ()  # an earlier one may still be being removed
        volume = binding.undeclared_volume(name)
    return binding.reconcile(volume, users, binding_state(view, name, survey, now_ms))


def workload(view: View, service: Service) -> Workload:
    stack = view.stacks.find(service.stack_id)
    return Workload(
        service, partial(tasks_of, view, service.spec.name), stack.name if stack else ""
    )


def path_state(view: View) -> PathState:
    """Return the input for `locate_paths`. It has no workloads while paths are not recorded."""
    nodes = {node.id: node for node in view.nodes if not runs_host_processes(node)}
    rows = [row for row in view.volumes.by("kind", "host_path") if not row.removing]
    services = {row.id: row for row in view.services.by("has_bind_mount", "yes")}
    services.update((row.id, row) for row in view.services.by("update", "paused"))
    for volume in view.volumes.by("kind", "binds_path"):
        services.update((row.id, row) for row in view.services.by("volume", volume.spec.name))
    cron_jobs = (row for row in view.cron_jobs if any(mount_sources(row.spec.job.task)))
    found = [
        *filter(is_workload, services.values()),
        *(as_service(row) for row in cron_jobs if not row.removing),
    ]
    is_enabled = found and nodes and ties_host_paths(view)
    workloads = [workload(view, row) for row in found] if is_enabled else []
    return PathState(workloads, rows, volume_finder(view), nodes)


def ties_host_paths(view: View) -> bool:
    return not cluster_settings(view).per_node_volumes


def awaits_location(view: View, now_ms: int) -> Callable[[Task], bool]:
    """Return a test for whether the `DataLocator` has yet to decide where a task's data is."""
    is_due = cache(lambda name: bool(binding_actions(view, name, Survey(), now_ms)))
    unlocated = cache(lambda: unlocated_workloads(path_state(view)))

    def awaits(task: Task) -> bool:
        if any(map(is_due, mounted_volumes(task.spec))):
            return True
        return any(mount_sources(task.spec)) and workload_of(task) in unlocated()

    return awaits


def _path_steps(view: View, survey: Survey) -> Iterator[Action]:
    state = path_state(view)
    located = locate_paths(state, survey)
    stored = {row.id: row for row in state.rows}
    for row in located:
        old = stored.pop(row.id, None)
        tasks = [task for name in workloads_using(row) for task in tasks_of(view, name)]
        unaware = tuple(
            task.id
            for task in tasks
            if is_live(task) and has_node(task) and task.node_id in row.node_ids
            if row.spec.name not in task.volumes and _has_source(task, row)
        )
        if row != old or unaware:
            yield BindVolume(row, unaware)
        if old is not None and is_bound(old) and old.node_ids != row.node_ids:
            yield from stop_waiting(old, tasks)
    yield from (DeleteRow("volumes", row_id) for row_id in stored)


def _has_source(task: Task, row: Volume) -> bool:
    sources = {user.source for user in row.host_path.users if user.workload == workload_of(task)}
    return not sources.isdisjoint(mount_sources(task.spec))


class DataLocator(Controller):
    """Repeats a decision that needs facts from the nodes, after it has asked them."""

    tables: ClassVar[tuple[str, ...]] = (
        "volumes", "services", "cron_jobs", "tasks", "nodes", "clusters",
    )  # fmt: skip

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._survey = Survey()
        self._waiting: dict[str, None] = {}
        """The keys whose decision needs `_survey.unasked`."""
        self._per_node_volumes = False

    def keys(self, view: View) -> Iterable[str]:
        self._per_node_volumes = cluster_settings(view).per_node_volumes
        declared = (row.spec.name for row in view.volumes if not data_kind(row).is_host_path)
        of_cron_jobs = (
            name for row in view.cron_jobs for name in mounted_volumes(row.spec.job.task)
        )
        return dict.fromkeys(
            (HOST_PATHS, *declared, *view.services.distinct("volume"), *of_cron_jobs)
        )

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        rows = [row for row in (change.old, change.new) if row is not None]
        match change.table:
            case "volumes":
                return [HOST_PATHS if bound_path(rows[0].spec) else rows[0].spec.name]
            case "services" | "cron_jobs":
                specs = [
                    row.spec.task if change.table == "services" else row.spec.job.task
                    for row in rows
                ]
                if change.table == "services":
                    paused = (row for row in rows if row.rollout.state == ROLLOUT_STATE_PAUSED)
                    specs += (row.previous_spec.task for row in paused)
                names = [name for spec in specs for name in mounted_volumes(spec)]
                has_paths = any(any(True for _ in bind_mounts(spec)) for spec in specs)
                has_paths |= bool(names and self.store.view.volumes.by("kind", "binds_path"))
                return [*names, HOST_PATHS] if has_paths else names
            case "clusters":
                view = self.store.view
                is_same = cluster_settings(view).per_node_volumes == self._per_node_volumes
                return [] if is_same else self.keys(view)
            case _:
                has_paths = bool(self.store.view.services.among("has_bind_mount", ["yes"])) or bool(
                    self.store.view.volumes.among("kind", ["host_path", "binds_path"])
                )
                nodes = rows if change.table == "nodes" else ()
                states = {row.status.state for row in nodes}
                return [HOST_PATHS] if has_paths and (len(states) > 1 or len(rows) == 1) else []

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        view = self.store.view
        if (service := view.services.find(service_id)) is None:
            return
        for name in mounted_volumes(service.spec.task):
            if not all(row.binding for row in view.volumes.by("name", name)):
                yield name
        is_single = rules_of(service.spec).is_docker and desired_replicas(service) == 1
        if is_single and any(mount_sources(service.spec.task)):
            yield HOST_PATHS  # it may just have had several replicas

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        survey = Survey(self._survey.facts, discarded=self._survey.discarded)
        if key == HOST_PATHS:
            actions = tuple(_path_steps(view, survey))
        else:
            actions = binding_actions(view, key, survey, now_ms)
        if survey.unasked and self.ask_nodes is not None:
            self._survey.unasked |= survey.unasked
            self._waiting[key] = None
            return Decision()
        rows = view.volumes.by("kind", "host_path") if key == HOST_PATHS else ()
        is_unverified = any(row.host_path.unverified for row in rows)
        return Decision(actions, now_ms + VERIFY_MS if is_unverified else None)

    async def gather(self) -> Iterable[str]:
        if not self._waiting or self.ask_nodes is None:
            if not self._has_work:
                self._survey = Survey()  # facts soon become outdated
            return ()

        def are_connected(view: View) -> bool:
            return all(is_ready(node) or is_down(node) for node in view.nodes)

        if not are_connected(self.store.view):
            connecting = self.store.until(are_connected, ("nodes",))
            await wait_for_either(connecting, self._clock.sleep(CONNECT_WAIT_S))
        await self.ask_nodes(self._survey)
        keys, self._waiting = self._waiting, {}
        return keys
