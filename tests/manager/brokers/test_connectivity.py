"""Every node probes the others, and nodes that do not report in time are listed."""

import asyncio

from swarmpy.manager.brokers.connectivity import TIMEOUT_S
from swarmpy.pb.control_pb2 import ExplainNetworkResponse
from swarmpy.pb.dispatcher_pb2 import NodeProbe, ProbeReport
from tests.manager.fake_agent import FakeAgent, Swarm
from tests.manager.stopped_clock import settle


async def start_check(swarm: Swarm, *nodes: str) -> asyncio.Task[ExplainNetworkResponse]:
    task = asyncio.create_task(swarm.leader_state.connectivity.run({node: [] for node in nodes}))
    await settle()
    return task


def report(agent: FakeAgent, from_id: str, to_id: str) -> None:
    request_id = agent.last("probe").id
    probes = [NodeProbe(from_id=from_id, to_id=to_id, datagram_s=0.001)]
    agent.send(probes=ProbeReport(request_id=request_id, probes=probes))


async def test_the_check_finishes_with_the_last_report(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    other = await swarm.connect("w2")
    check = await start_check(swarm, "w1", "w2")
    report(agent, "w1", "w2")
    await settle()
    assert not check.done()
    report(other, "w2", "w1")
    found = await check
    assert [(probe.from_id, probe.to_id) for probe in found.probes] == [("w1", "w2"), ("w2", "w1")]
    assert not found.silent_ids


async def test_the_request_lists_the_services_that_policies_restrict(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    check = asyncio.create_task(swarm.leader_state.connectivity.run({"w1": []}, ["shut"]))
    await settle()
    assert list(agent.last("probe").limited_ids) == ["shut"]
    report(agent, "w1", "w1")
    await check


async def test_disconnected_and_unresponsive_nodes_are_listed(swarm: Swarm) -> None:
    await swarm.connect("w1")
    check = await start_check(swarm, "w1", "gone")
    await swarm.clock.advance(TIMEOUT_S + 0.1)
    assert list((await check).silent_ids) == ["gone", "w1"]


async def test_the_check_returns_immediately_if_no_node_is_connected(swarm: Swarm) -> None:
    check = await start_check(swarm, "gone")
    assert list((await check).silent_ids) == ["gone"]


async def test_a_node_reports_for_itself_only_and_once(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    check = await start_check(swarm, "w1")
    report(agent, "w2", "w1")
    found = await check
    assert not found.probes
    report(agent, "w1", "w2")
    await settle()
