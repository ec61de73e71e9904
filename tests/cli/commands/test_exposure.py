"""A plan shows how routes change, and reports lost access restrictions and data left behind."""

import json

import pytest

from swarmpy import SyncClient
from swarmpy.manifest.load import load_stack_text

pytestmark = pytest.mark.slow

HASH = "c4WoMPo3SXsafkva.HHa6uXQZWr7oboPiC2bT/r7q1BB8I2s0BRqC"
OTHER_HASH = "d5" + HASH[2:]
LOGIN = {"basic_auth": [f"ada:$$2y$$05$${HASH}"]}
ALLOW = {"allow": ["10.0.0.0/8"]}
SSO = {"forward_auth": "http://web:4180/verify"}
SITE = {"host": "shop.test", "port": 80}
ADMIN = SITE | {"path": "/admin"}
WWW = SITE | {"host": "www.test"}
TLS = {"tls": "cluster"}


def routed(*routes):
    return {"image": "web:1", "x-swarmpy": {"ingress": list(routes)}}


def traefik(**labels):
    prefixed = {f"traefik.http.{key.replace('_', '.')}": value for key, value in labels.items()}
    port = {"traefik.http.services.web.loadbalancer.server.port": "80"}
    return {"image": "web:1", "labels": {"traefik.enable": "true"} | port | prefixed}


def text_of(services):
    return json.dumps({"services": services, "volumes": {"data": {}, "other": {}}})


@pytest.fixture
def stack(run, tmp_path):
    def stack(services, command, *flags):
        file = tmp_path / "compose.yaml"
        file.write_text(text_of(services))
        return run("stack", command, "-c", str(file), "--resolve-image", "never", "shop", *flags)

    return stack


@pytest.fixture
def planned(stack):
    """Return the findings of a code in the plan for a change."""

    def planned(code, before, after):
        assert stack(before, "deploy", "-q").exit_code == 0
        findings = json.loads(stack(after, "plan", "-o", "json").stdout)["findings"]
        return [one for one in findings if one["code"] == code]

    return planned


@pytest.mark.parametrize(
    ("before", "after", "lost"),
    [
        ([SITE | LOGIN], [SITE], ["restriction"]),
        ([SITE | ALLOW], [SITE], ["restriction"]),
        ([SITE | SSO], [SITE], ["restriction"]),
        ([SITE | TLS], [SITE], ["tls"]),
        ([SITE | TLS | LOGIN], [SITE], ["restriction", "tls"]),
        ([ADMIN | LOGIN, SITE], [SITE], ["restriction"]),
        ([SITE | LOGIN], [ADMIN | LOGIN, SITE], ["restriction"]),
        ([SITE | LOGIN], [SITE | {"host": "new.test"}], ["restriction"]),
        ([SITE | LOGIN | ALLOW], [SITE | ALLOW], []),
        ([SITE | LOGIN], [SITE | SSO], []),
        ([ADMIN | LOGIN, SITE], [SITE, ADMIN | LOGIN], []),
        ([SITE | LOGIN], [SITE | LOGIN, SITE | {"path": "/hook"}], []),
        ([SITE | LOGIN], [SITE | LOGIN, WWW], ["restriction"]),
        ([ADMIN | LOGIN, SITE], [ADMIN | LOGIN, SITE, WWW], ["restriction"]),
        ([ADMIN | LOGIN], [ADMIN | LOGIN, SITE], []),
        ([SITE | LOGIN | {"host": "admin.test"}, SITE], [SITE], []),
        ([SITE], [SITE | TLS | LOGIN], []),
    ],
)
def test_a_route_that_loses_its_last_protection_is_a_risk(planned, before, after, lost):
    found = planned("RouteExposed", {"web": routed(*before)}, {"web": routed(*after)})
    assert [one["facts"]["lost"] for one in found] == lost


def test_a_renamed_service_is_compared_but_a_removed_one_is_not(planned):
    before = {"web": routed(SITE), "admin": routed(ADMIN | LOGIN)}
    assert not planned("RouteExposed", before, {"web": routed(SITE)})
    assert planned("RouteExposed", before, {"web": routed(SITE), "panel": routed(ADMIN)})


def test_routers_for_http_and_https_are_compared_separately(planned):
    plain = {"routers_plain_rule": "Host(`shop.test`)"}
    secure = plain | {"routers_secure_rule": "Host(`shop.test`)", "routers_secure_tls": "true"}
    login = {
        "routers_secure_middlewares": "login",
        "middlewares_login_basicauth_users": LOGIN["basic_auth"][0],
    }
    before = {"web": traefik(**secure, **login)}
    other_user = login | {"middlewares_login_basicauth_users": f"bob:$$2y$$05$${HASH}"}
    assert not planned("RouteExposed", before, {"web": traefik(**secure, **other_user)})
    assert len(planned("RouteExposed", before, {"web": traefik(**secure)})) == 1
    assert planned("RouteExposed", before, {"web": traefik(**plain)})


def test_a_lost_login_is_refused_until_it_is_accepted(run, stack):
    stack({"web": routed(SITE | LOGIN)}, "deploy", "-q")
    opened = {"web": routed(SITE)}
    assert stack(opened, "deploy").exit_code == 6
    assert stack(opened, "deploy", "--accept", "RouteExposed").exit_code == 0
    assert stack(opened, "deploy").exit_code == 0
    assert "filters[basic_auth]: nothing -> " in run("stack", "rollback", "shop").stdout


def test_a_plan_lists_the_changed_fields_of_a_route(stack):
    stack({"web": routed(SITE | ALLOW | LOGIN | TLS)}, "deploy", "-q")
    lines = stack({"web": routed(SITE | LOGIN)}, "plan").stdout.splitlines()
    fields = [line.split(":")[0].strip() for line in lines if line.startswith(" ")]
    assert fields == ["filters[ip_allow_list]", "tls"]


def test_a_plan_lists_the_hosts_and_ports_that_it_adds(stack):
    stack({"web": routed(SITE | LOGIN)}, "deploy", "-q")
    web = routed(SITE | LOGIN, SITE | {"host": "www.test"}, SITE | LOGIN | {"host": "new.test"})
    shown = stack({"web": web, "adminer": {"image": "web:1", "ports": ["8088:80"]}}, "plan").stdout
    assert "hosts: [www.test]" in shown
    assert "published: 8088" in shown
    assert shown.count("filters[basic_auth]: nothing ->") == 1
    assert HASH not in shown


def with_passwords(value):
    user = f"ada:$$2y$$05$${value}"
    route = SITE | {"basic_auth": [user], "request_headers": {"Authorization": value}}
    labelled = traefik(
        routers_blog_rule="Host(`blog.test`)",
        routers_blog_middlewares="login",
        middlewares_login_basicauth_users=user,
    )
    return {"web": routed(route | {"header": {"X-Api-Key": value}}), "blog": labelled}


@pytest.mark.parametrize(
    "after", [with_passwords(OTHER_HASH), {"web": routed(SITE), "blog": {"image": "web:1"}}]
)
def test_a_plan_never_has_a_password(run, stack, after):
    assert stack(with_passwords(HASH), "deploy", "-q").exit_code == 0
    shown = [stack(after, "plan", "--show-values", *flags).output for flags in ((), ("-o", "json"))]
    with SyncClient.connect() as client:
        loaded = load_stack_text(text_of(after), name="shop", deployed={})
        shown.append(str(client.plan_stack(loaded.spec).changes))
    stack(after, "deploy", "-q", "--accept", "RouteExposed")
    shown.append(run("stack", "rollback", "shop", "--show-values").output)
    for text in shown:
        assert "ada:(hidden value 2)" in text or "ada:(hidden value 1)" in text
        assert HASH[2:20] not in text


def mounting(*volumes):
    return {"image": "db:1", "volumes": list(volumes)}


@pytest.mark.parametrize(
    ("removed", "staying", "left"),
    [
        (["data:/data"], [], ["shop_data"]),
        (["data:/data", "other:/other"], ["other:/other"], ["shop_data"]),
        (["/srv/db:/data"], [], ["/srv/db"]),
        (["/srv/db:/data"], ["/:/host:ro"], ["/srv/db"]),
        (["/srv/db:/data"], ["/srv:/srv:ro"], []),
        (["data:/data"], ["data:/backup:ro"], []),
        (["data:/data:ro", "/var/run/docker.sock:/var/run/docker.sock"], [], []),
    ],
)
def test_data_that_no_service_uses_after_a_removal_is_a_risk(planned, removed, staying, left):
    web = {"web": mounting(*staying)}
    found = planned("RemovedWithData", web | {"db": mounting(*removed)}, web)
    assert [one["facts"]["volume"] for one in found] == left


@pytest.mark.parametrize("volume", ["data:/data", "other:/data"])
def test_a_renamed_service_is_not_reported_as_removed(planned, volume):
    assert not planned("RemovedWithData", {"db": mounting("data:/data")}, {"pg": mounting(volume)})
