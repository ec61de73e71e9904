"""Listing routes with their problems, explaining URLs, and route certificates."""

import pytest

from swarmpy.client.transport.consent import add_accepted
from swarmpy.errors import InvalidInput
from swarmpy.manager.api.networks import Routes
from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.manager.certs.host_certificates import LIFETIME_S, HostCertificateIssuer
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy.stack_warnings import missing_trusted_proxy
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.queries.route_status import configuration_problems, problems_of_route
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    ExplainUrlRequest,
    GetIngressRequest,
    GetRouteRequest,
    ListRoutesRequest,
    RemoveStackRequest,
)
from swarmpy.pb.http_pb2 import HttpMatch, RouteBackend, RouteSpec, RouteTls
from swarmpy.pb.objects_pb2 import Cluster
from swarmpy.pb.specs_pb2 import ClusterSpec, SecretSpec, StackSpec
from swarmpy.pb.types_pb2 import PUBLISH_MODE_ROUTED, PortConfig
from swarmpy.security.host_certificate import read_host_certificate
from swarmpy.store.view import View
from tests.manager.fake_agent import Swarm
from tests.manager.one_manager import AUTHORITY, leader_context
from tests.manager.stopped_clock import EPOCH_S, StoppedClock
from tests.support import builders


def shop(tls: RouteTls | None = None, *secrets: SecretSpec, service: str = "shop_web") -> StackSpec:
    route = RouteSpec(
        name="shop_web",
        matches=[HttpMatch(hosts=["shop.example"])],
        backends=[RouteBackend(service=service, port=80)],
        tls=tls,
    )
    web = builders.service_spec("shop_web", ports=[PortConfig(target=80, mode=PUBLISH_MODE_ROUTED)])
    return StackSpec(name="shop", services=[web], secrets=secrets, routes=[route])


async def deploy(ctx: ManagerContext, spec: StackSpec) -> None:
    request = DeployStackRequest(spec=spec, remove_now=True)
    add_accepted(request)
    await Stacks(ctx).deploy_stack(request)


def secret(host: str = "shop.example", *, now_s: float = EPOCH_S, key_of: str = "") -> SecretSpec:
    chain, key = AUTHORITY.sign_host(host, ttl_s=3600, now_s=now_s)
    if key_of:
        key = AUTHORITY.sign_host(key_of, ttl_s=3600, now_s=now_s)[1]
    return SecretSpec(name="shop_cert", entries={"tls.crt": chain, "tls.key": key})


async def test_routes_are_listed_with_their_problems(swarm: Swarm) -> None:
    leader_state = LeaderState(swarm.ctx)
    routes = Routes(swarm.ctx, lambda: leader_state)
    await deploy(swarm.ctx, shop(service="missing"))
    leader_state = LeaderState(swarm.ctx)
    (listed,) = (await routes.list_routes(ListRoutesRequest(stack="shop"))).routes
    assert listed.troubles == ["points to missing, which does not exist"]
    assert listed == await routes.get_route(GetRouteRequest(route="shop_web"))


@pytest.mark.parametrize("is_removed", [False, True])
async def test_the_route_of_a_removed_stack_gets_no_warning(swarm: Swarm, is_removed: bool) -> None:
    await deploy(swarm.ctx, shop(service="missing"))
    if is_removed:
        await Stacks(swarm.ctx).remove_stack(RemoveStackRequest(stack="shop"))
    view = swarm.ctx.store.view
    [route] = view.routes
    assert bool(problems_of_route(view, route, EPOCH_S)) != is_removed
    assert bool(configuration_problems(view, route, EPOCH_S)) != is_removed


async def test_a_url_is_explained_with_the_routers_table() -> None:
    ctx = await leader_context()
    await deploy(ctx, shop(RouteTls(cluster=True)))
    await HostCertificateIssuer(ctx).run_once()
    leader_state = LeaderState(ctx)
    routes = Routes(ctx, lambda: leader_state)
    explanation = await routes.explain_url(ExplainUrlRequest(url="https://shop.example/"))
    assert explanation.summary.endswith("returns 503: no task is ready")
    assert explanation.certificate == "shop.example"
    explanation = await routes.explain_url(ExplainUrlRequest(url="https://other.example/"))
    assert explanation.summary == "no route matches host other.example: the response is 421"
    assert not (await routes.get_ingress(GetIngressRequest())).nodes


@pytest.mark.parametrize(
    ("given", "message"),
    [
        (secret("other.example"), "has a certificate for other.example, not for shop.example"),
        (secret(key_of="a.example"), "tls.key does not match the certificate"),
        (secret(now_s=EPOCH_S - 7200), "the certificate in tls.crt expired on"),
        (SecretSpec(name="shop_cert", data=b"x"), "lacks the key tls.crt or tls.key"),
        (
            SecretSpec(name="shop_cert", entries={"tls.crt": b"x", "tls.key": b"y"}),
            "tls.crt contains no certificate",
        ),
    ],
    ids=["other host", "other key", "expired", "no keys", "no PEM"],
)
async def test_an_unusable_certificate_is_rejected(given: SecretSpec, message: str) -> None:
    ctx = await leader_context()
    with pytest.raises(InvalidInput) as caught:
        await deploy(ctx, shop(RouteTls(secret="shop_cert"), given))
    assert caught.value.message.startswith("routes[shop_web].tls.secret: shop_cert")
    assert message in caught.value.message
    await deploy(ctx, shop(RouteTls(secret="shop_cert"), secret()))


@pytest.mark.accepts("RouteExposed")
async def test_the_cluster_ca_issues_and_renews_a_host_certificate() -> None:
    clock = StoppedClock()
    ctx = await leader_context(clock)
    issuer = HostCertificateIssuer(ctx)
    await deploy(ctx, shop(RouteTls(cluster=True)))
    await issuer.run_once()
    (first,) = ctx.store.view.certificates
    found = read_host_certificate(first.chain_pem, first.key_pem, clock.now())
    assert found.names == ("shop.example",)
    await issuer.run_once()
    assert list(ctx.store.view.certificates) == [first], "it is signed once"
    await clock.advance(LIFETIME_S * 0.7)
    await issuer.run_once()
    (second,) = ctx.store.view.certificates
    assert second.expires_at_ms > first.expires_at_ms
    await deploy(ctx, shop())
    await issuer.run_once()
    assert not list(ctx.store.view.certificates), "no route needs it any more"


def test_host_certificates_are_not_issued_for_node_names() -> None:
    for host in ("manager.swarmpy", "x.node.swarmpy", "swarmpy"):
        with pytest.raises(InvalidInput, match="reserved for the swarm's nodes"):
            AUTHORITY.sign_host(host, ttl_s=60, now_s=EPOCH_S)


def test_a_deployment_warns_of_trusted_headers_without_a_trusted_proxy() -> None:
    view, spec = View(), shop()
    assert not list(missing_trusted_proxy(view, spec))
    spec.routes[0].trusted_headers.append("Remote-User")
    assert [one.code for one in missing_trusted_proxy(view, spec)] == ["NoTrustedProxy"]
    view.clusters.put("c", Cluster(id="c", spec=ClusterSpec(trusted_proxies=["10.0.0.0/8"])))
    assert not list(missing_trusted_proxy(view, spec))


async def test_a_deployment_can_change_only_the_protocol_of_a_backend() -> None:
    ctx, spec = await leader_context(StoppedClock()), shop()
    await deploy(ctx, spec)
    spec.routes[0].backends[0].tls.SetInParent()
    await deploy(ctx, spec)
    (route,) = ctx.store.view.routes
    assert route.spec.backends[0].HasField("tls")
    assert not route.previous_backends
