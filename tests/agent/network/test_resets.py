"""When a node resets the connections to the lost tasks that the leader lists, and which."""

import asyncio

import pytest

from swarmpy.agent.network.endpoint_merger import EndpointMerger
from swarmpy.agent.network.resets import ATTEMPTS, GRACE_S, LostTaskResets
from swarmpy.agent.swarm_time import SwarmTime
from swarmpy.concurrency.task_group import cancel_and_wait
from swarmpy.core.network.lost_tasks import Destination
from swarmpy.pb.dispatcher_pb2 import LostTask, ServiceEndpoints
from swarmpy.pb.gossip_pb2 import GossipEndpoint
from swarmpy.pb.objects_pb2 import Network, Task
from tests.manager.stopped_clock import EPOCH_S, StoppedClock

NETWORKS = {"n": Network(id="n", subnet="10.5.0.0/24", ipv6_subnet="fd00::/64")}
HELD = [{"network_id": "n", "address": "10.5.0.7/24"}]
IPV4, IPV6, PORT = Destination("10.5.0.7"), Destination("fd00::7"), Destination("192.0.2.2", 4000)
EVERYTHING = {IPV4: 0, IPV6: 0, PORT: 0}
AGO_S = 30


def lost(*, host=PORT.address, has_ended=True):
    return LostTask(
        task_id="old",
        node_id="n2",
        addresses=[*HELD, {"network_id": "elsewhere", "address": "10.6.0.7/24"}],
        host=host,
        ports=[PORT.port],
        lost_at_ms=int(EPOCH_S - AGO_S) * 1000,
        has_ended=has_ended,
        may_run=True,
    )


class Node:
    def __init__(self):
        self.calls, self.tasks, self.error = [], [], None
        self.merger, self.clock = EndpointMerger(), StoppedClock()
        self.resets = LostTaskResets(
            self.reset, self.merger, NETWORKS, self.tasks.copy, self.clock, SwarmTime(self.clock)
        )

    async def reset(self, resets):
        self.calls.append(resets)
        if self.error:
            raise self.error
        return 1

    async def install(self, *tasks, wait_s=0, **fields):
        self.resets.set_services({"s": ServiceEndpoints(id="s", lost_tasks=tasks, **fields)})
        await self.clock.advance(wait_s)


@pytest.fixture
async def node():
    found = Node()
    running = asyncio.create_task(found.resets.run())
    yield found
    await cancel_and_wait([running])


async def test_a_task_that_may_still_serve_can_finish_its_requests(node):
    await node.install()
    await node.install(lost(has_ended=False), wait_s=GRACE_S - 1)
    assert node.calls == []
    await node.install(lost(has_ended=False), name="changed", wait_s=60)
    assert node.calls == [EVERYTHING]


async def test_a_task_whose_node_returns_in_time_is_not_reset_until_it_is_lost_again(node):
    await node.install()
    await node.install(lost(has_ended=False))
    await node.install(wait_s=60)
    assert node.calls == []
    await node.install(lost())
    assert node.calls == [EVERYTHING]


@pytest.mark.parametrize("owner", ["members", "unready_members", "networks", "gossip", "local"])
async def test_an_address_with_a_new_owner_loses_only_older_connections(node, owner):
    await node.install()
    fields = {}
    if owner == "gossip":
        node.merger.apply_gossip({("n", "new"): GossipEndpoint(task_id="new", **HELD[0])}, {}, ())
    elif owner == "local":
        node.tasks.append(Task(id="new", addresses=HELD))
    elif owner == "networks":
        fields[owner] = [{"virtual_address": IPV4.address}]
    else:
        fields[owner] = [{"task_id": "new", "addresses": HELD}]
    await node.install(lost(), **fields)
    assert node.calls == [{IPV4: AGO_S, IPV6: AGO_S, PORT: 0}]


async def test_a_daemon_that_starts_resets_only_older_connections(node):
    await node.install(lost())
    assert node.calls == [dict.fromkeys(EVERYTHING, AGO_S)]


async def test_the_address_of_a_removed_node_is_remembered(node):
    node.merger.apply_gossip({}, {"n2": PORT.address}, ())
    await node.install()
    node.merger.apply_gossip({}, {}, ())
    await node.install(lost(host=""))
    assert node.calls == [EVERYTHING]


async def test_an_error_is_retried_a_few_times(node):
    node.error = OSError("no buffer space")
    await node.install(lost(), wait_s=60)
    assert len(node.calls) == ATTEMPTS
