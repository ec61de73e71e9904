"""Ingresses with annotations that release 0.4 ignored, and routes of Gateway API."""

from pathlib import Path

import pytest
import yaml

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.decode.ingress import TO_HTTPS
from swarmpy.rpc.call_warnings import handled_by
from tests.kubernetes.controllers.cluster import (
    deployment,
    ingress,
    new,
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
