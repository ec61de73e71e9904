"""Handlers for stacks. A manifest is planned and deployed atomically, in one transaction."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from swarmpy.core.auth.pod_security import may_inspect
from swarmpy.core.container.images import NO_DIGESTS, validate_digests
from swarmpy.core.model.file_versions import newest_of
from swarmpy.core.model.volumes import is_derived, mount_sources
from swarmpy.core.stack.forecast import ClusterSnapshot, forecast
from swarmpy.core.stack.images import with_digests
from swarmpy.core.stack.migrations import with_migrations
from swarmpy.core.stack.objects import ObjectPlan
from swarmpy.core.stack.plan import StackPlan, plan
from swarmpy.core.stack.port_forecast import PortState
from swarmpy.core.stack.volumes import with_current_retention
from swarmpy.core.status.service import ServiceLookup
from swarmpy.core.storage.binds.plan import BindPlan, without_node_ids
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.core.storage.survey import Survey
from swarmpy.core.validation.stack import validate_stack
from swarmpy.errors import InUse, NotFound, StateConflict
from swarmpy.manager.api import cron_jobs
from swarmpy.manager.api.file_versions import update_followers
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.api.service_changes import (
    init_service,
    prepare_deployment,
    reject_taken_ports,
    set_spec,
    warn_of_takeover,
)
from swarmpy.manager.api.volumes import (
    reclaim_volume,
    redeclare_volume,
    remove_stack_volumes,
)
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions, volume_finder
from swarmpy.manager.queries import stack_revisions
from swarmpy.manager.queries.image_pins import record_platforms
from swarmpy.manager.queries.route_status import validate_route_certificates
from swarmpy.manager.queries.selectors import reserved_ports, scheduling_context, served_routes
from swarmpy.manager.queries.service_revisions import record_revision
from swarmpy.manager.queries.service_status import service_lookup
from swarmpy.manager.queries.stack_state import (
    PRUNE_ALL,
    Pruning,
    current_state,
    deployment_pruning,
)
from swarmpy.manager.storage.anonymous import kept_notes
from swarmpy.manager.storage.binds import (
    create_paths,
    inspect_and_plan,
    may_use_host_paths,
    needs_plan,
    record_directories,
    removal_notes,
)
from swarmpy.manager.storage.preview import Preview
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    GetStackRequest,
    GetStackResponse,
    ListStackRevisionsRequest,
    ListStackRevisionsResponse,
    ListStacksRequest,
    ListStacksResponse,
    ObjectName,
    RemoveStackRequest,
    RemoveStackResponse,
    StackSummary,
    TaskForecast,
)
from swarmpy.pb.objects_pb2 import Network, Service, Stack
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
            return self.tx.stacks.create(row)
        if stack.removing:
            raise InUse(
                f"stack {name!r} is still being removed",
                remedy=f"deploy again after the removal has finished: swarmpy stack ps {name}",
            )
        return stack

    def apply(
        self,
        spec: StackSpec,
        stack_id: str,
        pruning: Pruning,
        digests: Mapping[str, str] = NO_DIGESTS,
        *,
        is_rollback: bool = False,
    ) -> StackPlan:
        """Write the changes that make the stack match `spec`, and return the plan. Raises as
        `plan`.

        `digests` maps images to the digests that the services are to run. With `is_rollback`, no
        migration runs and no service waits for its dependencies.
        """
        validate_route_certificates(self.tx.view, spec, self.ctx.clock.now())
        planned = self._plan(spec, stack_id, pruning)
        _check_ports(self.tx.view, planned)
        tasks_of = partial(self.tx.view.tasks.by, "service_id")
        stored = [
            row for one in spec.services for row in self.tx.view.services.by("name", one.name)
        ]
        planned = with_digests(planned, stored, tasks_of, digests)
        if not is_rollback:
            planned = with_migrations(planned, stored, tasks_of)
        _write(self.ctx, self.tx, planned, stack_id, self.reason, digests)
        update_followers(self.ctx, self.tx, [*planned.create_configs, *planned.create_secrets])
        _order(self.tx, spec, [*stored, *planned.create_services], is_rollback=is_rollback)
        return planned

    def remove(self, stack: Stack, *, volumes: bool) -> None:
        """Mark a stack and its workloads for removal. Its volumes are removed only with `volumes`.

        If other stacks use any of its objects, this raises before anything is stopped.
        """
        planned = self._plan(StackSpec(name=stack.name), stack.id, PRUNE_ALL)
        with self.tx.stacks.edit(stack.id) as edited:
            edited.removing = True
        _mark_removing(self.tx, planned)
        if volumes:
            remove_stack_volumes(self.tx, stack.id, keep_standalone=False)

    def empty(self, stack: Stack, *, volumes: bool) -> None:
        """Remove what a Compose file can declare, and the stack's history. The namespace stays.

        Raises:
            InUse: an object that stays uses one of them.
        """
        tx, view, nothing = self.tx, self.tx.view, StackSpec(name=stack.name)
        pruning = deployment_pruning(view, stack.id, nothing, nothing)
        # No rollback will need the configs and secrets, and no task will start with them.
        current = replace(
            current_state(view, nothing, stack.id, pruning), tasks=(), retained_file_ids=()
        )
        planned = plan(nothing, stack.id, current, self.ctx.ids.new_id, pruning.accepts)
        _write(self.ctx, tx, planned, stack.id, self.reason, NO_DIGESTS)
        for revision in view.stack_revisions.by("stack_id", stack.id):
            tx.stack_revisions.delete(revision.id)
        with tx.stacks.edit(stack.id) as edited:
            edited.source = ""
        if volumes:
            remove_stack_volumes(tx, stack.id, keep_standalone=True)

    def remove_namespace(self, stack: Stack) -> None:
        """Remove a stack and the volumes that are not retained, like a Kubernetes namespace."""
        self.remove(stack, volumes=False)
        for row in self.tx.view.volumes.by("stack_id", stack.id):
            if not (row.removing or is_derived(row)):
                reclaim_volume(self.tx, row)

    def _plan(self, spec: StackSpec, stack_id: str, pruning: Pruning) -> StackPlan:
        current = current_state(self.tx.view, spec, stack_id, pruning, self.created_networks)
        return plan(spec, stack_id, current, self.ctx.ids.new_id, pruning.accepts)


def _requested(view: View, request: DeployStackRequest) -> tuple[StackSpec, dict[str, str]]:
    """Return the spec and the image digests of a request, or of the revision that it names."""
    digests = dict(request.image_digests)
    validate_digests(digests)
    if not request.revision:
        return request.spec, digests
    spec, recorded = stack_revisions.find(view, request.spec.name, request.revision)
    return with_current_retention(spec, volume_finder(view)), {**recorded, **digests}


def _with_deployed_content(view: View, spec: StackSpec, kept: Sequence[ObjectName]) -> StackSpec:
    """Return a copy of `spec` whose `kept` configs and secrets have their newest stored content.

    Raises:
        NotFound: the spec or the deployed stack does not have one of them.
    """
    filled = StackSpec()
    filled.CopyFrom(spec)
    stack_ids = {row.id for row in view.stacks.by("name", spec.name)}
    files: dict[tuple[str, str], Any] = {("config", item.name): item for item in filled.configs}
    files |= {("secret", item.name): item for item in filled.secrets}
    for item in kept:
        file = files.get((item.kind, item.name))
        versions = [] if file is None else view.table(f"{item.kind}s").by("family", item.name)
        newest = newest_of(row for row in versions if row.stack_id in stack_ids)
        if file is None or newest is None:
            raise NotFound(
                f"stack {spec.name!r} has no {item.kind} {item.name!r} whose content could be kept",
                remedy="deploy it with its content",
            )
        file.data = newest.spec.data
        file.entries.clear()
        file.entries.update(newest.spec.entries)
    return filled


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
            set_spec(updated, service_spec, tx.view.tasks.by("service_id", service_id), digests)
            record_platforms(tx, updated, ctx.image_platforms)
            record_revision(tx, updated, reason or "deployed", ctx.ids)
    for cron_job in planned.create_cron_jobs:
        tx.cron_jobs.create(cron_jobs.init_cron_job(cron_job, ctx.now_ms))
    for cron_job_id, cron_job_spec in planned.update_cron_jobs:
        with tx.cron_jobs.edit(cron_job_id) as changed:
            cron_jobs.set_spec(changed, cron_job_spec, ctx.now_ms)
    _write_rules(tx, planned.objects)
    _mark_removing(tx, planned)
    apply_actions(tx, planned.delete, ctx.ids, ctx.now_ms)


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
        if not (specs or is_rollback or row.awaited_to_completion or row.dependencies.failure):
            continue
        written = tx.services.find(row.id)
        assert written is not None, "a deployment deletes no service at once"
        service = Service()
        service.CopyFrom(written)
        prepare_deployment(service, tx.view.services.find(row.id), specs, is_rollback=is_rollback)
        if service != written:
            with tx.services.edit(row.id) as edited:
                edited.CopyFrom(service)


def _write_volumes(tx: Transaction, planned: StackPlan, stack_id: str, now_ms: int) -> None:
    for volume in planned.create_volumes:
        tx.volumes.create(volume)
    for volume_id, spec in planned.update_volumes:
        stored = tx.view.volumes.get(volume_id)
        redeclare_volume(tx, stored, spec, now_ms)
        adopted = tx.view.volumes.by("stack_id", stored.stack_id) if stored.stack_id else [stored]
        for row in adopted:
            with tx.volumes.edit(row.id) as edited:
                edited.stack_id = stack_id


def _write_rules(tx: Transaction, planned: ObjectPlan) -> None:
    for table, row in planned.create:
        tx.table(table).create(row)
    for table, row_id, spec in planned.update:
        with tx.table(table).edit(row_id) as row:
            row.spec.CopyFrom(spec)


def _check_ports(view: View, planned: StackPlan) -> None:
    """Raise InUse if a service outside this deployment publishes one of its ports."""
    updated = {service_id for service_id, _ in planned.update_services}
    ignored_ids = updated | set(planned.remove_services)
    specs = [service.spec for service in planned.create_services]
    specs.extend(spec for _, spec in planned.update_services)
    for spec in specs:
        reject_taken_ports(spec, view.services, ignored_ids)
        warn_of_takeover(view, spec)


class Stacks:
    def __init__(
        self, ctx: ManagerContext, broker: Callable[[], StorageBroker] | None = None
    ) -> None:
        """Without the leader's `broker`, no node is asked, and bind mounts stay as they are."""
        self._ctx = ctx
        self._broker = broker

    async def deploy_stack(self, request: DeployStackRequest) -> DeployStackResponse:
        """Make the stack match a manifest or an earlier revision.

        Other objects in it are removed, as far as `deployment_pruning` allows.

        Raises:
            StateConflict: the stack has changed since the index of the request's plan.
        """
        survey = Survey()
        binds, check_index = await self._plan_storage(request, survey)

        def decide(tx: Transaction) -> DeployStackResponse:
            spec, digests = _requested(tx.view, request)
            spec = spec if binds is None else binds.spec
            if request.keep_content:
                spec = _with_deployed_content(tx.view, spec, request.keep_content)
            validate_stack(spec)
            changes = StackChanges(self._ctx, tx, request.reason)
            stack = changes.ensure_stack(spec.name)
            index = stack_revisions.index(tx.view, stack.id)
            _check_index(spec.name, index, check_index)
            with tx.stacks.edit(stack.id) as edited:
                edited.source = spec.source
            is_rollback = bool(request.revision) and stack_revisions.has_succeeded(
                tx.view, stack.id, request.revision
            )
            revisions = stack_revisions.revisions_of(tx.view, stack.id)
            previous = revisions[-1].spec if revisions else StackSpec()
            pruning = deployment_pruning(tx.view, stack.id, spec, previous)
            planned = changes.apply(spec, stack.id, pruning, digests, is_rollback=is_rollback)
            recorded = spec if binds is None else without_node_ids(spec)
            stack_revisions.record(self._ctx, tx, stack, recorded, planned, request.reason)
            record_directories(tx, spec.name, binds, planned.remove_services)
            for text in () if binds is None else binds.warnings:
                warn(text)
            preview = _preview(tx, spec, survey)
            notes = list(dict.fromkeys(preview.notes()))
            for note in notes:
                if note.is_warning and not (request.dry_run and note.is_listed):
                    warn(note.text)
            forecasts = self._forecast(tx, planned, preview) if request.dry_run else []
            return DeployStackResponse(
                stack=stack,
                changes=planned.changes,
                index=index,
                forecasts=forecasts,
                volume_notes=[note.text for note in notes if note.is_listed and request.dry_run],
                kept_content=bool(request.keep_content),
                bind_notes=() if binds is None else binds.notes,
                planned_binds=True,
            )

        if request.dry_run:
            return await self._ctx.dry_run(decide)
        if binds is not None and binds.create and self._broker is not None:
            await self._ctx.dry_run(decide)  # a deployment that is refused creates nothing
            await create_paths(self._ctx.store.view, self._broker(), binds)
        response = await self._ctx.write(decide)
        view = self._ctx.store.view
        stack = view.stacks.resolve(request.spec.name)
        response.stack.CopyFrom(stack)
        response.deployed_at_ms = self._ctx.now_ms
        response.index = stack_revisions.index(view, stack.id)
        response.services.extend(
            row
            for row in view.services.by("stack_id", stack.id)
            if not (row.removing or row.cron_job_id or row.standalone)
        )
        return response

    async def _plan_storage(
        self, request: DeployStackRequest, survey: Survey
    ) -> tuple[BindPlan | None, int]:
        """Fill `survey`. Return the plan for the bind mounts, if any, and the index to check."""
        if self._broker is None:
            return None, request.check_index
        view = await self._ctx.read()
        spec, _ = _requested(view, request)
        broker, has_binds = self._broker(), needs_plan(spec, request.bind_sources)
        if not (
            has_binds or any(any(mount_sources(one.task)) for one in workloads_of(spec).values())
        ):
            return None, request.check_index
        validate_stack(spec)

        async def surveyed(planned: StackSpec) -> Preview:
            preview = Preview(view, planned, survey)
            if not may_use_host_paths(view, spec.name):
                paths = {key for key in survey.unasked if key.startswith("/")}
                survey.unasked -= {path for path in paths if not may_inspect(path, spec.name)}
            if not survey.unasked:
                return preview
            await broker.complete(survey)
            return Preview(view, planned, survey)

        preview = await surveyed(spec)
        if not has_binds:
            return None, request.check_index
        stack = next(iter(view.stacks.by("name", spec.name)), Stack())
        index = stack_revisions.index(view, stack.id)
        binds = await inspect_and_plan(self._ctx, broker, spec, request.bind_sources, preview.find)
        await surveyed(binds.spec)
        # A concurrent deployment may have created the same directories on another node.
        return binds, request.check_index or (index if binds.create else 0)

    def _forecast(
        self, tx: Transaction, planned: StackPlan, preview: Preview
    ) -> list[TaskForecast]:
        """Predict the effect on tasks of a plan that is written to `tx` but will not be
        committed.
        """
        ids = [row.id for row in planned.create_services]
        ids += [row_id for row_id, _ in planned.update_services]
        rows = [tx.services.find(row_id) for row_id in (*ids, *planned.remove_services)]
        view = tx.view
        swarm = ClusterSnapshot(
            list(view.nodes),
            list(view.tasks),
            scheduling_context(view),
            self._ctx.now_ms,
            preview.find_for_forecast,
            users_of=preview.users_of,
            name_volumes=preview.name_volumes,
            ports=PortState(
                list(view.services),
                list(view.load_balancers),
                reserved_ports(view),
                has_routes=bool(served_routes(view) or any(tx.routes.written())),
            ),
        )
        return forecast([row for row in rows if row is not None], swarm)

    async def list_stack_revisions(
        self, request: ListStackRevisionsRequest
    ) -> ListStackRevisionsResponse:
        view = await self._ctx.read()
        stack = view.stacks.resolve(request.stack)
        return ListStackRevisionsResponse(revisions=stack_revisions.history(view, stack.id))

    async def list_stacks(self, _request: ListStacksRequest) -> ListStacksResponse:
        view = await self._ctx.read()
        lookup = service_lookup(view)
        return ListStacksResponse(stacks=[_summary(view, stack, lookup) for stack in view.stacks])

    async def get_stack(self, request: GetStackRequest) -> GetStackResponse:
        view = await self._ctx.read()
        stack = view.stacks.resolve(request.stack)
        services = view.services.by("stack_id", stack.id)
        return GetStackResponse(
            stack=stack,
            services=services,
            tasks=[task for row in services for task in view.tasks.by("service_id", row.id)],
        )

    async def remove_stack(self, request: RemoveStackRequest) -> RemoveStackResponse:
        """Mark a stack for removal. It is deleted once its tasks have stopped. Idempotent.

        It is emptied instead if the caller may not delete its namespace, or if that has users, who
        would all need new invitations.
        """

        def decide(tx: Transaction) -> RemoveStackResponse:
            found, changes = tx.view.stacks.resolve(request.stack), StackChanges(self._ctx, tx)
            question = AccessQuestion(verb="delete", resource="namespaces", name=found.name)
            accounts = tx.view.accounts.by("stack_id", found.id)
            has_users = not found.removing and any(row.HasField("user") for row in accounts)
            is_kept = has_users or not caller_may(tx.view, question)
            (changes.empty if is_kept else changes.remove)(found, volumes=request.volumes)
            removed = (row.id for _, row in tx.services.written() if row.removing)
            directories = record_directories(tx, found.name, None, removed)
            return RemoveStackResponse(
                namespace_kept=is_kept,
                bind_notes=removal_notes(tx.view, directories),
                volume_notes=() if request.volumes else kept_notes(tx.view, found.name),
            )

        return await self._ctx.write(decide)


def _preview(tx: Transaction, spec: StackSpec, survey: Survey) -> Preview:
    """Return where the data of a stack that is written to `tx` will be. Raises as `check`."""
    preview = Preview(tx.view, spec, survey, (deepcopy(row) for _, row in tx.volumes.written()))
    preview.check()
    for row in preview.adopted():
        with tx.volumes.edit(row.id) as volume:
            volume.CopyFrom(row)
    return preview


def _check_index(name: str, index: int, expected: int) -> None:
    """Raise StateConflict if the stack's index is not the expected one. An expected index of 0
    matches any.
    """
    if expected not in {0, index}:
        raise StateConflict(
            f"stack {name!r} has changed: its index is {index}, expected {expected}",
            remedy="plan again: swarmpy stack plan",
        )


def _summary(view: View, stack: Stack, lookup: ServiceLookup) -> StackSummary:
    services = view.services.by("stack_id", stack.id)
    counts = list(map(lookup.replicas_of, services))
    return StackSummary(
        stack=stack,
        services=len(services),
        tasks_running=sum(replicas.ready for replicas in counts),
        tasks_wanted=sum(replicas.desired for replicas in counts),
    )
