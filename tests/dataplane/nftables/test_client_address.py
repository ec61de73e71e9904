"""Tasks see the client's address, whichever node the client connected to."""

import random
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack

import pytest

from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable
from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.mesh import MeshRouter
from swarmpy.dataplane.nftables.router import NftablesRouter
from swarmpy.dataplane.nftables.skeleton import TUNNEL
from tests.dataplane import stages
from tests.dataplane.stages import CLIENT, GATEWAY, NODE, OTHER, KernelStage
from tests.support.conformance.data_plane import NOBODY, published

pytestmark = pytest.mark.slow

NODES = frozenset({NODE, OTHER})


@pytest.fixture
async def other(stage: KernelStage) -> AsyncIterator[NftablesRouter]:
    """The data plane of the other node, where a task listens on port 4000."""
    clock = SystemClock()
    plane = NftablesRouter(
        MeshRouter("0.0.0.0", clock, random.Random(2), drain_s=0.2), clock, node=OTHER
    )
    async with AsyncExitStack() as stack:
        for protocol in stages.supported_protocols():
            await stage.serve(stack, "other", "0.0.0.0", 4000, protocol)
        with stage.hosts["other"].entered():
            await plane.start()
        await plane.install(RoutingTable(nodes=NODES))
        yield plane
        await plane.close()


async def route_to_other_node(
    stage: KernelStage, protocol: str, nodes: frozenset[str] = NODES
) -> None:
    """Route the port to the task on the other node, and probe that node."""
    endpoint = Endpoint(OTHER, 4000, "task")
    table = RoutingTable({Listener(protocol, stage.port): (endpoint,)}, nodes=nodes)
    await stage.plane.install(table)
    await stage.settled()


@pytest.mark.parametrize("protocol", stages.supported_protocols())
async def test_a_task_on_another_node_sees_the_client(
    stage: KernelStage, other: NftablesRouter, protocol: str
) -> None:
    assert other.keeps_clients
    await route_to_other_node(stage, protocol)
    assert await stage.ask(protocol) == "other"
    assert stage.seen == CLIENT


async def test_a_node_reaches_its_own_task_through_another_node(
    stage: KernelStage, other: NftablesRouter
) -> None:
    del other
    await route_to_other_node(stage, "tcp")
    assert await stage.ask_from("other", NODE, stage.port, "tcp") == "other"
    assert await stage.ask_from("node", NODE, stage.port, "tcp") == "other"
    assert await stage.ask_from("a", NODE, stage.port, "tcp") == "other", "so does a container"
    assert stage.seen == NODE


async def test_an_snat_port_shows_the_nodes_address(
    stage: KernelStage, other: NftablesRouter
) -> None:
    del other
    port = Listener("tcp", stage.port)
    task = Endpoint(OTHER, 4000, "task")
    for endpoints in ({port: (task,)}, published(stage, "tcp", "a").endpoints):
        await stage.plane.install(RoutingTable(endpoints, snat=frozenset({port}), nodes=NODES))
        await stage.settled()
        assert await stage.ask("tcp") in {"other", "a"}
        assert stage.seen in {NODE, GATEWAY}


async def test_a_node_without_the_tunnel_is_reached_with_snat(
    stage: KernelStage, other: NftablesRouter
) -> None:
    await other.remove()
    await route_to_other_node(stage, "tcp", frozenset({NODE}))
    assert await stage.ask("tcp") == "other"
    assert stage.seen == NODE


async def test_an_externally_removed_tunnel_is_restored(
    stage: KernelStage, other: NftablesRouter
) -> None:
    del other
    await route_to_other_node(stage, "tcp")
    node = stage.hosts["node"]
    for removal in (("link", "del", TUNNEL), ("rule", "del", "pref", "5001")):
        node.ip(*removal)
        for _ in range(2):  # the tunnel must be restored before it can be probed
            await stage.settled()
        assert await stage.ask("tcp") == "other"
        assert stage.seen == CLIENT
    await stage.plane.remove()
    assert TUNNEL not in node.ip("link")
    assert "fwmark" not in node.ip("rule")


async def test_a_removed_node_can_return(stage: KernelStage, other: NftablesRouter) -> None:
    del other
    await route_to_other_node(stage, "tcp")
    await route_to_other_node(stage, "tcp", frozenset({NODE}))
    assert "83" not in stage.hosts["node"].ip("rule")
    await route_to_other_node(stage, "tcp")
    assert await stage.ask("tcp") == "other"
    assert stage.seen == CLIENT


async def test_the_tunnel_does_not_give_access_to_containers(
    stage: KernelStage, other: NftablesRouter
) -> None:
    """Otherwise any host that can reach a node could reach everything the node forwards to."""
    del other
    await route_to_other_node(stage, "tcp")
    stage.hosts["other"].ip("route", "add", "10.5.0.0/24", "via", NODE, "dev", TUNNEL, "onlink")
    assert await stage.ask_from("other", stage.address("a"), 80, "tcp") == ""


async def test_a_blocked_tunnel_falls_back_to_snat(
    stage: KernelStage, other: NftablesRouter
) -> None:
    del other
    await route_to_other_node(stage, "tcp")
    assert (await stage.plane.try_nodes())[OTHER] is not None
    closed = ("INPUT", "-p", "udp", "--dport", "7948", "-j", "DROP")
    stage.hosts["other"].run("iptables", "-A", *closed)
    assert await stage.ask("tcp") == NOBODY
    await stage.settled()
    assert await stage.ask("tcp") == "other"
    assert stage.seen == NODE
    assert await stage.plane.try_nodes() == {OTHER: None}
