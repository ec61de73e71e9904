"""The canary phase of an update: new tasks get a share of the requests, and are compared.

    STARTING  new tasks are created beside the old ones in `percent` of the slots, at least one
    RUNNING   one is ready. The routers send it the share (routes/entry.py), and the leader adds
              their counters to the stored status (manager/controllers/canary.py)
    FAILED    a new task failed, or the 5xx rate is worse (canary_verdict.py): the update is rolled
              back, whatever its failure action
    PASSED, INCONCLUSIVE, PROMOTED, SKIPPED
              the update continues in its configured order
    BLOCKED   the requests cannot be split or counted, so the update pauses before it starts

No old task is stopped before the canary has ended. Its time counts only while the leader observes
it, so it cannot expire while the swarm has no leader. A rollback has no canary.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from math import ceil

from swarmpy.core.health.deployment import describe_failed_check
from swarmpy.core.model import events
from swarmpy.core.model.actions import Action, SetDesiredState, SetRollout
from swarmpy.core.model.canary import describe_responses, has_active_canary
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import SETTLED_ROLLOUT_STATES, is_restored
from swarmpy.core.model.slots import oldest_first
from swarmpy.core.model.task import has_failed, is_serving
from swarmpy.core.orchestrator.task_factory import is_current
from swarmpy.core.routes.entry import weighted_backends
from swarmpy.core.routes.role import is_ingress_node
from swarmpy.core.update.canary_verdict import MIN_REQUESTS, Verdict, canary_verdict
from swarmpy.core.update.progress import UpdateStage
from swarmpy.core.update.status import fail_update, pause_update
from swarmpy.core.update.strategies import start_first
from swarmpy.core.update.update import Update
from swarmpy.pb.http_pb2 import RouteSpec
from swarmpy.pb.objects_pb2 import (
    CANARY_STATE_BLOCKED,
    CANARY_STATE_FAILED,
    CANARY_STATE_INCONCLUSIVE,
    CANARY_STATE_PASSED,
    CANARY_STATE_PROMOTED,
    CANARY_STATE_RUNNING,
    CANARY_STATE_SKIPPED,
    CANARY_STATE_STARTING,
    ROLLOUT_STATE_UPDATING,
    CanaryState,
    Node,
    RolloutStatus,
    Service,
    Task,
)
from swarmpy.pb.types_pb2 import TASK_STATE_SHUTDOWN

type Step = tuple[Action, ...]


def has_route(service_name: str, routes: Iterable[RouteSpec]) -> bool:
    """Return whether one of the routes sends requests directly to the service."""
    backends = (backend for route in routes for backend, _ in weighted_backends(route.backends))
    return any(backend.service == service_name for backend in backends)


def canary_obstacle(service: Service, routes: Iterable[RouteSpec], nodes: Iterable[Node]) -> str:
    """Return why the service's requests cannot be split and counted, or ""."""
    if not has_route(service.spec.name, routes):
        return "no route of the ingress leads directly to the service"
    if not any(is_ingress_node(node) and not is_down(node) for node in nodes):
        return "no node runs the ingress"
    return ""


def is_canary_due(update: Update) -> bool:
    """Return whether the update has yet to start the canary that its service asks for."""
    return (
        update.service.spec.update.HasField("canary")
        and update.status.state == ROLLOUT_STATE_UPDATING
        and not update.status.HasField("canary")
        and not is_restored(update.service)
        and bool(update.outdated)
    )


def start_canary(update: Update, obstacle: str) -> Step:
    """Return the step that starts a due canary, skips it, or pauses the update."""
    service, config = update.service, update.service.spec.update.canary
    stored = service.rollout
    if stored.spec_version == service.spec_version and stored.state in SETTLED_ROLLOUT_STATES:
        message = "canary skipped: this version has already been rolled out"
        return _end(update, CANARY_STATE_SKIPPED, "CanarySkipped", message)
    if not any(slot.is_available for slot in update.outdated):
        message = "canary skipped: no old task is serving, so there is nothing to compare with"
        return _end(update, CANARY_STATE_SKIPPED, "CanarySkipped", message)
    if obstacle:
        message = (
            f"the canary cannot run: {obstacle}; to update without it: "
            f"swarmpy service promote {service.spec.name}"
        )
        blocked = replace(update, status=_status(update, CANARY_STATE_BLOCKED, message))
        return pause_update(blocked, message)
    status = _status(update, CANARY_STATE_STARTING)
    status.canary.percent, status.canary.duration_ms = config.percent, ceil(config.duration_s * 1e3)
    duration = events.format_ms_as_seconds(status.canary.duration_ms)
    message = f"canary started: new tasks get {config.percent}% of the requests for {duration}"
    return (
        SetRollout(service.id, status),
        events.service_event(service, "CanaryStarted", message),
        *_stop(_unfinished_replacements(update)),
    )


def canary_steps(update: Update) -> Iterable[Step]:
    """Return the next steps of an active canary. One that a user has paused can only fail."""
    service, canary = update.service, update.status.canary
    assert has_active_canary(service)
    verdict, responses = canary_verdict(canary), describe_responses(canary)
    if failure := _task_failure(update):
        return [_fail(update, f"canary failed: {failure}")]
    if verdict is Verdict.WORSE:
        return [_fail(update, f"canary failed: {responses}")]
    if canary.state == CANARY_STATE_STARTING and any(map(is_serving, _new_tasks(update))):
        return [(SetRollout(service.id, _status(update, CANARY_STATE_RUNNING)),)]
    if service.paused:
        return []
    return [step] if (step := _conclude(update, verdict)) else _add_tasks(update)


def promote(service: Service) -> Action:
    """End the canary of a service that `can_promote`, and return the event to record."""
    canary = service.rollout.canary
    responses = f"; {describe_responses(canary)}" if canary.state == CANARY_STATE_RUNNING else ""
    canary.state, canary.message = CANARY_STATE_PROMOTED, f"canary promoted by a user{responses}"
    return events.service_event(service, "CanaryPromoted", canary.message)


def _conclude(update: Update, verdict: Verdict) -> Step:
    """Return the step that lets the update continue, or none if the canary goes on."""
    responses = describe_responses(update.status.canary)
    if not update.service.spec.update.HasField("canary"):
        return _end(update, CANARY_STATE_SKIPPED, "CanarySkipped", "canary removed from the spec")
    if not update.progress.slots:
        return _end(update, CANARY_STATE_SKIPPED, "CanarySkipped", "canary skipped: no replicas")
    if verdict is Verdict.NOT_WORSE:
        return _end(update, CANARY_STATE_PASSED, "CanaryPassed", f"canary passed: {responses}")
    if verdict is Verdict.TOO_FEW_REQUESTS:
        message = (
            f"canary had too few requests for a verdict ({MIN_REQUESTS} on each side are needed), "
            f"so the update continues unchecked: {responses}"
        )
        return _end(update, CANARY_STATE_INCONCLUSIVE, "CanaryInconclusive", message)
    return ()


def _add_tasks(update: Update) -> Iterator[Step]:
    slots = update.progress.slots
    wanted = ceil(len(slots) * update.status.canary.percent / 100)
    missing = wanted - sum(entry.stage != UpdateStage.OUTDATED for entry in slots)
    available_first = sorted(update.outdated, key=lambda slot: not slot.is_available)
    for slot in available_first[: max(0, missing)]:
        yield start_first(update, slot)


def _new_tasks(update: Update) -> list[Task]:
    holders = (task for entry in update.progress.slots for task in entry.slot.holders)
    return [task for task in holders if is_current(update.service, task)]


def _unfinished_replacements(update: Update) -> Iterator[Task]:
    """Yield the tasks that an interrupted update has left beside a serving, older task."""
    for slot in update.outdated:
        versions = [task.spec_version for task in slot.holders if is_serving(task)]
        oldest = min(versions, default=update.service.spec_version)
        yield from (task for task in slot.holders if task.spec_version > oldest)


def _task_failure(update: Update) -> str:
    """Describe a new task's failure. During a canary, one after the monitor period counts too."""
    failed = [
        task
        for entry in update.progress.slots
        for task in entry.slot.tasks
        if has_failed(task)
        and task.spec_version == update.service.spec_version
        and task.created_at_ms >= max(update.status.started_at_ms, update.status.resumed_at_ms)
    ]
    if failed:
        last = max(failed, key=oldest_first)
        return f"{events.task_name(last)}: {events.termination_reason(last)}"
    for slot in update.progress.at(UpdateStage.FAILED):
        failure = describe_failed_check(slot.holders[-1].status)
        return failure or "a new task did not become ready"
    return ""


def _fail(update: Update, message: str) -> Step:
    """The new tasks stop in the commit that ends the split, so they never get a full share."""
    service = update.service
    beside_old = (
        task
        for entry in update.progress.slots
        if not all(is_current(service, task) for task in entry.slot.holders)
        for task in entry.slot.holders
        if is_current(service, task)
    )
    failed = replace(update, status=_status(update, CANARY_STATE_FAILED, message))
    event = events.service_event(service, "CanaryFailed", message, warning=True)
    return (*_stop(beside_old), event, *fail_update(failed, message, must_roll_back=True))


def _stop(tasks: Iterable[Task]) -> Step:
    return tuple(SetDesiredState(task.id, TASK_STATE_SHUTDOWN) for task in tasks)


def _end(update: Update, state: CanaryState.ValueType, reason: str, message: str) -> Step:
    is_warning = state != CANARY_STATE_PASSED
    event = events.service_event(update.service, reason, message, warning=is_warning)
    return (SetRollout(update.service.id, _status(update, state, message)), event)


def _status(update: Update, state: CanaryState.ValueType, message: str = "") -> RolloutStatus:
    status = RolloutStatus()
    status.CopyFrom(update.status)
    status.canary.state, status.canary.message = state, message
    return status
