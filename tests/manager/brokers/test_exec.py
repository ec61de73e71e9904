"""A command's input and output pass between a client and the agent that runs it."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

import pytest

from swarmpy.errors import InvalidInput, NotFound, SwarmPyError, TimedOut, Unavailable, WrongState
from swarmpy.manager.api.streams import Exec
from swarmpy.manager.settings import ManagerSettings
from swarmpy.pb.control_pb2 import ExecClientFrame
from swarmpy.pb.dispatcher_pb2 import ExecInput, ExecOutput, ExecRequest
from swarmpy.pb.types_pb2 import TASK_STATE_FAILED, TASK_STATE_RUNNING
from swarmpy.rpc.peer import Peer
from tests.manager.fake_agent import Swarm
from tests.manager.one_manager import Sent, leader_context, put, worker
from tests.manager.stopped_clock import settle
from tests.support import builders


@pytest.fixture
async def swarm(request) -> AsyncIterator[Swarm]:
    timeout_s = getattr(request, "param", 60)
    ctx = await leader_context(settings=ManagerSettings(agent_timeout_s=timeout_s))
    await put(
        ctx.store,
        nodes=[builders.node("w1")],
        tasks=[
            builders.task("t1", on="w1", state=TASK_STATE_RUNNING),
            builders.task("t2", on="w1", slot=2, state=TASK_STATE_FAILED),
        ],
    )
    swarm = Swarm(ctx)
    yield swarm
    await swarm.close()


@dataclass
class Client:
    swarm: Swarm
    task_id: str = "t1"
    typed: asyncio.Queue[ExecClientFrame | None] = field(default_factory=asyncio.Queue)
    received: Sent = field(default_factory=Sent)
    error: SwarmPyError | None = None
    call: asyncio.Task[None] | None = None

    def start(self, argv: tuple[str, ...] = ("sh",)) -> Client:
        start = ExecRequest(task_id=self.task_id, argv=argv, stdin=True)
        self.typed.put_nowait(ExecClientFrame(start=start))
        self.call = self.swarm.run(self._run())
        return self

    def type(self, text: bytes) -> None:
        self.typed.put_nowait(ExecClientFrame(input=ExecInput(stdin=text)))

    async def _run(self) -> None:
        try:
            await Exec(self.swarm.ctx, lambda: self.swarm.leader_state).exec(
                self._frames(), self.received
            )
        except SwarmPyError as error:
            self.error = error

    async def _frames(self) -> AsyncIterator[ExecClientFrame]:
        while (frame := await self.typed.get()) is not None:
            yield frame


@dataclass
class Attached:
    """The agent's side of an exec stream."""

    swarm: Swarm
    peer: Peer
    outbox: asyncio.Queue[ExecOutput | None] = field(default_factory=asyncio.Queue)
    received: Sent = field(default_factory=Sent)
    error: SwarmPyError | None = None

    def start(self, request_id: str) -> asyncio.Task[None]:
        self.outbox.put_nowait(ExecOutput(request_id=request_id))
        return self.swarm.run(self._attach())

    def send(self, **output: object) -> None:
        self.outbox.put_nowait(ExecOutput(**output))  # type: ignore[arg-type]

    def end(self) -> None:
        self.outbox.put_nowait(None)

    async def _attach(self) -> None:
        try:
            await self.swarm.leader_state.execs.attach(self.peer, self._frames(), self.received)
        except SwarmPyError as error:
            self.error = error

    async def _frames(self) -> AsyncIterator[ExecOutput]:
        while (frame := await self.outbox.get()) is not None:
            yield frame


async def test_input_output_and_the_exit_code_are_relayed(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    client = Client(swarm).start(("cat", "-n"))
    await settle()
    request = agent.last("exec")
    assert (request.task_id, list(request.argv), request.stdin) == ("t1", ["cat", "-n"], True)
    attached = Attached(swarm, agent.peer)
    attached.start(request.id)
    client.type(b"abc")
    client.typed.put_nowait(None)
    await settle()
    assert [(f.stdin, f.end) for f in attached.received.messages] == [(b"abc", False), (b"", True)]
    attached.send(stdout=b"1 abc")
    attached.send(exited=True, exit_code=3)
    attached.end()
    await settle()
    assert [f.stdout for f in client.received.messages if f.stdout] == [b"1 abc"]
    last = client.received.messages[-1]
    assert (last.exited, last.exit_code) == (True, 3)
    assert client.call is not None
    assert client.call.done()
    assert client.error is None


async def test_an_agent_disconnect_fails_the_command(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    client = Client(swarm).start()
    await settle()
    attached = Attached(swarm, agent.peer)
    attached.start(agent.last("exec").id)
    attached.send(stdout=b"half")
    attached.end()
    await settle()
    assert isinstance(client.error, Unavailable)


@pytest.mark.parametrize("swarm", [0.05], indirect=True)
async def test_the_command_times_out_if_the_agent_does_not_attach(swarm: Swarm) -> None:
    await swarm.connect("w1")
    client = Client(swarm).start()
    await client.call
    assert isinstance(client.error, TimedOut)


async def test_the_agent_stream_closes_when_the_client_disconnects(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    client = Client(swarm).start()
    await settle()
    attached = Attached(swarm, agent.peer)
    attached.start(agent.last("exec").id)
    await settle()
    assert client.call is not None
    client.call.cancel()
    await settle()
    assert isinstance(attached.error, NotFound)


async def test_another_node_cannot_attach(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    Client(swarm).start()
    await settle()
    other_node = Attached(swarm, worker("w2"))
    other_node.start(agent.last("exec").id)
    await settle()
    assert isinstance(other_node.error, NotFound)


async def test_exec_requires_a_running_task(swarm: Swarm) -> None:
    client = Client(swarm, "t2").start()
    await settle()
    assert isinstance(client.error, WrongState)


async def test_exec_requires_a_connected_node(swarm: Swarm) -> None:
    client = Client(swarm).start()
    await settle()
    assert isinstance(client.error, Unavailable)


async def test_an_empty_command_attaches_to_the_container(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    Client(swarm).start(())
    await settle()
    assert (agent.last("exec").task_id, list(agent.last("exec").argv)) == ("t1", [])


async def test_a_command_needs_a_task(swarm: Swarm) -> None:
    client = Client(swarm, task_id="").start(("true",))
    await settle()
    assert isinstance(client.error, InvalidInput)
