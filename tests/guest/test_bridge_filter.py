"""Network policies on a kernel on which br_netfilter is a module that nothing has loaded."""

from swarmpy.core.network.routing import RoutingTable
from swarmpy.dataplane.host import bridge_filter, sysctls
from tests.dataplane.namespaces import run
from tests.dataplane.nftables.test_policies import A, guard, reaches
from tests.dataplane.stages import kernel_stage


async def test_loading_the_module_enforces_policies_and_filters_no_other_bridge():
    run("modprobe", "-r", "br_netfilter")
    async with kernel_stage() as stage:
        await stage.plane.install(RoutingTable(guards=(guard(A, ingress=[]),)))
        assert not bridge_filter.is_loaded()
        assert await reaches(stage, "c", A)
        bridge_filter.load()
        assert set(map(sysctls.read, bridge_filter.SYSCTLS)) == {"0"}
        await stage.settled()
        assert not await reaches(stage, "c", A)
        assert await reaches(stage, "c", stage.address("b"))
    run("modprobe", "-r", "br_netfilter")
