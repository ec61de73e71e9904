"""Finds the version of a service that serves until an update has replaced it.

The version is read from a task, which has everything that it ran with: the spec with the ids of
its configs, secrets and networks, the image digests and the ports. Those objects outlive the
update because the service's `previous_spec` and its proven revision refer to them, and the reaper
keeps a task of the proven version for as long as an update or its tasks fail.
"""

from collections.abc import Iterable, Sequence

from swarmpy.core.model.canary import awaits_canary
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.service import (
    awaits_dependencies,
    desired_slots,
    is_deployment,
    is_skipped,
    is_stalled,
    rules_of,
    runs_to_completion,
)
from swarmpy.core.model.slots import oldest_first
from swarmpy.core.model.task import is_serving, occupies_slot, should_run
from swarmpy.core.orchestrator.stop_first import hold_for_predecessors
from swarmpy.core.orchestrator.task_factory import is_current, successor
from swarmpy.core.storage.changed_data import assess
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_PAUSED,
    ImagePins,
    Service,
    Task,
)


def previous_version(service: Service, tasks: Iterable[Task]) -> Service | None:
    """Return a copy of `service` whose task template is that of the previous version.

    `new_task` of the result creates a task of that version. The copy has the current mode and
    scale, and must not be stored. Returns None if there is no previous version to run. `tasks` are
    all of the service's tasks.
    """
    task = previous_task(service, tasks)
    if task is None:
        return None
    previous = Service()
    previous.CopyFrom(service)
    previous.spec.task.CopyFrom(task.spec)
    previous.spec_version, previous.pod_security = task.spec_version, task.pod_security
    previous.spec.no_resolve_image = False
    previous.image_pins.CopyFrom(
        ImagePins(spec_version=task.spec_version, digests=task.image_digests)
    )
    for field in ("ports", "loopback_ports"):
        previous.spec.endpoint.ClearField(field)  # nothing is left to allocate
        previous.ClearField(field)
    previous.ports.extend(task.ports)
    previous.loopback_ports.extend(claim.port for claim in task.loopback_ports)
    return previous


def version_to_start(
    service: Service, tasks: Sequence[Task], *, awaits_successor: bool = False
) -> tuple[Service, bool]:
    """Return the version whose tasks fill the service's empty slots, and whether any may start.

    While the current version waits for its dependencies, its canary or a service that takes over
    its port, or its update has failed, that is the previous one. An earlier version of a migration
    is never run again.
    """
    is_unproven = awaits_canary(service) or (is_stalled(service.rollout) and is_deployment(service))
    is_paused = service.rollout.state == ROLLOUT_STATE_PAUSED and not is_stalled(service.rollout)
    is_unproven |= is_paused and not rules_of(service.spec).is_docker
    old = (task for task in tasks if is_serving(task) and not is_current(service, task))
    is_untried = awaits_successor and not any(is_current(service, task) for task in tasks)
    if (is_unproven and any(old)) or is_untried:
        return previous_version(service, tasks) or service, True
    is_halted = is_paused and rules_of(service.spec).reverts_failures
    is_empty = is_halted and not any(occupies_slot(x) and is_current(service, x) for x in tasks)
    if is_empty and assess(service, tasks, {}).is_allowed:  # as after a stop
        return previous_version(service, tasks) or service, True
    if not awaits_dependencies(service):
        return service, not is_skipped(service)
    previous = None if runs_to_completion(service) else previous_version(service, tasks)
    if previous and not any(map(is_serving, tasks)) and not assess(service, tasks, {}).is_allowed:
        previous = None
    return previous or service, previous is not None


def replacement_for_deleted(service: Service, task: Task, tasks: Sequence[Task]) -> Task | None:
    """Return a deleted pod's replacement if it must keep the pod's version, or None."""
    is_old = is_deployment(service) and not is_current(service, task)
    if service.removing or not (is_old or _is_in_failing_update(service, task, tasks)):
        return None
    own = (one for one in tasks if (one.slot, one.spec_version) == (task.slot, task.spec_version))
    if [one.id for one in own if should_run(one)] != [task.id]:
        return None
    return hold_for_predecessors(successor(task), (one for one in tasks if one.slot == task.slot))


def _is_in_failing_update(service: Service, task: Task, tasks: Sequence[Task]) -> bool:
    """Return whether a StatefulSet's pod keeps its version because an updated pod is not ready.

    An updated pod is included: without a task in its slot, the update would move on to the next.
    """
    if not follows_kubernetes_rules(task.spec) or service.spec.update.on_delete:
        return False
    pods = list(filter(should_run, tasks))
    new = [one for one in pods if is_current(service, one)]
    proven = [one for one in pods if one.spec_version == service.proven_version and one not in new]
    is_failing = bool(proven) and (is_stalled(service.rollout) or not all(map(is_serving, new)))
    return is_failing and task in (*proven, *new) and task.slot in desired_slots(service)


def previous_task(service: Service, tasks: Iterable[Task]) -> Task | None:
    """Return the outdated task that represents the previous version, or None.

    A serving task is preferred, and then one of the proven version, even if it has been stopped.
    """

    def is_proven(task: Task) -> bool:
        if task.spec_version != service.proven_version:
            return False
        # A restored version has worked under its earlier number.
        return bool(task.status.started_at_ms) or task.spec_version == service.restored_version

    return max(
        (
            task
            for task in tasks
            if (occupies_slot(task) or is_proven(task)) and not is_current(service, task)
        ),
        key=lambda task: (is_serving(task), is_proven(task), oldest_first(task)),
        default=None,
    )
