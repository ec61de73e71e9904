"""Load balancers' addresses by the mesh router, on a bridge with Docker's rules."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator
from typing import Any

import pytest

from swarmpy.core.protocol import TCP, UDP
from swarmpy.core.routing import Listener, RoutingTable, VirtualPort
from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.mesh.virtual import KEEP_EVERY_S, VirtualMeshRouter
from swarmpy.testing.conformance.data_plane import (
    NOBODY,
    a_port_of_an_address_leads_to_the_ports_that_it_should,
)
from tests.dataplane.namespaces import require_namespaces
from tests.dataplane.stages import NODE, Machines, machines


class Router(VirtualMeshRouter):
    async def settle(self) -> None:
        """All is done when a table is installed."""


def router(*_: object) -> Any:
    return Router("127.0.0.1", SystemClock(), random.Random(1), drain_s=0.2)


@pytest.fixture
async def stage() -> AsyncIterator[Machines]:
    require_namespaces()
    async with machines(router) as made:
        yield made


def to(stage: Machines, task: str) -> RoutingTable:
    port = VirtualPort(stage.virtual.address, Listener(TCP, stage.virtual_port))
    leads = ((stage.address(task), stage.target),)
    return RoutingTable(virtual={stage.virtual: ()}, ports={port: leads})


@pytest.mark.parametrize("protocol", [TCP, UDP])
async def test_it_keeps_the_promise_of_the_kernel_s_rules(stage: Machines, protocol: str) -> None:
    await a_port_of_an_address_leads_to_the_ports_that_it_should(stage, protocol)


async def test_it_takes_no_port_answers_no_stranger_and_leaves_nothing(stage: Machines) -> None:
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


async def test_of_two_nodes_on_a_machine_the_second_takes_over(stage: Machines) -> None:
    first, second = stage.plane, router()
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
