"""The periodic repair runs after every change of the kernel's state, and otherwise rarely."""

import asyncio
from contextlib import closing

import pytest

from swarmpy.core.network.routing import RoutingTable
from swarmpy.dataplane.host.changes import UNANNOUNCED_S, KernelChanges
from swarmpy.dataplane.nftables.router import REPAIR_INTERVAL_S, NftablesRouter
from swarmpy.dataplane.overlay.namespace import inside
from swarmpy.errors import Unavailable
from tests.support.conformance.data_plane import published, virtual
from tests.support.fakes import virtual_loop
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.data_plane import FakeDataPlane
from tests.support.netns_host import ip


class FakeKernel:
    keeps_clients, is_known = False, True

    def __init__(self, changed_at_s, failures):
        self.repaired_at_s = []
        self._changed_at_s = changed_at_s
        self._failures = failures

    def write(self, rules):
        pass

    def settle(self):
        pass

    def needs_repair(self, now_s):
        return self._changed_at_s <= now_s < self._changed_at_s + REPAIR_INTERVAL_S

    def repair(self):
        self.repaired_at_s.append(round(asyncio.get_running_loop().time()))
        if len(self.repaired_at_s) <= self._failures:
            raise Unavailable("the kernel is busy")


@pytest.mark.parametrize(("failures", "expected_s"), [(0, [21]), (2, [21, 24, 27])])
def test_a_repair_follows_a_change_and_is_repeated_until_it_succeeds(failures, expected_s):
    kernel = FakeKernel(changed_at_s=19, failures=failures)

    class Router(NftablesRouter):
        def _open(self):
            return kernel

        async def _in_thread(self, work):
            return work()

    async def main(_rng):
        clock = VirtualClock(asyncio.get_running_loop())
        router = Router(FakeDataPlane(), clock)
        await router.start()
        await router.install(RoutingTable())
        keeping = asyncio.create_task(router.keep())
        await clock.sleep(100)
        keeping.cancel()
        await asyncio.wait([keeping])

    virtual_loop.run(main, seed=1)
    assert kernel.repaired_at_s == expected_s


@pytest.mark.slow
async def test_the_kernel_needs_a_repair_after_each_external_change(stage):
    await stage.plane.install(
        RoutingTable(published(stage, "tcp", "a").endpoints, virtual(stage, "b").virtual)
    )
    kernel = stage.plane._kernel

    async def repair_until_quiet():
        while kernel.needs_repair(0):
            await stage.settled()

    for change in (
        "nft flush map ip swarmpy tasks",
        "iptables -D FORWARD 2",
        "nft flush ruleset",
        "ip route del local 10.5.0.99 table local",
        "ip rule add priority 100 lookup 100",
        "sysctl -w net.ipv4.ip_forward=0",
        "sysctl -w net.ipv4.conf.all.rp_filter=1",
        "ip link add other type bridge",
    ):
        async with asyncio.timeout(60):
            await repair_until_quiet()
        stage.hosts["node"].run(*change.split())
        assert kernel.needs_repair(0), change
        await stage.settled()


@pytest.mark.slow
def test_a_flood_of_events_and_unannounced_changes_are_each_reported_once(machine):
    with inside(machine), closing(KernelChanges()) as changes:
        for number in range(40):
            ip("-n", machine, "route", "add", f"198.51.100.{number}", "dev", "lo")
        assert changes.take(0)
        assert not changes.take(UNANNOUNCED_S - 1)
        assert changes.take(UNANNOUNCED_S)
        assert not changes.take(UNANNOUNCED_S + 1)
