"""Which routes and ports a restored revision has, given the stack's current ones."""

import pytest

from swarmpy.core.storage.stack_restore.access import with_current_access
from swarmpy.core.validation.stack import validate_stack
from swarmpy.manifest.load import load_stack
from swarmpy.pb.objects_pb2 import Route

LOGIN = "basic_auth: ['ada:$$2y$$05$$c4WoMPo3SXsafkva.HHa6uXQZWr7oboPiC2bT/r7q1BB8I2s0BRqC']"
LIMIT = "rate_limit: {average: 5, period: 1s}"


def web(ports="", *routes, name="web"):
    ingress = ", ".join(f"{{{route}}}" for route in routes)
    extension = f", x-swarmpy: {{ingress: [{ingress}]}}" if routes else ""
    return f"services:\n  {name}: {{image: app, ports: [{ports}]{extension}}}\n"


def route(more=""):
    return f"host: a.test, port: 80, {more}"


@pytest.fixture
def restore(tmp_path):
    def load(text):
        (tmp_path / "compose.yaml").write_text(text)
        return load_stack([tmp_path / "compose.yaml"], name="shop", environment={}).spec

    def restore(old, today):
        current = load(today)
        services = {one.name: one for one in current.services}
        routes = [Route(spec=one) for one in current.routes]
        spec, findings = with_current_access(load(old), current, routes, services)
        validate_stack(spec)
        return spec, {one.code: one.facts["ports"] for one in findings}

    restore.load = load
    return restore


def published(spec):
    endpoint = spec.services[0].endpoint
    assert 80 in {one.target for one in endpoint.ports}, "the routes need it"
    return [
        (x.address, x.published) for x in (*endpoint.ports, *endpoint.loopback_ports) if x.published
    ]


def kinds(one):
    return sorted(each.WhichOneof("filter") for each in one.filters)


@pytest.mark.parametrize(
    "text", [web("'8080:80'", route(f"tls: cluster, {LOGIN}, {LIMIT}")), web()]
)
def test_an_unchanged_stack_stays_as_it_is(restore, text):
    assert restore(text, text) == (restore.load(text), {})


def test_todays_tls_and_limits_stay(restore):
    today = web("", route(f"tls: cluster, {LIMIT}, {LOGIN}, max_body: 1m"))
    spec, _ = restore(web("", route("rate_limit: {average: 500, period: 1s}")), today)
    [restored], [current] = spec.routes, restore.load(today).routes
    assert (restored.tls, restored.policy) == (current.tls, current.policy)
    assert kinds(restored) == ["basic_auth", "rate_limit"]
    assert restored.filters[0].rate_limit.average == 5


def test_earlier_tls_and_limits_return_if_the_route_has_none_today(restore):
    old = web("", route(f"tls: cluster, {LIMIT}"))
    assert restore(old, web("", route()))[0] == restore.load(old)


def test_a_limit_stays_on_the_path_and_the_host_that_have_it_today(restore):
    today = web(
        "", route(), route(f"path: /login, {LIMIT}"), "host: b.test, port: 80, tls: cluster"
    )
    spec, _ = restore(web("", "host: [a.test, b.test], port: 80"), today)
    found = {
        (*match.hosts, match.path): (kinds(one), one.tls.cluster)
        for one in spec.routes
        for match in one.matches
    }
    assert found == {
        ("a.test", ""): ([], False),
        ("a.test", "/login"): (["rate_limit"], False),
        ("b.test", ""): ([], True),
    }


@pytest.mark.parametrize("old", ["host: old.test, port: 80", "path: /x, port: 80"])
def test_restrictions_stay_if_the_host_has_changed(restore, old):
    spec, _ = restore(web("", old), web("", route(f"tls: cluster, {LOGIN}, {LIMIT}")))
    assert spec.routes
    for one in spec.routes:
        assert (kinds(one), one.tls.cluster) == (["basic_auth", "rate_limit"], True)


@pytest.mark.parametrize("old", [route(), "host: old.test, port: 80"])
def test_a_route_stays_limited_to_todays_clients(restore, old):
    spec, _ = restore(web("'8088:80'", old), web("", route("client: 10.0.0.0/8")))
    assert [list(match.clients) for one in spec.routes for match in one.matches] == [["10.0.0.0/8"]]
    assert not published(spec)


@pytest.mark.parametrize("guard", [LOGIN, LIMIT, "tls: cluster", "allow: [10.0.0.0/8]"])
@pytest.mark.parametrize("name", ["web", "renamed"])
def test_only_the_port_that_would_bypass_a_restriction_stays_closed(restore, guard, name):
    old = web("'8088:80', '2222:22', '127.0.0.1:8089:80'", route())
    spec, findings = restore(old, web("'9000:9000'", route(guard), name=name))
    assert published(spec) == [("", 2222), ("127.0.0.1", 8089)]
    assert findings == {
        "RestoreKeepsPortClosed": "8088:80/tcp",
        "RestoreOpensPort": "2222:22/tcp, 127.0.0.1:8089:80/tcp",
        "RestoreClosesPort": "9000:9000/tcp",
    }


@pytest.mark.parametrize("today", [web("", route()), web("'8000:80'", route(LOGIN)), web()])
def test_a_port_returns_if_it_bypasses_nothing_that_holds_today(restore, today):
    spec, findings = restore(web("'8088:80'", route()), today)
    assert (published(spec), findings["RestoreOpensPort"]) == ([("", 8088)], "8088:80/tcp")


@pytest.mark.parametrize("current", [route(LOGIN), f"host: a.test, {LOGIN}"])
def test_a_service_whose_only_port_stays_closed_keeps_todays_way_in(restore, current):
    spec, _ = restore(web("'8088:80'"), web("'127.0.0.1:8088:80'", current))
    assert published(spec) == [("127.0.0.1", 8088)]
    assert [kinds(one) for one in spec.routes] == [["basic_auth"]]
