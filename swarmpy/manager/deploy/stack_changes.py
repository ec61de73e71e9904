"""Writes the plan for a stack to one transaction."""

from collections.abc import Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, field, replace
from functools import partial

from swarmpy.core.container.images import NO_DIGESTS
from swarmpy.core.findings.catalogue.storage import NAMESPACE_VOLUMES_KEPT
from swarmpy.core.model.file_versions import family_of
from swarmpy.core.model.service import dependency_wait, is_job, reports_rollback, runs_to_completion
from swarmpy.core.model.volumes import is_derived
from swarmpy.core.release.history import file_ids
from swarmpy.core.routes.hosts.host_claims import patterns_of
from swarmpy.core.stack.images import with_digests
from swarmpy.core.stack.objects import ObjectPlan
from swarmpy.core.stack.plan import StackPlan, plan
from swarmpy.core.stack.reruns import ONLY_MIGRATIONS, Reruns, with_reruns
from swarmpy.core.stack.restarts import with_restarts, with_share_restarts
from swarmpy.core.stack.route_succession import claim_times, path_specificity
from swarmpy.core.storage.policy_changes import Expiry, reduced_protection
from swarmpy.errors import InUse
from swarmpy.manager.api.file_versions import update_followers
from swarmpy.manager.api.volumes import (
    reclaim_volume,
    redeclare_volume,
)
from swarmpy.manager.api.workloads import cron_jobs
from swarmpy.manager.api.workloads.service_changes import (
    init_service,
    prepare_deployment,
    reject_taken_ports,
    retry_update,
    set_spec,
    warn_of_takeover,
)
from swarmpy.manager.api.workloads.stop import reject_if_stopped
from swarmpy.manager.auth.leftovers import create_stack, record_removal
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.deploy.deferred_removal import Deferral
from swarmpy.manager.deploy.history.probation import continue_probation
from swarmpy.manager.deploy.history.service_revisions import record_revision, reopen_verdict
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.manager.deploy.rollback.restoration import Restoration
from swarmpy.manager.deploy.volume_removal import remove_stack_volumes
from swarmpy.manager.events import record_user_action
from swarmpy.manager.queries.git_sources import stop_following
from swarmpy.manager.queries.image_pins import record_platforms
from swarmpy.manager.queries.lost_values import warn_of_data_without_values
from swarmpy.manager.queries.route_policies import policy_warnings
from swarmpy.manager.queries.route_status import rivals_of, validate_route_certificates
from swarmpy.manager.queries.stack_ownership import foreign_objects, is_claimed
from swarmpy.manager.queries.stack_state import (
    PRUNE_ALL,
    Pruning,
    current_state,
    deployment_pruning,
)
from swarmpy.manager.queries.stack_variables import delete_variables
from swarmpy.manager.queries.volumes import with_free_engine_name
from swarmpy.pb.objects_pb2 import Network, Service, Stack, Volume
from swarmpy.pb.specs_pb2 import NetworkSpec, ServiceSpec, StackSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

NAME_LABEL = "kubernetes.io/metadata.name"
"""Holds each stack's name. Kubernetes network policies select namespaces by this label."""


@dataclass(frozen=True, slots=True)
class StackChanges:
    """Plans changes to stacks and writes them to one transaction."""

    ctx: ManagerContext
    tx: Transaction
    reason: str = ""
    """Recorded in the revision of each service that changes."""
    created_networks: list[Network] = field(default_factory=list)
    """Cluster-wide networks that the transaction creates."""
    expiring: Mapping[str, Expiry] = field(default_factory=dict)
    """What the volumes' new retention deletes, as far as their repositories were listed."""

    def ensure_network(self, spec: NetworkSpec) -> None:
        """Create a cluster-wide network, unless one with that name exists."""
        if not self.tx.view.networks.by("name", spec.name):
            row = Network(id=self.ctx.ids.new_id(), spec=spec)
            self.created_networks.append(self.tx.networks.create(row))

    def find_stack(self, name: str) -> Stack | None:
        """Return the named stack, which this transaction may have created."""
        created = [row for old, row in self.tx.stacks.written() if not old and row.name == name]
        return next(iter(created or self.tx.view.stacks.by("name", name)), None)

    def ensure_stack(self, name: str) -> Stack:
        """Return the named stack, creating it if needed. Raises InUse while it is being removed."""
        stack = self.find_stack(name)
        if stack is None:
            row = Stack(id=self.ctx.ids.new_id(), name=name, labels={NAME_LABEL: name})
            return create_stack(self.tx, row)
        if stack.removing:
            raise InUse(
                f"stack {name!r} is still being removed",
                remedy=f"deploy again after the removal has finished: swarmpy stack ps {name}",
            )
        return stack

    def apply(  # noqa: PLR0913  keyword options
        self,
        spec: StackSpec,
        stack_id: str,
        pruning: Pruning,
        digests: Mapping[str, str] = NO_DIGESTS,
        *,
        is_rollback: bool = False,
        reruns: Reruns = ONLY_MIGRATIONS,
        defer_removal: bool = False,
    ) -> StackPlan:
        """Write the changes that make the stack match `spec`, and return the plan. Raises as
        `plan`.

        `digests` maps images to the digests that the services are to run. With `is_rollback`, no
        migration runs and no service waits for its dependencies. With `defer_removal`, the
        services, ports and routes that `spec` lacks stay until the newest revision has succeeded.
        """
        validate_route_certificates(self.tx.view, spec, self.ctx.clock.now())
        planned = self._plan(spec, stack_id, pruning)
        _check_ports(self.tx.view, planned)
        for volume_id, new in planned.update_volumes:
            old = self.tx.view.volumes.get(volume_id)
            if risk := reduced_protection(old, new, self.expiring.get(new.name), self.ctx.now_ms):
                warn(risk)
        tasks_of = partial(self.tx.view.tasks.by, "service_id")
        stored = [
            row for one in spec.services for row in self.tx.view.services.by("name", one.name)
        ]
        planned = with_digests(planned, stored, tasks_of, digests)
        retried = (x for x in stored if not (is_rollback and (is_job(x) or runs_to_completion(x))))
        planned = with_reruns(planned, retried, tasks_of, reruns)
        if not is_rollback:
            planned = with_restarts(planned, stored, tasks_of, digests)
        planned = with_share_restarts(planned, stored, self.tx.view.volumes.get)
        for service_id, _ in () if reruns.verdict_of else planned.update_services:
            reject_if_stopped(self.tx.view.services.get(service_id))
        if not reruns.verdict_of:
            _mark_rotations(self.tx.view, stack_id, planned)
        deferral = Deferral(self.tx, spec, stack_id, planned, is_wanted=defer_removal)
        _write(self.ctx, self.tx, deferral.immediate, stack_id, self.reason, digests)
        deferral.write(self.ctx.ids)
        for finding in policy_warnings(self.tx, stack_id):
            warn(finding)
        if spec.routes:
            _write_route_claims(self.tx, stack_id, self.ctx.now_ms)
        for service_id, _ in planned.update_services if reruns.verdict_of else ():
            with self.tx.services.edit(service_id) as service:
                retry_update(service, self.ctx.now_ms)
        update_followers(self.ctx, self.tx, [*planned.create_configs, *planned.create_secrets])
        _order(self.tx, spec, [*stored, *planned.create_services], is_rollback=is_rollback)
        if reruns.verdict_of or is_rollback:
            _retry_waiting(self.tx, stack_id, planned, self.ctx.now_ms)
        return planned

    def restore(self, stack_id: str, restoration: Restoration) -> None:
        """Write a part of an earlier revision, for an automatic rollback. Raises as `apply`."""
        tx, spec = self.tx, restoration.spec
        pruning = Pruning(lambda kind, name: (kind, name) in restoration.removed)
        current = current_state(tx.view, spec, stack_id, pruning)
        # A cron job whose runs are still stopping returns without waiting for them.
        stored_jobs = list(map(deepcopy, current.cron_jobs))
        names = {one.name for one in spec.cron_jobs}
        for row in (row for row in stored_jobs if row.spec.name in names and row.removing):
            with tx.cron_jobs.edit(row.id) as edited:
                row.removing = edited.removing = False
        current = replace(current, cron_jobs=stored_jobs)
        planned = plan(spec, stack_id, current, self.ctx.ids.new_id, pruning.accepts)
        own_ids = {row.id for row in tx.view.services.by("stack_id", stack_id)}
        for service in planned.create_services:
            reject_taken_ports(service.spec, tx.view.services, own_ids)
            service.retirement.SetInParent()
            service.retirement.MergeFrom(restoration.retirements[service.spec.name])
            service.restored_version = 1
        deferral = Deferral(tx, spec, stack_id, planned, is_wanted=True)
        _write(self.ctx, tx, deferral.immediate, stack_id, self.reason, restoration.digests)
        deferral.write(self.ctx.ids)
        for old, route in list(tx.routes.written()):
            if route.retiring and not (old and old.retiring):
                tx.routes.delete(route.id)  # only the failed release had these matches
        _write_route_claims(tx, stack_id, self.ctx.now_ms)
        cron_jobs.pin_cron_jobs(tx, planned, restoration.digests)

    def remove(self, stack: Stack, *, volumes: bool, is_deleted: bool = False) -> None:
        """Mark a stack and its workloads for removal. Its volumes are removed only with `volumes`.

        With `is_deleted`, its data does not pass to the next namespace of its name.
        If other stacks use any of its objects, this raises before anything is stopped.
        """
        planned = self._plan(StackSpec(name=stack.name), stack.id, PRUNE_ALL)
        self._end_restore(stack)
        with self.tx.stacks.edit(stack.id) as edited:
            edited.removing = True
        record_removal(self.tx, stack, is_deleted=is_deleted)
        _mark_removing(self.tx, planned)
        stop_following(self.tx, stack)
        delete_variables(self.tx, stack.name)
        if volumes:
            remove_stack_volumes(self.tx, stack)

    def empty(self, stack: Stack, *, volumes: bool) -> None:
        """Remove what the stack's file has declared, and the stack's history. The namespace stays.

        Raises:
            InUse: an object that stays uses one of them.
        """
        tx, view, nothing = self.tx, self.tx.view, StackSpec(name=stack.name)
        may_remove = deployment_pruning(view, stack.id, nothing, nothing).accepts
        foreign = foreign_objects(view, stack)
        pruning = Pruning(lambda kind, name: may_remove(kind, name) and (kind, name) not in foreign)
        # No rollback will need the configs and secrets, and no task will start with them.
        current = replace(
            current_state(view, nothing, stack.id, pruning), tasks=(), retained_file_ids=()
        )
        planned = plan(nothing, stack.id, current, self.ctx.ids.new_id, pruning.accepts)
        self._end_restore(stack)
        _write(self.ctx, tx, planned, stack.id, self.reason, NO_DIGESTS)
        for revision in view.stack_revisions.by("stack_id", stack.id):
            tx.stack_revisions.delete(revision.id)
        with tx.stacks.edit(stack.id) as edited:
            edited.source = ""
            edited.times_emptied += 1
            edited.ClearField("fail_on")
        record_removal(tx, stack)
        stop_following(tx, stack)
        if volumes:
            remove_stack_volumes(tx, stack)

    def remove_namespace(self, stack: Stack) -> None:
        """Remove a namespace with all its objects. Of its data, only claims are reclaimed."""
        self.remove(stack, volumes=False, is_deleted=True)
        for login in self.tx.view.registry_credentials:
            if login.namespace == stack.name and self.tx.registry_credentials.find(login.id):
                self.tx.registry_credentials.delete(login.id)
        view = self.tx.view
        stored = view.volumes.by("stack_id", stack.id)
        volumes = [row for row in stored if not (row.removing or is_derived(row))]
        claims = [row for row in volumes if is_claimed(view, row)]
        for row in claims:
            reclaim_volume(self.tx, row)
        if kept := sorted(row.spec.name for row in volumes if not is_claimed(view, row)):
            warn(NAMESPACE_VOLUMES_KEPT(*kept))
        warn_of_data_without_values(self.tx, stack, self.ctx.git_backend)
        if not stack.removing:
            record_user_action(self.ctx, self.tx, stack, "Removed", with_data=bool(claims))

    def _end_restore(self, stack: Stack) -> None:
        if stack.HasField("restore"):
            from swarmpy.manager.storage.stack_restore import transitions  # noqa: PLC0415  seldom used

            transitions.end_for_removal(self.tx, stack, self.ctx.now_ms)

    def _plan(self, spec: StackSpec, stack_id: str, pruning: Pruning) -> StackPlan:
        current = current_state(self.tx.view, spec, stack_id, pruning, self.created_networks)
        return plan(spec, stack_id, current, self.ctx.ids.new_id, pruning.accepts)


def _mark_rotations(view: View, stack_id: str, planned: StackPlan) -> None:
    """Mark the versions that a command creates of the files which a deployment has declared."""
    for kind, rows in (("config", planned.create_configs), ("secret", planned.create_secrets)):
        for row in rows:
            releases = releases_of(view, stack_id)
            row.is_rotated = any(family_of(row) in file_ids(one, kind) for one in releases)


def _mark_removing(tx: Transaction, planned: StackPlan) -> None:
    """Mark services and cron jobs for removal. They are deleted once their tasks have stopped."""
    for service_id in planned.remove_services:
        with tx.services.edit(service_id) as service:
            service.removing = True
    for cron_job_id in planned.remove_cron_jobs:
        with tx.cron_jobs.edit(cron_job_id) as cron_job:
            cron_job.removing = True


def _write(
    ctx: ManagerContext,
    tx: Transaction,
    planned: StackPlan,
    stack_id: str,
    reason: str,
    digests: Mapping[str, str],
) -> None:
    for network in planned.create_networks:
        tx.networks.create(network)
    for network_id, network_spec in planned.update_networks:
        with tx.networks.edit(network_id) as edited:
            edited.spec.CopyFrom(network_spec)
    _write_volumes(tx, planned, stack_id, ctx.now_ms)
    for config in planned.create_configs:
        tx.configs.create(config)
    for secret in planned.create_secrets:
        tx.secrets.create(secret)
    for service in planned.create_services:
        created = tx.services.create(init_service(service, digests))
        record_platforms(tx, created, ctx.image_platforms)
        record_revision(tx, created, reason or "created", ctx.ids)
    for service_id, service_spec in planned.update_services:
        with tx.services.edit(service_id) as updated:
            set_spec(updated, service_spec, tx.view, digests)
            if updated.spec_version == tx.view.services.get(service_id).spec_version:
                continue_probation(tx, updated, ctx.now_ms)
            record_platforms(tx, updated, ctx.image_platforms)
            record_revision(tx, updated, reason or "deployed", ctx.ids)
    for cron_job in planned.create_cron_jobs:
        tx.cron_jobs.create(cron_jobs.init_cron_job(cron_job, ctx.now_ms))
    for cron_job_id, cron_job_spec in planned.update_cron_jobs:
        with tx.cron_jobs.edit(cron_job_id) as changed:
            cron_jobs.set_spec(changed, cron_job_spec, ctx.now_ms)
    _write_rules(tx, planned.objects)
    _cover_routes(tx)
    _mark_removing(tx, planned)
    apply_actions(tx, planned.delete, ctx.ids, ctx.now_ms)


def _cover_routes(tx: Transaction) -> None:
    """End the exemption of local routers for the policies that get new ingress rules."""
    for old, new in tx.network_policies.written():
        if not old or any(
            getattr(old.spec, name) != getattr(new.spec, name)
            for name in ("tasks", "ingress", "limits_ingress")
        ):
            with tx.network_policies.edit(new.id) as policy:
                policy.covers_routes = True


def _order(
    tx: Transaction, spec: StackSpec, services: Sequence[Service], *, is_rollback: bool
) -> None:
    """Call `prepare_deployment` for the services of `spec`, and write those that it changes."""
    dependents: dict[str, list[ServiceSpec]] = {one.name: [] for one in spec.services}
    for one in spec.services:
        for dependency in one.depends_on:
            dependents.get(dependency.service, []).append(one)
    for row in services:
        others = tx.view.services.by("depends_on", row.spec.name)
        specs = dependents[row.spec.name] + [
            other.spec
            for other in others
            if not (other.spec.name in dependents or other.cron_job_id)
        ]
        has_record = row.awaited_to_completion or row.dependencies.failure or reports_rollback(row)
        if not (specs or is_rollback or has_record):
            continue
        written = tx.services.find(row.id)
        assert written is not None, "a deployment deletes no service at once"
        service = Service()
        service.CopyFrom(written)
        prepare_deployment(service, tx.view.services.find(row.id), specs, is_rollback=is_rollback)
        if service != written:
            with tx.services.edit(row.id) as edited:
                edited.CopyFrom(service)


def _retry_waiting(tx: Transaction, stack_id: str, planned: StackPlan, now_ms: int) -> None:
    """Reopen the verdicts of unchanged services whose dependencies a deployment may correct."""
    updated = dict(planned.update_services)
    for row in tx.view.services.by("stack_id", stack_id):
        if dependency_wait(row) and row.id not in updated:
            reopen_verdict(tx, row, now_ms)
            if row.dependencies.failure:
                with tx.services.edit(row.id) as edited:
                    edited.dependencies.failure = edited.dependencies.failed_task_id = ""


def _write_volumes(tx: Transaction, planned: StackPlan, stack_id: str, now_ms: int) -> None:
    for volume in planned.create_volumes:
        tx.volumes.create(with_free_engine_name(tx.view, volume))
    for volume_id, spec in planned.update_volumes:
        stored = tx.view.volumes.get(volume_id)
        redeclare_volume(tx, stored, spec, now_ms)
        if stored.stack_id == stack_id:
            continue
        stack = tx.stacks.find(stack_id) or Stack(id=stack_id)
        for row in tx.view.volumes.by("stack_id", stored.stack_id) if stored.stack_id else [stored]:
            if row.id == volume_id or row.made_like == spec.name or _was_in(row, stack.name):
                with tx.volumes.edit(row.id) as edited:
                    edited.stack_id, edited.origin_stack = stack_id, ""


def _was_in(volume: Volume, stack: str) -> bool:
    """Return whether a volume's removed stack had this name. Release 0.3 did not record that."""
    recorded = volume.origin_stack
    return recorded == stack if recorded else volume.spec.name.startswith(f"{stack}_")


def _write_rules(tx: Transaction, planned: ObjectPlan) -> None:
    for table, row in planned.create:
        tx.table(table).create(row)
    for table, row_id, spec in planned.update:
        with tx.table(table).edit(row_id) as row:
            row.spec.CopyFrom(spec)


def _write_route_claims(tx: Transaction, stack_id: str, now_ms: int) -> None:
    """Give the stack's written routes the precedence of those that they change or replace."""
    written = [row for _, row in tx.routes.written() if row.stack_id == stack_id]
    written_ids = {row.id for row in written}
    predecessors = {
        row.id: row
        for row in (tx.view.routes.by("stack_id", stack_id) if written else ())
        if row.retiring or row.id in written_ids or tx.routes.find(row.id) is None
    }
    if not written:
        return
    others = (row for row in tx.view.routes if row.id not in predecessors) if predecessors else ()
    contested = {pattern for row in others for pattern, _ in patterns_of(row.spec)}
    for row in written:
        times = claim_times(row.spec, predecessors.values(), contested, now_ms)
        rivals = [one for one in rivals_of(tx.view, row) if one.stack_id != stack_id]
        paths = path_specificity(row.spec, predecessors.values(), rivals)
        if (times, paths) != (dict(row.claimed_at_ms), dict(row.path_specificity)):
            with tx.routes.edit(row.id) as edited:
                edited.claimed_at_ms.clear()
                edited.claimed_at_ms.update(times)
                edited.path_specificity.clear()
                edited.path_specificity.update(paths)


def _check_ports(view: View, planned: StackPlan) -> None:
    """Raise InUse if a service outside this deployment publishes one of its ports."""
    updated = {service_id for service_id, _ in planned.update_services}
    ignored_ids = updated | set(planned.remove_services)
    specs = [service.spec for service in planned.create_services]
    specs.extend(spec for _, spec in planned.update_services)
    for spec in specs:
        reject_taken_ports(spec, view.services, ignored_ids)
        warn_of_takeover(view, spec)
