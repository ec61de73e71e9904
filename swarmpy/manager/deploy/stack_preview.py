"""Finds out, before a deployment is committed, where its data and its tasks will be."""

from collections.abc import Sequence
from copy import deepcopy
from dataclasses import replace

from swarmpy.core.auth.pod_security import may_inspect
from swarmpy.core.container.images import validate_digests
from swarmpy.core.findings.catalogue.binds import PROJECT_FILES_KEPT
from swarmpy.core.findings.catalogue.traffic import STOPS_FIRST
from swarmpy.core.model.binds import project_root
from swarmpy.core.model.service import has_unfinished_update, phase
from swarmpy.core.model.volumes import mount_sources
from swarmpy.core.scheduler.colocation import located_data
from swarmpy.core.stack.forecast import ClusterSnapshot, forecast
from swarmpy.core.stack.plan import StackPlan
from swarmpy.core.stack.port_forecast import PortState
from swarmpy.core.storage.binds.plan import BindPlan
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.core.storage.policy_changes import with_current_protection
from swarmpy.core.storage.survey import Survey
from swarmpy.core.validation.stack import validate_stack
from swarmpy.manager.auth.namespaces import planned_stack
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy.history import stack_revisions
from swarmpy.manager.deploy.partial_deployment import whole_stack
from swarmpy.manager.deploy.request_kinds import WholeFile
from swarmpy.manager.queries.selectors import (
    planned_colocation,
    reserved_ports,
    scheduling_context,
    served_routes,
)
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.storage.backups.stack_policy import stacks_after
from swarmpy.manager.storage.binds import (
    deployed_sources,
    inspect_and_plan,
    may_use_host_paths,
    needs_plan,
)
from swarmpy.manager.storage.preview import Preview
from swarmpy.manager.storage.standby.space import warn_of_missing_room
from swarmpy.pb.binds_pb2 import BindSource
from swarmpy.pb.control_pb2 import (
    TaskForecast,
)
from swarmpy.pb.objects_pb2 import Service, Stack
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, UPDATE_ORDER_START_FIRST
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def requested(view: View, kind: WholeFile) -> tuple[StackSpec, dict[str, str]]:
    """Return the spec and the image digests of a request, or of the revision that it names."""
    request = kind.request
    digests = dict(request.image_digests)
    validate_digests(digests)
    if not request.revision:
        return whole_stack(view, request.spec) if request.services else request.spec, digests
    spec, recorded = stack_revisions.find(view, request.spec.name, request.revision, kind.returned)
    spec, notes = with_current_protection(spec, volume_finder(view))
    for note in notes:
        warn(note)
    return spec, {**recorded, **digests}


async def plan_storage(
    ctx: ManagerContext, broker: StorageBroker, kind: WholeFile, survey: Survey
) -> tuple[BindPlan | None, int]:
    """Fill `survey`. Return the plan for the bind mounts, if any, and the index to check."""
    request = kind.request
    is_whole = not (request.revision or request.services)
    if is_whole and not _uses_storage(request.spec, request.bind_sources):
        # This saves the round trip to the followers that a read takes.
        return None, request.check_index
    view = await ctx.read()
    spec, _ = requested(view, kind)
    described = list(request.bind_sources)
    if not (described or request.revision):
        described = deployed_sources(view, spec)
        kept = sorted(one.name for one in described if one.content.entries)
        if kept and not request.applies_variables:
            warn(PROJECT_FILES_KEPT(*kept))
    if not _uses_storage(spec, described):
        return None, request.check_index
    validate_stack(spec)
    await warn_of_missing_room(view, broker, spec)

    async def ask_nodes(planned: StackSpec) -> Preview | None:
        """Complete the survey. Return the preview if that was not necessary."""
        preview = Preview(view, planned, survey)
        if not may_use_host_paths(view, spec.name):
            paths = {key for key in survey.unasked if key.startswith("/")}
            root = project_root(planned_stack(view, spec.name))
            survey.unasked -= {path for path in paths if not may_inspect(path, root)}
        if not survey.unasked:
            return preview
        await broker.complete(survey)
        return None

    preview = await ask_nodes(spec)
    if not needs_plan(spec, described):
        return None, request.check_index
    stack = next(iter(view.stacks.by("name", spec.name)), Stack())
    index = stack_revisions.index(view, stack.id)
    preview = preview or Preview(view, spec, survey)
    binds = await inspect_and_plan(ctx, broker, spec, described, preview.find, file=kind.file)
    if binds.spec != spec:
        await ask_nodes(binds.spec)
    # A concurrent deployment may have created the same directories on another node.
    return binds, request.check_index or (index if binds.create else 0)


def _uses_storage(spec: StackSpec, described: Sequence[BindSource]) -> bool:
    has_mounts = any(any(mount_sources(one.task)) for one in workloads_of(spec).values())
    return has_mounts or needs_plan(spec, described)


def may_change_order(planned: StackPlan) -> bool:
    """Return whether `forecast_tasks` may warn that a start-first update has to stop first."""
    return any(
        spec.update.order == UPDATE_ORDER_START_FIRST
        and (
            spec.task.reservations.ByteSize()
            or any(port.mode == PUBLISH_MODE_HOST for port in spec.endpoint.ports)
        )
        for _, spec in planned.update_services
    )


def forecast_tasks(
    tx: Transaction, stack: Stack, planned: StackPlan, preview: Preview, now_ms: int
) -> list[TaskForecast]:
    """Predict the effect on tasks of a plan that is written to `tx`."""
    ids = [row.id for row in planned.create_services]
    ids += [row_id for row_id, _ in planned.update_services]
    ids += [
        old.id
        for old, new in tx.services.written()
        if old and phase(old).is_stopped > phase(new).is_stopped
    ]
    rows = [tx.services.find(row_id) for row_id in dict.fromkeys((*ids, *planned.remove_services))]
    view, context = tx.view, scheduling_context(tx.view)
    own = (*view.services.by("stack_id", stack.id), *filter(None, rows))
    stacks = context.stacks.planned(stack, own, preview.find_for_forecast)
    swarm = ClusterSnapshot(
        list(view.nodes),
        list(view.tasks),
        replace(context, stacks=stacks),
        now_ms,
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
    forecasts = forecast(
        [row for row in rows if row is not None and not phase(row).is_stopped], swarm, warn
    )
    for name in (one.service for one in forecasts if one.stops_first):
        warn(STOPS_FIRST(name))
    return forecasts


def preview_data(tx: Transaction, spec: StackSpec, survey: Survey) -> Preview:
    """Return where the data of a stack that is written to `tx` will be. Raises as `check`."""
    updated = {
        new.spec.name
        for old, new in tx.services.written()
        if old and (old.spec_version != new.spec_version or has_unfinished_update(old))
    }
    volumes = (deepcopy(row) for _, row in tx.volumes.written())
    preview = Preview(tx.view, spec, survey, volumes, updated)
    preview.apply_backup_settings(spec, lambda: stacks_after(tx))
    preview.check()
    for row in preview.adopted():
        with tx.volumes.edit(row.id) as volume:
            volume.CopyFrom(row)
    return preview


def record_colocation(tx: Transaction, stack_id: str, spec: StackSpec, preview: Preview) -> Stack:
    """Store whether the stack's services prefer one node, and where their data was found."""
    planned = planned_colocation(tx.view, spec)
    rows = (row for one in spec.services for row in located_data(Service(spec=one), preview.find))
    node_ids = [row.node_ids[0] for row in rows] if planned.colocate else []
    with tx.stacks.edit(stack_id) as stack:
        stack.colocate, stack.colocate_by_default = planned.colocate, planned.colocate_by_default
        if any(tx.services.written()):  # an unchanged deployment writes nothing
            stack.data_node_ids[:] = node_ids
    return stack
