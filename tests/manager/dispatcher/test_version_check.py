"""The leader rejects a node that is too old, or shares no protocol version with the swarm."""

import pytest

from swarmpy.core.cluster.capabilities import (
    RELEASE_0_7,
)
from swarmpy.core.cluster.protocol_versions import SUPPORTED, VersionRange, from_wire, to_wire
from swarmpy.core.model.node import is_incompatible
from swarmpy.errors import WrongState
from swarmpy.pb.types_pb2 import NODE_STATE_READY
from tests.manager.fake_agent import FakeAgent
from tests.manager.one_manager import hello, manager_peer, worker
from tests.manager.stopped_clock import settle


async def connect(swarm, peer, capabilities=RELEASE_0_7, **versions):
    message = hello(peer.node_id)
    message.description.hostname = peer.node_id
    ranges = {name: VersionRange(*ends) for name, ends in versions.items()}
    message.description.capabilities[:] = capabilities
    message.description.ClearField("protocols")
    message.description.protocols.extend(to_wire({**SUPPORTED, **ranges}))
    agent = FakeAgent(peer)
    agent.send(hello=message)
    swarm.run(agent.run_session(swarm.agents, swarm.leader_state))
    await settle()
    return agent


async def test_a_node_of_release_0_7_is_admitted_and_gets_the_leaders_versions(swarm):
    agent = await connect(swarm, worker("w1"))
    assert from_wire(agent.last("welcome").protocols) == SUPPORTED


@pytest.mark.parametrize(
    ("names", "dispatcher"),
    [((), (1, 1)), ((), (1, 2)), (RELEASE_0_7 - {"retained-logs"}, (2, 2))],
    ids=["0.1", "0.2", "a capability less"],
)
@pytest.mark.parametrize("peer", [worker("w1"), manager_peer("w1")], ids=["worker", "manager"])
async def test_an_older_release_is_refused_until_it_is_upgraded(swarm, peer, names, dispatcher):
    for _ in range(2):
        agent = await connect(swarm, peer, capabilities=names, dispatcher=dispatcher)
    assert isinstance(agent.error, WrongState)
    assert "swarmpy upgrade --force" in agent.error.remedy
    assert agent.received == []
    view = swarm.ctx.store.view
    assert is_incompatible(view.nodes.get("w1"))
    assert "before 0.7" in view.nodes.get("w1").status.incompatibility
    assert [event.reason for event in view.events].count("NodeIncompatible") == 1
    assert (await connect(swarm, peer)).error is None
    assert not is_incompatible(view.nodes.get("w1"))


@pytest.mark.parametrize("protocol", ["dispatcher", "gossip", "tunnel"])
async def test_an_incompatible_node_is_refused_and_marked_once(swarm, protocol):
    await connect(swarm, worker("w1"))
    for _ in range(3):
        agent = await connect(swarm, worker("w1"), **{protocol: (8, 9)})
    assert isinstance(agent.error, WrongState)
    assert f"node w1 supports {protocol} versions 8 to 9, the leader supports" in str(agent.error)
    assert agent.received == []
    view = swarm.ctx.store.view
    assert is_incompatible(view.nodes.get("w1"))
    assert [event.reason for event in view.events].count("NodeIncompatible") == 1


async def test_raft_versions_matter_only_for_managers(swarm):
    assert (await connect(swarm, worker("w1"), raft=(9, 9))).error is None
    agent = await connect(swarm, manager_peer("w2"), raft=(9, 9))
    assert "supports raft version 9" in str(agent.error)


async def test_the_mark_is_cleared_when_the_node_is_compatible_again(swarm):
    await connect(swarm, worker("w1"), gossip=(9, 9))
    await connect(swarm, worker("w1"), gossip=(1, 9))
    status = swarm.ctx.store.view.nodes.get("w1").status
    assert (status.state, status.incompatibility) == (NODE_STATE_READY, "")


async def test_two_nodes_that_each_match_the_leader_must_also_match_each_other(swarm, monkeypatch):
    monkeypatch.setitem(SUPPORTED, "gossip", VersionRange(1, 2))
    old = await connect(swarm, worker("w1"), gossip=(1, 1))
    refused = await connect(swarm, worker("w2"), gossip=(2, 2))
    assert "node w2 supports gossip version 2, node w1 supports version 1" in str(refused.error)
    old.disconnect()
    await settle()
    assert (await connect(swarm, worker("w2"), gossip=(2, 2))).error is None
