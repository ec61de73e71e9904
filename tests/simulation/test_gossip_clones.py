"""A node gets its gossip record back from a second host that has used its identity."""

import pytest

from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_ALIVE, GossipEndpoint
from tests.support.simulator.gossip.judge import unequal
from tests.support.simulator.gossip.swarm import GossipSwarm


@pytest.mark.parametrize("others", [1, 4])
@pytest.mark.parametrize("clone_s", [2, 90])
@pytest.mark.parametrize("is_cut_off", [False, True])
def test_the_original_recovers_once_the_clone_is_off(others, clone_s, is_cut_off):
    swarm = GossipSwarm(others + 2, 1, acquainted=False)
    copy = swarm.machines.pop()
    swarm.acquaint()
    original, *peers = swarm.machines
    original.gossip.put(GossipEndpoint(network_id="net", task_id="web", address="10.0.0.1"), 0.0)
    swarm.settle(original)
    swarm.run(5)
    if is_cut_off:
        swarm.weather.groups[original.index] = 1
    swarm.machines.append(copy)
    copy.node_id, copy.epoch = original.node_id, original.epoch + 100
    swarm.restart(copy, peers)
    copy.gossip.settle(swarm.now)  # it has no tasks
    swarm.run(swarm.now + clone_s)
    swarm.crash(copy)
    swarm.run(swarm.now + 30 * is_cut_off)
    swarm.weather.groups.clear()

    def has_recovered():
        seen = (peer.gossip.member(original.node_id, swarm.now) for peer in peers)
        records = {(one.state, one.member.address) for one in seen}
        tasks = {one.task_id for one in peers[0].gossip.endpoints() if not one.removed}
        return records == {(GOSSIP_STATE_ALIVE, "0")} and tasks == {"web"} and not unequal(swarm)

    started_s = swarm.now
    assert swarm.run_until(has_recovered, 300, 0.5) - started_s < 30
