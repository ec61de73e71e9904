"""A connection that NTLM or Negotiate has authenticated never serves another client."""

import contextlib
import http.client
from dataclasses import replace

import pytest

from swarmpy.ingress.http2.upstream import Http2Upstream
from swarmpy.pb.http_pb2 import HTTP_VERSION_2, BackendPolicy, IngressSettings
from tests.ingress.support.backend import RESPONSE, backend
from tests.ingress.support.harness import TIMEOUT_S, get, run_worker, status_of, table
from tests.ingress.support.stacks import routed
from tests.ingress.support.stepped import stepped


class WindowsServer:
    """Like IIS, it remembers the user of each connection. The token is the user's name."""

    def __init__(self):
        self._users = {}

    def __call__(self, seen, sock):
        for credentials in seen.header("authorization"):
            self._users[sock] = credentials.split()[1].encode()
        if user := self._users.get(sock):
            sock.sendall(RESPONSE % (len(user), user))
        else:
            sock.sendall(b"HTTP/1.1 401 No\r\nWWW-Authenticate: NTLM\r\nContent-Length: 0\r\n\r\n")
        return True


def browser(router):
    return contextlib.closing(http.client.HTTPConnection("127.0.0.1", router.port, TIMEOUT_S))


def user_of(connection, **headers):
    names = {name.replace("_", "-"): value for name, value in headers.items()}
    connection.request("GET", "/", headers=names)
    response = connection.getresponse()
    return response.read().decode() or response.status


@pytest.mark.parametrize("scheme", ["NTLM", "Negotiate", "negotiate"])
def test_each_client_keeps_its_own_connection_and_task(scheme):
    with (
        backend({"/": WindowsServer()}) as one,
        backend({"/": WindowsServer()}) as other,
        run_worker(table(one.port, other.port)) as router,
        browser(router) as ann,
        browser(router) as bob,
    ):
        assert user_of(ann, Authorization=f"{scheme} ann") == "ann"
        for _ in range(10):
            assert (user_of(bob), user_of(ann)) == (401, "ann")
        ann.close()
        assert {status_of(router.send(get("/"))) for _ in range(10)} == {401}


def test_the_clients_behind_one_connection_of_a_trusted_proxy_are_kept_apart():
    settings = IngressSettings(trusted_proxies=["127.0.0.1"])
    with (
        backend({"/": WindowsServer()}) as task,
        run_worker(replace(table(task.port), settings=settings)) as router,
        browser(router) as proxy,
    ):
        assert user_of(proxy, X_Forwarded_For="192.0.2.1", Authorization="NTLM ann") == "ann"
        assert user_of(proxy, X_Forwarded_For="192.0.2.2") == 401
        assert user_of(proxy, X_Forwarded_For="192.0.2.1") == "ann"


def test_a_login_service_admits_nobody_on_another_clients_connection():
    route = "{forward_auth: 'http://auth:9091/'}"
    with (
        backend() as web,
        backend({"/": WindowsServer()}) as auth,
        run_worker(routed(route, web=web.port, auth=auth.port)) as router,
    ):
        assert status_of(router.send(get("/", "Authorization: Negotiate ann"))) == 200
        assert status_of(router.send(get("/"))) == 401


def test_credentials_that_a_route_adds_count_too():
    routes = "[{path: /a, request_headers: {Authorization: NTLM robot}}, {path: /}]"
    server = WindowsServer()
    with (
        backend({"/": server, "/a": server}) as web,
        run_worker(routed(routes, web=web.port)) as one,
    ):
        assert status_of(one.send(get("/a"))) == 200
        assert status_of(one.send(get("/"))) == 401


def test_the_connection_closes_with_its_client():
    with backend({"/": WindowsServer()}) as task, stepped(table(task.port)) as worker:
        before = len(worker.loop.handlers())
        assert status_of(worker.response(worker.request(get("/", "Authorization: NTLM a")))) == 200
        worker.until(lambda: len(worker.loop.handlers()) == before)


def test_an_http2_upstream_gets_such_a_request_on_a_connection_of_its_own():
    policy = BackendPolicy(version=HTTP_VERSION_2)
    with (
        backend() as task,
        run_worker(table(task.port)) as bridge,
        stepped(table(bridge.port, policy=policy)) as worker,
    ):
        assert status_of(worker.response(worker.request(get("/", "Authorization: NTLM a")))) == 200
        [upstream] = worker.router.config.upstreams.values()
        assert upstream.shared is None
        worker.step(1)
        assert not any(isinstance(one, Http2Upstream) for one in worker.loop.handlers())
