"""Nodes are asked only for the routes whose requests the caller may read."""

import pytest

from swarmpy.errors import PermissionDenied
from swarmpy.manager.brokers.access_log import AccessLogBroker
from swarmpy.pb.access_log_pb2 import AccessLogPage
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from tests.manager.tenants import tenants


@pytest.fixture
def asked(monkeypatch):
    route_ids = []

    async def run(_self, _request, ids):
        route_ids.append(list(ids))
        return AccessLogPage()

    monkeypatch.setattr(AccessLogBroker, "run", run)
    return route_ids


async def read(client, route=""):
    return [page async for page in client.ingress_logs(route)]


async def test_a_member_reads_only_the_routes_of_their_namespaces(asked):
    async with tenants() as swarm:
        [route] = swarm.store.view.routes
        [page] = await read(swarm.ed)
        assert (asked, len(page.warnings)) == ([], 1)
        with pytest.raises(PermissionDenied):
            await read(swarm.ed, route.spec.name)
        await swarm.bind("view", "b")
        await read(swarm.ed)
        await read(swarm.ed, route.spec.name)
        await read(swarm.admin)
        assert asked == [[route.id], [route.id], ["*"]]


async def test_reading_a_route_does_not_allow_reading_its_requests(asked):
    async with tenants() as swarm:
        rule = {"verbs": ["get", "list"], "resources": ["ingresses"], "groups": ["*"]}
        await swarm.admin.apply_objects(
            ApplyObjectsRequest(roles=[{"name": "routes", "rules": [rule]}])
        )
        await swarm.bind("routes")
        [summary] = await swarm.ed.routes()
        with pytest.raises(PermissionDenied):
            await read(swarm.ed, summary.route.id)
        await read(swarm.ed)
        assert asked == []
