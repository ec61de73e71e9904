"""Who may read metrics and create login links, and which dashboard settings are refused."""

import pytest

from swarmpy.errors import InvalidInput, PermissionDenied, StateConflict, WrongState
from swarmpy.manager.api.dashboard import LINKS_BURST
from swarmpy.manager.auth.dashboard_tickets import LINK_TTL_S, check_ticket
from swarmpy.manager.queries.selectors import served_routes
from swarmpy.pb.specs_pb2 import ClusterSpec
from swarmpy.rpc.call_metadata import IMPERSONATE, Impersonation, attached
from tests.manager.tenants import stack, tenants


def enabled(**settings):
    return ClusterSpec(dashboard={"enabled": True, **settings})


@pytest.fixture
async def swarm():
    async with tenants() as fixture:
        yield fixture


async def test_metrics_need_the_permission_to_read_their_subject(swarm):
    for subject in ({"service": "b_web"}, {"nodes": True}, {"node": "m1"}):
        for since_ms in (0, 1):
            await swarm.admin.metric_history(**subject, since_ms=since_ms)
            with pytest.raises(PermissionDenied):
                await swarm.ed.metric_history(**subject, since_ms=since_ms)
    await swarm.bind("view", "b")
    assert not (await swarm.ed.metric_history(service="b_web")).series


@pytest.mark.parametrize(
    ("settings", "error", "message"),
    [
        ({"port": 70000}, InvalidInput, "dashboard.port"),
        ({"host": "*.example"}, InvalidInput, "without a wildcard"),
        ({"host": "https://a.example"}, InvalidInput, "omit the port and scheme"),
        ({"host": "a.example", "allowed_hosts": ["b"]}, InvalidInput, "cannot be combined"),
        ({"tls": {"acme": True}}, InvalidInput, "requires an ingress host"),
        ({"host": "a.example", "tls": {"secret": "none"}}, InvalidInput, "does not exist"),
        ({"host": "B.test"}, StateConflict, "is used by route"),
    ],
)
async def test_invalid_settings_change_nothing(swarm, settings, error, message):
    with pytest.raises(error, match=message):
        await swarm.admin.update_cluster(enabled(**settings))
    assert not swarm.store.view.cluster.spec.dashboard.enabled


async def test_its_route_outranks_every_stored_route_and_always_uses_tls(swarm):
    await swarm.admin.update_cluster(enabled(host="Swarm.example", tls={"acme": True}))
    *stored, route = served_routes(swarm.store.view)
    assert stored == list(swarm.store.view.routes)
    assert route.spec.matches[0].hosts == ["swarm.example"]
    assert (route.spec.tls.acme, route.spec.tls.redirect) == (True, True)
    assert route.spec.priority > 1_000_000


async def test_a_link_expires_and_its_revocation_is_not_returned(swarm):
    await swarm.admin.update_cluster(enabled())
    link = await swarm.admin.create_dashboard_link()
    code, expiry_s = link.urls[0].partition("code=")[2], link.expires_at_ms / 1000
    assert check_ticket(swarm.store.view, code, expiry_s - LINK_TTL_S).user == "system:admin"
    with pytest.raises(PermissionDenied, match="expired"):
        check_ticket(swarm.store.view, code, expiry_s)
    await swarm.admin.revoke_dashboard_ticket(code)
    with pytest.raises(PermissionDenied, match="already used"):
        await swarm.admin.revoke_dashboard_ticket(code)
    assert not (await swarm.admin.cluster()).HasField("dashboard_tickets")


async def test_impersonation_gives_no_link_and_links_are_limited(swarm):
    await swarm.admin.update_cluster(enabled())
    impersonating = attached(IMPERSONATE, Impersonation("alice").encode())
    with impersonating, pytest.raises(PermissionDenied, match="impersonated"):
        await swarm.admin.create_dashboard_link()

    async def create_many():
        for _ in range(3 * LINKS_BURST):
            await swarm.admin.create_dashboard_link()

    with pytest.raises(WrongState, match="too many login links"):
        await create_many()


async def test_an_account_cannot_take_the_port_or_the_host(swarm):
    await swarm.admin.update_cluster(enabled(host="swarm.example"))
    port = {"port": 80, "published": 9443}
    balancer = {"name": "a_front", "selector": {"app": "web"}, "ports": [port]}
    route = {"name": "a_front", "matches": [{"hosts": ["Swarm.example"]}]}
    route["backends"] = [{"service": "a_front", "port": 80}]
    for objects in ({"load_balancers": [balancer]}, {"routes": [route]}):
        with pytest.raises(PermissionDenied, match=r"(reserved for|in use by) the dashboard"):
            await swarm.ed.apply_objects(stack(**objects))
