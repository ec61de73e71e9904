"""Ingresses whose restrictions cannot take effect, network policies, and Gateway API."""

from pathlib import Path

import pytest
import yaml

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.decode.ingress import TO_HTTPS
from swarmpy.manager.dispatcher.ingress import ingress_assignments
from swarmpy.rpc.call_warnings import handled_by, reported_to
from tests.kubernetes.controllers.cluster import (
    deployment,
    ingress,
    new,
    secret,
    service,
    with_cluster,
    write_of,
)

pytestmark = pytest.mark.slow

MIDDLEWARES = "traefik.ingress.kubernetes.io/router.middlewares"
LOGIN = {MIDDLEWARES: "shop-login@kubernetescrd"}
GATEWAY_API = Path(__file__).with_name("gateway_api.yaml")


async def problems(cluster):
    found = (await cluster.client.health()).problems
    return " ".join(str(one) for one in found if one.reason == "RouteProblem")


async def upgrade_with(cluster, annotations):
    """Store annotations beside the routes that were derived without them."""
    await cluster.put(deployment(), service(), ingress())
    [stored] = (row for row in cluster.view.kubernetes_objects if row.kind == "Ingress")

    async with cluster.swarm.stores()["m1"].update() as tx:
        with tx.kubernetes_objects.edit(stored.id) as row:
            row.json = write_of(ingress(annotations)).json

    await cluster.put()


def test_a_restricted_ingress_is_blocked_unless_another_controller_has_it():
    async def scenario(cluster):
        traefik = new("networking.k8s.io/v1", "IngressClass", "t", spec={"controller": "t.io/t"})
        await cluster.put(deployment(), service(), ingress(LOGIN, ingressClassName="t"))
        assert not cluster.native("routes", "web").spec.backends
        assert MIDDLEWARES in await problems(cluster)
        await cluster.put(traefik)
        assert (cluster.native("routes", "web"), cluster.waiting()) == (None, {})
        await cluster.delete(traefik)
        assert not cluster.native("routes", "web").spec.backends
        await cluster.put(ingress())
        with pytest.raises(InvalidInput, match=MIDDLEWARES):
            await cluster.put(ingress(LOGIN))
        assert cluster.native("routes", "web").spec.backends
        assert not await problems(cluster)

    with_cluster(scenario)


def test_a_restricted_ingress_keeps_serving_after_an_upgrade_and_is_a_problem():
    async def scenario(cluster):
        await upgrade_with(cluster, LOGIN)
        assert MIDDLEWARES in await problems(cluster)
        await cluster.put(ingress(LOGIN | {"chart": "2"}))
        assert cluster.native("routes", "web").spec.backends
        with pytest.raises(InvalidInput, match=MIDDLEWARES):
            await cluster.put(ingress(LOGIN, tls=[{"hosts": ["shop.example"]}]))

    with_cluster(scenario)


def test_a_forced_redirect_starts_with_the_first_change_after_an_upgrade():
    async def scenario(cluster):
        forced = {"nginx.ingress.kubernetes.io/force-ssl-redirect": "true"}
        await upgrade_with(cluster, forced)
        assert not cluster.native("routes", "web").spec.filters
        await cluster.put(ingress(forced | {"chart": "2"}))
        assert list(cluster.native("routes", "web").spec.filters) == [TO_HTTPS]

    with_cluster(scenario)


def test_an_http_route_is_reported_until_a_controller_has_it():
    async def scenario(cluster):
        version, warnings = "gateway.networking.k8s.io/v1", []
        await cluster.put(*yaml.safe_load_all(GATEWAY_API.read_text()), service())
        route = new(version, "HTTPRoute", "web", spec={"parentRefs": [{"name": "g"}]})
        with handled_by(warnings.append):
            await cluster.put(route, settle_s=55)
            assert "HTTPRoute shop_web" in await problems(cluster)
            await cluster.put(
                new(version, "GatewayClass", "c") | {"metadata": {"name": "c"}},
                new(version, "Gateway", "g", spec={"gatewayClassName": "c"}),
                route | {"status": {"parents": [{"controllerName": "t.io/t"}]}},
            )
        assert ["Ingress" in text for text in warnings] == [True]
        assert not await problems(cluster)

    with_cluster(scenario)


def test_an_ingress_is_reviewed_after_the_class_in_the_same_request():
    async def scenario(cluster):
        hooks = new("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "a")
        await cluster.put(hooks | {"metadata": {"name": "a"}}, service(), ingress())
        traefik = new("networking.k8s.io/v1", "IngressClass", "t", spec={"controller": "t.io/t"})
        writes = [write_of(ingress(LOGIN, ingressClassName="t")), write_of(traefik)]
        await cluster.client.write_kubernetes_objects(writes)
        assert cluster.native("routes", "web") is None

    with_cluster(scenario)


NGINX = "nginx.ingress.kubernetes.io/"
BASIC = {f"{NGINX}auth-type": "basic", f"{NGINX}auth-secret": "users"}
USERS = secret("users", auth="me:$apr1$H6uskkkW$IgXLP6ewTrSuBkTrqE8wj/")


async def codes_of(cluster, *objects):
    findings = []
    with reported_to(findings.append):
        await cluster.put(*objects)
    return [one.code for one in findings]


async def is_closed(cluster):
    """Return whether the Ingress web keeps its requests, and has no task for them."""
    found = await cluster.client.explain_url("shop.example/")
    assert found.routes[0].name == "shop_web"
    return not any(pool.upstreams for pool in found.pools)


def test_basic_auth_keeps_its_paths_closed_without_valid_users():
    async def scenario(cluster):
        spec = {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}
        broader = new("networking.k8s.io/v1", "Ingress", "all", spec=spec)
        await cluster.put(deployment(), service(), broader)
        assert await codes_of(cluster, ingress(BASIC)) == ["IngressLacksUsers"]
        assert await is_closed(cluster)
        for broken in (secret("users", other="a"), secret("users", auth="me:plain"), None):
            await cluster.put(USERS)
            assert (await is_closed(cluster), await problems(cluster)) == (False, "")
            await (cluster.put(broken) if broken else cluster.delete(USERS))
            assert await is_closed(cluster)
            assert "users" in await problems(cluster)

    with_cluster(scenario)


def test_an_incomplete_ingress_is_reported():
    async def scenario(cluster):
        await cluster.put(deployment(), USERS)
        assert await codes_of(cluster, ingress(BASIC)) == ["IngressLacksObject"]
        assert await is_closed(cluster)
        await cluster.put(service())
        for obj, code, closed, is_problem in [
            (ingress({f"{NGINX}auth-secret": "users"}), "IngressBlocked", True, True),
            (ingress(ingressClassName="nginx-internal"), "IngressBlocked", True, True),
            (ingress(ingressClassName="office"), "IngressBlocked", True, True),
            (ingress(BASIC, tls=[{"secretName": "no"}]), "IngressLacksObject", False, True),
        ]:
            await cluster.delete(obj)
            assert await codes_of(cluster, obj) == [code]
            assert (await is_closed(cluster), bool(await problems(cluster))) == (closed, is_problem)

    with_cluster(scenario)


def policy(*rules):
    spec = {"podSelector": {"matchLabels": {"app": "web"}}, "ingress": list(rules)}
    return new("networking.k8s.io/v1", "NetworkPolicy", "web", spec=spec)


def test_a_router_serves_a_route_only_if_the_policies_admit_its_node():
    async def scenario(cluster):
        store = cluster.swarm.stores()["m1"]

        def serving():
            return [
                bool(route.spec.backends)
                for node in sorted(cluster.view.nodes, key=lambda one: one.status.address)
                for _, route in ingress_assignments(node, cluster.view)
            ]

        await cluster.put(deployment(), service(), ingress())
        async with store.update() as tx:
            for number, stored in enumerate(cluster.view.nodes, 1):
                with tx.nodes.edit(stored.id) as node:
                    node.description.has_ingress, node.status.address = True, f"192.0.2.{number}"
        nodes, denied = {"cidr": "192.0.2.0/24"}, ["RouteDenied"]
        for rule, served, codes in [
            ({"from": [{"ipBlock": nodes}]}, [True, True], ["PolicyAdmitsAllClients"]),
            ({"ports": [{"port": 80}]}, [True, True], []),
            ({"ports": [{"port": 81}, {"port": 80, "protocol": "UDP"}]}, [False, False], denied),
            ({"from": [{"ipBlock": nodes | {"except": ["192.0.2.1/32"]}}]}, [False, True], denied),
            ({"from": [{"podSelector": {}}]}, [False, False], denied),
            ({"from": [{"ipBlock": {"cidr": "198.51.100.0/24"}}]}, [False, False], denied),
        ]:
            assert (await codes_of(cluster, policy(rule)), serving()) == (codes, served)
            explained = await cluster.client.explain_url("shop.example")
            for text in (explained.summary, await problems(cluster)):
                assert ("policy shop_web" in text) == (codes == denied)

        async with store.update() as tx:
            with tx.network_policies.edit(cluster.native("network_policies", "web").id) as released:
                released.covers_routes = False
        relabeled = policy(rule)
        relabeled["metadata"]["labels"] = {"chart": "2"}
        assert await codes_of(cluster, relabeled) == ["RouteBypassesPolicy"]
        assert serving() == [True, True]
        assert "policy shop_web" in await problems(cluster)

    with_cluster(scenario)


def test_a_restriction_that_its_author_may_not_apply_closes_the_route():
    async def scenario(cluster):
        await cluster.put(deployment(), service(), USERS, ingress())
        [stored] = (row for row in cluster.view.kubernetes_objects if row.kind == "Ingress")
        async with cluster.swarm.stores()["m1"].update() as tx:
            with tx.kubernetes_objects.edit(stored.id) as row:
                row.json, row.authors[0].user = write_of(ingress(BASIC)).json, "removed"
        await cluster.put()
        assert await is_closed(cluster)
        assert "removed" in await problems(cluster)

    with_cluster(scenario)
