"""Task lists, the page of one task, its last output, and the scheduler's explanation."""

import re
from contextlib import aclosing
from functools import partial

from swarmpy.core.model.enums import enum_value_name
from swarmpy.core.model.node import is_down
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.requests import reservations_of
from swarmpy.core.model.service import is_current_version
from swarmpy.core.model.task import is_unschedulable, restart_count, since_ms
from swarmpy.dashboard.cache import SwarmState
from swarmpy.dashboard.status import (
    URGENCY,
    is_current,
    name_of_task,
    task_status,
)
from swarmpy.dashboard.views import Json, View, ViewContext, map_in_steps, paged
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, ContainerState

TABLES = ("tasks", "services", "nodes", "stacks")
EXPLAINED_NODES_MAX = 100
OUTPUT_LINES = 12
OUTPUT_LINE_MAX_BYTES = 2000
_ESCAPE_SEQUENCE = re.compile(r"\x1b\[[0-?]*[ -/]*[@-~]")


def images_of(spec: TaskSpec) -> list[str]:
    return list(dict.fromkeys(container.image for container in spec.containers))


def is_up_to_date(service: Service, task: Task) -> bool:
    """A rollback keeps the tasks that already have the restored spec."""
    has_same_spec = bool(task.spec.containers) and task.spec == service.spec.task
    is_same_run = task.job_iteration == service.job_iteration
    pins = service.image_pins.digests
    has_same_images = all(
        pins.get(key, value) == value for key, value in task.image_digests.items()
    )
    return is_current_version(service, task) or (has_same_spec and is_same_run and has_same_images)


def task_row(state: SwarmState, task: Task) -> Json:
    return {
        "id": task.id,
        "name": name_of_task(state, task),
        "service": task.service_name,
        "node_id": task.node_id,
        "node": state.hostname(task.node_id),
        "status": task_status(state, task),
        "images": images_of(task.spec),
        "restarts": restart_count(task),
        "since_ms": since_ms(task),
        "current": is_current(task),
    }


async def rights_on(ctx: ViewContext, resource: str, stack: str, name: str) -> Json:
    """Return which tabs of a service or task the user may open. Graphs and history need `get`."""
    short = name.removeprefix(f"{stack}_")
    question = partial(AccessQuestion, namespace=stack, name=short)
    return {
        "get": await ctx.permissions.allows(question(verb="get", resource=resource)),
        "logs": await ctx.permissions.allows(question(verb="get", resource="pods/log")),
        "exec": await ctx.may_act(question(verb="create", resource="pods/exec")),
    }


def resources_of(spec: TaskSpec) -> Json:
    reserved = reservations_of(spec)
    limits = [item.limits for item in spec.containers if item.HasField("limits")] or [spec.limits]
    return {
        "reserved": [reserved.nano_cpus / 1e9, reserved.memory_bytes],
        "limits": [
            sum(item.nano_cpus for item in limits) / 1e9,
            sum(item.memory_bytes for item in limits),
        ],
    }


async def tasks(ctx: ViewContext) -> Json:
    """List the tasks of the `service`, of the `node`, or all. `ended` adds replaced tasks."""
    state, params = ctx.state, ctx.params
    if ref := params.text("service", ""):
        found = state.tasks_of(state.service(ref))
    elif ref := params.text("node", ""):
        found = state.tasks_of(state.node(ref))
    else:
        found = list(state.tasks.values())
    with_ended = params.flag("ended")

    def sort_key(task: Task) -> tuple[bool, int, str, int, int, str] | None:
        if not is_current(task):
            return (True, 0, "", 0, -task.updated_at_ms, task.id) if with_ended else None
        urgency = URGENCY[task_status(state, task).tone]
        return False, urgency, task.service_name, task.slot, -task.created_at_ms, task.id

    def text_of(task: Task) -> str:
        label = task_status(state, task).label
        return f"{name_of_task(state, task)} {task.id} {state.hostname(task.node_id)} {label}"

    by_key = dict(zip(await map_in_steps(sort_key, found), found, strict=True))
    ordered = [by_key[key] for key in sorted(filter(None, by_key))]
    return await paged(ctx, ordered, partial(task_row, state), text_of)


async def task(ctx: ViewContext) -> Json:
    state = ctx.state
    found = state.task(ctx.params.text("id"))
    service = state.services.get(found.service_id)
    stack = state.stack_name(service) if service else ""
    networks = state.tables["networks"]
    siblings = state.tasks_of(service) if service else []
    return {
        **task_row(state, found),
        **resources_of(found.spec),
        "service_id": found.service_id,
        "stack": stack,
        "containers": [item.name for item in all_containers(found.spec)],
        "container_statuses": [
            {
                "name": item.name,
                "state": enum_value_name(ContainerState.DESCRIPTOR, item.state),
                "ready": item.ready,
                "restarts": item.restarts,
                "message": item.message,
            }
            for item in found.status.containers
        ],
        "pending": is_unschedulable(found),
        "running": found.status.state == TASK_STATE_RUNNING,
        "started": bool(found.status.started_at_ms or found.status.exited),
        "previous_id": found.previous.task_id if found.previous.task_id in state.tasks else "",
        "next_id": next((row.id for row in siblings if row.previous.task_id == found.id), ""),
        "created_at_ms": found.created_at_ms,
        "exit_code": found.status.exit_code if found.status.exited else None,
        "addresses": [
            f"{item.address} ({networks[item.network_id].spec.name})"
            if item.network_id in networks
            else item.address
            for item in found.addresses
        ],
        "warnings": list(found.status.warnings),
        "can": (rights := await rights_on(ctx, "pods", stack, found.name)),
        "can_explain": rights["get"],
    }


async def last_output(ctx: ViewContext) -> Json:
    """Return the end of a task's log as plain text. It usually says why the task failed."""
    found = ctx.state.task(ctx.params.text("id"))
    if is_down(ctx.state.nodes.get(found.node_id)):
        return {"lines": []}
    lines: list[str] = []
    async with aclosing(ctx.client.logs(found.id, tail=OUTPUT_LINES)) as responses:
        async for response in responses:
            lines += (
                line.data[:OUTPUT_LINE_MAX_BYTES].decode(errors="replace").rstrip()
                for line in response.lines
            )
    return {"lines": [_ESCAPE_SEQUENCE.sub("", line) for line in lines[-OUTPUT_LINES:]]}


async def placement(ctx: ViewContext) -> Json:
    """Explain a task, or the task of a service that most needs it, as `swarmpy why` does."""
    explanation = await ctx.client.explain(ctx.params.text("id"))
    if not explanation.tasks:
        return {"summary": explanation.summary, "task": None}
    first = next(
        (item for item in explanation.tasks if is_unschedulable(item.task)), explanation.tasks[0]
    )
    assigned_id = first.task.node_id if not is_unschedulable(first.task) else ""
    nodes = [
        {
            "id": node.node_id,
            "name": node.hostname,
            "assigned": node.node_id == assigned_id,
            "failed": [[item.filter, item.reason] for item in node.filters if not item.passed],
        }
        for node in sorted(
            first.nodes,
            key=lambda node: (
                node.node_id != assigned_id,
                sum(not item.passed for item in node.filters),
                node.hostname,
            ),
        )[:EXPLAINED_NODES_MAX]
    ]
    return {
        "summary": explanation.summary,
        "task": {
            "id": first.task.id,
            "name": name_of_task(ctx.state, first.task),
            "nearest_miss": "" if first.nearest_miss in explanation.summary else first.nearest_miss,
            "nodes": nodes,
            "node_count": len(first.nodes),
        },
    }


VIEWS = {
    "tasks": View(tasks, TABLES),
    "task": View(task, TABLES),
    "last_output": View(last_output, ("nodes",), refresh_s=10, throttle_s=2),
    "placement": View(placement, TABLES, throttle_s=2),
}
