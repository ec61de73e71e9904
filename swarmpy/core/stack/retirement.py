"""Decides what a service does between its removal from a file and the success of that deployment.

Such a service is retiring. It keeps serving, and is removed when the stack's newest revision has
succeeded. It stops earlier only for a successor: a task that needs its data, a host port, a static
address or its reserved resources.

    retiring    serves │ stops │                        │ starts again
    successor    waits │ waits │ cannot start ── failed │ waits for the next deployment

`handover_steps` decides whose turn it is. Data safety does not depend on its timing, because the
allocator asks `wait_reason` before it lets any task of either side go to the scheduler.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from swarmpy.core.findings.catalogue.fallback import STAYS_DOWN
from swarmpy.core.findings.causes import cause_of, coded
from swarmpy.core.findings.finding import sentence
from swarmpy.core.model.actions import (
    Action,
    AssignTask,
    SetDesiredState,
    SetPendingReason,
    SetRetirement,
)
from swarmpy.core.model.events import port_name, service_event
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import desired_replicas, runs_to_completion
from swarmpy.core.model.task import (
    fails_check,
    has_node,
    is_live,
    is_serving,
    is_unschedulable,
    may_have_started,
    occupies_slot,
)
from swarmpy.core.model.volumes import VolumeLookup, mount_sources
from swarmpy.core.release.outcome import Verdicts
from swarmpy.core.scheduler.place import Placement
from swarmpy.core.status.crashes import is_from_outside
from swarmpy.core.storage.changed_data import Fallback, assess_tasks, describe_changes
from swarmpy.core.storage.model import data_keys, written_keys
from swarmpy.core.storage.writers import shared_source
from swarmpy.pb.causes_pb2 import CAUSE_HANDOVER
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    DataChanges,
    Node,
    Retirement,
    Revision,
    Route,
    Service,
    StackRevision,
    Task,
    Verdict,
)
from swarmpy.pb.specs_pb2 import ServiceSpec, TaskSpec
from swarmpy.pb.types_pb2 import (
    PUBLISH_MODE_HOST,
    TASK_STATE_FAILED,
    TASK_STATE_NEW,
    TASK_STATE_SHUTDOWN,
    PortConfig,
)

RETURN_WITHIN_MS = 300_000
"""How long after a failed deployment a successor's crash is attributed to its version."""

type TryPlacement = Callable[[Task, Iterable[str]], Placement | None]
"""Returns where a task would go if the services with these ids had no tasks."""


def claims_of(spec: TaskSpec, ports: Iterable[PortConfig], find: VolumeLookup) -> set[str]:
    """Return what a task cannot share with a successor. Each is also its name in messages."""
    claims = written_keys(spec, find)
    claims.update(f"address {one.address}" for one in spec.networks if one.address)
    on_host = (port for port in ports if port.mode == PUBLISH_MODE_HOST and port.published)
    return claims | {f"port {port_name(port.protocol, port.published)}" for port in on_host}


def needed_claim(
    retirement: Retirement, spec: TaskSpec, ports: Sequence[PortConfig], find: VolumeLookup
) -> str:
    """Return a claim of a retiring service that a task needs, or ""."""
    if not retirement.claims:
        return ""
    needs = claims_of(spec, (), find)
    needs.update(data_keys(spec, find))
    needs.update(f"port {port_name(port.protocol, port.published)}" for port in ports)
    return shared_source(retirement.claims, needs - {""})


def renamed_to(old: Service, stack: Iterable[Service], find: VolumeLookup) -> Service | None:
    """Return the only successor with a retiring service's data, or else its port or address."""
    state = old.retirement
    rows = [row for row in stack if row.id in state.successors and not runs_to_completion(row)]
    found = [row for row in rows if shared_source(state.claims, written_keys(row.spec.task, find))]
    claims = ((row, claims_of(row.spec.task, row.spec.endpoint.ports, find)) for row in rows)
    found = found or [row for row, own in claims if own.intersection(state.claims)]
    return found[0] if len(found) == 1 else None


def stays_during_rollout(service: Service) -> bool:
    """Return whether a retiring service surely runs until the new tasks have been placed."""
    has_reservations = service.spec.task.reservations.ByteSize()
    return service.HasField("retirement") and not (
        service.retirement.successors or has_reservations
    )


def takes_requests(
    new: ServiceSpec, old: str, ports: Iterable[PortConfig], routes: Iterable[Route]
) -> bool:
    """Return whether a service gets one of the published `ports`, or a route, of service `old`."""
    numbers = {port.published for port in ports} - {0}
    moved = (row for row in routes if any(one.service == old for one in row.previous_backends))
    is_routed = any(one.service == new.name for row in moved for one in row.spec.backends)
    return is_routed or any(port.published in numbers for port in new.endpoint.ports)


def takes_unserved_port(new: Service, old: Service) -> bool:
    """Return whether a service may take over a port or route from one that is scaled to 0.

    Ports for routes have no published number, so any two of them match.
    """
    if new.id == old.id or desired_replicas(old) != 0:
        return False
    dropped = {(port.protocol, port.mode, port.published) for port in old.retiring_ports}
    return any((x.protocol, x.mode, x.published) in dropped for x in new.spec.endpoint.ports)


@dataclass(frozen=True)
class Handover:
    """A retiring service and the rest of its stack."""

    service: Service
    stack: Mapping[str, Service]
    """The stack's services by id."""
    tasks_of: Callable[[str], Iterable[Task]]
    find: VolumeLookup
    find_node: Callable[[str], Node | None]
    verdicts: Verdicts = field(default_factory=dict)

    @cached_property
    def tasks(self) -> Sequence[Task]:
        return list(self.tasks_of(self.service.id))

    @cached_property
    def has_stopped(self) -> bool:
        """A task on a node that is down is left to `DepartingWriters`."""
        live = filter(_is_admitted, self.tasks)
        return self.service.retirement.stopped and all(
            has_node(task) and is_down(self.find_node(task.node_id)) for task in live
        )

    @cached_property
    def others(self) -> list[Task]:
        """The tasks of the services that stay."""
        staying = (row for row in self.stack.values() if not row.HasField("retirement"))
        return [task for row in staying for task in self.tasks_of(row.id)]

    @cached_property
    def successors(self) -> list[Task]:
        """Including history."""
        return [task for task in self.others if self.contested(task)]

    @property
    def blocked(self) -> list[Task]:
        """The successors that wait for the next deployment, because theirs has failed."""
        state = self.service.retirement
        stays = state.obstacle and not (state.successor_is_unplaceable or state.stopped)
        return self.successors if stays else []

    @cached_property
    def admitted(self) -> list[Task]:
        """The successors that the allocator has let pass, and that may still run."""
        allocated = (x for x in self.successors if x.spec.networks or any(mount_sources(x.spec)))
        return [task for task in allocated if _is_admitted(task)]

    @cached_property
    def writers(self) -> list[Task]:
        """The successors that write to its data."""
        return [task for task in self.successors if self._written_by(task)]

    @cached_property
    def fallback(self) -> Fallback:
        """Whether the data allows it to start again."""
        state = self.service.retirement
        if state.data_changes.files:
            return Fallback(state.data_changes)  # the task that made them may have left the history
        for key in sorted({*state.successors, *(task.service_id for task in self.writers)}):
            if state.replaced and key not in self.stack:
                return Fallback(DataChanges(error="its successor was removed"))
            if state.replaced and self.stack[key].data_changed_version:
                return Fallback(self.stack[key].data_changes)
        if state.replaced and not any(map(may_have_started, self.writers)):
            return Fallback(DataChanges(error="the tasks of its successor were removed"))
        return assess_tasks(self.writers, self.find_node)

    @cached_property
    def is_replaced(self) -> bool:
        """Whether a successor may have changed the data."""
        started = list(filter(may_have_started, self.writers))
        has_started = self.service.retirement.replaced or bool(started)
        return has_started and (not self.fallback.is_allowed or any(map(is_live, started)))

    def contested(self, task: Task) -> str:
        """Return what another service's task cannot use beside the retiring service, or ""."""
        retirement = self.service.retirement
        if task.workload or task.service_id in retirement.sharer_ids:
            return ""
        if task.service_id not in self.stack:
            return self._written_by(task)
        if claim := needed_claim(retirement, task.spec, task.ports, self.find):
            return claim
        return "the same port, route or node resources" if self._is_recorded(task) else ""

    def _is_recorded(self, task: Task) -> bool:
        """A paused successor fills its slots with its previous version, which may have failed."""
        version = self.service.retirement.successors.get(task.service_id)
        if version is not None and task.spec_version < version:
            return self.is_discarded(task)
        return task.spec_version == version

    def is_discarded(self, task: Task) -> bool:
        """Return whether a task's version has failed, and a deployment has replaced it."""
        service = self.stack.get(task.service_id)
        if service is None or task.spec_version >= service.spec_version:
            return False
        return self._verdict(task, task.spec_version).outcome == REVISION_OUTCOME_FAILED

    def gives_errors(self, task: Task) -> bool:
        """Return whether 5xx responses have failed the current version of a task's service."""
        return bool(self._verdict(task, self.stack[task.service_id].spec_version).response_failure)

    def has_failed_version(self, task: Task) -> bool:
        """Return whether the current version of a task's service has failed."""
        verdict = self._verdict(task, self.stack[task.service_id].spec_version)
        return verdict.outcome == REVISION_OUTCOME_FAILED

    def _verdict(self, task: Task, version: int) -> Verdict:
        name = self.stack[task.service_id].spec.name
        return self.verdicts.get((name, version), Revision()).verdict

    def _written_by(self, task: Task) -> str:
        return shared_source(self.service.retirement.claims, written_keys(task.spec, self.find))


def _is_admitted(task: Task) -> bool:
    is_wanted = has_node(task) or occupies_slot(task)
    return is_live(task) and is_wanted and task.status.state != TASK_STATE_NEW


def wait_reason(handovers: Iterable[Handover], task: Task) -> str:
    """Return why a NEW task must wait for a retiring service or for its successor, or ""."""
    for one in handovers:
        name, retirement = one.service.spec.name, one.service.retirement
        if task.service_id == one.service.id:
            if retirement.stopped or one.is_replaced or one.admitted:
                return "waiting for the service that replaces it to stop"
        elif one.is_discarded(task):
            return "waiting for its update, because this version has failed"
        elif claim := one.contested(task):
            waiting = f"waiting for {name} to stop, because both use {claim}"
            if task.service_id not in one.stack:
                return f"{waiting}; to remove it now: swarmpy service rm {name}"
            if not one.has_stopped:
                obstacle = retirement.obstacle
                return f"{waiting}; {obstacle}" if obstacle else coded(CAUSE_HANDOVER, waiting)
    return ""


def handover_steps(
    handover: Handover,
    revision: StackRevision,
    place: TryPlacement,
    routes: Sequence[Route],
    now_ms: int,
) -> Iterator[Action]:
    """Yield the actions for a retiring service while `revision`, the newest, has not succeeded."""
    service, state = handover.service, Retirement()
    state.CopyFrom(service.retirement)
    state.replaced = handover.is_replaced
    state.ClearField("data_changes")
    if state.replaced and (changes := handover.fallback.obstacle):
        state.stopped = True
        state.data_changes.CopyFrom(changes)
    if revision.outcome == REVISION_OUTCOME_FAILED:
        if state.stopped and _should_return(handover, revision, now_ms):
            state.stopped = state.replaced and not handover.fallback.is_allowed
            yield from handover.fallback.requests
        elif not state.stopped and now_ms < revision.updated_at_ms + RETURN_WITHIN_MS:
            state.successors.update(_failing_successors(handover, revision, routes))
        if not state.successor_is_unplaceable:
            state.obstacle = _describe_failure(service.spec.name, revision.spec.name, state)
    else:
        state.obstacle = ""
        state.successor_is_unplaceable = False
    if revision.outcome == REVISION_OUTCOME_IN_PROGRESS:
        _make_way(handover, state, place)
    yield from _apply_state(handover, state)


def _apply_state(handover: Handover, state: Retirement) -> Iterator[Action]:
    """Store whose turn it is, and stop the tasks of the other side."""
    service = handover.service
    if state != service.retirement:
        yield SetRetirement(service.id, state)
    if state.stopped and not service.retirement.stopped:
        yield service_event(service, "StoppedForSuccessor", "stopping so that its successor runs")
    elif service.retirement.stopped and not state.stopped:
        message = "starting again, because the deployment that removes it has failed"
        yield service_event(service, "PreviousVersionStarted", message, warning=True)
    for task in filter(occupies_slot, handover.tasks if state.stopped else handover.admitted):
        yield SetDesiredState(task.id, TASK_STATE_SHUTDOWN)


def _failing_successors(
    handover: Handover, revision: StackRevision, routes: Sequence[Route]
) -> dict[str, int]:
    """Return the new services that would take its requests or its resources, and fail them."""
    old = handover.service
    if not any(is_serving(task) or is_unschedulable(task) for task in handover.tasks):
        return {}
    report = revision.rollback
    new = {one.name for one in report.services if one.kept_because and one.name in report.restored}
    found = {}
    for task in filter(occupies_slot, handover.others):
        row = handover.stack[task.service_id]
        is_crashing = not is_serving(task) and task.previous.failures > 1
        if row.spec.name not in new or not (is_crashing or handover.gives_errors(task)):
            continue
        has_returned_route = takes_requests(old.spec, row.spec.name, (), routes)
        if has_returned_route or takes_requests(row.spec, old.spec.name, old.ports, routes):
            found[row.id] = row.spec_version
    return found


def _describe_failure(name: str, stack: str, state: Retirement) -> str:
    cause = f"the deployment that removes {name} has failed"
    if state.HasField("data_changes"):
        files = describe_changes(state.data_changes)
        command = f"swarmpy stack rollback {stack}"
        finding = STAYS_DOWN(name, state_text="stays down", changes=files, command=command)
        return f"{cause}; {sentence(finding)} [{finding.code}]"
    return (
        f"{cause}; it stays stopped for its successor" if state.stopped else f"{cause}, so it stays"
    )


def _should_return(handover: Handover, revision: StackRevision, now_ms: int) -> bool:
    """A successor that has started is kept, unless it fails as part of the failed deployment."""
    tasks = [task for task in handover.successors if not handover.is_discarded(task)]
    if not any(map(may_have_started, tasks)):
        return True
    crashed = list(filter(_has_failed_by_itself, tasks))
    has_working = any(is_serving(task) and not fails_check(task) for task in handover.successors)
    is_down = not has_working and (bool(crashed) or any(map(fails_check, tasks)))
    # Replicas that crash in turn are never all down, and those that give errors keep running.
    has_verdict = any(map(handover.has_failed_version, crashed))
    has_failed = is_down or has_verdict or any(map(handover.gives_errors, tasks))
    return has_failed and now_ms < revision.updated_at_ms + RETURN_WITHIN_MS


def _has_failed_by_itself(task: Task) -> bool:
    """A task also fails when its host loses power, which says nothing about its version."""
    status = task.status
    is_interrupted = is_from_outside(cause_of(status), status.exit_code)
    return status.state == TASK_STATE_FAILED and not is_interrupted


def _make_way(handover: Handover, state: Retirement, place: TryPlacement) -> None:
    """Set `state` to stop the service if that lets a waiting task run."""
    retiring = [row.id for row in handover.stack.values() if row.HasField("retirement")]
    wanted = (task for task in handover.others if not handover.stack[task.service_id].removing)
    wanted = (task for task in wanted if not handover.is_discarded(task))
    waiting = {task.service_id: task for task in wanted if is_unschedulable(task)}
    should_stop = False
    for task in waiting.values():
        if handover.contested(task):
            placed = None if state.stopped else place(task, retiring)
            if isinstance(placed, SetPendingReason):
                name = handover.service.spec.name
                state.obstacle = f"{task.service_name} cannot run even without {name}: "
                state.successor_is_unplaceable = True
                state.obstacle += placed.reason
                return
        elif state.stopped or not _is_in_the_way(handover.service.id, task, retiring, place):
            continue
        state.successors[task.service_id], should_stop = task.spec_version, True
    state.stopped |= should_stop


def _is_in_the_way(own_id: str, task: Task, retiring: Sequence[str], place: TryPlacement) -> bool:
    """Return whether a service is among the fewest retiring ones that keep a task off all nodes."""
    if task.status.state == TASK_STATE_NEW or task.workload:
        return False
    if not isinstance(place(task, retiring), AssignTask):
        return False
    needed = set(retiring)
    for key in sorted(retiring):
        if isinstance(place(task, needed - {key}), AssignTask):
            needed.remove(key)
    return own_id in needed
