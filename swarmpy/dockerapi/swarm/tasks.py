"""/tasks, and the logs of services and tasks."""

import re
import struct
from collections.abc import AsyncIterator, Hashable
from contextlib import aclosing, suppress
from dataclasses import dataclass

from starlette.requests import Request
from starlette.responses import Response, StreamingResponse

from swarmpy.client.client import Client
from swarmpy.core.model.service import is_one_off
from swarmpy.core.network.attachments import is_attachment
from swarmpy.core.orchestrator.task_factory import is_current
from swarmpy.dockerapi.errors import DockerError
from swarmpy.dockerapi.swarm.exchange import (
    Filters,
    client_of,
    flag,
    format_seconds,
    not_found,
    parse_time_ns,
    respond_encoded,
    respond_list,
)
from swarmpy.dockerapi.swarm.list_cache import ListCache
from swarmpy.dockerapi.swarm.nodes import find_node
from swarmpy.dockerapi.swarm.service_view import STATES, TaskEncoder
from swarmpy.dockerapi.swarm.snapshot import Snapshot, read, read_service
from swarmpy.errors import NotFound, SwarmPyError
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.dispatcher_pb2 import LogLine
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.specs_pb2 import TaskSpec

FILTERS = "id name label service node desired-state _up-to-date runtime"
STDOUT, STDERR, SYSTEM_ERROR = 1, 2, 3
MULTIPLEXED_VERSION = (1, 42)


async def list_tasks(request: Request) -> Response:
    client, filters = client_of(request), Filters.of(request, FILTERS)
    for state in filters["desired-state"]:
        if state.lower() not in STATES.values():
            raise DockerError(400, f"Invalid desired-state filter: '{state}'")
    snapshot = await _read_tasks(client, filters)
    nodes = (await read(client, "nodes")).rows("nodes") if filters["node"] else []
    node_ids = {find_node(nodes, reference).id for reference in filters["node"]}
    states = {state.lower() for state in filters["desired-state"]}
    encoder, services = TaskEncoder(snapshot), snapshot.tables["services"]
    tasks: list[Task] = snapshot.rows("tasks") if filters.allows("runtime", "container") else []
    hidden = {
        row.id for row in services.values() if is_attachment(row.spec.task) or is_one_off(row)
    }
    if hidden:
        tasks = [task for task in tasks if task.service_id not in hidden]
    if not filters:
        versions = {row.id: row.version for row in services.values()}

        def key_of(task: Task) -> Hashable:
            return task.id, task.version, versions.get(task.service_id)

        cache = ListCache.of(request, "tasks")
        return await respond_list(cache.encode(tasks, snapshot, key_of, encoder.encode))
    if node_ids:
        tasks = [task for task in tasks if task.node_id in node_ids]
    if filters["id"] or filters["name"]:
        tasks = [task for task in tasks if _has_name(filters, task)]
    if filters["_up-to-date"]:
        tasks = [one for one in tasks if is_current(services.get(one.service_id, Service()), one)]
    return await respond_list(
        encoder.encode(task)
        for task in tasks
        if (not states or encoder.desired_state(task) in states)
        and (not filters["label"] or filters.allows_labels(encoder.template(task).labels))
    )


def _has_name(filters: Filters, task: Task) -> bool:
    name = f"{task.service_name}.{task.slot or task.node_id}.{task.id}"
    return filters.allows_prefix("id", task.id) and filters.allows_prefix("name", name)


async def _read_tasks(client: Client, filters: Filters) -> Snapshot:
    if not filters["service"]:
        return await read(client, "tasks", "services", "networks", "stacks")
    merged = Snapshot()
    for reference in filters["service"]:
        for table, rows in (await read_service(client, reference, "tasks"))[1].tables.items():
            merged.tables.setdefault(table, {}).update(rows)
    return merged


async def _find_task(client: Client, reference: str) -> Task:
    try:
        return await client.task(reference)
    except NotFound:
        raise not_found("task", reference) from None


async def inspect_task(request: Request) -> Response:
    client = client_of(request)
    task = await _find_task(client, request.path_params["id"])
    tables = {**(await read(client, "networks", "stacks")).tables, "services": {}}
    with suppress(NotFound):
        tables |= (await read(client, "services", service=task.service_id)).tables
    return respond_encoded(TaskEncoder(Snapshot(tables)).encode(task))


# --- logs


@dataclass(frozen=True, slots=True)
class LogFormat:
    service_id: str
    timestamps: bool
    details: bool
    is_multiplexed: bool
    """False for a terminal, whose output has no frames."""

    def line(self, line: LogLine) -> bytes:
        prefix = ""
        if self.timestamps:
            seconds, fraction_ms = divmod(line.at_ms, 1000)
            prefix = f"{format_seconds(seconds)}.{fraction_ms:03}000000Z "
        if self.details:
            prefix += (
                f"com.docker.swarm.node.id={line.node_id},"
                f"com.docker.swarm.service.id={self.service_id},"
                f"com.docker.swarm.task.id={line.task_id} "
            )
        return self.frame(STDERR if line.stderr else STDOUT, prefix.encode() + line.data + b"\n")

    def error(self, text: str) -> bytes:
        return self.frame(SYSTEM_ERROR, f"Error grabbing logs: {text}\n".encode())

    def frame(self, stream: int, data: bytes) -> bytes:
        return struct.pack(">BxxxI", stream, len(data)) + data if self.is_multiplexed else data


async def service_logs(request: Request) -> Response:
    client = client_of(request)
    service, snapshot = await read_service(client, request.path_params["id"])
    namespace = snapshot.stack_of(service) or "default"
    name = service.spec.name.removeprefix(f"{namespace}_")
    question = AccessQuestion(verb="get", resource="pods/log", namespace=namespace, name=name)
    await client.check_access(question, enforce=True)  # the status is sent before the first line
    return _logs(request, service.id, service.id, service.spec.task)


async def task_logs(request: Request) -> Response:
    task = await _find_task(client_of(request), request.path_params["id"])
    return _logs(request, task.id, task.service_id, task.spec)


def _logs(request: Request, target: str, service_id: str, spec: TaskSpec) -> Response:
    query, follow = request.query_params, flag(request, "follow")
    stdout, stderr = flag(request, "stdout"), flag(request, "stderr")
    if not (stdout or stderr):
        raise DockerError(400, "Bad parameters: you must choose at least one stream")
    tail = query.get("tail") or "all"
    if not re.fullmatch("all|-?[0-9]{1,18}", tail):
        raise DockerError(400, 'tail value must be a positive integer or "all"')
    responses = client_of(request).logs(
        target,
        follow=follow,
        tail=-1 if tail == "all" else max(-1, int(tail)),
        since_ms=parse_time_ns(query.get("since", ""), "since") // 10**6,
        stdout=stdout,
        stderr=stderr,
    )
    is_multiplexed = not any(container.tty for container in spec.containers[:1])
    form = LogFormat(
        service_id, flag(request, "timestamps"), flag(request, "details"), is_multiplexed
    )

    async def chunks() -> AsyncIterator[bytes]:
        """Clients stop reading at an error frame, so warnings come last."""
        problems: list[str] = []
        try:
            async with aclosing(responses):
                async for response in responses:
                    if not follow:
                        problems.extend(response.warnings)
                    yield b"".join(map(form.line, response.lines))
        except SwarmPyError as error:
            problems.append(error.message)
        if problems:
            yield form.error("; ".join(problems))

    is_labeled = is_multiplexed and request.state.api_version >= MULTIPLEXED_VERSION
    kind = "multiplexed" if is_labeled else "raw"
    return StreamingResponse(chunks(), media_type=f"application/vnd.docker.{kind}-stream")
