"""Decides in which containers the next task of a slot runs after a crash or a stop.

As with Docker Compose, it takes over those of its predecessor, with the files outside their
volumes. It is still a new task, so restarts are counted, delayed and judged as for any other.

A file can also keep a program from starting, as a stale pid file does. A trial finds that out:

    the same container ── fails ── a new one ── works: the old one stays until the next update
                                           └─── fails too: back to the old one

The new container starts right after the old one has failed, so that both meet the same conditions.
If the old one keeps exiting after a return, there may have been two causes, so the trial is
repeated. The node's part of a trial is in container/restarts/reuse.py.
"""

from collections.abc import Iterable

from swarmpy.core.model import events
from swarmpy.core.model.actions import Action
from swarmpy.core.model.pod import needs_sandbox
from swarmpy.core.model.requests import has_gpus
from swarmpy.core.model.service import (
    PROBATION_MS,
    SETTLED_ROLLOUT_STATES,
    is_current_version,
    is_from_compose,
    runs_once,
)
from swarmpy.core.model.slots import slots_of
from swarmpy.core.model.task import may_have_started, ran_ms
from swarmpy.pb.objects_pb2 import KeptContainers, Service, Task

TRIAL_EXITS = 8
"""A container is set aside after this many failures in a row, which takes at least 15 s.

With fewer, the end of a database's restart would often be taken for the success of a new container.
"""
WORKED_MS = 10_000


def keeps_containers(service: Service) -> bool:
    """Return whether a service's containers outlast a stop."""
    is_excluded = runs_once(service) or service.spec.no_container_reuse
    return is_from_compose(service) and not is_excluded


def reuse_from_ms(service: Service) -> int | None:
    """Return from when the containers of a service's current version outlast a crash or a reboot.

    None means never. The rules of an update and its probation judge new containers, so reuse
    begins after those.
    """
    if not keeps_containers(service) or service.rollout.state not in SETTLED_ROLLOUT_STATES:
        return None
    if not service.rollout.completed_at_ms:
        return 0  # it has had no update
    return service.rollout.completed_at_ms + PROBATION_MS


def reuse_after_stop(service: Service, stopped: Task, task: Task) -> None:
    """Let a new task take over the containers of an equal one that was stopped in its slot."""
    if keeps_containers(service) and _has_containers(stopped):
        _reuse(task, _containers_of(stopped), stopped, is_on_trial=not _has_returned(stopped))


def reuse_after_exit(
    service: Service, ended: Task, task: Task, *, has_stayed_up: bool, now_ms: int
) -> list[Action]:
    """Choose the containers of the task that restarts one, and return the events about that."""
    from_ms = reuse_from_ms(service)
    if from_ms is None or now_ms < from_ms or not is_current_version(service, ended):
        return []
    has_failed_trial = ended.status.offline_restarts.is_on_trial
    has_worked = not has_failed_trial and (has_stayed_up or _ran_longer(ended))
    if is_replacement(ended) and not has_worked:
        task.reuses.CopyFrom(ended.set_aside)
        task.predecessor_node_id = task.reuses.node_id
        message = "a new container has failed too, so it returns to the one that has its files"
        return [events.task_event(ended, "ContainerReturned", message)]
    if not _has_containers(ended):
        return []
    failures = 1 if has_worked else ended.reuses.failures + 1
    if has_failed_trial or (failures >= TRIAL_EXITS and not needs_sandbox(ended.spec)):
        task.set_aside.CopyFrom(_containers_of(ended))
        task.set_aside.failures, task.is_on_trial = 0, True
        message = f"it does not work again, so it gets a new container; {set_aside_text(task)}"
        return [events.task_event(ended, "ContainerReplaced", message, warning=True)]
    _reuse(
        task, _containers_of(ended), ended, is_on_trial=has_stayed_up or not _has_returned(ended)
    )
    task.reuses.failures = failures
    return []


def set_aside_text(task: Task) -> str:
    """Say where the files of the container are that a trial has replaced."""
    return f"the files outside its volumes are in container {task.set_aside.container_id[:12]}"


def is_replacement(task: Task) -> bool:
    """Return whether a task tries new containers, because those of its predecessor have failed."""
    return task.is_on_trial and not task.HasField("reuses")


def reusable_task_ids(service: Service, tasks: Iterable[Task]) -> set[str]:
    """Return the tasks of a service whose containers may run again, or have been set aside."""
    found = set()
    for slot in slots_of(tasks if keeps_containers(service) else ()):
        newest = slot.tasks[-1]
        found |= {newest.id, _containers_of(newest).task_id, newest.set_aside.task_id}
    return found


def _reuse(task: Task, containers: KeptContainers, predecessor: Task, *, is_on_trial: bool) -> None:
    task.reuses.CopyFrom(containers)
    task.predecessor_node_id = containers.node_id
    task.is_on_trial = is_on_trial and not needs_sandbox(task.spec)  # a pod restarts its own
    if predecessor.HasField("set_aside"):
        task.set_aside.CopyFrom(predecessor.set_aside)


def _has_containers(task: Task) -> bool:
    """Return whether a task has containers that have run. Its GPUs may since have another user."""
    return (may_have_started(task) or task.HasField("reuses")) and not has_gpus(task.spec)


def _containers_of(task: Task) -> KeptContainers:
    if not may_have_started(task):
        return task.reuses
    return KeptContainers(
        task_id=task.id,
        node_id=task.node_id,
        addresses=task.addresses,
        container_id=task.status.container_id,
    )


def _ran_longer(task: Task) -> bool:
    """Return whether a task has run so much longer than its predecessor that it has worked."""
    previous = task.previous
    previous_ms = previous.started_at_ms and previous.ended_at_ms - previous.started_at_ms
    return ran_ms(task) >= 2 * previous_ms + WORKED_MS


def _has_returned(task: Task) -> bool:
    return task.HasField("reuses") and not task.is_on_trial
