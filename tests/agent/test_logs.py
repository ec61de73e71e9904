"""An agent follows a task's lines from before its containers start until it has ended."""

import asyncio

from swarmpy.agent.logs.publish import LineBuffer, publish_logs
from swarmpy.agent.logs.source import LogSource
from swarmpy.pb.dispatcher_pb2 import LogLine, LogOptions, LogRequest, ManagerMessage
from swarmpy.pb.objects_pb2 import TaskStatus
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import TASK_STATE_PREPARING, TASK_STATE_RUNNING
from tests.agent.harness import AgentHarness, agent_test, task


async def follow_to_the_end(harness: AgentHarness, assigned) -> list[bytes]:
    await harness.start_manager()
    harness.manager.assign(assigned)
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_PREPARING)
    options = LogOptions(follow=True, tail=0, stdout=True, stderr=True)
    harness.manager.send(ManagerMessage(logs=LogRequest(id="r1", task_ids=["t1"], options=options)))
    await harness.until(lambda: harness.manager.log_requests_ended == ["r1"])
    return [line.data for line in harness.manager.lines]


@agent_test
async def test_a_short_task_that_is_requested_before_it_starts_is_read_in_full(harness):
    short = task(prepare_s="2", start_s="1", exit_after_s="0.01", log="one\ntwo")
    assert await follow_to_the_end(harness, short) == [b"one", b"two"]


@agent_test
async def test_a_container_that_starts_after_an_init_container_is_followed(harness):
    pod = task(prepare_s="1", exit_after_s="1", log="main")
    labels = {"fake.exit_after_s": "3", "fake.log": "init"}
    pod.spec.init_containers.append(ContainerSpec(name="init", image="demo:1", labels=labels))
    assert await follow_to_the_end(harness, pod) == [b"init", b"main"]


@agent_test
async def test_following_a_task_that_is_rejected_ends(harness):
    assert await follow_to_the_end(harness, task(prepare_s="2", refuse_start="no")) == []


@agent_test
async def test_an_engine_that_does_not_answer_causes_a_warning(harness):
    await harness.start_manager()
    harness.manager.assign(task(log="one"))
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    harness.runtime.available = False
    options = LogOptions(tail=-1, stdout=True)
    harness.manager.send(ManagerMessage(logs=LogRequest(id="r1", task_ids=["t1"], options=options)))
    await harness.until(lambda: harness.manager.log_requests_ended == ["r1"])
    [warning] = harness.manager.warnings
    assert "does not answer" in warning


async def test_long_lines_wait_for_a_slow_client_instead_of_filling_memory():
    buffer, line, added = LineBuffer("r1"), LogLine(data=bytes(1 << 20)), []

    async def write():
        for number in range(100):
            await buffer.put(line)
            added.append(number)
        buffer.close()

    writing, received = asyncio.create_task(write()), 0
    async for chunk in buffer.chunks():
        received += len(chunk.lines)
        await asyncio.sleep(0)
        assert chunk.ByteSize() < 2 << 20
        assert len(added) - received <= 1
    await writing
    assert received == 100


@agent_test
async def test_the_task_that_sends_the_chunks_ends_when_the_manager_responds_first(harness):
    class RespondsAtOnce:
        """As in gRPC, a task consumes the requests, and the response does not cancel it."""

        async def PublishLogs(self, chunks):  # noqa: N802  the name in the stub
            async def consume():
                return [chunk async for chunk in chunks]

            self.sending = asyncio.create_task(consume())
            await asyncio.sleep(1)

    stub, status = RespondsAtOnce(), TaskStatus(state=TASK_STATE_PREPARING)
    source = LogSource(harness.runtime, harness.clock, lambda _task_id: status)
    await publish_logs(stub, source, LogRequest(id="r1", task_ids=["t1"], options={"follow": True}))
    assert await asyncio.wait_for(stub.sending, 60)
