"""VIPs served by the mesh router, on a bridge with Docker's rules."""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from itertools import count, product

import pytest

from swarmpy.core.model.protocol import TCP, UDP
from swarmpy.core.network.routing import Listener, RoutingTable, VirtualPort
from swarmpy.dataplane.mesh.client_namespaces import MISSES_MAX, ClientNamespaces
from swarmpy.dataplane.mesh.vip_router import SYNC_INTERVAL_S
from swarmpy.dataplane.overlay.namespace import DIRECTORY
from tests.dataplane.namespaces import NetnsHost, require_namespaces
from tests.dataplane.stages import GATEWAY, NODE, KernelStage, kernel_stage, virtual_mesh
from tests.support.conformance.data_plane import (
    NOBODY,
    virtual,
)

pytestmark = pytest.mark.slow


@pytest.fixture
async def stage() -> AsyncIterator[KernelStage]:
    require_namespaces()
    async with kernel_stage(virtual_mesh) as result:
        yield result


def table_for(stage: KernelStage, task: str) -> RoutingTable:
    port = VirtualPort(stage.virtual.address, Listener(TCP, stage.virtual_port))
    targets = ((stage.address(task), stage.target),)
    return RoutingTable(virtual={stage.virtual: ()}, ports={port: targets})


@pytest.mark.parametrize("protocol", [TCP, UDP])
async def test_each_port_maps_to_the_same_task_port_and_preserves_the_source(
    stage: KernelStage, protocol: str
) -> None:
    await stage.plane.install(virtual(stage, "a"))
    assert await stage.ask_port(protocol, "c") == NOBODY
    async with AsyncExitStack() as stack:
        await stage.serve(stack, "a", "0.0.0.0", stage.virtual_port, protocol)
        for ask, task in product((stage.ask_port, stage.ask_virtual), "bc"):
            assert await ask(protocol, task) == "a"
            assert stage.seen == stage.address(task)
        assert await stage.ask_port(protocol, "node") == "a"
        assert stage.seen == GATEWAY


async def test_a_client_is_the_namespace_that_currently_has_its_address_on_the_bridge(
    stage: KernelStage,
) -> None:
    node = stage.hosts["node"]
    address, namespaces = stage.address("c"), ClientNamespaces(socket.if_nametoindex("swb0"))
    stage.hosts["other"].ip("addr", "add", "10.5.0.77/24", "dev", "lo")
    assert namespaces.namespace_of("10.5.0.77") is None, "it is not on the bridge"
    assert namespaces.namespace_of(address) == DIRECTORY / stage.hosts["c"].name
    for name in ("first", "second"):
        temporary = NetnsHost(name)
        try:
            temporary.plug(node, "swb0", name, "10.5.0.7/24")
            assert namespaces.namespace_of("10.5.0.7") == DIRECTORY / temporary.name
        finally:
            temporary.remove()


async def test_lookups_for_unknown_addresses_are_limited(
    stage: KernelStage, monkeypatch: pytest.MonkeyPatch
) -> None:
    namespaces, scans = ClientNamespaces(socket.if_nametoindex("swb0")), count()
    scan = namespaces._scan
    monkeypatch.setattr(namespaces, "_scan", lambda: (next(scans), scan())[1])
    assert not any(namespaces.namespace_of(f"10.5.0.{number}") for number in range(100, 200))
    assert namespaces.namespace_of(stage.address("c"))
    assert next(scans) == MISSES_MAX


async def test_declared_ports_work_without_sk_lookup(
    stage: KernelStage, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("swarmpy.dataplane.mesh.steering._LOOKUP_PROGRAM", 9999)
    assert not await stage.plane.install(virtual(stage, "a"))
    assert await stage.ask_virtual(TCP, "c") == NOBODY
    await stage.plane.install(table_for(stage, "a"))
    assert await stage.ask_port(TCP, "c") == "a"


async def test_vips_use_no_host_port_reject_outsiders_and_leave_nothing(stage: KernelStage) -> None:
    node = stage.hosts["node"]
    node.run("sysctl", "-q", "net.ipv4.ip_forward=1")
    node.run("iptables", "-P", "FORWARD", "ACCEPT")
    stage.hosts["client"].ip("route", "add", stage.virtual.address, "via", NODE)
    with node.socket() as foreign_socket:
        foreign_socket.bind(("0.0.0.0", stage.virtual_port))
        foreign_socket.listen()
        assert not await stage.plane.install(table_for(stage, "a"))
        assert await stage.ask_port(TCP, "c") == "a"
    assert await stage.ask_port(TCP, "client") == NOBODY
    assert "swa" in node.ip("link")
    await stage.plane.install(RoutingTable())
    assert "swa" not in node.ip("link")


async def test_the_second_node_on_a_host_takes_over(stage: KernelStage) -> None:
    first, second = stage.plane, virtual_mesh()
    await second.start()
    await first.install(table_for(stage, "a"))
    await second.install(table_for(stage, "b"))
    assert await stage.ask_port(TCP, "c") == "a"
    stage.plane = second
    await first.close()
    keeping = asyncio.create_task(second.keep())
    async with asyncio.timeout(5 * SYNC_INTERVAL_S):
        while await stage.ask_port(TCP, "c") != "b":
            await asyncio.sleep(0.1)
    keeping.cancel()
