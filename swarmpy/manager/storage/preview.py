"""Predicts where a deployment's data will be, with the functions that the `DataLocator` calls."""

from collections.abc import Callable, Collection, Container, Iterable, Iterator
from copy import deepcopy
from dataclasses import replace

from swarmpy.core.findings.catalogue import protection, storage
from swarmpy.core.findings.finding import demoted, is_risk, kind_name
from swarmpy.core.model.binds import all_constraints, without_files
from swarmpy.core.model.events import node_name
from swarmpy.core.model.service import is_current_version, rules_of
from swarmpy.core.model.task import has_node, is_live
from swarmpy.core.model.template_text import is_template
from swarmpy.core.model.volumes import (
    bound_path,
    data_kind,
    engine_name,
    export_of,
    is_derived,
    is_slot_volume,
    lookup_keys,
    mount_sources,
    mounted_volumes,
    nonlocal_data_reason,
    volume_uses,
    workloads_using,
)
from swarmpy.core.scheduler.node_info import host_ports
from swarmpy.core.storage import notes
from swarmpy.core.storage.affinity import AffinityState, group_of
from swarmpy.core.storage.anonymous import assign_volumes
from swarmpy.core.storage.backups.stack_policy import with_stack_policy
from swarmpy.core.storage.changes import DataChange, data_warnings
from swarmpy.core.storage.host_paths import PathState, Workload, locate_paths, path_uses
from swarmpy.core.storage.model import data_of, written_keys
from swarmpy.core.storage.other_stacks import (
    shared_export_errors,
    shared_paths,
    shared_volume_errors,
)
from swarmpy.core.storage.protection import has_copy, unprotected, without_backup
from swarmpy.core.storage.survey import Survey
from swarmpy.core.storage.volumes import binding
from swarmpy.core.storage.volumes.binding import VolumeUsers
from swarmpy.core.storage.volumes.options import ignored_options, option_difference, options_error
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.core.storage.volumes.relocation import delays_update, joins
from swarmpy.errors import WrongState
from swarmpy.manager.auth.namespaces import earlier_namespace
from swarmpy.manager.queries.volumes import volume_finder, with_free_engine_name
from swarmpy.manager.storage.binds import may_use_host_paths
from swarmpy.manager.storage.locator import binding_state, path_state, ties_host_paths, workload
from swarmpy.manager.storage.major_versions import major_version_findings
from swarmpy.manager.storage.passwords import password_findings
from swarmpy.manager.storage.users import (
    as_service,
    is_workload,
    tasks_of,
    volume_users,
    workloads_mounting,
)
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import CronJob, Service, Stack, Task, Volume
from swarmpy.pb.specs_pb2 import CONCURRENCY_POLICY_ALLOW, StackSpec, VolumeSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.view import View

_CONDITIONS = {
    kind.name
    for kind in (
        storage.VOLUME_BOUND, storage.REPLICAS_SHARE_NODE, storage.VOLUME_PER_NODE,
        storage.VOLUME_SPLIT, storage.PATH_SHARED, storage.PATH_SPLIT, storage.PATH_BOUND,
        storage.PATH_NOT_SHARED, storage.PATH_NOT_BOUND, storage.ANONYMOUS_VOLUME,
        protection.PER_NODE_UNPROTECTED, protection.FAILOVER_NEEDS_OTHER_DATA,
        protection.BACKUP_SERVICE_AMBIGUOUS, protection.STANDBY_CONSTRAINED,
        protection.BACKUP_SERVICE_MISSING,
        protection.BACKUP_NEEDS_REPOSITORY, protection.BACKUP_PLANNED, protection.STANDBY_PLANNED,
    )
}  # fmt: skip
"""The findings that describe a state, which every later deployment finds again."""
_FIRST_USE = {
    storage.EXTERNAL_VOLUME_MISSING.name, storage.OUTSIDE_WRITER.name,
    storage.PATH_DATA_ELSEWHERE.name,
}  # fmt: skip
"""These are risks for a new workload too. They are found again until it has had a task."""


class Preview:
    """The volumes and host paths as the scheduler will see them after a deployment."""

    def __init__(
        self,
        view: View,
        spec: StackSpec,
        survey: Survey,
        written: Iterable[Volume] = (),
        updated: Collection[str] = (),
    ) -> None:
        """`written` are the changed rows and `updated` the services with new tasks, if known."""
        self._view, self._stack, self._survey = view, spec.name, survey
        self._spec, self._updated = spec, updated
        self._stack_ids = {row.id for row in view.stacks.by("name", spec.name)}
        planned = (*(Service(spec=one) for one in spec.services),
                   *(as_service(CronJob(spec=one)) for one in spec.cron_jobs))  # fmt: skip
        self._after = {row.spec.name: row for row in planned}
        self._overlapping = {
            one.name
            for one in spec.cron_jobs
            if one.concurrency_policy == CONCURRENCY_POLICY_ALLOW and not one.may_wait_for_data
        }
        self._before = {row.spec.name: row for row in self._stored_workloads()}
        for name in self._after.keys() & self._before.keys():
            self._after[name].id = self._before[name].id
        self._stored = volume_finder(view)
        self._rows: dict[str, Volume] = {
            one.name: with_free_engine_name(view, Volume(spec=one))
            for one in spec.volumes
            if self._stored(one.name) is None
        }
        self._rows.update((row.spec.name, row) for row in written)
        tasks = [row.spec.task for row in self._after.values()]
        names = sorted({name for task in tasks for name in mounted_volumes(task)})
        self._volumes = [self._decide(name) for name in names if not is_template(name)]
        self._option_errors = [error for one in self._volumes for error in self._options_of(one)]
        self._has_backup = False
        self._paths: list[Volume] | None = None
        if any(any(mount_sources(task)) for task in tasks):
            self._locate_paths()

    def _stored_workloads(self) -> Iterator[Service]:
        for stack_id in self._stack_ids:
            services = filter(is_workload, self._view.services.by("stack_id", stack_id))
            cron_jobs = self._view.cron_jobs.by("stack_id", stack_id)
            jobs = (as_service(row) for row in cron_jobs if not (row.removing or row.standalone))
            rows = (row for row in (*services, *jobs) if not row.standalone)
            yield from (row for row in rows if not rules_of(row.spec).is_kubernetes)

    def _users(self, name: str) -> VolumeUsers:
        stored = volume_users(self._view, name)
        others = (row for row in stored.services if not self._is_replaced(row))
        own = (row for row in self._after.values() if name in mounted_volumes(row.spec.task))
        services = [*others, *own]
        tasks = [task for row in services for task in tasks_of(self._view, row.spec.name)]
        return VolumeUsers(name, services, tasks)

    def _is_replaced(self, service: Service) -> bool:
        return service.spec.name in self._before or service.spec.name in self._after

    def _decide(self, name: str) -> notes.PlannedVolume:
        volume, users = self.find(name) or binding.undeclared_volume(name), self._users(name)
        state = binding_state(self._view, name, self._survey, 0)
        is_new = self._stored(name) is None
        adopted = binding.with_compose_data(volume, users, state) if is_new else volume
        self._rows[name] = binding.decided(adopted, users, state)
        return notes.PlannedVolume(volume, self._rows[name], users, state)

    def _options_of(self, one: notes.PlannedVolume) -> Iterator[WrongState]:
        """Yield an error if a node has a volume that is new to the stack with other options."""
        name = one.after.spec.name
        spec = next((x for x in self._spec.volumes if x.name == name), None)
        if spec is None:
            return
        stored = self._stored(name)
        is_used = any(name in mounted_volumes(row.spec.task) for row in self._before.values())
        is_changed = (
            stored is not None
            and bool(stored.other_options)
            and ((stored.spec.driver, stored.spec.options) != (spec.driver, spec.options))
        )
        if not is_changed and (is_used or not nonlocal_data_reason(spec)):
            return
        compare = option_difference if is_changed else ignored_options
        nodes = self._view.nodes.by_id()
        node_ids = stored.other_options if stored and is_changed else nodes
        for node_id, facts in sorted(self._survey.of(engine_name(one.after), node_ids).items()):
            if difference := compare(spec, facts.options if facts.HasField("options") else None):
                where = node_name(nodes.get(node_id), node_id)
                yield options_error(engine_name(one.after), where, difference)

    def _workload(self, service: Service) -> Workload:
        found = workload(self._view, service)
        return found._replace(stack=self._stack) if service.spec.name in self._after else found

    def _locate_paths(self) -> None:
        view, state = self._view, path_state(self._view)
        others = [one for one in state.workloads if not self._is_replaced(one.service)]
        own = map(self._workload, self._after.values())
        is_enabled = state.nodes and ties_host_paths(view)
        workloads = [*others, *own] if is_enabled else []
        self._stored_path_state = replace(state, workloads=workloads)
        self._paths = locate_paths(self._path_state, self._survey)
        self._rows.update((key, row) for row in self._paths for key in lookup_keys(row))

    @property
    def _path_state(self) -> PathState:
        """It is not stored, because that cycle would keep the spec's files in memory."""
        return replace(self._stored_path_state, find_volume=self.find)

    def apply_backup_settings(self, spec: StackSpec, all_stacks: Callable[[], list[Stack]]) -> None:
        """Predict the policies of undeclared data, given the stacks after the deployment.

        They are read only if needed, because that read conflicts with every other deployment.
        """
        self._has_backup = spec.HasField("backup")
        declared = {one.name for one in spec.volumes}
        external = [one.after for one in self._volumes if one.after.spec.name not in declared]
        stacks = all_stacks() if self._paths or (external and self._has_backup) else []
        if self._has_backup:
            self._rows.update((row.spec.name, with_stack_policy(row, stacks)) for row in external)
        for row in self._paths or ():
            row.CopyFrom(with_stack_policy(row, stacks))

    def find(self, name: str) -> Volume | None:
        """Implement `VolumeLookup`."""
        row = self._rows.get(name) or self._stored(name)
        is_outdated = row is not None and data_kind(row).is_host_path and name not in self._rows
        return None if is_outdated else row

    def find_for_forecast(self, name: str) -> Volume | None:
        """Like `find`, but a volume that is going to move has no node."""
        row = self.find(name)
        if row is None or not self._will_move(row):
            return row
        return Volume(id=row.id, spec=row.spec, binding=row.binding)

    def _will_move(self, row: Volume) -> bool:
        node, users = self._view.nodes.find(owner_id(row)), self.users_of(row)
        if any(delays_update(service, row, node) for service in users):
            return True
        tasks = (Task(service_name=one.spec.name, spec=one.spec.task) for one in users)
        uses = (use for task in tasks for use in volume_uses(task, self.find))
        return any(joins(row, use.volume) for use in uses if use.volume and use.node_id)

    def users_of(self, volume: Volume) -> list[Service]:
        if not is_derived(volume):
            return list(self._users(volume.spec.name).services)
        names = workloads_using(volume)
        stored = (
            row for row in workloads_mounting(self._view, volume) if not self._is_replaced(row)
        )
        return [*stored, *(self._after[name] for name in names if name in self._after)]

    def name_volumes(self, task: Task) -> None:
        """Give a forecast's task the anonymous volumes of its slot."""
        task.stack_name = self._stack
        rows = self._view.volumes.by("anonymous_slot", f"{task.service_name}.{task.slot}")
        state = task.status.state
        assign_volumes(task, rows, ())
        task.status.state = state

    def adopted(self) -> Iterator[Volume]:
        """Yield the new pinned volumes that use data which the nodes already have."""
        return (
            one.after for one in self._volumes if one.after.engine_name != one.before.engine_name
        )

    def check(self) -> None:
        """Raise WrongState if it is not known which copy to use, or a service cannot reach it."""
        nodes = self._view.nodes.by_id()
        errors = [error for one in self._volumes for error in notes.volume_errors(one)]
        errors += self._option_errors
        if self._paths is not None:
            errors += notes.path_errors(self._paths, self._path_state, self._after, nodes)
        errors += (one for one in self._outside_writers() if isinstance(one, WrongState))
        notes.raise_any(errors)

    def _outside_writers(self) -> Iterator[WrongState | Finding]:
        """Only data that a workload gets for the first time has been surveyed."""
        written = (written_keys(row.spec.task, self.find) for row in self._after.values())
        keys = set[str]().union(*written)
        yield from notes.outside_writers(keys, self._stack, self._survey, self._view.nodes.by_id())
        tasks = (row.spec.task for row in self._before.values())
        before = {key for task in tasks for key in written_keys(task, self._stored)}
        new = [one for one in self._volumes if one.after.spec.name not in before]
        for one in new:
            users = map(self._workload, one.users.services)
            yield from shared_volume_errors(self._spec, one.after, users, self._view.nodes)
        if any(export_of(one.after.spec) for one in new):
            names = {one.after.spec.name for one in new}
            yield from shared_export_errors(self._spec, self._exports(), names)
        if self._paths and may_use_host_paths(self._view, self._stack):
            yield from shared_paths(self._spec, self._path_state, self._paths, before)

    def _exports(self) -> Iterator[tuple[Volume, list[Workload]]]:
        """Yield the volumes of all stacks that are on NFS or CIFS, with their users."""
        rows = {row.spec.name: row for row in self._view.volumes if not row.removing} | self._rows
        for row in rows.values():
            if export_of(row.spec):
                yield row, [self._workload(one) for one in self.users_of(row)]

    def findings(self) -> Iterator[Finding]:
        """Yield what the deployment means for data. Lasting conditions are demoted."""
        changed, at_risk = self._changed()
        writers = (one for one in self._outside_writers() if isinstance(one, Finding))
        for one in (*self._locations(), *writers, *self.data_warnings(self._after)):
            names = at_risk if is_risk(one) and kind_name(one) in _CONDITIONS else changed
            is_lasting = kind_name(one) in _CONDITIONS | _FIRST_USE and names.isdisjoint(
                one.objects
            )
            yield demoted(one, unless=not is_lasting)
        before = unprotected(self._before.values(), self._stored)
        after = unprotected(self._after.values(), self.find, lambda _: self._has_backup)
        yield from notes.no_backup_notes(without_backup(before), without_backup(after))
        for row in (x for x in self._paths or () if self._after.keys() & workloads_using(x)):
            stored = self._stored(row.spec.name) or Volume()
            for one in notes.policy_notes(row, (), self._view.repositories):
                is_new = stored.spec.backup != row.spec.backup
                yield demoted(one, unless=is_new and (has_copy(stored) or not is_risk(one)))

    def _changed(self) -> tuple[set[str], set[str]]:
        """Return the workloads, volumes and paths that change, and those that may have data."""
        changed = {
            name
            for name, row in self._after.items()
            if name not in self._before
            or _storage_inputs(self._before[name]) != _storage_inputs(row)
        }
        tasks = (self._after[name].spec.task for name in changed)
        keys = {data.key for task in tasks for data in data_of(task, self.find)}
        at_risk = changed & self._before.keys()
        for one in self._volumes:
            spec, users = one.after.spec, (row.spec.name for row in one.users.services)
            stored = self._stored(spec.name) or Volume()
            if _settings(stored.spec) != _settings(spec) or not changed.isdisjoint(users):
                keys.add(spec.name)
                at_risk.update([spec.name] if one.after.node_ids else ())
        return changed | keys, at_risk

    def _locations(self) -> Iterator[Finding]:
        view, state = self._view, AffinityState((), self.find, self.users_of)
        nodes = view.nodes.by_id()
        for one in self._volumes:
            will_move, users = self._will_move(one.after), one.users.services
            yield from notes.volume_notes(one, will_move=will_move)
            seeds = [one.after] if one.after.spec.HasField("standby") else []
            group = filter(None, map(self.find, group_of(seeds, state).keys))
            policies = notes.policy_notes(
                one.after, nodes.values(), view.repositories, group, users, will_move=will_move
            )
            was_protected = has_copy(self._stored(one.after.spec.name))
            for found in (*policies, *notes.command_notes(one.after, self._after.values())):
                yield demoted(found, unless=was_protected or not is_risk(found))
        if self._paths is not None:
            uses = [
                use for key, use in path_uses(self._path_state).items() if key[0] in self._after
            ]
            yield from notes.path_notes(uses, self._paths, self._survey, self._path_state.nodes)
            yield from notes.unrecorded_path_notes(self._after.values(), self.find)

    def data_warnings(self, names: Container[str]) -> Iterator[Finding]:
        """Yield the warnings about mounts, as if only these workloads remained."""
        after = {name: row for name, row in self._after.items() if name in names}
        kept, nodes = self._kept(), self._view.nodes.by_id()
        states = self._before, after, self._stored, self.find
        change = DataChange(
            *states, kept, nodes, self._updated, self._overlapping, self._has_other_users
        )
        yield from _data_findings(self._view, change)
        yield from password_findings(self._view, change, self._spec.secrets)
        yield from major_version_findings(self._view, change)

    def _has_other_users(self, row: Volume) -> bool:
        return not all(map(self._is_replaced, workloads_mounting(self._view, row)))

    def _kept(self) -> list[Volume]:
        """Return the stack's anonymous volumes, and its other data that no other stack uses."""
        view, found = self._view, []
        for row in view.volumes if self._after or self._before else ():
            if is_derived(row):
                is_own = self._stack in {row.anonymous.stack, row.host_path.stack}
            else:
                is_orphan = row.stack_id and row.stack_id not in view.stacks
                is_set_aside = row.origin_stack == earlier_namespace(self._stack)
                is_own = row.stack_id in self._stack_ids or (
                    bool(is_orphan and not is_set_aside)
                    and row.spec.name.startswith(f"{self._stack}_")
                )
            is_used = is_own and self._has_other_users(row)
            is_other_kind = is_slot_volume(row) or row.standalone or row.HasField("claim")
            is_other_kind |= bool(bound_path(row.spec)) and not is_derived(
                row
            )  # see its path's row
            if is_own and row.node_ids and not (row.removing or is_used or is_other_kind):
                found.append(row)
        return found


def _data_findings(view: View, change: DataChange) -> Iterator[Finding]:
    """Yield `data_warnings`, and the risks for replicas that an unfinished update has left."""
    yield from (found := list(data_warnings(change)))
    behind = {}
    for name, row in change.before.items():
        tasks = filter(is_live, view.tasks.by("service_id", row.id))
        if row.previous_spec.name and not all(is_current_version(row, x) for x in tasks):
            behind[name] = deepcopy(row)
            behind[name].spec.task.CopyFrom(row.previous_spec.task)
    if behind:
        risks = filter(is_risk, data_warnings(replace(change, before={**change.before, **behind})))
        yield from (one for one in risks if one not in found)


def _settings(spec: VolumeSpec) -> dict[str, object]:
    return {field.name: value for field, value in spec.ListFields() if field.name != "labels"}


def _storage_inputs(service: Service) -> tuple[object, ...]:
    """Return the parts of a spec that decide where its data is."""
    task, ports = service.spec.task, host_ports(service.spec.endpoint.ports)
    data = [one._replace(mount=without_files(one.mount)) for one in data_of(task)]
    return data, task.placement, binding.concurrency(service), set(ports)


def warn_of_restart(view: View, service: Service) -> None:
    """Give the risks of replacing a service's tasks without a change to its mounts."""
    name, find = service.spec.name, volume_finder(view)
    anonymous = [row for row in view.volumes.by("workload", name) if data_kind(row).is_anonymous]
    if not anonymous:
        return
    same = {name: service}
    change = DataChange(same, same, find, find, anonymous, view.nodes.by_id(), [name])
    for finding in filter(is_risk, data_warnings(change)):
        warn(finding)


def check_update(view: View, old: Service, new: Service) -> None:
    """Give the warnings of `data_warnings` for a change to one service.

    Raises:
        WrongState: its constraints would take running tasks away from their host path.
    """
    name, find, nodes = old.spec.name, volume_finder(view), view.nodes.by_id()
    if old.spec.task == new.spec.task:
        return
    rows = view.volumes.by("workload", name)
    is_running = any(is_live(task) and has_node(task) for task in tasks_of(view, name))
    for row in rows if is_running else ():
        notes.check_constraints(row, old, new, nodes)
    if (rules := list(all_constraints(new.spec.task))) != list(all_constraints(old.spec.task)):
        for row in filter(None, map(find, sorted(mounted_volumes(new.spec.task)))):
            if finding := notes.constrained_standby(row, rules, nodes.values()):
                warn(finding)
    anonymous = [row for row in rows if data_kind(row).is_anonymous]
    change = DataChange({name: old}, {name: new}, find, find, anonymous, nodes, [name])
    for findings_of in (_data_findings, password_findings, major_version_findings):
        for finding in findings_of(view, change):
            warn(finding)
