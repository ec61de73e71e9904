"""A fake dispatcher that sends scripted assignments and records what the agent reports."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

from swarmpy.core.cluster.protocol_versions import SUPPORTED, to_wire
from swarmpy.errors import SwarmPyError, WrongState
from swarmpy.interfaces import Clock
from swarmpy.pb.dispatcher_pb2 import (
    AgentMessage,
    Assignment,
    AssignmentDiff,
    AssignmentRemoval,
    AssignmentSet,
    ExecInput,
    ExecOutput,
    Guard,
    Hello,
    IngressAnswer,
    LogChunk,
    LogLine,
    ManagerMessage,
    NewestFile,
    OfflinePolicy,
    ProbeReport,
    PublishLogsResponse,
    ServiceEndpoints,
    StatusAck,
    StatusBatch,
    UsageReport,
    Welcome,
)
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherServicer
from swarmpy.pb.objects_pb2 import Config, Network, Route, Secret, Task, TaskStatus, Volume
from swarmpy.pb.types_pb2 import TaskState

Item = Task | Config | Secret | Network | ServiceEndpoints | Volume | NewestFile | Route | Guard
FIELDS = {
    Task: "task",
    Config: "config",
    Secret: "secret",
    Network: "network",
    Volume: "volume",
    NewestFile: "newest",
    Route: "route",
    Guard: "guard",
}


def _field(item: Item) -> str:
    return FIELDS.get(type(item), "service_endpoints")


def table_of(item: Item) -> str:
    field = _field(item)
    return field if field in {"newest", "service_endpoints"} else f"{field}s"


def assignment(item: Item) -> Assignment:
    fields: dict[str, Any] = {_field(item): item}
    return Assignment(**fields)


class FakeManager(DispatcherServicer):
    """Serves one agent at a time."""

    def __init__(self, clock: Clock) -> None:
        self.refusal: SwarmPyError | None = None
        """If set, every new session fails with this error."""
        self.protocols = to_wire(SUPPORTED)
        self.acknowledges = True
        self.inventories: list[list[str]] = []
        self.skew_ms = 0
        self.hellos: list[Hello] = []
        self.heartbeats = 0
        self.reports: list[tuple[str, TaskState.ValueType]] = []
        """(task id, state) of everything reported, in order."""
        self.statuses: dict[str, TaskStatus] = {}
        self.lines: list[LogLine] = []
        self.log_requests_ended: list[str] = []
        self.ingress: list[IngressAnswer] = []
        self.closed_ports: list[list[int]] = []
        self.volumes_removed: list[list[str]] = []
        self.warnings: list[str] = []
        """Warnings about missing log lines."""
        self.disks: list[str] = []
        """The reported disk pressure messages."""
        self.engines: list[str] = []
        """The reported engine errors."""
        self.routes_indexes: list[int] = []
        self.draining: list[str] = []
        """The tasks in the latest report of traffic to removed tasks."""
        """The reported store indexes of the node's routes."""
        self.usages: list[UsageReport] = []
        self.probes: list[ProbeReport] = []
        self.output: list[ExecOutput] = []
        self.stdin: list[ExecInput] = []
        self._clock = clock
        self._assigned: dict[tuple[str, str], Item] = {}
        self._version = 0
        self._policy = OfflinePolicy()
        self._outbox: asyncio.Queue[ManagerMessage] | None = None

    # --- messages to the agent

    def assign(self, *items: Item, routes_index: int = 0) -> None:
        """Add these assignments, replacing any with the same ids."""
        self._assigned.update({(table_of(item), item.id): item for item in items})
        changed = [assignment(item) for item in items]
        self._send_diff(AssignmentDiff(changed=changed, routes_index=routes_index))

    def set_policy(self, policy: OfflinePolicy) -> None:
        self._policy = policy
        self._send_diff(AssignmentDiff(offline=policy))

    def unassign(self, table: str, object_id: str) -> None:
        del self._assigned[table, object_id]
        self._send_diff(AssignmentDiff(removed=[AssignmentRemoval(table=table, id=object_id)]))

    def unassign_silently(self, table: str, object_id: str) -> None:
        """Remove an assignment without a diff, so that only the next full set shows it."""
        del self._assigned[table, object_id]

    def send(self, message: ManagerMessage) -> None:
        assert self._outbox is not None, "no session is open"
        self._outbox.put_nowait(message)

    def skip_a_version(self) -> None:
        self._version += 1

    def _send_diff(self, diff: AssignmentDiff) -> None:
        diff.applies_to, self._version = self._version, self._version + 1
        diff.results_in = self._version
        if self._outbox is not None:
            self.send(ManagerMessage(diff=diff))

    # --- recorded state

    def state(self, task_id: str) -> TaskState.ValueType | None:
        return self.statuses[task_id].state if task_id in self.statuses else None

    # --- the service

    async def Session(  # type: ignore[override]  # noqa: N802
        self, request_iterator: AsyncIterator[AgentMessage], context: Any
    ) -> None:
        if self.refusal is not None:
            raise self.refusal
        self._outbox = asyncio.Queue()
        self.hellos.append((await anext(request_iterator)).hello)
        now_ms = int(self._clock.now() * 1000) + self.skew_ms
        welcome = Welcome(heartbeat_s=0.5, node_id="n1", now_ms=now_ms, protocols=self.protocols)
        await context.write(ManagerMessage(welcome=welcome))
        full_set = AssignmentSet(
            offline=self._policy,
            version=self._version,
            items=[assignment(item) for item in self._assigned.values()],
        )
        await context.write(ManagerMessage(assignments=full_set))
        try:
            async with asyncio.TaskGroup() as group:
                writing = group.create_task(self._write(self._outbox, context))
                async for message in request_iterator:
                    if message.HasField("volume_inventory"):
                        self.inventories.append(list(message.volume_inventory.volume_ids))
                    self._record(message)
                writing.cancel()
        finally:
            self._outbox = None

    async def _write(self, outbox: asyncio.Queue[ManagerMessage], context: Any) -> None:
        while True:
            await context.write(await outbox.get())

    def _record(self, message: AgentMessage) -> None:
        self.heartbeats += message.HasField("heartbeat")
        if message.HasField("disk"):
            self.disks.append(message.disk.pressure)
        if message.HasField("engine"):
            self.engines.append(message.engine.silence)
        if message.HasField("routes_index"):
            self.routes_indexes.append(message.routes_index)
            self.draining = [traffic.task_id for traffic in message.draining]
        if message.HasField("usage"):
            self.usages.append(message.usage)
        if message.HasField("probes"):
            self.probes.append(message.probes)
        if message.HasField("ingress"):
            self.ingress.append(message.ingress)
        if message.HasField("closed_ports"):
            self.closed_ports.append([port.port for port in message.closed_ports.ports])
        if message.HasField("volumes_removed"):
            self.volumes_removed.append(list(message.volumes_removed.volume_ids))
        if message.HasField("statuses"):
            self._record_statuses(message.statuses)

    def _record_statuses(self, batch: StatusBatch) -> None:
        for report in batch.reports:
            self.reports.append((report.task_id, report.status.state))
            self.statuses[report.task_id] = report.status
        if self.acknowledges:
            ack = StatusAck(sequence=max(report.sequence for report in batch.reports))
            self.send(ManagerMessage(acknowledged=ack))

    async def PublishLogs(  # noqa: N802
        self, request_iterator: AsyncIterator[LogChunk], context: Any
    ) -> PublishLogsResponse:
        del context
        first = await anext(request_iterator)
        async for chunk in request_iterator:
            self.lines.extend(chunk.lines)
            self.warnings.extend(chunk.warnings)
        self.log_requests_ended.append(first.request_id)
        return PublishLogsResponse()

    async def AttachExec(  # type: ignore[override]  # noqa: N802
        self, request_iterator: AsyncIterator[ExecOutput], context: Any
    ) -> None:
        for frame in self.stdin:
            await context.write(frame)
        async for output in request_iterator:
            self.output.append(output)

    async def AnnounceRestart(self, request: Any, context: Any) -> Any:  # noqa: N802
        """Refuse it."""
        raise WrongState("the node does not support this call")

    async def ListRemovedSlots(self, request: Any, context: Any) -> Any:  # noqa: N802
        """Refuse it."""
        raise WrongState("the node does not support this call")

    async def RenewCertificate(self, request: Any, context: Any) -> Any:  # noqa: N802
        raise AssertionError("an agent does not request certificates")

    async def JoinQuorum(self, request: Any, context: Any) -> Any:  # noqa: N802
        raise AssertionError("an agent does not join the quorum")

    async def PingNode(self, request: Any, context: Any) -> Any:  # noqa: N802
        raise AssertionError("an agent pings no node")

    async def Join(self, request: Any, context: Any) -> Any:  # noqa: N802
        raise AssertionError("an agent's node has already joined")
