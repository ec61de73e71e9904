"""The nftables data plane with real packets: source addresses, access, restarts and repair."""

import random
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable, Vip
from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.mesh import MeshRouter
from swarmpy.dataplane.nftables.router import NftablesRouter
from tests.dataplane.stages import (
    CLIENT,
    GATEWAY,
    NODE,
    OTHER,
    TARGET,
    Client,
    KernelStage,
)
from tests.support.conformance.data_plane import NOBODY, published, virtual

pytestmark = pytest.mark.slow


def node(stage: KernelStage, *argv: str) -> str:
    return stage.hosts["node"].run(*argv)


@asynccontextmanager
async def successor(stage: KernelStage) -> AsyncIterator[NftablesRouter]:
    """Provide the data plane of a restarted daemon."""
    await stage.plane.close()
    clock = SystemClock()
    mesh = MeshRouter("0.0.0.0", clock, random.Random(2), drain_s=0.2)
    stage.plane = NftablesRouter(mesh, clock)
    await stage.plane.start()
    yield stage.plane


@pytest.mark.parametrize("protocol", ["tcp", "udp"])
async def test_a_task_on_this_node_sees_the_clients_own_address(
    stage: KernelStage, protocol: str
) -> None:
    await stage.plane.install(published(stage, protocol, "a"))
    assert await stage.ask(protocol) == "a"
    assert stage.seen == CLIENT


@pytest.mark.parametrize("protocol", ["tcp", "udp"])
async def test_a_task_on_another_node_sees_this_nodes_address(
    stage: KernelStage, protocol: str
) -> None:
    async with AsyncExitStack() as stack:
        await stage.serve(stack, "other", OTHER, 4000, protocol)
        endpoints = (Endpoint(OTHER, 4000, "t"),)
        await stage.plane.install(RoutingTable({Listener(protocol, stage.port): endpoints}))
        assert await stage.ask(protocol) == "other"
        assert stage.seen == NODE


async def test_a_process_on_the_node_itself_sees_the_clients_own_address(
    stage: KernelStage,
) -> None:
    async with AsyncExitStack() as stack:
        await stage.serve(stack, "node", NODE, 4000, "tcp")
        endpoints = (Endpoint(NODE, 4000, "t", is_local=True),)
        await stage.plane.install(RoutingTable({Listener("tcp", stage.port): endpoints}))
        assert (await stage.ask("tcp"), stage.seen) == ("node", CLIENT)


@pytest.mark.parametrize("host", [NODE, "127.0.0.1"])
async def test_the_node_itself_reaches_published_ports(stage: KernelStage, host: str) -> None:
    async with AsyncExitStack() as stack:
        await stage.serve(stack, "node", NODE, 4000, "tcp")
        task = Endpoint(NODE, 4000, "t", is_local=True)
        await stage.plane.install(RoutingTable({Listener("tcp", stage.port): (task,)}))
        assert await stage.ask_from("node", host, stage.port, "tcp") == "node"


async def test_tasks_reach_published_ports_including_their_own(stage: KernelStage) -> None:
    await stage.plane.install(published(stage, "tcp", "a"))
    # Hairpin mode is only enabled on bridges that have a VIP.
    await stage.plane.install(
        RoutingTable(
            published(stage, "tcp", "a").endpoints, virtual(stage, "a").virtual, frozenset()
        )
    )
    await stage.settled()
    assert await stage.ask_from("b", GATEWAY, stage.port, "tcp") == "a"
    assert await stage.ask_from("a", GATEWAY, stage.port, "tcp") == "a"


@pytest.mark.parametrize("protocol", ["tcp", "udp"])
async def test_a_port_on_an_external_address_is_served_only_there(
    stage: KernelStage, protocol: str
) -> None:
    """This holds even if no interface has the address, as long as its packets are routed here."""
    outside = "198.51.100.7"
    stage.hosts["client"].ip("route", "add", outside, "via", NODE)
    tasks = (stage.endpoint("a", protocol),)
    listeners = {Listener(protocol, stage.port, address): tasks for address in (outside, GATEWAY)}
    await stage.plane.install(RoutingTable(listeners))
    assert await stage.ask_from("client", outside, stage.port, protocol) == "a"
    assert stage.seen == CLIENT
    assert await stage.ask_from("b", GATEWAY, stage.port, protocol) == "a"
    assert await stage.ask(protocol) == NOBODY
    listeners[Listener(protocol, stage.port)] = tasks
    assert not await stage.plane.install(RoutingTable(listeners))
    for address in (outside, NODE):
        assert await stage.ask_from("client", address, stage.port, protocol) == "a"
        assert stage.seen == CLIENT, "the mesh router is not involved"
    await stage.plane.install(RoutingTable())
    assert await stage.ask_from("client", outside, stage.port, protocol) == NOBODY


async def test_tasks_see_each_others_address_through_a_vip(stage: KernelStage) -> None:
    await stage.plane.install(virtual(stage, "a"))
    assert await stage.ask_virtual("tcp", "c") == "a"
    assert stage.seen == stage.address("c")


async def test_a_retry_does_not_go_to_a_dead_endpoint_again(stage: KernelStage) -> None:
    """Conntrack remembers the endpoint for a source port, even if it never replied."""

    async def ask() -> str:
        sock = stage.hosts["c"].socket()
        sock.bind(("0.0.0.0", 10_000))
        client = Client(sock, (stage.virtual.address, TARGET))
        try:
            return await client.answers()
        finally:
            await client.close()

    stage.hosts["b"].run("iptables", "-A", "INPUT", "-j", "DROP")
    await stage.plane.install(virtual(stage, "b"))
    assert await ask() == NOBODY
    await stage.plane.install(virtual(stage, "a"))
    await stage.settled()
    assert await ask() == "a"


async def test_the_node_itself_reaches_vips(stage: KernelStage) -> None:
    await stage.plane.install(virtual(stage, "a"))
    address = stage.virtual.address
    assert await stage.ask_from("node", address, TARGET, "tcp") == "a"


async def test_a_vip_is_unreachable_from_outside_its_network(
    stage: KernelStage,
) -> None:
    await stage.plane.install(virtual(stage, "a"))
    stage.hosts["client"].ip("route", "add", "10.5.0.0/24", "via", NODE)
    assert await stage.ask_from("client", stage.virtual.address, TARGET, "tcp") == NOBODY


async def test_the_nodes_own_ports_are_unreachable_through_a_vip(
    stage: KernelStage,
) -> None:
    async with AsyncExitStack() as stack:
        await stage.serve(stack, "node", "0.0.0.0", 22, "tcp")
        await stage.plane.install(virtual(stage))
        assert await stage.ask_from("c", GATEWAY, 22, "tcp") == "node"
        assert await stage.ask_from("c", stage.virtual.address, 22, "tcp") == NOBODY


async def test_a_vip_answers_echo_requests(stage: KernelStage) -> None:
    await stage.plane.install(virtual(stage))
    output = stage.hosts["c"].run("busybox", "ping", "-c1", "-W1", stage.virtual.address)
    assert "1 packets received" in output


async def test_traffic_continues_until_a_restarted_daemon_installs_a_table(
    stage: KernelStage,
) -> None:
    both = RoutingTable(published(stage, "tcp", "a").endpoints, virtual(stage, "b").virtual)
    await stage.plane.install(both)
    async with successor(stage) as router:
        assert await stage.ask("tcp") == "a"
        assert await stage.ask_virtual("tcp", "c") == "b"
        await router.install(published(stage, "tcp", "c"))
        assert await stage.ask("tcp") == "c"
        assert await stage.ask_virtual("tcp", "c") == NOBODY


@pytest.mark.parametrize(
    "removal",
    [
        "nft delete table ip swarmpy",
        "nft flush ruleset",
        "nft flush map ip swarmpy tasks",
        "nft flush chain ip swarmpy prerouting",
        "ip route del local 10.5.0.99 table local",
        "iptables -D FORWARD 2",
    ],
)
async def test_externally_removed_state_is_restored(stage: KernelStage, removal: str) -> None:
    table = RoutingTable(published(stage, "tcp", "a").endpoints, virtual(stage, "b").virtual)
    await stage.plane.install(table)
    await stage.settled()
    node(stage, *removal.split())
    await stage.settled()
    assert (await stage.ask("tcp"), stage.seen) == ("a", CLIENT)
    assert await stage.ask_virtual("tcp", "c") == "b"


async def test_removal_leaves_only_foreign_rules(stage: KernelStage) -> None:
    await stage.plane.remove()  # start() has already created the node tunnel
    node(stage, "nft", "add table ip theirs")
    before = (
        node(stage, "nft", "list", "ruleset"),
        node(stage, "ip", "-4", "route", "show", "table", "0"),
    )
    table = RoutingTable(published(stage, "tcp", "a").endpoints, virtual(stage, "b").virtual)
    await stage.plane.install(table)
    assert node(stage, "nft", "list", "ruleset") != before[0]
    await stage.plane.remove()
    after = (
        node(stage, "nft", "list", "ruleset"),
        node(stage, "ip", "-4", "route", "show", "table", "0"),
    )
    assert after == before


async def test_bridges_are_added_to_the_anti_spoofing_set(stage: KernelStage) -> None:
    await stage.plane.install(virtual(stage, "a"))
    await stage.settled()
    listed = node(stage, "nft", "list", "set", "ip", "swarmpy", "bridges")
    assert '"swb0"' in listed


async def test_many_vips_are_added_and_removed_at_once(stage: KernelStage) -> None:
    many = {
        Vip(f"10.5.0.{number}", "10.5.0.0/24"): (stage.address("a"),) for number in range(100, 200)
    }
    await stage.plane.install(RoutingTable(virtual=many))
    assert await stage.ask_from("c", "10.5.0.177", TARGET, "tcp") == "a"
    await stage.plane.install(RoutingTable())
    assert "proto 83" not in node(stage, "ip", "route", "show", "table", "local")
