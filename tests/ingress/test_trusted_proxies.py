"""The ingress behind another proxy or a load balancer: client addresses and the health path."""

from dataclasses import replace

import pytest

from swarmpy.core.routes.headers import Forwarded, Headers
from swarmpy.core.routes.table import IngressTable
from swarmpy.core.routes.trusted_proxies import TrustedProxies
from swarmpy.ingress.table_diff import diff_tables
from swarmpy.pb.http_pb2 import HttpFilter, HttpMatch, IngressSettings, IpAllowList, RateLimit
from tests.ingress.support.backend import backend
from tests.ingress.support.harness import CLOSED_PORT, get, run_worker, status_of, table
from tests.ingress.support.http2 import Http2

FOR, PROTO = "X-Forwarded-For: ", "X-Forwarded-Proto: "
HEALTH = "/.well-known/swarmpy/health"


def trusting(first, *ranges):
    return replace(first, settings=IngressSettings(trusted_proxies=ranges))


def resolve(*lines, peer="10.0.0.1", host="x", is_tls=False):
    hop = Headers("\r\n".join([f"Host: {host}", *lines]).encode()).hop
    proxies = TrustedProxies(["10.0.0.0/8", "fd00::/8"])
    return proxies.resolve(Forwarded(peer, 5000, 8000, is_tls=is_tls), hop)


@pytest.mark.parametrize(
    ("lines", "client"),
    [
        ([], "10.0.0.1"),
        ([FOR + "192.0.2.1"], "192.0.2.1"),
        ([FOR + "198.51.100.6, 192.0.2.1"], "192.0.2.1"),
        ([FOR + "10.9.9.9, 192.0.2.1,10.0.0.2 ,\tfd00::1"], "192.0.2.1"),
        ([FOR + "198.51.100.6", "x-forwarded-for:192.0.2.1", FOR + "10.0.0.2"], "192.0.2.1"),
        ([FOR + "10.0.0.3, 10.0.0.2"], "10.0.0.3"),
        ([FOR + "192.0.2.1:4711"], "192.0.2.1"),
        ([FOR + "2001:DB8:0::1"], "2001:db8::1"),
        ([FOR + "[2001:db8::1]:4711"], "2001:db8::1"),
        ([FOR + "::ffff:192.0.2.1, ::ffff:10.0.0.2"], "192.0.2.1"),
        ([FOR + "not an address, 192.0.2.1"], "192.0.2.1"),
        ([FOR + "198.51.100.6, unknown"], "10.0.0.1"),
        ([FOR + "198.51.100.6, , 10.0.0.2"], "10.0.0.2"),
        ([FOR + 'fe80::1%";by=x'], "10.0.0.1"),
        ([FOR + "192.0.2.256"], "10.0.0.1"),
        ([FOR + "192.0.2.1" + ", 10.0.0.2" * 100], "10.0.0.2"),
        ([FOR + "192.0.2.1", "X_Forwarded_For: 198.51.100.6"], "192.0.2.1"),
        (["Forwarded: for=198.51.100.6", "X-Real-IP: 198.51.100.6"], "10.0.0.1"),
    ],
)
def test_the_client_is_the_rightmost_untrusted_address(lines, client):
    assert resolve(*lines).client == client
    assert resolve(*lines, peer="203.0.113.1").client == "203.0.113.1"


@pytest.mark.parametrize(
    ("lines", "is_tls"),
    [
        ([PROTO + "HTTPS"], True),
        ([PROTO + "wss"], True),
        ([PROTO + "gopher"], False),
        ([FOR + "192.0.2.1", PROTO + "https", PROTO + "http"], False),
        ([FOR + "192.0.2.1, 10.0.0.2", PROTO + "https, http"], True),
        ([FOR + "192.0.2.1, 10.0.0.2", PROTO + "https"], True),
    ],
)
def test_the_scheme_is_the_one_that_the_client_used(lines, is_tls):
    assert resolve(*lines).is_tls is is_tls
    assert not resolve(*lines, peer="203.0.113.1").is_tls


def test_the_port_follows_from_the_host_and_the_scheme():
    assert resolve(PROTO + "https", "X-Forwarded-Port: 1").port == 443
    assert resolve(PROTO + "http", is_tls=True, host="[::1]").port == 80
    assert resolve(PROTO + "https", host="x:8443").port == 8443


def test_matches_filters_and_the_log_use_the_client_behind_the_proxy():
    filters = [
        HttpFilter(ip_allow_list=IpAllowList(ranges=["192.0.2.0/25"])),
        HttpFilter(rate_limit=RateLimit(average=1, period_s=3600, burst=1)),
    ]
    with backend() as app:
        first = table(app.port, filters=filters, match=HttpMatch(clients=["192.0.2.0/24"]))
        with run_worker(trusting(first, "127.0.0.1")) as worker:
            statuses = [
                status_of(worker.send(get("/", FOR + client, "X-Forwarded-Host: other")))
                for client in ("192.0.2.1", "192.0.2.2", "192.0.2.1", "192.0.2.200", "192.0.3.1")
            ]
            client = Http2(worker.connect())
            with client.sock:
                stream = client.request("/", ("x-forwarded-for", "192.0.2.3"))
                assert client.response(stream).headers[":status"] == "200"
    assert statuses == [200, 200, 429, 403, 404]
    assert worker.router.log.flush().requests[0].client == "192.0.2.1"
    seen = app.requests[0]
    assert seen.header("x-forwarded-for") == seen.header("x-real-ip") == ["192.0.2.1"]
    assert seen.header("x-forwarded-host") == ["x"]
    assert seen.header("forwarded") == ['for=192.0.2.1;host="x";proto=http']


def test_a_tls_route_is_served_if_a_trusted_proxy_has_terminated_tls():
    with backend() as app:
        first = table(app.port)
        first.routes[0].redirect_to_tls = True
        with run_worker(first) as worker:
            response = worker.send(get("/", PROTO + "https"))
            assert status_of(response) == 301
            assert b"from 127.0.0.1 was ignored" in response
            assert b"--trusted-proxy" in response
        with run_worker(trusting(first, "127.0.0.0/8")) as worker:
            assert status_of(worker.send(get("/", PROTO + "https"))) == 200
            assert status_of(worker.send(get("/", PROTO + "http"))) == 301
    assert app.requests[0].header("x-forwarded-proto") == ["https"]


def test_with_the_proxy_protocol_the_announced_peer_must_be_trusted():
    with backend() as app, run_worker(trusting(table(app.port), "127.0.0.1", "10.0.0.1")) as worker:
        for peer in (b"10.0.0.1", b"203.0.113.1"):
            header = b"PROXY TCP4 %b 10.0.0.9 5000 80\r\n" % peer
            worker.send(header + get("/", FOR + "192.0.2.1"), port=worker.proxied_port)
    assert [one.header("x-real-ip") for one in app.requests] == [["192.0.2.1"], ["203.0.113.1"]]


def test_the_health_path_precedes_every_route_and_is_not_counted():
    first = table(CLOSED_PORT)
    first.routes[0].redirect_to_tls = True
    with run_worker(first) as worker:
        assert worker.send(get(HEALTH + "?probe=1")).endswith(b"\r\n\r\nok\n")
        assert status_of(worker.send(f"GET {HEALTH} HTTP/1.0\r\n\r\n".encode())) == 200
        client = Http2(worker.connect())
        with client.sock:
            assert client.response(client.request(HEALTH)).body == b"ok\n"
        assert not any(worker.router.config.local_stats.responses)

        drained = replace(first, settings=IngressSettings(is_drained=True))
        worker.router.config.update(diff_tables(first, drained))
        assert status_of(worker.send(get(HEALTH))) == 503
        assert status_of(worker.send(get("/"))) == 301
        worker.router.config.update(diff_tables(drained, first))
        assert status_of(worker.send(get(HEALTH))) == 200
        worker.router.is_draining = True
        assert status_of(worker.send(get(HEALTH))) == 503


def test_a_router_without_a_table_is_not_healthy():
    with run_worker(IngressTable()) as worker:
        assert status_of(worker.send(get(HEALTH))) == 503


@pytest.mark.parametrize(
    ("proxy", "names", "expected"),
    [
        ("127.0.0.1", [], {"remote-user": "bob", "remote_user": "eve"}),
        (
            "127.0.0.1",
            ["X-Forwarded-User", "Remote-User"],
            {"x-forwarded-user": "ann", "remote-user": "bob"},
        ),
        ("192.0.2.1", ["X-Forwarded-User", "Remote-User"], {}),
    ],
)
@pytest.mark.parametrize("client", [[], [FOR + "192.0.2.1"]])
def test_only_a_trusted_proxy_can_send_the_identity_headers_of_a_route(
    proxy, names, expected, client
):
    sent = ["x-forwarded-USER: ann", "Remote-User: bob", "X-Forwarded-Other-User: eve"]
    sent += ["X_Forwarded_User: eve", "Remote_User: eve"]
    with backend() as task:
        first = table(task.port)
        first.routes[0].trusted_headers.extend(names)
        with run_worker(trusting(first, proxy)) as router:
            assert status_of(router.send(get("/", *sent, *client))) == 200
    assert {name: value for name, value in task.requests[0].headers if "user" in name} == expected
