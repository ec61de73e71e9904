"""The list of services, and the page of one service with its rollout, history and actions."""

from collections.abc import Iterator
from contextlib import suppress
from functools import partial

from google.protobuf.message import Message

from swarmpy.client.client import Client
from swarmpy.core.auth.resources import resource_of
from swarmpy.core.model.canary import can_promote, describe_counts, has_active_canary
from swarmpy.core.model.enums import enum_value_name
from swarmpy.core.model.events import termination_reason
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.service import (
    can_be_scaled,
    is_bare,
    is_job,
    kind_of,
    mode_of,
    phase,
    rules_of,
    update_pause_reason,
    with_current_scale,
)
from swarmpy.core.model.slots import SlotKey, oldest_first, slot_key
from swarmpy.core.model.task import has_failed, is_live, is_serving, occupies_slot, since_ms
from swarmpy.core.stack.spec_diff import differences
from swarmpy.core.status.replicas import failing_task_id
from swarmpy.core.update.canary_verdict import has_enough_requests
from swarmpy.dashboard.cache import SwarmState
from swarmpy.dashboard.endpoints import endpoints_of, routes_of
from swarmpy.dashboard.pages.tasks import images_of, is_up_to_date, resources_of, rights_on
from swarmpy.dashboard.plans import Plan, change_models, planned_changes, previewed
from swarmpy.dashboard.seen import seen_service
from swarmpy.dashboard.status import (
    URGENCY,
    Status,
    name_of_task,
    outcome_status,
    replicas_of,
    service_badge,
    task_status,
)
from swarmpy.dashboard.views import (
    Field,
    Json,
    Offer,
    Params,
    View,
    ViewContext,
    map_in_steps,
    paged,
    permitted,
)
from swarmpy.errors import PermissionDenied
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import StackChange
from swarmpy.pb.objects_pb2 import (
    CANARY_STATE_RUNNING,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    RolloutState,
    Service,
    Task,
)

TABLES = ("services", "tasks", "nodes", "stacks", "routes", "load_balancers")
STATUS_REFRESH_S = 5.0
"""A service that was in a crash loop becomes healthy by the passing of time alone."""
ROLLOUT_SLOTS_MAX = 60
_ACTIVE_ROLLOUTS = {ROLLOUT_STATE_UPDATING, ROLLOUT_STATE_PAUSED, ROLLOUT_STATE_ROLLING_BACK}


def _kind(service: Service) -> str:
    """Return the Kubernetes kind of a workload from a manifest, and otherwise the mode."""
    is_kubernetes = rules_of(service.spec).is_kubernetes
    return kind_of(service) if is_kubernetes else mode_of(service).replace("_", " ")


def service_row(ctx: ViewContext, service: Service) -> Json:
    ready, wanted = replicas_of(ctx.state, service).progress
    return {
        "id": service.id,
        "name": service.spec.name,
        "stack": ctx.state.stack_name(service),
        "kind": _kind(service),
        "status": service_badge(ctx.state, service, ctx.now_ms),
        "ready": ready,
        "wanted": wanted,
        "images": images_of(service.spec.task),
        "endpoints": endpoints_of(ctx.state, service),
    }


async def with_statuses(ctx: ViewContext) -> list[tuple[Service, Status]]:
    """Return all services except the runs of cron jobs, each with its status."""
    now_ms = ctx.now_ms
    return await map_in_steps(
        lambda row: (row, service_badge(ctx.state, row, now_ms)),
        (row for row in ctx.state.services.values() if not row.cron_job_id),
        step=20,
    )


async def services(ctx: ViewContext) -> Json:
    """List the services of the `stack`, or all of them. Those with problems come first."""
    found = await with_statuses(ctx)
    if name := ctx.params.text("stack", ""):
        stack = ctx.state.stack(name)
        found = [item for item in found if item[0].stack_id == stack.id]
    found.sort(key=lambda item: (item[1].tone not in {"bad", "warn"}, item[0].spec.name))

    def text_of(item: tuple[Service, Status]) -> str:
        row, status = item
        return " ".join((row.spec.name, _kind(row), status.label, *images_of(row.spec.task)))

    return await paged(ctx, found, lambda item: service_row(ctx, item[0]), text_of)


async def service(ctx: ViewContext) -> Json:
    state = ctx.state
    found = state.service(ctx.params.text("id"))
    row, spec = service_row(ctx, found), found.spec
    tasks = state.tasks_of(found)
    networks = state.tables["networks"]
    cron_job = state.tables["cron_jobs"].get(found.cron_job_id)
    return {
        **row,
        **resources_of(spec.task),
        "revision": found.revision,
        "created_at_ms": found.created_at_ms,
        "cron_job": cron_job.spec.name if cron_job else "",
        "containers": [item.name for item in all_containers(spec.task)],
        "has_routes": bool(routes_of(state, found)),
        "constraints": list(spec.task.placement.constraints),
        "networks": [
            networks[item.network].spec.name if item.network in networks else item.network
            for item in spec.task.networks
        ],
        "failure": _last_failure(state, found, tasks)
        if row["status"].tone in {"bad", "warn"}
        else None,
        "rollout": _rollout(state, found, tasks),
        "can": await rights_on(ctx, resource_of(found), row["stack"], spec.name),
        "can_explain": (await rights_on(ctx, "pods", row["stack"], spec.name))["get"],
        "offers": await permitted(ctx, spec.name, service_offers(state, found)),
    }


def _last_failure(state: SwarmState, service: Service, tasks: list[Task]) -> Json | None:
    """Return the latest failed task of an unstable slot, or else of a paused update."""
    failures = []
    for task in filter(occupies_slot, tasks):
        status = task_status(state, task)
        previous = state.tasks.get(task.previous.task_id)
        if has_failed(task) or status.label == "crash loop":
            failures.append((task, status.reason))
        elif previous is not None and (has_failed(previous) or previous.status.exited):
            failures.append((previous, termination_reason(previous)))
    if not failures and service.rollout.state == ROLLOUT_STATE_PAUSED:
        failed = state.tasks.get(failing_task_id(filter(has_failed, tasks), service.spec_version))
        failures = [] if failed is None else [(failed, termination_reason(failed))]
    if not failures:
        return None
    task, reason = max(failures, key=lambda item: since_ms(item[0]))
    return {
        "id": task.id,
        "name": name_of_task(state, task),
        "node": state.hostname(task.node_id),
        "reason": reason,
        "at_ms": since_ms(task),
        "started": bool(task.status.started_at_ms or task.status.exited or task.status.containers),
    }


def _rollout(state: SwarmState, service: Service, tasks: list[Task]) -> Json | None:
    rollout = service.rollout
    if not rollout.state and not service.paused:
        return None
    model: Json = {
        "state": enum_value_name(RolloutState.DESCRIPTOR, rollout.state).replace("-", " "),
        "message": update_pause_reason(service) or rollout.message,
        "at_ms": rollout.completed_at_ms or rollout.started_at_ms,
        "canary": _canary(service),
        "slots": [],
    }
    is_held = service.paused and not all(
        is_up_to_date(service, task) for task in filter(occupies_slot, tasks)
    )
    if is_held:
        model["state"] = "paused"
    if rollout.state in _ACTIVE_ROLLOUTS or is_held:
        by_slot: dict[SlotKey, list[Task]] = {}
        for task in sorted(filter(occupies_slot, tasks), key=oldest_first):
            by_slot.setdefault(slot_key(task), []).append(task)
        slots = [
            (by_slot[key][-1], _slot_status(state, service, by_slot[key]))
            for key in sorted(by_slot)
        ]
        model["total"] = len(slots)
        model["updated"] = sum(status.tone == "ok" for _, status in slots)
        if len(slots) > ROLLOUT_SLOTS_MAX:
            slots.sort(key=lambda item: URGENCY[item[1].tone])
        model["slots"] = [
            {"id": task.id, "name": name_of_task(state, task), "status": status}
            for task, status in slots[:ROLLOUT_SLOTS_MAX]
        ]
    return model if model["state"] != "none" else None


def _canary(service: Service) -> Json | None:
    """Return the figures of an active canary, or the result of one that has ended."""
    canary = service.rollout.canary
    if not has_active_canary(service):
        is_repeated = canary.message in service.rollout.message
        return None if is_repeated else {"result": canary.message}
    return {
        "percent": canary.percent,
        "running": canary.state == CANARY_STATE_RUNNING,
        "elapsed_s": min(canary.observed_ms, canary.duration_ms) // 1000,
        "duration_s": canary.duration_ms // 1000,
        "new": describe_counts(canary.new_tasks),
        "old": describe_counts(canary.old_tasks),
        "too_few": not has_enough_requests(canary),
    }


def _slot_status(state: SwarmState, service: Service, tasks: list[Task]) -> Status:
    newest = tasks[-1]
    if has_active_canary(service) and any(
        is_up_to_date(service, task) and is_serving(task) for task in tasks
    ):
        return Status("canary", "info", "the new version runs beside the previous one")
    if not is_up_to_date(service, newest):
        return Status("waiting", "neutral", "still has the previous version")
    if is_serving(newest) and not any(map(is_live, tasks[:-1])):
        return Status("updated", "ok")
    status = task_status(state, newest)
    return Status("replacing", "info") if status.tone == "ok" else status


def _permission(
    state: SwarmState, service: Service, part: str = "", verb: str = "patch"
) -> AccessQuestion:
    stack = state.stack_name(service)
    name = service.spec.name.removeprefix(f"{stack}_")
    resource = resource_of(service) + part
    return AccessQuestion(verb=verb, resource=resource, namespace=stack, name=name)


def service_offers(state: SwarmState, service: Service) -> Iterator[Offer]:
    if service.removing or service.cron_job_id:
        return
    offer = partial(
        Offer,
        params={"id": service.id},
        permission=_permission(state, service),
        seen=seen_service(service),
    )
    if can_be_scaled(service):
        is_autoscaled = service.spec.HasField("autoscale")
        yield offer(
            "scale_service",
            "Scale",
            permission=_permission(state, service, "/scale"),
            confirm="Tasks are started or stopped to match the new number."
            + (" The autoscaler may change it again." if is_autoscaled else ""),
            fields=[
                Field(
                    "replicas",
                    "Completions" if is_job(service) else "Replicas",
                    "number",
                    replicas_of(state, service).size,
                )
            ],
        )
    effect = "The job runs again." if is_job(service) else "A rolling update replaces every task."
    effect = (
        "It starts, after the services that it depends on." if phase(service).is_stopped else effect
    )
    label = "Start" if phase(service).is_stopped else "Restart"
    yield offer("restart_service", label, confirm=effect, danger=not phase(service).is_stopped)
    if can_promote(service):
        effect = "The canary ends without a verdict, and the update replaces every task."
        yield offer("promote_service", "Promote", confirm=effect)
    if update_pause_reason(service):
        yield offer("resume_service", "Resume updates")
    elif not is_job(service) and not is_bare(service):
        yield offer("pause_service", "Pause updates")
    if service.HasField("previous_spec"):
        images = ", ".join(images_of(service.previous_spec.task))
        effect = f"The service returns to its previous version, with the image {images}."
        yield offer("roll_back_service", "Roll back", confirm=effect, danger=True)
    stack = state.stack_name(service)
    yield offer(
        "remove_service",
        "Remove",
        permission=_permission(state, service, verb="delete"),
        confirm="Its tasks stop, and its logs and history are deleted. Named volumes are kept."
        + (" Deploying a file that has the service creates it again." if stack else ""),
        danger=True,
        next_page=["stacks", stack] if stack else ["services"],
    )


def changes_between(state: SwarmState, before: Message, after: Message) -> list[list[str]]:
    names = {row.id: row.spec.name for row in state.tables["networks"].values()}
    return change_models(differences(before, after, names))


async def history(ctx: ViewContext) -> Json:
    """List a service's revisions, newest first, each with its differences from the one before."""
    found = ctx.state.service(ctx.params.text("id"))
    revisions = await ctx.client.revisions(found.id)
    models = []
    for before, revision in zip([None, *revisions], revisions, strict=False):
        offer = Offer(
            "roll_back_service",
            "Roll back",
            {"id": found.id, "revision": revision.number},
            _permission(ctx.state, found),
            confirm=f"The service returns to the spec of revision {revision.number}.",
            danger=True,
            seen=seen_service(found),
        )
        is_current = revision is revisions[-1]
        models.append(
            {
                "number": revision.number,
                "at_ms": revision.created_at_ms,
                "by": revision.deployed_by,
                "reason": revision.reason,
                "current": is_current,
                "outcome": outcome_status(revision.verdict.outcome, revision.verdict.message),
                "changes": before and changes_between(ctx.state, before.spec, revision.spec),
                "offers": await permitted(ctx, found.spec.name, [] if is_current else [offer]),
            }
        )
    return {"revisions": models[::-1]}


async def scale(client: Client, params: Params) -> Json:
    replicas = params.number("replicas")
    scaled = await client.scale(params.reference("id"), replicas)
    return {"message": f"Scaling {scaled.spec.name} to {replicas}"}


async def restart(client: Client, params: Params) -> Json:
    if phase(found := await client.service(params.reference("id"))).is_stopped:
        await client.start_services(found.id)
        return {"message": f"Starting {found.spec.name}"}
    updated = await client.restart(found.id)
    return {"message": f"Restarting {updated.spec.name}"}


async def roll_back(client: Client, params: Params) -> Json:
    restored = await client.rollback(params.reference("id"), revision=params.number("revision", 0))
    return {"message": f"Rolling back {restored.spec.name}"}


async def plan_rollback(client: Client, params: Params) -> Plan:
    plan = await previewed(roll_back)(client, params)
    with suppress(PermissionDenied):  # a role may allow the rollback, but not the history
        plan.changes = planned_changes([await _rollback_change(client, params)])
    return plan


async def _rollback_change(client: Client, params: Params) -> StackChange:
    found = await client.service(params.reference("id"))
    number = params.number("revision", 0)
    specs = {row.number: row.spec for row in await client.revisions(found.id)}
    target = with_current_scale(found, specs.get(number, found.previous_spec))
    names = {row.id: row.spec.name for row in await client.networks()}
    fields = differences(found.spec, target, names)
    return StackChange(kind="service", name=found.spec.name, action="updated", fields=fields)


async def pause(client: Client, params: Params) -> Json:
    updated = await client.pause(params.reference("id"))
    return {"message": f"Paused updates of {updated.spec.name}"}


async def resume(client: Client, params: Params) -> Json:
    updated = await client.resume(params.reference("id"))
    return {"message": f"Resumed updates of {updated.spec.name}"}


async def promote(client: Client, params: Params) -> Json:
    updated = await client.promote(params.reference("id"))
    return {"message": f"Promoted the canary of {updated.spec.name}"}


async def remove(client: Client, params: Params) -> Json:
    await client.remove_service(params.reference("id"))
    return {"message": "Removing the service"}


VIEWS = {
    "services": View(services, TABLES, STATUS_REFRESH_S),
    "service": View(service, TABLES, STATUS_REFRESH_S),
    "service_history": View(history, ("services",), throttle_s=1),
}
ACTIONS = {
    "scale_service": scale,
    "restart_service": restart,
    "roll_back_service": roll_back,
    "pause_service": pause,
    "resume_service": resume,
    "promote_service": promote,
    "remove_service": remove,
}
PLANS = {
    "scale_service": previewed(scale),
    "restart_service": previewed(restart),
    "roll_back_service": plan_rollback,
    "remove_service": previewed(remove),
}
