"""An encoded Ingress expresses everything that its routes do, or else cannot be applied."""

import json
from pathlib import Path

import pytest

from swarmpy.client.streams import Changes
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.routes.filters import CorsFilter
from swarmpy.errors import InvalidManifest
from swarmpy.kubernetes.decode.ingress_annotations import NGINX
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.kubernetes.decode.restrictions import may_restrict_access
from swarmpy.kubernetes.decode.stored import decode_object
from swarmpy.kubernetes.encode.cluster import ClusterView
from swarmpy.kubernetes.encode.ingress import ingresses
from swarmpy.pb.http_pb2 import RouteSpec
from swarmpy.pb.objects_pb2 import Route, Stack
from tests.core.routes.test_http_filters import apply_filter, make_request
from tests.kubernetes.controllers.cluster import ingress

CASES = Path(__file__).parent / "decode" / "cases"


def routes_of(text: str, *, with_passwords: bool = False) -> list[RouteSpec]:
    builder = load_objects([("it", text)]).builder
    [stack] = builder.request().stacks if with_passwords else builder.stacks.values()
    return sorted(stack.routes, key=lambda route: route.name)


def encode_routes(routes: list[RouteSpec]) -> str:
    rows = [Route(id=str(number), spec=spec, stack_id="s") for number, spec in enumerate(routes)]
    cache = ObjectCache()
    cache.take(Changes(1, True, (Stack(id="s", name="default"), *rows), ()))
    return "\n---\n".join(json.dumps(obj) for obj in ingresses(ClusterView(cache)))


def test_routes_survive_an_encode_and_decode_round_trip() -> None:
    routes = routes_of((CASES / "traffic.yaml").read_text())
    assert routes_of(encode_routes(routes)) == routes


def test_an_ingress_that_would_drop_a_route_feature_is_rejected() -> None:
    routes = routes_of((CASES / "traffic.yaml").read_text(), with_passwords=True)
    with pytest.raises(InvalidManifest, match="basic_auth, which an Ingress cannot express"):
        routes_of(encode_routes(routes))


def test_the_auth_secret_is_needed_to_apply_an_ingress_but_not_to_delete_it() -> None:
    start = "nginx.ingress.kubernetes.io/auth"
    annotations = {f"{start}-type": "basic", f"{start}-secret": "users"}
    ingress = {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": {"name": "web", "annotations": annotations},
        "spec": {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}},
    }
    builder = load_objects([("it", json.dumps(ingress))]).builder
    assert [part.name for obj in builder.objects for part in obj.parts] == ["default_web"]
    with pytest.raises(InvalidManifest, match="no Secret 'users' with the key 'auth'"):
        builder.request()


def protected(**annotations: str) -> str:
    start = "nginx.ingress.kubernetes.io/auth-"
    named = {start + name.replace("_", "-"): value for name, value in annotations.items()}
    return json.dumps(
        {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "Ingress",
            "metadata": {"name": "web", "annotations": named},
            "spec": {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}},
        }
    )


@pytest.mark.parametrize(
    ("url", "service"),
    [
        ("http://sso:4180/auth", "default_sso"),
        ("http://sso.login.svc.cluster.local/auth", "login_sso"),
        ("https://sso.example/auth", ""),
    ],
)
def test_auth_url_becomes_forward_authentication(url: str, service: str) -> None:
    sign_in = "https://$host/oauth2/start?rd=$escaped_request_uri"
    routes = routes_of(protected(url=url, signin=sign_in, response_headers="X-User, X-Email"))
    auth = routes[0].filters[0].forward_auth
    assert (auth.address, auth.service, auth.sign_in_url) == (url, service, sign_in)
    assert auth.response_headers == ["X-User", "X-Email"]
    assert routes_of(encode_routes(routes))[0].filters == routes[0].filters


def test_an_ingress_is_not_served_with_a_part_of_its_authentication() -> None:
    text = protected(url="http://sso/auth", snippet="proxy_set_header X-Group admins;")
    assert "nginx.ingress.kubernetes.io/auth-snippet" in decode_object(json.loads(text)).unenforced


TRAEFIK = "traefik.ingress.kubernetes.io/"


@pytest.mark.parametrize(
    ("name", "value", "restricts"),
    [
        (f"{TRAEFIK}router.middlewares", "login@file", True),
        (f"{TRAEFIK}router.middlewares", "", False),
        (f"{TRAEFIK}router.tls.options", "mtls@file", True),
        (f"{TRAEFIK}router.tls.certresolver", "le", False),
        (f"{TRAEFIK}router.pathmatcher", "Path", False),
        (f"{TRAEFIK}router.entrypoints", "web, websecure", False),
        (f"{TRAEFIK}router.entrypoints", "vpn", True),
        (f"{NGINX}server-snippet", "deny all;", True),
        (f"{NGINX}server-snippet", "gzip on; location /admin { return 403; }", True),
        (f"{NGINX}server-snippet", "add_header A b#c; deny all;", True),
        (f"{NGINX}configuration-snippet", '# a\nmore_set_headers "A: b; c";\n', False),
        (f"{NGINX}configuration-snippet", 'proxy_set_header X-User "";', True),
        (f"{NGINX}auth-tls-verify-client", "on", True),
        (f"{NGINX}auth-cache-key", "a", False),
        (f"{NGINX}enable-modsecurity", "true", True),
        (f"{NGINX}enable-modsecurity", "false", False),
        (f"{NGINX}proxy-buffer-size", "8k", False),
        (f"{NGINX}unheard-of", "a", True),
        ("ingress.kubernetes.io/whitelist-source-range", "10.0.0.0/8", True),
        ("nginx.org/basic-auth-secret", "a", True),
        ("haproxy.org/allow-list", "10.0.0.0/8", True),
        ("konghq.com/plugins", "a", True),
        ("alb.ingress.kubernetes.io/scheme", "internal", True),
        ("alb.ingress.kubernetes.io/inbound-cidrs", "10.0.0.0/8", True),
        ("alb.ingress.kubernetes.io/target-type", "ip", False),
        ("acme.cert-manager.io/http01-ingress-class", "a", False),
        ("example.com/author", "a", False),
    ],
)
def test_which_annotations_may_restrict_access(name: str, value: str, restricts: bool) -> None:
    assert may_restrict_access(name, value) == restricts


@pytest.mark.parametrize(
    ("path", "target", "requested", "forwarded"),
    [
        ("/?(.*)", "/$1", "/a/b", "/a/b"),
        ("/(.*)", "/app/$1", "/a", "/app/a"),
        ("/api/?(.*)", "/$1", "/api/a", "/a"),
        ("/api(/|$)(.*)", "/$2", "/api", "/"),
        ("/v[12]/(.*)", "/$1", "/v2/a", "/a"),
        ("/(a|b)/(.+)", "/$2/$1", "/b/c", "/c/b"),
    ],
)
def test_rewrite_target(path: str, target: str, requested: str, forwarded: str) -> None:
    obj = ingress({f"{NGINX}rewrite-target": target})
    obj["spec"]["rules"][0]["http"]["paths"][0]["path"] = path
    [route] = routes_of(json.dumps(obj))
    request = make_request(requested, matched=route.matches[0].path)
    for spec in route.filters:
        apply_filter(spec, request)
    assert request.path.decode() == forwarded


@pytest.mark.parametrize(
    ("allowed", "origin", "returned"),
    [
        ("", "https://a.test", "*"),
        ("https://b.test, https://a.test", "https://a.test", "https://a.test"),
        ("https://*.a.test", "https://b.a.test", "https://b.a.test"),
        ("https://*.a.test", "https://c.b.a.test", None),
        ("https://a.test", "https://a.test.b.test", None),
        ("https://a.test", "http://a.test", None),
    ],
)
def test_cors_is_granted_to_the_listed_origins(allowed, origin, returned) -> None:
    obj = ingress({f"{NGINX}enable-cors": "true", f"{NGINX}cors-allow-origin": allowed})
    cors = CorsFilter(routes_of(json.dumps(obj))[0].cors)
    request = make_request("/", f"origin: {origin}")
    assert cors.apply(request, 0) is None
    headers = dict(line.split(": ") for line in request.response_lines.decode().splitlines())
    assert headers.get("Access-Control-Allow-Origin") == returned
    assert ("Vary" in headers) == bool(allowed)
    preflight = cors.apply(make_request("/", f"Origin: {origin}", method="OPTIONS"), 0)
    assert bool(preflight) == bool(returned)
