"""Forward authentication, compression and preserved paths in a Compose file."""

import json

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.export.routes import export_routes
from swarmpy.manifest.export.stack import export_stack_file
from swarmpy.manifest.load import load_stack_text
from swarmpy.manifest.traefik.routers import deployed_labels
from swarmpy.pb.objects_pb2 import Service, Stack

FILE = """
services:
  web: {{image: i, x-swarmpy: {{ingress: {ingress}}}}}
  auth: {{image: i, container_name: Login}}
x-swarmpy: {{container_names: true}}
"""


def load(text, name="shop", **options):
    return load_stack_text(text, name=name, deployed={}, **options)


@pytest.mark.parametrize(
    ("host", "service"),
    [
        ("auth", "shop_auth"),
        ("login", "shop_auth"),
        ("shop_auth", "shop_auth"),
        ("sso_authelia", "sso_authelia"),
        ("sso.example", ""),
        ("[2001:db8::1]", ""),
    ],
)
def test_the_address_names_a_service_whose_port_is_opened(host, service):
    spec = load(FILE.format(ingress=f"{{forward_auth: 'http://{host}:4180/a'}}")).spec
    assert spec.routes[0].filters[0].forward_auth.service == service
    auth = next(one for one in spec.services if one.name == "shop_auth")
    assert [port.target for port in auth.endpoint.ports] == [4180] * (service == "shop_auth")


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("'http://typo/'", "has no service 'typo'"),
        ("'http://me:pw@auth/'", "invalid address"),
        ("'http://auth:99999/'", "invalid address"),
        ("'https://auth/'", "cannot use https"),
        ("{response_headers: A}", "invalid address"),
        ("{address: 'http://auth/', response_headers: [Host]}", "which the ingress sets"),
        ("{address: 'http://auth/', sign_in_url: 'javascript:x'}", "sign_in_url"),
        ("{address: 'http://auth/', respons_headers: A}", "respons_headers"),
        ("''", "invalid address"),
        ("[]", "forward_auth"),
    ],
)
def test_an_invalid_forward_auth_fails_the_deployment(value, message):
    with pytest.raises(InvalidManifest, match=message):
        load(FILE.format(ingress=f"{{forward_auth: {value}}}"))


@pytest.mark.parametrize("restriction", ["forward_auth: 'http://a/'", "allow: 10.0.0.0/8"])
def test_a_restriction_is_not_lost_when_weighted_routes_are_merged(restriction):
    text = f"""
services:
  a: {{image: i, x-swarmpy: {{ingress: {{weight: 1}}}}}}
  b: {{image: i, x-swarmpy: {{ingress: {{weight: 1, {restriction}}}}}}}
"""
    with pytest.raises(InvalidManifest, match="same restrictions"):
        load(text)


def test_a_forward_auth_middleware_of_another_stack_refers_to_that_stacks_service():
    provider = """
services:
  server:
    image: i
    container_name: authelia
    labels: ["traefik.http.middlewares.sso.forwardauth.address=http://authelia:9091/verify"]
"""
    user = """
services:
  authelia: {image: i}
  web:
    image: i
    labels: ["traefik.http.routers.r.rule=Path(`/`)", "traefik.http.routers.r.middlewares=sso"]
"""
    (server,) = load(provider, name="log_in").spec.services
    assert [port.target for port in server.endpoint.ports] == [9091]
    labels = deployed_labels([Service(spec=server, stack_id="s")], [Stack(id="s", name="log_in")])
    (route,) = load(user, elsewhere=lambda: labels).spec.routes
    assert route.filters[0].forward_auth.service == "log_in_server"


def test_the_options_survive_an_export():
    auth = "{address: 'http://auth/', response_headers: A, request_headers: B, sign_in_url: /in}"
    route = f"{{forward_auth: {auth}, compress: true, preserve_path: true}}"
    spec = load(FILE.format(ingress=route)).spec
    services = {"web": {}, "auth": {}}
    assert not export_routes(spec, services, lambda name: name.removeprefix("shop_"))
    exported = json.dumps(services["web"]["x-swarmpy"]["ingress"])
    assert load(FILE.format(ingress=exported)).spec.routes == spec.routes


def test_trusted_headers_are_merged_and_survive_an_export():
    routes = "[{trusted_headers: X-Forwarded-User}, {trusted_headers: [X-Forwarded-User, Email]}]"
    spec = load(FILE.format(ingress=routes)).spec
    assert [route.trusted_headers for route in spec.routes] == [["X-Forwarded-User", "Email"]]
    text, missing = export_stack_file(spec)
    assert not missing
    assert load(text).spec.routes == spec.routes


@pytest.mark.parametrize(
    ("names", "message"),
    [
        ("'Remote User'", "letters, digits"),
        ("X_Forwarded_For", "which the ingress sets"),
        ("Content-Length", "which the ingress sets"),
        ("PROXY", "HTTP_PROXY"),
        pytest.param(", ".join(f"H{n}" for n in range(33)), "at most 32", id="many"),
    ],
)
def test_an_invalid_trusted_header_is_refused(names, message):
    with pytest.raises(InvalidManifest, match=f"trusted_headers.*{message}"):
        load(FILE.format(ingress=f"{{trusted_headers: [{names}]}}"))


def test_the_earlier_default_limits_can_be_set_and_survive_an_export():
    spec = load(FILE.format(ingress="{timeout: 60s, max_in_flight: 1024}")).spec
    (route,) = load(export_stack_file(spec)[0]).spec.routes
    assert (route.policy.timeout_s, route.policy.max_in_flight) == (60, 1024)
