"""The routes that the services of a Compose file ask for."""

from pathlib import Path

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import load_stack
from swarmpy.pb.http_pb2 import (
    BALANCING_ROUND_ROBIN,
    HTTP_VERSION_2,
    PATH_MATCH_EXACT,
    PATH_MATCH_TEXT,
    BackendPolicy,
    BasicAuth,
    HttpFilter,
    HttpMatch,
    IpAllowList,
    RateLimit,
    RouteBackend,
    RouteSpec,
    RouteTls,
)
from swarmpy.pb.types_pb2 import PUBLISH_MODE_MESH, PUBLISH_MODE_ROUTED, HttpAction
from tests.core.validation.test_validate_route import HTPASSWD
from tests.manifest.test_compose import Load, load

__all__ = ["load"]


def services(**bodies: str) -> str:
    entries = "".join(f"  {name}: {{image: i, {body}}}\n" for name, body in bodies.items())
    return f"services:\n{entries}"


def ingress(text: str) -> str:
    return f"x-swarmpy: {{ingress: {text}}}"


def to(service: str, port: int = 80, weight: int = 0) -> RouteBackend:
    return RouteBackend(service=f"shop_{service}", port=port, weight=weight)


@pytest.mark.parametrize(
    ("asked", "expected"),
    [
        ("shop.example", RouteSpec(matches=[HttpMatch(hosts=["shop.example"])])),
        ("shop.example/a", RouteSpec(matches=[HttpMatch(hosts=["shop.example"], path="/a")])),
        ("/a", RouteSpec(matches=[HttpMatch(path="/a")])),
        (
            "{host: [a.example, b.example], path: /a, path_match: exact, method: GET, priority: 3}",
            RouteSpec(
                matches=[
                    HttpMatch(
                        hosts=["a.example", "b.example"],
                        path="/a",
                        path_match=PATH_MATCH_EXACT,
                        methods=["GET"],
                    )
                ],
                priority=3,
            ),
        ),
        (
            "{host: a.example, tls: cluster}",
            RouteSpec(
                matches=[HttpMatch(hosts=["a.example"])], tls=RouteTls(cluster=True, redirect=True)
            ),
        ),
        (
            "{host: a.example, tls: {secret: cert, redirect: false, hsts: 1d}}",
            RouteSpec(
                matches=[HttpMatch(hosts=["a.example"])],
                tls=RouteTls(secret="shop_cert", hsts_s=86400),
            ),
        ),
        (
            "{strip_prefix: /v1, allow: 10.0.0.0/8, rate_limit: {average: 5, burst: 2}}",
            RouteSpec(
                matches=[HttpMatch()],
                filters=[
                    HttpFilter(ip_allow_list=IpAllowList(ranges=["10.0.0.0/8"])),
                    HttpFilter(rate_limit=RateLimit(average=5, burst=2)),
                    HttpFilter(strip_prefix="/v1"),
                ],
            ),
        ),
        (
            "{balance: round-robin, protocol: grpc, timeout: 5s, health_check: /up}",
            RouteSpec(
                matches=[HttpMatch()],
                policy=BackendPolicy(
                    balancing=BALANCING_ROUND_ROBIN,
                    version=HTTP_VERSION_2,
                    timeout_s=5,
                    health_check=HttpAction(path="/up"),
                ),
            ),
        ),
    ],
    ids=["host", "host and path", "path", "all of a match", "tls", "secret", "filters", "policy"],
)
def test_ingress_extension_defines_routes(load: Load, asked: str, expected: RouteSpec) -> None:
    cert = "secrets: {cert: {x-swarmpy: {keys: {tls.crt: {content: a}, tls.key: {content: b}}}}}"
    (route,) = load(services(web=ingress(asked)) + cert).spec.routes
    expected.name = "shop_web"
    expected.backends.append(to("web"))
    assert route == expected


def test_a_route_opens_its_target_port_without_publishing_it(load: Load) -> None:
    spec = load(
        services(
            plain=ingress("a.example"),
            published="ports: ['8080:3000'], " + ingress("b.example"),
            named="ports: ['8081:3000'], " + ingress("{host: c.example, port: 9000}"),
        )
    ).spec
    ports = [[(p.target, p.mode) for p in one.endpoint.ports] for one in spec.services]
    assert ports == [
        [(80, PUBLISH_MODE_ROUTED)],
        [(3000, PUBLISH_MODE_MESH)],
        [(3000, PUBLISH_MODE_MESH), (9000, PUBLISH_MODE_ROUTED)],
    ]
    assert [route.backends[0].port for route in spec.routes] == [80, 3000, 9000]


def test_routes_of_one_service_get_unique_names(load: Load) -> None:
    spec = load(services(web=ingress("[{host: a.example}, {host: b.example}]"))).spec
    assert [route.name for route in spec.routes] == ["shop_web", "shop_web-2"]


def test_two_services_share_requests_by_weight(load: Load) -> None:
    (route,) = load(
        services(
            web=ingress("{host: a.example, weight: 90}"),
            next=ingress("{host: a.example, weight: 10}"),
        )
    ).spec.routes
    assert list(route.backends) == [to("web", weight=90), to("next", weight=10)]


def test_a_mirror_joins_its_route_regardless_of_order(load: Load) -> None:
    file = services(next=ingress("{host: a.example, mirror: 5}"), web=ingress("a.example"))
    (route,) = load(file).spec.routes
    mirror = RouteBackend(service="shop_next", port=80, mirror_percent=5)
    assert (route.name, list(route.backends)) == ("shop_web", [to("web"), mirror])


@pytest.mark.parametrize(
    ("file", "fault"),
    [
        (
            services(web=ingress("a.example"), next=ingress("{host: a.example, weight: 10}")),
            "services.next: matches the same requests as shop_web, expected another host",
        ),
        (services(web=ingress("{mirror: 5}")), "mirrors requests that no service in this file"),
        (services(web=ingress("{hots: a}")), "unknown key 'hots', did you mean 'host'?"),
        (services(web=ingress("{tls: {secret: x}}")), "secret 'x' is not in this file, declare it"),
        (services(web=ingress("{tls: letsencrypt}")), "found 'letsencrypt', expected acme, clus"),
        (
            services(web="ports: [{target: 80, mode: host}], " + ingress("a.example")),
            "publishes port 80 in mode host, but a route targets it",
        ),
        (
            services(job="x-swarmpy: {cron: {schedule: '@daily'}, ingress: a.example}"),
            "services.job.x-swarmpy.ingress: cannot be set on a cron job",
        ),
    ],
    ids=[
        "no weights",
        "mirror alone",
        "unknown key",
        "no secret",
        "no certificate",
        "host port",
        "cron job",
    ],
)
def test_an_invalid_route_is_reported_with_its_position(load: Load, file: str, fault: str) -> None:
    with pytest.raises(InvalidManifest) as caught:
        load(file)
    assert fault in caught.value.message


TRAEFIK = """
services:
  web:
    image: i
    deploy:
      labels:
        - traefik.enable=true
        - traefik.http.routers.shop.rule=Host(`shop.example`) && PathPrefix(`/cart`)
        - traefik.http.routers.shop.entrypoints=websecure
        - traefik.http.routers.shop.tls.certresolver=le
        - traefik.http.routers.shop.middlewares=auth@swarm,strip
        - traefik.http.services.shop.loadbalancer.server.port=8080
        - traefik.http.middlewares.strip.stripprefix.prefixes=/cart
        - traefik.docker.network=proxy
  other:
    image: i
    labels:
      traefik.http.middlewares.auth.basicauth.users: "{users}"
"""


def test_middleware_may_be_defined_by_a_deployed_service(tmp_path: Path) -> None:
    path = tmp_path / "stack.yaml"
    routers = "traefik.http.routers.r"
    labels = f"{{{routers}.rule: Path(`/a`), {routers}.middlewares: secure@swarm}}"
    path.write_text(services(a=f"labels: {labels}"))
    there = {"traefik.http.middlewares.Secure.addprefix.prefix": "/b"}
    loaded = load_stack([path], name="shop", environment={}, elsewhere=lambda: [{}, there])
    assert list(loaded.spec.routes[0].filters) == [HttpFilter(add_prefix="/b")]


def test_traefiks_labels_are_read_as_routes(load: Load) -> None:
    loaded = load(TRAEFIK.format(users=",".join(HTPASSWD).replace("$", "$$")))
    assert list(loaded.spec.routes) == [
        RouteSpec(
            name="shop_shop",
            matches=[
                HttpMatch(
                    hosts=["shop.example"],
                    path="/cart",
                    path_match=PATH_MATCH_TEXT,
                    scheme="https",
                ),
            ],
            filters=[
                HttpFilter(basic_auth=BasicAuth(users=HTPASSWD, keep_header=True)),
                HttpFilter(strip_prefix="/cart"),
            ],
            backends=[to("web", 8080)],
            tls=RouteTls(acme=True),
            priority=len("Host(`shop.example`) && PathPrefix(`/cart`)"),
        )
    ]
    assert not loaded.warnings


def routers(**labels: str) -> str:
    """Return `traefik.http` labels; `__` stands for a dot."""
    found = [f"traefik.http.{name.replace('__', '.')}={value}" for name, value in labels.items()]
    return f"labels: {found}"


def test_a_router_for_http_may_send_clients_to_the_one_for_https(load: Load) -> None:
    routes = load(
        services(
            web=routers(
                routers__plain__rule="Host(`a.b`)",
                routers__plain__entrypoints="http",
                routers__plain__middlewares="to-https",
                routers__secure__rule="Host(`a.b`)",
                routers__secure__entrypoints="https",
                routers__secure__tls="true",
                middlewares__to_https__redirectscheme__scheme="https",
            ).replace("to_https", "to-https")
        )
    ).spec.routes
    found = [(one.matches[0].scheme, len(one.filters), one.tls.cluster) for one in routes]
    assert found == [("http", 1, False), ("https", 0, True)]


def test_identical_routers_are_merged_and_keep_tls(load: Load) -> None:
    rule = "Host(`a.b`)"
    labels = routers(routers__a__rule=rule, routers__b__rule=rule, routers__b__tls="true")
    (route,) = load(services(web=labels)).spec.routes
    assert route.tls.cluster


def test_routers_choose_among_the_ports_of_a_service_and_among_services(load: Load) -> None:
    spec = load(
        services(
            store=routers(
                routers__api__rule="Host(`api.b`)",
                routers__ui__rule="Host(`ui.b`)",
                routers__ui__service="console",
                services__api__loadbalancer__server__port="9000",
                services__console__loadbalancer__server__port="9001",
            ),
            other=routers(routers__o__rule="Host(`o.b`)", routers__o__service="console@swarm"),
        )
    ).spec
    led = [(one.backends[0].service, one.backends[0].port) for one in spec.routes]
    assert led == [("shop_store", 9000), ("shop_store", 9001), ("shop_store", 9001)]
    assert [port.target for port in spec.services[0].endpoint.ports] == [9000, 9001]
    assert not spec.services[1].endpoint.ports


def test_traefik_version_1_labels(load: Load) -> None:
    labels = ["frontend.rule=Host:a.b,c.d;PathPrefixStrip:/x", "port=8080", "backend=old"]
    (route,) = load(services(web=f"labels: {[f'traefik.{one}' for one in labels]}")).spec.routes
    match = HttpMatch(hosts=["a.b", "c.d"], path="/x", path_match=PATH_MATCH_TEXT)
    assert (list(route.matches), list(route.backends)) == ([match], [to("web", 8080)])
    assert list(route.filters) == [HttpFilter(strip_prefix="/x")]
