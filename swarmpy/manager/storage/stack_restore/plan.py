"""Plans the restore of a stack: which volume gets which snapshot, and what stands in the way."""

import re
from collections.abc import Container, Iterable, Iterator, Mapping
from functools import partial
from typing import Final

from swarmpy.core.findings.catalogue import storage
from swarmpy.core.findings.catalogue.fallback import (
    OLD_VERSION_ON_CHANGED_DATA,
    RESTORE_POINT_AVAILABLE,
)
from swarmpy.core.findings.catalogue.images import MAJOR_VERSION_CHANGED
from swarmpy.core.findings.consent import in_request
from swarmpy.core.findings.finding import kind_name
from swarmpy.core.model.binds import is_within
from swarmpy.core.model.volumes import (
    data_kind,
    describe,
    is_per_node,
    nonlocal_data_reason,
)
from swarmpy.core.release.composition import Composition, as_revision
from swarmpy.core.storage.anonymous import may_mount
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.core.storage.model import written_keys
from swarmpy.core.storage.stack_restore.selection import oldest_data_ms, release_for
from swarmpy.core.storage.volumes.binding import is_plain
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.errors import InvalidInput, NotFound, StateConflict, WrongState
from swarmpy.manager.auth.admission import CALLER
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy import deployment
from swarmpy.manager.deploy.history.stored import revisions_of
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.storage.backups.api import not_retried
from swarmpy.manager.storage.recovery.api import MAX_TIME_MS
from swarmpy.manager.storage.restore_points.members import stack_data
from swarmpy.manager.storage.stack_restore import transitions
from swarmpy.manager.storage.stack_restore.admission import reject_if_restoring
from swarmpy.manager.storage.stack_restore.lookup import find_point
from swarmpy.manager.storage.stack_restore.permissions import require_permissions
from swarmpy.manager.storage.stack_restore.placement import choose_nodes
from swarmpy.manager.storage.stack_restore.revision import resolve_revision
from swarmpy.manager.storage.users import all_workloads, workloads_mounting
from swarmpy.pb.control_pb2 import RestoreStackResponse, StackChange
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_BOUND, Stack, StackRevision, Volume
from swarmpy.pb.restore_points_pb2 import (
    RESTORE_POINT_TRIGGER_RESTORE,
    RestorePoint,
    RestorePointMember,
)
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.stack_restore_pb2 import (
    STACK_RESTORE_PHASE_DOWNLOADING,
    RestoreStackRequest,
    StackRestore,
)
from swarmpy.rpc.call_warnings import reported_to, warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

_ABOUT_CURRENT_DATA: Final = frozenset(
    kind.name
    for kind in (
        MAJOR_VERSION_CHANGED,
        OLD_VERSION_ON_CHANGED_DATA,
        storage.DATA_DIRECTORY_CHANGED,
        storage.DATA_HIDDEN,
        storage.INITIAL_PASSWORD_CHANGED,
        storage.MOUNT_MOVED,
    )
)
"""The findings that say that a version does not fit the data that the stack has now."""


async def plan_and_begin(
    ctx: ManagerContext, leader: LeaderState, request: RestoreStackRequest
) -> RestoreStackResponse:
    """Return the plan, and unless it is a dry run, store the restore for the leader's job."""
    _validate(request)
    try:
        stack = (await ctx.read()).stacks.resolve(request.stack)
    except NotFound as error:
        error.remedy = "see swarmpy stack ls; a new or removed stack must be deployed first"
        raise
    reject_if_restoring(stack)
    with not_retried():
        point = await find_point(ctx, leader.backups.points, request.source or stack.name, request)
    if point.trigger == RESTORE_POINT_TRIGGER_RESTORE and not request.point_id:
        warn(
            f"restore point {point.id} has the data that an earlier restore of {point.stack} "
            f"replaced; to choose another, see swarmpy stack backup {point.stack} --list"
        )
    release = Composition(StackRevision(), {})
    revisions = revisions_of(ctx.store.view, stack.id)
    if point.stack == stack.name and not request.data_only:
        release = release_for(point, revisions)
    revision = as_revision(release, revisions)

    def decide(tx: Transaction) -> RestoreStackResponse:
        _reject_if_changed(tx.view, stack, request.base_revision)
        planner = _Planner(ctx, tx, tx.view.stacks.get(stack.id), point, revision)
        return planner.begin(request, release.returned)

    response = await ctx.dry_run(decide)
    changes: Iterable[StackChange] = ()
    if revision.number:
        findings: list[Finding] = []
        with reported_to(findings.append):
            intent = await resolve_revision(ctx, leader.storage, stack, response.restore)
            changes = (await ctx.dry_run(partial(deployment.plan, ctx, intent))).changes
        for finding in findings:
            if _applies_to(response, finding):
                warn(in_request(finding, request))
    if not request.dry_run:
        response = await ctx.write(decide)
    response.changes.extend(changes)
    response.base_revision = revisions[-1].number if revisions else 0
    return response


def _reject_if_changed(view: View, stack: Stack, base_revision: int) -> None:
    """Raise StateConflict if the stack has changed since a plan. A revision of 0 matches any."""
    for newest in revisions_of(view, stack.id)[-1:]:
        if base_revision not in {0, newest.number}:
            author = f" by {newest.deployed_by}" if newest.deployed_by else ""
            reason = f" ({newest.reason})" if newest.reason else ""
            raise StateConflict(
                f"nothing was restored, because {stack.name} has changed since the plan: it now "
                f"has revision {newest.number}{author}{reason}",
                remedy="plan the restore again",
            )


def _applies_to(plan: RestoreStackResponse, finding: Finding) -> bool:
    """A deployment's plan does not know that the restore fills the volumes that it mounts."""
    if finding.code == RESTORE_POINT_AVAILABLE.code:
        return False
    if kind_name(finding) in _ABOUT_CURRENT_DATA:
        return bool(plan.obstacles)  # some of the current data may then stay
    if kind_name(finding) != storage.STARTS_EMPTY.name:
        return True
    source = finding.facts.get("source", "")
    return not any(is_within(source, one.volume) for one in plan.restore.volumes)


def _validate(request: RestoreStackRequest) -> None:
    if request.point_id and request.not_after_ms:
        raise InvalidInput("a restore takes a time or an id, not both")
    if not 0 <= request.not_after_ms <= MAX_TIME_MS:
        raise InvalidInput("the time of the restore point is out of range")
    if not re.fullmatch(r"[0-9a-z]{0,64}", request.point_id):
        raise InvalidInput(
            f"invalid restore point id {request.point_id[:80]!r}",
            remedy="swarmpy stack backup --list shows the ids",
        )
    if not re.fullmatch(r"[\w.-]{0,253}", request.source):
        raise InvalidInput(f"invalid stack name {request.source[:80]!r}")
    if not (request.force or request.dry_run):
        raise WrongState(
            f"a restore replaces the data of stack {request.stack!r}",
            remedy="see the plan with dry_run, and then set force",
        )


class _Planner:
    """Decides in one transaction. `revision` is empty if the current one stays."""

    def __init__(
        self,
        ctx: ManagerContext,
        tx: Transaction,
        stack: Stack,
        point: RestorePoint,
        revision: StackRevision,
    ) -> None:
        self._ctx = ctx
        self._tx = tx
        self._view = tx.view
        self._stack = stack
        self._point = point
        self._revision = revision
        self._data = stack_data(tx.view, stack)

    def begin(
        self, request: RestoreStackRequest, returned: Mapping[str, int]
    ) -> RestoreStackResponse:
        stack = self._stack
        restore = self._new_restore(no_backup=request.no_backup)
        restore.returned.update(returned)
        targets: dict[str, Volume] = {}
        obstacles = []
        for member in self._point.members:
            row = self._target_of(member)
            if row is not None and row.id not in targets:
                targets[row.id] = row
                restore.volumes.add(
                    volume_id=row.id,
                    volume=row.spec.name,
                    source=member.volume,
                    snapshot=member.snapshot,
                )
            elif not member.snapshot.is_empty:
                obstacles.append(f"{member.key} is not restored: {stack.name} has no place for it")
        require_permissions(self._view, stack, restore)
        self._check_feasible(list(targets.values()))
        obstacles += self._omitted_data(targets)
        for row in targets.values():
            obstacles += self._foreign_mounts(row)
            if not request.no_backup and (reason := self._unsaved_reason(row)):
                obstacles.append(
                    f"{describe(row)} is replaced permanently, because it cannot be saved: {reason}"
                )
        if obstacles and not (request.allow_incomplete or request.dry_run):
            raise WrongState(
                f"stack {stack.name!r} was not restored: {'; '.join(obstacles)}",
                remedy="correct that, or accept it with --allow-incomplete",
            )
        transitions.begin(self._tx, stack, restore)
        return RestoreStackResponse(restore=restore, obstacles=obstacles)

    def _new_restore(self, *, no_backup: bool) -> StackRestore:
        point = self._point
        at_ms = oldest_data_ms(point)
        restore = StackRestore(
            id=self._ctx.ids.new_id(),
            phase=STACK_RESTORE_PHASE_DOWNLOADING,
            source=point.stack,
            point_id=point.id,
            at_ms=at_ms,
            spread_ms=point.at_ms - at_ms,
            revision=self._revision.number,
            no_backup=no_backup,
            unsaved_ids=[
                row.id for row in self._data.volumes.values() if self._unsaved_reason(row)
            ],
        )
        if call := CALLER.get():
            restore.user = call.author.user
            restore.groups.extend(call.author.groups)
        return restore

    def _target_of(self, member: RestorePointMember) -> Volume | None:
        """Return the volume that gets a member. A path's key can change when its node is lost."""
        volumes = self._data.volumes
        same = (row for row in volumes.values() if row.id == member.snapshot.volume_id)
        row = volumes.get(member.key) or next(same, None) or self._declare_again(member.volume)
        if row is None:
            return None
        if is_plain(row.spec) and not (row.binding or row.node_ids):  # no service mounts it now
            with self._tx.volumes.edit(row.id) as unbound:
                unbound.binding = VOLUME_BINDING_BOUND
            return unbound
        is_local = data_kind(row).is_host_path or not nonlocal_data_reason(row.spec)
        return row if is_local and not is_per_node(row) else None

    def _declare_again(self, name: str) -> Volume | None:
        """Create a volume of the revision that has been removed since."""
        spec = next((one for one in self._revision.spec.volumes if one.name == name), None)
        if spec is None or volume_finder(self._view)(name):
            return None
        row = Volume(
            id=self._ctx.ids.new_id(), stack_id=self._stack.id, spec=spec, has_sub_paths=True
        )
        return self._tx.volumes.create(row)

    def _check_feasible(self, targets: list[Volume]) -> None:
        """Raise WrongState for what no flag overrides."""
        view, stack = self._view, self._stack
        if stack.removing:
            raise WrongState(f"stack {stack.name!r} is being removed", remedy="deploy it again")
        if not targets:
            keys = ", ".join(member.key for member in self._point.members)
            raise WrongState(
                f"stack {stack.name!r} has none of the data to restore: {keys}",
                remedy="first deploy it with the same names for its volumes and directories",
            )
        with not_retried():
            choose_nodes(view, targets, self._ctx.now_ms)
            transitions.require_reachable(view, transitions.own_tasks(view, stack))

    def _omitted_data(self, target_ids: Container[str]) -> Iterator[str]:
        """Describe the data that the stack will use, and that stays as it is now."""
        data = self._data
        workloads = self._workloads_after()
        reasons = {key: reason for key, reason in data.outside.items() if key not in data.volumes}
        for key, row in data.volumes.items():
            has_data = bool(row.node_ids) or key in data.outside
            if row.id in target_ids or row.anonymous.empty or not has_data:
                continue
            if any(_writes_to(name, spec, row) for name, spec in workloads.items()):
                reasons[key] = data.outside.get(key, "the restore point does not have it")
        for key, reason in sorted(reasons.items()):
            yield f"{key} keeps its current data: {reason}"

    def _workloads_after(self) -> dict[str, ServiceSpec]:
        if self._revision.number:
            return workloads_of(self._revision.spec)
        rows = all_workloads(self._view)
        return {row.spec.name: row.spec for row in rows if row.stack_id == self._stack.id}

    def _foreign_mounts(self, row: Volume) -> Iterator[str]:
        own_ids = {one.id for one in transitions.own_workloads(self._view, self._stack)}
        for user in workloads_mounting(self._view, row):
            if user.id not in own_ids:
                yield f"{user.spec.name}, which is not part of the stack, mounts {describe(row)}"

    def _unsaved_reason(self, row: Volume) -> str:
        if not row.node_ids:
            return ""
        if self._view.nodes.find(owner_id(row)) is None:
            return "its node was removed"
        return row.missing


def _writes_to(workload: str, spec: ServiceSpec, row: Volume) -> bool:
    if data_kind(row).is_anonymous:
        return row.anonymous.workload == workload and may_mount(spec.task, row.anonymous.target)
    keys = written_keys(spec.task)
    if data_kind(row).is_host_path:
        # A volume can bind the path.
        sources = {user.source for user in row.host_path.users}
        return any(key in sources or is_within(key, row.host_path.path) for key in keys)
    return (row.made_like or row.spec.name) in keys
