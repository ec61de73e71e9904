"""Traefik labels never fail a deployment, and never lose an access restriction."""

import json

import pytest

from swarmpy.pb.http_pb2 import HttpFilter, PathRewrite, Redirect
from tests.manifest.test_compose import Load, load

__all__ = ["load"]

RULE = "http.routers.r.rule=Host(`a.example`)"
USE = "http.routers.r.middlewares=m"
M = "http.middlewares.m."
AUTH = f"{M}forwardauth.address=https://sso.example/verify"


def compose(*labels: str, extra: str = "") -> str:
    """Return a file with one service, whose labels start on line 5."""
    lines = [json.dumps(f"traefik.{label}".replace("$", "$$")) for label in labels]
    items = "".join(f"      - {line}\n" for line in lines)
    return f"services:\n  web:\n    image: i\n    labels:\n{items}    {extra}\n"


def test_chain_rewrite_and_body_limit_are_applied(load: Load) -> None:
    loaded = load(
        compose(
            RULE,
            USE,
            f"{M}chain.middlewares=rewrite,limit@docker",
            "http.middlewares.rewrite.replacepathregex.regex=^/a/(.*)",
            "http.middlewares.rewrite.replacepathregex.replacement=/b/$1",
            "http.middlewares.limit.buffering.maxRequestBodyBytes=2000",
        )
    )
    (route,) = loaded.spec.routes
    rewrite = PathRewrite(regex="^/a/(.*)", replacement="/b/$1")
    assert list(route.filters) == [HttpFilter(rewrite_path=rewrite)]
    assert route.policy.max_body_bytes == 2000
    assert not loaded.warnings


@pytest.mark.parametrize(
    ("labels", "warning"),
    [
        ([USE, f"{M}compress.encodings=br"], "only gzip"),
        ([USE, f"{M}compress.excludedcontenttypes=html"], "a media type"),
        ([USE, AUTH, f"{M}forwardauth.maxResponseBodySize=1"], "has no effect"),
        ([USE, f"{M}buffering.memRequestBodyBytes=1"], "bodies are streamed"),
        ([USE, f"{M}headers.accessControlMaxAge=1"], "accesscontrolmaxage has no effect"),
        ([f"{M}addprefix.prefix=/a"], "is not used in this file"),
        (["http.routers.r.entrypoints=web,metrics"], "not applied to metrics"),
        (["http.routers.r.entrypoints=websecure"], "the cluster CA signs"),
        (["http.routers.r.priority=2000000000"], "using 1000000"),
        (["http.routers.r.tls.domains[0].main=a"], "main has no effect"),
        (["http.routers.r.rule=Host(`a`)", "http.routers.r.tls.certresolver=le"], "ACME needs"),
        (["http.routers.s.priority=1"], "it has no rule"),
        (["port=80"], "traefik.port has no effect"),
        (["odd\x1b=1"], "odd\\x1b has no effect"),
        (
            ["tcp.routers.t.rule=HostSNI(`*`)", "tcp.services.t.loadbalancer.server.port=5432"],
            'ports: ["5432:5432/tcp"]',
        ),
    ],
)
def test_harmless_label_only_warns(load: Load, labels: list[str], warning: str) -> None:
    loaded = load(compose(RULE, *labels))
    assert len(loaded.spec.routes) == 1
    (message,) = loaded.warnings
    assert warning in message


@pytest.mark.parametrize(
    ("labels", "warning"),
    [
        ([USE], "then deploy this stack again"),
        ([f"{USE}@file", f"{M}compress=true"], "remove @file"),
        ([USE, f"{M}forwardauth.address=http://a"], "has no service 'a'"),
        ([USE, f"{M}forwardauth.authResponseHeaders=A"], "invalid address ''"),
        ([USE, AUTH, f"{M}forwardauth.tls.ca=/ca.pem"], "affects access control"),
        ([USE, AUTH, f"{M}forwardauth.forwardBody=true"], "affects access control"),
        ([USE, AUTH, f"{M}forwardauth.authResponseHeaders=Content_Length"], "the ingress sets"),
        ([USE, f"{M}plugin.x.y=1"], "'plugin' is not supported"),
        ([USE, f"{M}basicauth.usersfile=/u"], "list the users in a label"),
        ([USE, f"{M}basicauth.users=me:plain"], "htpasswd"),
        ([USE, f"{M}ipallowlist.sourcerange=nonsense"], "invalid address range"),
        ([USE, f"{M}ipallowlist.sourcerange=::1", f"{M}ipallowlist.ipstrategy.depth=1"], "depth"),
        ([USE, f"{M}headers.allowedhosts=a"], "affects access control"),
        ([USE, f"{M}chain.middlewares=m"], "circular chain"),
        ([USE, f"{M}replacepath.path=/a b"], "replacement"),
        ([USE, f"{M}ratelimit.average=nan"], "invalid number"),
        (["http.routers.r.middleware=m"], "the option is unknown"),
        (["http.routers.r.tls.options=mtls@file"], "client certificates"),
        (["http.routers.r.rule=Query(`a`,`b`)"], "matcher Query"),
        (["http.routers.r.rule=Host(`a.example:80`)"], "'a.example:80'"),
        (["http.routers.r.service=api@internal"], "see swarmpy ingress ls"),
        (["http.routers.r.service=x"], "defines service 'x'"),
        (["http.services.s.loadbalancer.server.scheme=ftp"], "scheme 'ftp'"),
        (["enable=maybe"], "use true or false"),
    ],
)
def test_unusable_router_is_left_out(load: Load, labels: list[str], warning: str) -> None:
    loaded = load(compose(RULE, *labels))
    assert not loaded.spec.routes
    assert "prevents deploying" in loaded.warnings[0]
    assert warning in loaded.warnings[0]


def test_labels_for_discovery_alone_have_no_finding(load: Load) -> None:
    loaded = load(compose("enable=true", "docker.network=front"))
    assert not loaded.findings
    assert not loaded.spec.routes


def test_warning_has_the_position_of_its_label(load: Load) -> None:
    (warning,) = load(compose(RULE, USE)).warnings
    assert ":6:9 services.web.labels: traefik.http.routers.r.middlewares " in warning


@pytest.mark.parametrize("rule", ["Host(`a.example`) && Path(`/admin`)", "Host(`a.example`)"])
def test_omitted_router_does_not_fall_through(load: Load, rule: str) -> None:
    labels = f"http.routers.admin.rule={rule}", "http.routers.admin.middlewares=sso@file"
    blocked, public = load(compose(RULE, *labels)).spec.routes
    assert not blocked.backends
    assert public.backends
    assert blocked.priority > public.priority


def test_omitted_router_keeps_its_path_from_other_stacks(load: Load) -> None:
    rule = "http.routers.r.rule=Host(`a.example`) && PathPrefix(`/admin`)"
    [blocked] = load(compose(rule, USE)).spec.routes
    assert (blocked.matches[0].path, list(blocked.backends)) == ("/admin", [])


def test_restricted_router_with_unusable_rule_omits_broader_routes(load: Load) -> None:
    labels = "http.routers.x.rule=Host(`a.example`) && Query(`a`)", "http.routers.x.middlewares=m"
    assert not load(compose(RULE, *labels)).spec.routes


def test_of_two_identical_rules_the_restricted_one_wins(load: Load) -> None:
    labels = RULE.replace(".r.", ".a."), RULE, USE, f"{M}ipallowlist.sourcerange=10.0.0.0/8"
    (route,) = load(compose(*labels)).spec.routes
    assert route.filters[0].HasField("ip_allow_list")


def test_identical_rules_with_and_without_tls_are_split_by_scheme(load: Load) -> None:
    secure = RULE.replace(".r.", ".s."), "http.routers.s.tls=true"
    routes = load(compose(RULE, USE, f"{M}redirectscheme.scheme=https", *secure)).spec.routes
    assert [route.matches[0].scheme for route in routes] == ["http", "https"]


def test_host_mode_port_only_allows_a_redirect(load: Load) -> None:
    ports = "ports: [{target: 80, published: 80, mode: host}]"
    assert not load(compose(RULE, extra=ports)).spec.routes
    redirect = USE, f"{M}redirectscheme.scheme=https", "http.routers.r.entrypoints=web"
    (route,) = load(compose(RULE, *redirect, extra=ports)).spec.routes
    assert not route.backends


def test_version_1_segments_redirects_and_headers(load: Load) -> None:
    loaded = load(
        compose(
            "frontend.redirect.entryPoint=https",
            "api.frontend.rule=Host:api.example;AddPrefix:/v1",
            "api.port=81",
            "ui.frontend.rule=Host:ui.example",
            "ui.frontend.headers.customResponseHeaders=A:b||C:d",
        )
    )
    api, ui = loaded.spec.routes
    redirect = HttpFilter(redirect=Redirect(scheme="https"))
    assert list(api.filters) == [redirect, HttpFilter(add_prefix="/v1")]
    assert (api.backends[0].port, ui.backends[0].port) == (81, 80)
    assert dict(ui.filters[1].headers.response) == {"a": "b", "c": "d"}
    assert not loaded.warnings


@pytest.mark.parametrize("option", ["auth.forward.address", "auth.digest.users", "passtlscert"])
def test_version_1_restriction_is_reported_by_its_own_name(load: Load, option: str) -> None:
    loaded = load(compose("frontend.rule=Host:a.example", f"frontend.{option}=true"))
    assert not loaded.spec.routes
    assert f"traefik.frontend.{option} prevents deploying" in loaded.warnings[0]


@pytest.mark.parametrize(
    ("label", "codes"),
    [
        ("docker.network=front", []),
        ("swarm.network=front", []),
        ("swarm.lbswarm=true", []),
        ("docker.allownonrunning=true", []),
        ("backend.loadbalancer.swarm=true", []),
        ("constraint-label=traefik-public", ["TraefikLabel"]),
        ("constraint-label=internal", ["TraefikRouterOmitted"]),
        ("http.routers.r.tls.domains[0].main=a", ["TraefikLabel"]),
        (USE, ["TraefikRouterOmitted"]),
        ("enable=maybe", ["TraefikRouterOmitted"]),
        ("tcp.routers.t.rule=HostSNI(`*`)", ["TraefikRouterOmitted"]),
    ],
)
def test_only_a_label_that_prevents_a_route_has_that_code(
    load: Load, label: str, codes: list[str]
) -> None:
    assert [finding.code for finding in load(compose(RULE, label)).findings] == codes


@pytest.mark.parametrize(
    "labels",
    [
        ["http.routers.r.entrypoints=internal"],
        ["http.routers.r.entrypoints=vpn,web-internal"],
        ["constraint-label=traefik-internal"],
        [
            "http.services.s.loadbalancer.server.scheme=https",
            "http.services.s.loadbalancer.serverstransport=company-ca@file",
        ],
    ],
    ids=["entry point", "entry points", "constraint", "transport"],
)
def test_a_router_that_may_be_private_is_left_out(load: Load, labels: list[str]) -> None:
    loaded = load(compose(RULE, *labels))
    assert not [route for route in loaded.spec.routes if route.backends]
    assert loaded.warnings
    assert loaded.spec.services


@pytest.mark.parametrize(
    ("name", "setting", "scheme"),
    [
        ("web-secure", "", "https"),
        ("webSecure", "", "https"),
        ("public-http", "", "http"),
        ("edge", "x-swarmpy: {entry_points: {Edge: http}}", "http"),
    ],
)
def test_a_public_entry_point_is_served(load: Load, name: str, setting: str, scheme: str) -> None:
    text = compose(RULE, f"http.routers.r.entrypoints={name}") + setting
    (route,) = load(text).spec.routes
    assert (bool(route.backends), route.HasField("tls")) == (True, scheme == "https")
