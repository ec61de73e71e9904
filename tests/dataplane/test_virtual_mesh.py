"""VIPs served by the mesh router, on a bridge with Docker's rules."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from itertools import count, product

import pytest

from swarmpy.core.model.protocol import TCP, UDP
from swarmpy.core.network.routing import Listener, RoutingTable, VirtualPort
from swarmpy.dataplane.mesh.callers import STRANGERS_MAX, Callers
from swarmpy.dataplane.mesh.virtual import KEEP_EVERY_S
from swarmpy.dataplane.overlay.namespace import DIRECTORY
from swarmpy.testing.conformance.data_plane import (
    NOBODY,
    virtual,
)
from tests.dataplane.namespaces import Machine, require_namespaces
from tests.dataplane.stages import GATEWAY, NODE, Machines, machines, virtual_mesh


@pytest.fixture
async def stage() -> AsyncIterator[Machines]:
    require_namespaces()
    async with machines(virtual_mesh) as made:
        yield made


def to(stage: Machines, task: str) -> RoutingTable:
    port = VirtualPort(stage.virtual.address, Listener(TCP, stage.virtual_port))
    leads = ((stage.address(task), stage.target),)
    return RoutingTable(virtual={stage.virtual: ()}, ports={port: leads})


@pytest.mark.parametrize("protocol", [TCP, UDP])
async def test_each_port_maps_to_the_same_task_port_and_preserves_the_source(
    stage: Machines, protocol: str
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
    stage: Machines,
) -> None:
    node = stage.machines["node"]
    address, callers = stage.address("c"), Callers(socket.if_nametoindex("br0"))
    stage.machines["other"].ip("addr", "add", "10.5.0.77/24", "dev", "lo")
    assert callers.namespace_of("10.5.0.77") is None, "it is not on the bridge"
    assert callers.namespace_of(address) == DIRECTORY / stage.machines["c"].name
    for name in ("first", "second"):
        passing = Machine(name)
        try:
            passing.plug(node, "br0", name, "10.5.0.7/24")
            assert callers.namespace_of("10.5.0.7") == DIRECTORY / passing.name
        finally:
            passing.remove()


async def test_lookups_for_unknown_addresses_are_limited(
    stage: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    callers, looks = Callers(socket.if_nametoindex("br0")), count()
    look = callers._scan
    monkeypatch.setattr(callers, "_scan", lambda: (next(looks), look())[1])
    assert not any(callers.namespace_of(f"10.5.0.{number}") for number in range(100, 200))
    assert callers.namespace_of(stage.address("c"))
    assert next(looks) == STRANGERS_MAX


async def test_declared_ports_work_without_sk_lookup(
    stage: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("swarmpy.dataplane.mesh.steering._LOOKUP_PROGRAM", 9999)
    assert not await stage.plane.install(virtual(stage, "a"))
    assert await stage.ask_virtual(TCP, "c") == NOBODY
    await stage.plane.install(to(stage, "a"))
    assert await stage.ask_port(TCP, "c") == "a"


async def test_vips_use_no_host_port_reject_outsiders_and_leave_nothing(stage: Machines) -> None:
    node = stage.machines["node"]
    node.run("sysctl", "-q", "net.ipv4.ip_forward=1")
    node.run("iptables", "-P", "FORWARD", "ACCEPT")
    stage.machines["client"].ip("route", "add", stage.virtual.address, "via", NODE)
    with node.socket() as another_s:
        another_s.bind(("0.0.0.0", stage.virtual_port))
        another_s.listen()
        assert not await stage.plane.install(to(stage, "a"))
        assert await stage.ask_port(TCP, "c") == "a"
    assert await stage.ask_port(TCP, "client") == NOBODY
    assert "swa" in node.ip("link")
    await stage.plane.install(RoutingTable())
    assert "swa" not in node.ip("link")


async def test_the_second_node_on_a_host_takes_over(stage: Machines) -> None:
    first, second = stage.plane, virtual_mesh()
    await second.start()
    await first.install(to(stage, "a"))
    await second.install(to(stage, "b"))
    assert await stage.ask_port(TCP, "c") == "a"
    stage.plane = second
    await first.close()
    keeping = asyncio.create_task(second.keep())
    async with asyncio.timeout(5 * KEEP_EVERY_S):
        while await stage.ask_port(TCP, "c") != "b":
            await asyncio.sleep(0.1)
    keeping.cancel()
