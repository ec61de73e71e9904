"""The routes and settings that a router is assigned."""

import pytest

from swarmpy.errors import InvalidInput
from swarmpy.manager.dispatcher.ingress import ingress_assignments
from swarmpy.manager.queries.route_status import problems_of_route
from swarmpy.pb.specs_pb2 import ClusterSpec
from tests.manager.kubernetes.swarm import migrated
from tests.manager.tenants import stack

PROTECTED = {
    "name": "a_admin",
    "matches": [{"hosts": ["a.test"], "path": "/admin"}],
    "filters": [{"forward_auth": {"address": "http://sso/", "service": "a_sso"}}],
    "backends": [{"service": "a_web", "port": 80}],
}


@pytest.fixture
async def swarm():
    async with migrated() as swarm:
        await swarm.admin.apply_objects(stack(routes=[PROTECTED]))
        yield swarm


def assigned(swarm):
    view = swarm.store.view
    return {table: item for (table, _), item in ingress_assignments(view.nodes.get("w1"), view)}


async def test_a_protected_route_reports_a_missing_authentication_service(swarm):
    route = assigned(swarm)["routes"]
    assert route.spec.filters
    problems = problems_of_route(swarm.store.view, route, 0)
    assert "forward_auth points to a_sso, which does not exist" in problems


async def test_trusted_proxies_are_checked_and_assigned(swarm):
    for invalid in ("10.0.0.1/8", "proxy.example", "0.0.0.0/0", "::/0"):
        with pytest.raises(InvalidInput, match="trusted_proxies"):
            await swarm.admin.update_cluster(ClusterSpec(trusted_proxies=[invalid]))
    settings = ClusterSpec(trusted_proxies=["FD00::/8", "10.0.0.1"])
    await swarm.admin.update_cluster(settings)
    assert assigned(swarm)["ingress_settings"].trusted_proxies == ["10.0.0.1/32", "fd00::/8"]
    await swarm.admin.update_cluster(ClusterSpec(trusted_proxies=[""]))
    assert "ingress_settings" not in assigned(swarm)
