"""Network policy enforcement in the kernel, including within one bridge."""

import asyncio
import contextlib
import socket
from dataclasses import replace

import pytest

from swarmpy.core.network.dual_stack import DualStack
from swarmpy.core.network.routing import RoutingTable
from swarmpy.dataplane.host import bridge_filter
from swarmpy.dataplane.nftables.policies import REMOVAL, policy_commands
from swarmpy.pb.dispatcher_pb2 import Guard, Opening, OpenPort
from tests.dataplane.namespaces import require_namespaces
from tests.dataplane.stages import NODE, TARGET, Client, KernelStage, kernel_stage, serve
from tests.support.conformance.data_plane import NOBODY, TASKS, published, virtual

pytestmark = pytest.mark.slow

A, B, C = "10.5.0.1", "10.5.0.2", "10.5.0.3"


def guard(*addresses: str, ingress: list[Opening] | None = None, egress: bool = False) -> Guard:
    return Guard(
        addresses=addresses,
        limits_ingress=ingress is not None,
        limits_egress=egress,
        ingress=ingress or (),
    )


async def reaches(stage: KernelStage, client: str, address: str, protocol: str = "tcp") -> bool:
    return await stage.ask_from(client, address, TARGET, protocol) != NOBODY


async def test_only_allowed_peers_connect_and_other_tasks_are_unaffected() -> None:
    require_namespaces()
    from_b = Opening(subnets=[f"{B}/32"], ports=[OpenPort(first=TARGET, last=TARGET)])
    async with kernel_stage() as stage:
        await stage.plane.install(RoutingTable(guards=(guard(A, ingress=[from_b]),)))
        assert await reaches(stage, "b", A)
        assert not await reaches(stage, "b", A, "udp")
        assert not await reaches(stage, "c", A)
        assert await reaches(stage, "a", C), "replies to a selected task are allowed"
        await stage.plane.install(RoutingTable())
        assert await reaches(stage, "c", A)


async def test_policies_are_additive_and_both_directions_apply() -> None:
    require_namespaces()
    opened = [guard(A, ingress=[Opening(subnets=[f"{one}/32"])]) for one in (B, C)]
    async with kernel_stage() as stage:
        await stage.plane.install(RoutingTable(guards=tuple(opened)))
        assert await reaches(stage, "b", A)
        assert await reaches(stage, "c", A)
        await stage.plane.install(RoutingTable(guards=(*opened, guard(C, egress=True))))
        assert await reaches(stage, "b", A)
        assert not await reaches(stage, "c", A), "ingress allows it, but egress does not"


async def test_policies_apply_to_ipv6() -> None:
    require_namespaces()
    networks = DualStack((("10.5.0.0/24", "fd00:5::/64"),))
    from_b = guard(A, ingress=[Opening(subnets=[f"{B}/32"])])
    async with kernel_stage() as stage, contextlib.AsyncExitStack() as stack:
        for number, task in enumerate(TASKS, 1):
            host = stage.hosts[task]
            host.ip("addr", "add", f"fd00:5::{number}/64", "dev", "eth0", "nodad")
        sock = stage.hosts["a"].socket(family=socket.AF_INET6)
        sock.bind(("::", 8080))
        await serve(stack, "a", sock)

        async def answer(client: str) -> str:
            sock = stage.hosts[client].socket(family=socket.AF_INET6)
            connection = Client(sock, ("fd00:5::1", 8080))
            try:
                return await connection.answers()
            finally:
                await connection.close()

        assert await answer("c") == "a"
        await stage.plane.install(RoutingTable(guards=(networks.extend_guard(from_b),)))
        assert await answer("b") == "a"
        assert await answer("c") == NOBODY


async def test_a_vip_does_not_bypass_a_policy_and_a_task_always_reaches_itself() -> None:
    require_namespaces()
    async with kernel_stage() as stage:
        table = replace(virtual(stage, "a"), guards=(guard(A, ingress=[]),))
        await stage.plane.install(table)
        await stage.settled()
        assert await stage.ask_virtual("tcp", "c") == NOBODY
        assert await stage.ask_virtual("tcp", "a") == "a"


async def test_externally_removed_rules_are_restored() -> None:
    require_namespaces()
    async with kernel_stage() as stage:
        await stage.plane.install(RoutingTable(guards=(guard(A, ingress=[]),)))
        for command in ("delete table inet swarmpy-policies", "flush table inet swarmpy-policies"):
            await asyncio.to_thread(stage.hosts["node"].run, "nft", *command.split())
            assert await reaches(stage, "c", A)
            await stage.settled()
            assert not await reaches(stage, "c", A)


async def test_open_connections_continue() -> None:
    require_namespaces()
    async with kernel_stage() as stage:
        await stage.plane.install(stage_table(stage))
        held = await stage.hold("tcp")
        await stage.plane.install(replace(stage_table(stage), guards=(guard(A, ingress=[]),)))
        assert await held.answers() == "a"
        await held.close()
        assert await stage.ask("tcp") == NOBODY, "the policy applies to external clients too"


def stage_table(stage: KernelStage) -> RoutingTable:
    return published(stage, "tcp", "a")


@pytest.mark.parametrize("guards", [(), (guard(A),)], ids=["none", "nothing-limited"])
def test_no_chain_is_created_without_restrictions(guards: tuple[Guard, ...]) -> None:
    assert "chain" not in policy_commands(guards)
    assert policy_commands(guards).startswith(REMOVAL)


async def test_other_bridges_stay_unfiltered(stage: KernelStage) -> None:
    node = stage.hosts["node"]
    node.add_bridge("virbr0", "192.168.122.1/24")
    await stage.plane.install(RoutingTable(guards=(guard(A, ingress=[]),)))
    await stage.settled()
    assert "nf_call_iptables 0" in node.ip("-d", "link", "show", "virbr0")
    assert node.run("sysctl", "-n", "net.bridge.bridge-nf-call-iptables") == "0\n"


@pytest.mark.parametrize("is_loaded", [True, False])
async def test_a_published_port_answers_on_its_tasks_unfiltered_bridge(monkeypatch, is_loaded):
    require_namespaces()
    monkeypatch.setattr(bridge_filter, "is_loaded", lambda: is_loaded)
    async with kernel_stage() as stage:
        await stage.plane.install(stage_table(stage))
        assert await stage.ask_from("c", NODE, stage.port, "tcp") == "a"
        assert stage.plane.carries_virtual_addresses == is_loaded
