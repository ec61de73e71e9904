"""A fake agent without gRPC: it sends what a test specifies and records what it receives."""

import asyncio
from collections.abc import AsyncIterator, Coroutine
from typing import Any

from swarmpy.errors import SwarmPyError
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.agents import SessionHandler
from swarmpy.manager.leader import LeaderState
from swarmpy.pb.dispatcher_pb2 import (
    AgentMessage,
    Heartbeat,
    ManagerMessage,
    StatusBatch,
    TaskReport,
)
from swarmpy.pb.objects_pb2 import TaskStatus
from swarmpy.pb.types_pb2 import TaskState
from swarmpy.rpc.peer import Peer
from tests.manager.one_manager import hello, worker
from tests.manager.stopped_clock import StoppedClock, settle
from tests.support import builders


class FakeAgent:
    """The agent's side of one session."""

    def __init__(self, peer: Peer) -> None:
        self.peer = peer
        self.received: list[ManagerMessage] = []
        self.error: SwarmPyError | None = None
        self.ended = False
        self.quick_usage_id = ""
        self.may_read = asyncio.Event()
        self.may_read.set()
        self._outbox: asyncio.Queue[AgentMessage | None] = asyncio.Queue()

    def send(self, **message: Any) -> None:
        self._outbox.put_nowait(AgentMessage(**message))

    def send_hello(self, cpus: float = 0) -> None:
        message = hello(self.peer.node_id)
        message.description.MergeFrom(builders.description(self.peer.node_id, cpus))
        self.send(hello=message)

    def heartbeat(self, at_ms: int) -> None:
        self.send(heartbeat=Heartbeat(sent_at_ms=at_ms))

    def report(self, task_id: str, state: TaskState.ValueType, sequence: int) -> None:
        report = TaskReport(task_id=task_id, status=TaskStatus(state=state), sequence=sequence)
        self.send(statuses=StatusBatch(reports=[report]))

    def disconnect(self) -> None:
        self._outbox.put_nowait(None)

    def kinds(self) -> list[str]:
        return [str(message.WhichOneof("message")) for message in self.received]

    def last(self, kind: str) -> Any:
        return next(getattr(m, kind) for m in reversed(self.received) if m.HasField(kind))  # type: ignore[arg-type]

    async def run_session(self, agents: SessionHandler, leader_state: LeaderState) -> None:
        """Run the session until it ends, and record the error that ended it."""
        try:
            async with leader_state.enter():
                await agents.session(self.peer, self._messages(), self._receive)
        except SwarmPyError as error:
            self.error = error
        finally:
            self.ended = True

    async def _messages(self) -> AsyncIterator[AgentMessage]:
        while (message := await self._outbox.get()) is not None:
            yield message

    async def _receive(self, message: ManagerMessage) -> None:
        if message.usage.host_counters:
            return
        if message.usage.quick:  # periodic samples for the metric history, which go unanswered
            self.quick_usage_id = message.usage.id
            return
        await self.may_read.wait()
        copy = ManagerMessage()
        copy.CopyFrom(message)
        self.received.append(copy)


class Swarm:
    """A leader with its background tasks running, to which tests connect fake agents."""

    def __init__(self, ctx: ManagerContext, leader_state: LeaderState | None = None) -> None:
        assert isinstance(ctx.clock, StoppedClock)
        self.ctx = ctx
        self.clock = ctx.clock
        self.leader_state = leader_state or LeaderState(ctx, controllers=())
        self.agents = SessionHandler(ctx, lambda: self.leader_state)
        self._tasks = [asyncio.create_task(self.leader_state.run())]

    async def connect(
        self, node_id: str, *, peer: Peer | None = None, cpus: float = 0
    ) -> FakeAgent:
        agent = FakeAgent(peer or worker(node_id))
        agent.send_hello(cpus)
        self.run(agent.run_session(self.agents, self.leader_state))
        await settle()
        return agent

    def run(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run a coroutine in the background until the test ends."""
        self._tasks.append(asyncio.create_task(coroutine))
        return self._tasks[-1]

    async def close(self) -> None:
        self.leader_state.close()
        for task in self._tasks:
            task.cancel()
        for result in await asyncio.gather(*self._tasks, return_exceptions=True):
            if isinstance(result, Exception):
                raise result
