"""A search asks every node, merges by time, and says what it could not read."""

import pytest

from swarmpy.errors import InvalidInput
from swarmpy.manager.api.logs import Logs
from swarmpy.pb.control_pb2 import LogsRequest
from swarmpy.pb.dispatcher_pb2 import LogChunk, LogLine
from swarmpy.pb.objects_pb2 import Service, Stack
from swarmpy.pb.retained_logs_pb2 import LogOwners
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.manager.brokers.test_logs import Publisher
from tests.manager.one_manager import Sent, put
from tests.manager.stopped_clock import settle
from tests.support import builders


@pytest.fixture
async def shop(swarm):
    """A stack whose only task is on w1, as release 0.6 created it."""
    web = builders.service("s1", builders.service_spec("shop_web"))
    web.stack_id = "k1"
    task = builders.task("t1", of=web, slot=1, on="w1", state=TASK_STATE_RUNNING)
    await put(swarm.ctx.store, stacks=[Stack(id="k1", name="shop")], services=[web], tasks=[task])
    return swarm


async def search(swarm, options=None, **fields):
    sent = Sent()
    request = LogsRequest(options={"tail": -1, **(options or {})}, **fields)
    call = swarm.run(Logs(swarm.ctx, lambda: swarm.leader_state).logs(request, sent))
    await settle()
    return sent, call


def texts(sent, field):
    return [one for response in sent.messages for one in getattr(response, field)]


async def answer(swarm, agent, *times, is_complete=True):
    publisher = Publisher(swarm, agent)
    publisher.start()
    for at_ms in times:
        line = LogLine(task_id="gone", node_id="forged", at_ms=at_ms)
        publisher.chunks.put_nowait(LogChunk(lines=[line]))
    publisher.chunks.put_nowait(LogChunk(is_last=is_complete))
    publisher.end()
    await settle()


async def test_nodes_without_a_task_are_asked_too_and_lines_are_merged(shop):
    first, second = await shop.connect("w1"), await shop.connect("w2")
    sent, call = await search(shop, stack="shop", services=["web", "old"], retained=True)
    assert (first.last("logs").task_ids, second.last("logs").task_ids) == (["t1"], [])
    selection = second.last("logs").retained
    assert (selection.owner_id, selection.workloads) == ("k1", ["shop_web", "shop_old"])
    await answer(shop, first, 1, 4)
    await answer(shop, second, 2, 3, 5)
    lines = [(line.at_ms, line.node_id) for line in texts(sent, "lines")]
    assert lines == [(1, "w1"), (2, "w2"), (3, "w2"), (4, "w1"), (5, "w2")]
    assert any("no service 'shop_old'" in notice for notice in texts(sent, "notices"))
    assert call.done()


async def test_a_node_that_is_down_is_a_warning_only_if_it_has_tasks(shop):
    sent, call = await search(shop, target="shop_web", retained=True)
    [warning] = texts(sent, "warnings")
    assert "w1" in warning
    assert any("w2" in notice for notice in texts(sent, "notices"))
    assert call.done()


@pytest.mark.parametrize("is_complete", [True, False])
async def test_a_node_that_dies_during_a_search_is_reported(shop, is_complete):
    agent = await shop.connect("w1")
    sent, call = await search(shop, {"grep": "a"}, target="shop_web")
    await answer(shop, agent, 1, is_complete=is_complete)
    assert (len(texts(sent, "lines")), call.done()) == (1, True)
    assert any("interrupted" in warning for warning in texts(sent, "warnings")) != is_complete


async def test_an_invalid_pattern_reaches_no_node(shop):
    request = LogsRequest(target="shop_web", options={"grep": "a\nb"})
    with pytest.raises(InvalidInput, match="search text"):
        await Logs(shop.ctx, lambda: shop.leader_state).logs(request, Sent())


async def test_a_task_of_an_earlier_release_is_assigned_with_its_owner(shop):
    assigned = (await shop.connect("w1")).last("assignments")
    assert [one.task.log_owner_id for one in assigned.items if one.HasField("task")] == ["k1"]
    assert assigned.offline.log_retention_s == 14 * 86400


async def test_a_node_learns_which_owners_were_removed(shop):
    emptied = Stack(id="k2", name="blog", times_emptied=1)
    alone = Service(id="s2", spec=builders.service_spec("alone"))
    await put(shop.ctx.store, stacks=[emptied], services=[alone])
    agent = await shop.connect("w2")
    agent.send(log_owners=LogOwners(ids=["k1", "k2", "k2-1", "k3", "s2"]))
    await settle()
    assert agent.last("removed_log_owners").ids == ["k2", "k3"]
