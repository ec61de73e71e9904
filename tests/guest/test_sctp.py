"""The nftables data plane forwards SCTP like TCP. `test_ipvs` covers IPVS."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from swarmpy.core.model.protocol import SCTP
from swarmpy.core.network.routing import RoutingTable
from swarmpy.dataplane.mesh.ports import SOCKETS
from swarmpy.pb.dispatcher_pb2 import Guard, Opening, OpenPort
from swarmpy.pb.types_pb2 import PROTOCOL_SCTP
from tests.dataplane import stages
from tests.dataplane.stages import CLIENT, NODE, TARGET, Client, KernelStage
from tests.guest import SCTP_CHECKS
from tests.support.conformance import data_plane
from tests.support.conformance.data_plane import NOBODY, published, virtual


@pytest.mark.long
@pytest.mark.timeout(600)
async def test_nftables_passes_the_conformance_checks_for_sctp(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(stages, "TIMEOUT_S", 3.0)
    monkeypatch.setattr(data_plane, "ASKED", 40)
    async with stages.kernel_stage() as stage:
        for check in (
            *SCTP_CHECKS,
            a_task_sees_the_client_address,
            a_client_that_reuses_its_port_reaches_the_new_task,
            a_port_without_endpoints_refuses_immediately,
            a_policy_opens_the_port_that_it_names,
        ):
            print(check.__name__)  # shown when it fails
            await check(stage, SCTP)
            await stage.plane.install(RoutingTable())


async def a_task_sees_the_client_address(stage: KernelStage, protocol: str) -> None:
    await stage.plane.install(published(stage, protocol, "a"))
    assert await stage.ask(protocol) == "a"
    assert stage.seen == CLIENT
    assert await stage.ask_from("node", NODE, stage.port, protocol) == "a"


async def a_client_that_reuses_its_port_reaches_the_new_task(
    stage: KernelStage, protocol: str
) -> None:
    await stage.plane.install(published(stage, protocol, "a"))
    async with from_port(stage, 5000) as client:
        assert await client.answers() == "a"
        await stage.plane.install(published(stage, protocol, "b"))
        await stage.settled()
        assert await client.answers() == "a", "an open association continues"
    async with asyncio.timeout(10):
        task_name = "a"
        while task_name != "b":
            await stage.settled()
            async with from_port(stage, 5000) as client:
                task_name = await client.answers()


@asynccontextmanager
async def from_port(stage: KernelStage, port: int) -> AsyncIterator[Client]:
    """Provide a client with a fixed source port, as many SCTP programs have."""
    sock = stage.hosts["client"].socket(*SOCKETS[SCTP])
    sock.bind((CLIENT, port))
    client = Client(sock, (NODE, stage.port))
    yield client
    await client.close()


async def a_port_without_endpoints_refuses_immediately(stage: KernelStage, protocol: str) -> None:
    stage.hosts["node"].inside(disable_icmp_rate_limit)
    await stage.plane.install(virtual(stage))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(stages, "TIMEOUT_S", 60.0)  # only a dropped packet takes this long
        begun = time.monotonic()
        assert await stage.ask(protocol) == NOBODY
        assert await stage.ask_virtual(protocol, "c") == NOBODY
        assert time.monotonic() - begun < stages.TIMEOUT_S


def disable_icmp_rate_limit() -> None:
    """Disable the ICMP rate limit, which allows only one error per second for each client."""
    Path("/proc/sys/net/ipv4/icmp_ratelimit").write_text("0")


async def a_policy_opens_the_port_that_it_names(stage: KernelStage, protocol: str) -> None:
    for port, task_name in ((TARGET, "a"), (TARGET + 1, NOBODY)):
        opened = OpenPort(protocol=PROTOCOL_SCTP, first=port, last=port)
        from_client = Opening(subnets=[f"{CLIENT}/32"], ports=[opened])
        guard = Guard(addresses=[stage.address("a")], limits_ingress=True, ingress=[from_client])
        await stage.plane.install(replace(published(stage, protocol, "a"), guards=(guard,)))
        assert await stage.ask(protocol) == task_name
