"""Finds the task that a command means when it is given the name of a service."""

from contextlib import suppress

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.core.model.events import task_name
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import phase
from swarmpy.core.model.task import is_up, should_run
from swarmpy.errors import Ambiguous, InvalidInput, NotFound, PermissionDenied, WrongState
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_STARTING


def in_project(client: SyncClient, name: str) -> str:
    """Return the full name of the current project's service, unless something has this name."""
    from swarmpy.cli.flags.stack import has_project, stack_or_project  # noqa: PLC0415

    with suppress(InvalidInput):
        if has_project() and not find_native(client, name):
            full_name = f"{stack_or_project(None)}_{name}"
            return full_name if find_native(client, full_name) else name
    return name


def tasks_and_nodes(client: SyncClient, service_id: str) -> tuple[list[Task], dict[str, Node]]:
    """Return a service's tasks, and the nodes by id."""
    changes = client.watch(("tasks", "nodes"), service=service_id)
    rows = next(changes).rows
    changes.close()  # type: ignore[attr-defined]  # it is a generator
    tasks = [row for row in rows if isinstance(row, Task) and row.service_id == service_id]
    return tasks, {row.id: row for row in rows if isinstance(row, Node)}


def pick_task(client: SyncClient, service: Service) -> Task:
    """Return the ready task in the lowest slot, or else, with a warning, one that is running.

    Raises:
        WrongState: no task is running on a node that is up.
    """
    tasks, nodes = tasks_and_nodes(client, service.id)
    name = service.spec.name
    running = [
        task
        for task in sorted(tasks, key=lambda task: (task.slot, -task.spec_version, task.id))
        if TASK_STATE_STARTING <= task.status.state <= TASK_STATE_RUNNING
        and should_run(task)
        and not is_down(nodes.get(task.node_id))
    ]
    if not running and phase(service).is_stopped:
        raise WrongState(f"service {name!r} is stopped", remedy=f"swarmpy service start {name}")
    if not running:
        raise WrongState(
            f"service {name!r} has no running task",
            remedy=f"see swarmpy service ps {name}, or start a one-off task: "
            f"swarmpy service run {name} -- COMMAND",
        )
    for task in running:
        if is_up(task, nodes.get(task.node_id)):
            return task
    render.warn(f"service {name!r} has no ready task; using {task_name(running[0])}")
    return running[0]


def find_native(client: SyncClient, name: str) -> Service | Task | None:
    """Return what has this name in `service ls` or `task ls`. A prefix of an id does not count."""
    with suppress(NotFound, Ambiguous, PermissionDenied):
        service = client.service(name)
        if name in {service.spec.name, service.id}:
            return service
    with suppress(NotFound, Ambiguous, PermissionDenied):
        task = client.task(name)
        if name == task.id or not task.id.startswith(name):
            return task
    return None
