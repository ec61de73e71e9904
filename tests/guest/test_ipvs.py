"""IPVS passes the data plane conformance suite with real traffic."""

import asyncio
from contextlib import AsyncExitStack, closing

import pytest

from swarmpy.core.model.protocol import SCTP, TCP, UDP
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable
from swarmpy.dataplane.host import bridge_filter
from swarmpy.dataplane.ipvs import IpvsRouter
from swarmpy.dataplane.ipvs.chains import CHAIN
from swarmpy.dataplane.ipvs.kernel import IpvsKernel, check_ipvs
from swarmpy.dataplane.netlink import NETFILTER, Netlink
from swarmpy.dataplane.nftables.desired import Rules
from swarmpy.dataplane.nftables.fingerprint import generation
from swarmpy.dataplane.overlay.namespace import inside
from tests.dataplane import stages, test_hold, test_resets
from tests.dataplane.namespaces import run
from tests.dataplane.nftables.test_firewall import check_user_rules
from tests.dataplane.overlay.test_task_ports import check_published_port, two_nodes
from tests.dataplane.stages import NODE, OTHER
from tests.guest import SCTP_CHECKS
from tests.support.conformance import data_plane
from tests.support.conformance.data_plane import PROMISES, VIRTUAL_PROMISES, Stage, published
from tests.support.netns_host import host_namespace


@pytest.fixture(autouse=True)
def _filtered_bridges() -> None:
    """The daemon loads the module. Replies from the tasks of other nodes need it."""
    bridge_filter.load()


async def remote_tasks_and_host_processes_are_reached(stage: Stage, protocol: str) -> None:
    assert isinstance(stage, stages.KernelStage)
    async with AsyncExitStack() as stack:
        await stage.serve(stack, "other", OTHER, 4000, protocol)
        await stage.serve(stack, "node", NODE, 4000, protocol)
        endpoints = (Endpoint(NODE, 4000, "process", is_local=True), Endpoint(OTHER, 4000, "task"))
        await stage.plane.install(RoutingTable({Listener(protocol, stage.port): endpoints}))
        assert {await stage.ask(protocol) for _ in range(4)} == {"node", "other"}


@pytest.mark.timeout(1500)
@pytest.mark.long
async def test_ipvs_passes_the_conformance_suite(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stages, "TIMEOUT_S", 3.0)
    monkeypatch.setattr(data_plane, "ASKED", 9)  # round robin reaches every task in few requests
    async with stages.kernel_stage(IpvsRouter) as stage:
        await asyncio.to_thread(check_ipvs)
        for check in (
            *PROMISES,
            *VIRTUAL_PROMISES,
            remote_tasks_and_host_processes_are_reached,
        ):
            for protocol in (TCP, UDP, SCTP) if check in SCTP_CHECKS else (TCP, UDP):
                print(check.__name__, protocol)  # shown when it fails
                await check(stage, protocol)
                await stage.plane.install(RoutingTable())
        node = stage.hosts["node"]
        await stage.plane.install(published(stage, "tcp", "a"))
        state = node.run("cat", "/proc/net/ip_vs") + node.run("iptables-save")
        assert ":1F90 wrr" in state
        assert "MASQUERADE" in state
        assert CHAIN in state
        await stage.plane.remove()
        state = node.run("cat", "/proc/net/ip_vs") + node.run("iptables-save")
        assert ":1F90 wrr" not in state
        assert "ipvs" not in state
        assert CHAIN not in state


@pytest.mark.timeout(600)
@pytest.mark.long
@pytest.mark.parametrize(("verb", "when"), [("-I", "upgrade"), ("-A", "after")])
async def test_docker_user_applies_to_ipvs(
    monkeypatch: pytest.MonkeyPatch, verb: str, when: str
) -> None:
    monkeypatch.setattr(stages, "TIMEOUT_S", 3.0)
    async with stages.kernel_stage(IpvsRouter) as stage:
        await check_user_rules(stage, verb, when)


@pytest.mark.timeout(600)
def test_ipvs_reaches_remote_tasks_through_the_encrypted_tunnel() -> None:
    with two_nodes() as ends:
        check_published_port(ends, IpvsKernel)


@pytest.mark.timeout(600)
@pytest.mark.long
async def test_ipvs_holds_connections() -> None:
    async with stages.kernel_stage(IpvsRouter) as stage:
        test_hold.send_one_syn(stage, "client")
        await test_hold.check_published_port(stage)
        await test_hold.check_published_port(stage, "node")
        await test_hold.check_vips(stage)
        await test_hold.check_a_hold_ends_without_the_router(stage, "ipvs")


@pytest.mark.timeout(600)
@pytest.mark.long
async def test_ipvs_clients_of_a_lost_task_are_reset() -> None:
    async with stages.kernel_stage(IpvsRouter) as stage:
        await test_resets.check_resets(stage)


@pytest.mark.timeout(600)
@pytest.mark.long
def test_a_repair_writes_iptables_rules_only_after_a_change() -> None:
    with (
        host_namespace() as host,
        inside(host),
        closing(IpvsKernel()) as kernel,
        closing(Netlink(NETFILTER)) as netfilter,
    ):
        kernel.write(Rules(virtual={stages.VIRTUAL: ("10.5.0.1",)}))
        kernel.repair()
        written = run("iptables", "-t", "nat", "-S")
        before = generation(netfilter)
        kernel.repair()
        assert generation(netfilter) == before
        for _ in range(2):
            run("iptables", "-t", "nat", "-F")
            kernel.repair()
            assert run("iptables", "-t", "nat", "-S") == written
