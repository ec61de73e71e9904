"""Logs are merged from every responsive node, and other nodes cause a warning."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

import pytest

from swarmpy.errors import NotFound
from swarmpy.manager.api.logs import Logs
from swarmpy.pb.control_pb2 import LogsRequest
from swarmpy.pb.dispatcher_pb2 import LogChunk, LogLine, LogOptions
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    TASK_STATE_ACCEPTED,
    TASK_STATE_COMPLETE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
)
from tests.manager.fake_agent import FakeAgent, Swarm
from tests.manager.one_manager import Sent, put, worker
from tests.manager.stopped_clock import settle
from tests.support import builders

WEB = builders.service("s1", builders.service_spec("web", replicas=2))


@dataclass
class Publisher:
    """The agent's side of one PublishLogs call."""

    swarm: Swarm
    agent: FakeAgent
    request_id: str = ""
    chunks: asyncio.Queue[LogChunk | None] = field(default_factory=asyncio.Queue)

    def start(self) -> asyncio.Task[None]:
        self.request_id = self.agent.last("logs").id
        self.chunks.put_nowait(LogChunk(request_id=self.request_id))
        return self.swarm.run(self._publish())

    def line(self, task_id: str, text: str) -> None:
        line = LogLine(task_id=task_id, node_id="forged", data=text.encode())
        self.chunks.put_nowait(LogChunk(request_id=self.request_id, lines=[line]))

    def end(self) -> None:
        self.chunks.put_nowait(None)

    async def _publish(self) -> None:
        try:
            await self.swarm.leader_state.logs.publish(self.agent.peer, self._chunks())
        except NotFound:
            return

    async def _chunks(self) -> AsyncIterator[LogChunk]:
        while (chunk := await self.chunks.get()) is not None:
            yield chunk


class Reader:
    """The client's side of one Logs call."""

    def __init__(self, swarm: Swarm, target: str = "web", *, follow: bool = False) -> None:
        self.sent = Sent()
        request = LogsRequest(target=target, options=LogOptions(follow=follow, tail=-1))
        logs = Logs(swarm.ctx, lambda: swarm.leader_state)
        self.call = swarm.run(logs.logs(request, self.sent))

    def lines(self) -> list[tuple[str, str, str]]:
        return sorted(
            (line.task_id, line.node_id, line.data.decode())
            for response in self.sent.messages
            for line in response.lines
        )

    def warnings(self) -> list[str]:
        return [text for response in self.sent.messages for text in response.warnings]


@pytest.fixture
async def web(swarm: Swarm) -> Swarm:
    """Two running tasks, one on each node."""
    await put(
        swarm.ctx.store,
        services=[WEB],
        tasks=[
            builders.task("t1", of=WEB, slot=1, on="w1", state=TASK_STATE_RUNNING),
            builders.task("t2", of=WEB, slot=2, on="w2", state=TASK_STATE_RUNNING),
        ],
    )
    return swarm


async def test_logs_of_all_nodes_are_merged_and_the_call_ends(web: Swarm) -> None:
    agents = [await web.connect("w1"), await web.connect("w2")]
    reader = Reader(web)
    await settle()
    for agent, task_id in zip(agents, ["t1", "t2"], strict=True):
        assert list(agent.last("logs").task_ids) == [task_id]
        publisher = Publisher(web, agent)
        publisher.start()
        publisher.line(task_id, "hello")
        publisher.end()
    await settle()
    assert reader.lines() == [("t1", "w1", "hello"), ("t2", "w2", "hello")]
    assert reader.warnings() == []
    assert reader.call.done()


async def test_a_disconnected_node_causes_only_a_warning(web: Swarm) -> None:
    publisher = Publisher(web, await web.connect("w1"))
    reader = Reader(web)
    await settle()
    publisher.start()
    publisher.line("t1", "still here")
    publisher.end()
    await settle()
    assert reader.lines() == [("t1", "w1", "still here")]
    assert len(reader.warnings()) == 1
    assert "w2" in reader.warnings()[0]
    assert reader.call.done()


async def test_a_removed_node_causes_a_warning_only_if_its_task_is_named(swarm: Swarm) -> None:
    task = builders.task("t1", of=WEB, slot=1, on="removed", state=TASK_STATE_RUNNING)
    await put(swarm.ctx.store, services=[WEB], tasks=[task])
    of_service, of_task = Reader(swarm), Reader(swarm, "t1")
    await settle()
    assert (of_service.call.done(), of_service.warnings()) == (True, [])
    assert len(of_task.warnings()) == 1


async def test_a_node_that_is_unresponsive_for_5_s_causes_a_warning(web: Swarm) -> None:
    publisher = Publisher(web, await web.connect("w1"))
    silent = await web.connect("w2")
    reader = Reader(web)
    await settle()
    publisher.start()
    publisher.end()
    await web.clock.advance(4.9)
    assert not reader.call.done()
    await web.clock.advance(1.2)
    assert reader.call.done()
    assert "no response for 5 s" in reader.warnings()[0]
    late = Publisher(web, silent).start()
    await settle()
    assert late.done(), "the client is no longer reading"


async def test_an_interrupted_stream_causes_a_warning(web: Swarm) -> None:
    agents = [await web.connect("w1"), await web.connect("w2")]
    reader = Reader(web)
    await settle()
    broken, intact = (Publisher(web, agent) for agent in agents)
    call = broken.start()
    intact.start()
    broken.line("t1", "half")
    intact.end()
    await settle()
    call.cancel()
    await settle()
    assert reader.call.done()
    assert reader.lines() == [("t1", "w1", "half")]
    assert "was interrupted" in reader.warnings()[0]


async def test_following_includes_tasks_that_start_later(web: Swarm) -> None:
    agents = {name: await web.connect(name) for name in ("w1", "w2")}
    reader = Reader(web, follow=True)
    await settle()
    for agent in agents.values():
        publisher = Publisher(web, agent)
        publisher.start()
        publisher.end()
    await web.clock.advance(10)
    assert not reader.call.done()
    for agent in agents.values():
        agent.heartbeat(web.ctx.now_ms)
    await put(
        web.ctx.store,
        tasks=[builders.task("t3", of=WEB, slot=1, on="w1", state=TASK_STATE_RUNNING)],
    )
    await settle()
    later = Publisher(web, agents["w1"])
    assert list(agents["w1"].last("logs").task_ids) == ["t3"]
    later.start()
    later.line("t3", "new")
    await settle()
    assert reader.lines() == [("t3", "w1", "new")]
    async with web.ctx.store.update() as tx:
        tx.services.delete("s1")
    later.end()
    await settle()
    assert reader.call.done()


async def test_following_an_idle_node_causes_no_warning(web: Swarm) -> None:
    publisher = Publisher(web, await web.connect("w1"))
    reader = Reader(web, "t1", follow=True)
    await settle()
    publisher.start()
    await web.clock.advance(30)
    publisher.line("t1", "after a while")
    publisher.end()
    await settle()
    assert reader.warnings() == []
    assert reader.lines() == [("t1", "w1", "after a while")]
    assert reader.call.done(), "a task that has started gets no more nodes"


async def test_only_the_requested_node_may_publish(web: Swarm) -> None:
    requested = await web.connect("w1")
    reader = Reader(web, "t1")
    await settle()
    publisher = Publisher(web, requested)
    publisher.agent = FakeAgent(worker("w2"))
    publisher.agent.received = requested.received
    call = publisher.start()
    publisher.line("t1", "forged")
    await settle()
    assert call.done()
    assert reader.lines() == []
    reader.call.cancel()


async def test_lines_of_unrequested_tasks_are_dropped(web: Swarm) -> None:
    publisher = Publisher(web, await web.connect("w1"))
    reader = Reader(web, "t1")
    await settle()
    publisher.start()
    publisher.line("t2", "not mine")
    publisher.line("t1", "mine")
    publisher.end()
    await settle()
    assert reader.lines() == [("t1", "w1", "mine")]


async def test_agents_stop_sending_when_the_client_disconnects(web: Swarm) -> None:
    publisher = Publisher(web, await web.connect("w1"))
    reader = Reader(web, "t1", follow=True)
    await settle()
    call = publisher.start()
    await settle()
    reader.call.cancel()
    await settle()
    assert call.done()


async def test_a_slow_client_applies_backpressure_to_the_agent(web: Swarm) -> None:
    publisher = Publisher(web, await web.connect("w1"))
    may_read = asyncio.Event()
    logs = Logs(web.ctx, lambda: web.leader_state)

    async def read_slowly(_message: object) -> None:
        await may_read.wait()

    call = web.run(
        logs.logs(LogsRequest(target="t1", options=LogOptions(follow=True)), read_slowly)
    )
    await settle()
    publisher.start()
    for number in range(500):
        publisher.line("t1", str(number))
    await settle(2000)
    assert publisher.chunks.qsize() > 300, "most of it waits at the agent"
    await web.clock.advance(20)
    assert not call.done(), "backpressure is not a timeout"
    may_read.set()
    await settle(3000)
    assert publisher.chunks.empty()
    call.cancel()


async def advance(swarm: Swarm, agents: list[FakeAgent], seconds: int) -> None:
    for _ in range(seconds):
        for agent in agents:
            agent.heartbeat(swarm.ctx.now_ms)
        await swarm.clock.advance(1)


async def test_a_later_task_is_requested_once_it_has_started_and_from_its_first_line(swarm):
    await put(swarm.ctx.store, services=[WEB])
    agent = await swarm.connect("w1")
    request = LogsRequest(target="web", options=LogOptions(follow=True, tail=0))
    swarm.run(Logs(swarm.ctx, lambda: swarm.leader_state).logs(request, Sent()))
    later = builders.task("t1", of=WEB, slot=1, on="w1", state=TASK_STATE_ACCEPTED)
    await put(swarm.ctx.store, tasks=[later])
    await settle()
    assert "logs" not in agent.kinds()
    async with swarm.ctx.store.update() as tx:
        with tx.tasks.edit("t1") as task:
            task.status.state = TASK_STATE_COMPLETE
    await settle()
    requested = agent.last("logs")
    assert (list(requested.task_ids), requested.options.tail, requested.options.since_ms) == (
        ["t1"],
        -1,
        0,
    )


async def test_following_resumes_without_duplicates_when_a_node_reconnects(web):
    agent = await web.connect("w1")
    reader = Reader(web, "t1", follow=True)
    await settle()
    first = Publisher(web, agent)
    call = first.start()
    first.line("t1", "one")
    await settle()
    call.cancel()
    agent.disconnect()
    await web.clock.advance(2)
    agent = await web.connect("w1")
    await advance(web, [agent], 2)
    second = Publisher(web, agent)
    second.start()
    second.line("t1", "one")
    second.line("t1", "two")
    second.end()
    await settle()
    assert reader.lines() == [("t1", "w1", "one"), ("t1", "w1", "two")]
    assert reader.warnings() == []
    assert reader.call.done()


async def test_following_a_task_resumes_when_its_node_returns(web):
    reader = Reader(web, "t2", follow=True)
    await advance(web, [], 60)
    assert web.ctx.store.view.nodes.get("w2").status.state == NODE_STATE_DOWN
    assert len(reader.warnings()) == 1
    assert not reader.call.done()
    agent = await web.connect("w2")
    await advance(web, [agent], 2)
    publisher = Publisher(web, agent)
    publisher.start()
    publisher.line("t2", "after the boot")
    await settle()
    assert reader.lines() == [("t2", "w2", "after the boot")]


async def test_following_a_task_ends_once_it_is_replaced_while_its_node_is_down(web):
    def replace(tx):
        with tx.tasks.edit("t2") as task:
            task.desired_state = TASK_STATE_SHUTDOWN

    reader = Reader(web, "t2", follow=True)
    await advance(web, [], 60)
    await web.ctx.write(replace)
    await advance(web, [], 2)
    assert len(reader.warnings()) == 1
    assert reader.call.done()


async def test_tasks_that_start_one_by_one_share_a_few_requests(swarm):
    await put(swarm.ctx.store, services=[WEB])
    agent = await swarm.connect("w1")
    Reader(swarm, follow=True)
    requests = []
    for number in range(100):
        task = builders.task(f"t{number}", of=WEB, slot=number, on="w1", state=TASK_STATE_RUNNING)
        await put(swarm.ctx.store, tasks=[task])
        await settle()
        requests.append((agent.last("logs").task_ids, Publisher(swarm, agent).start()))
        await settle()
    still_open = [task_ids for task_ids, call in requests if not call.done()]
    assert len(still_open) <= 8
    assert sum(map(len, still_open)) == len(set().union(*still_open)) == 100
