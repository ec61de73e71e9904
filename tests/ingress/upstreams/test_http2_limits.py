"""An HTTP/2 task that limits its connections still gets every request."""

import contextlib
import shutil
import socket
from collections import Counter

import pytest

from swarmpy.pb.http_pb2 import HTTP_VERSION_2, BackendPolicy
from tests.ingress.limits.test_waits import clients_of
from tests.ingress.support.harness import get, table
from tests.ingress.support.proxies import listening
from tests.ingress.support.stepped import POST, peek, stepped
from tests.ingress.support.tasks import free_port
from tests.ingress.test_http2 import frame

pytestmark = pytest.mark.system

NGINX = """
daemon off;
master_process off;
pid {at}/pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path {at}/body;
    proxy_temp_path {at}/proxy;
    fastcgi_temp_path {at}/fastcgi;
    uwsgi_temp_path {at}/uwsgi;
    scgi_temp_path {at}/scgi;
    server {{
        listen 127.0.0.1:{port} http2;
        {directive};
        return 200 ok;
    }}
}}
"""


@contextlib.contextmanager
def in_front_of_nginx(directory, directive):
    if not shutil.which("nginx"):
        pytest.skip("needs Debian's package nginx")
    port, config, log = free_port(), directory / "config", directory / "log"
    config.write_text(NGINX.format(at=directory, port=port, directive=directive))
    with (
        listening(["nginx", "-p", str(directory), "-e", str(log), "-c", str(config)], port, log),
        stepped(table(port, policy=BackendPolicy(version=HTTP_VERSION_2))) as worker,
    ):
        yield worker


def burst(worker, count):
    """Send requests that the worker reads at once, and return the status lines."""
    clients = [worker.sockets.enter_context(worker.connect()) for _ in range(count)]
    for _ in range(10):
        worker.step()
    for client in clients:
        client.sendall(get("/", method="POST"))
        client.setblocking(False)
    return Counter(worker.response(client).partition(b"\r\n")[0] for client in clients)


@pytest.mark.parametrize("directive", ["http2_max_concurrent_streams 10", "keepalive_requests 50"])
def test_no_request_of_a_burst_fails(directive, tmp_path):
    with in_front_of_nginx(tmp_path, directive) as worker:
        for _ in range(3):
            assert burst(worker, 100) == {b"HTTP/1.1 200 OK": 100}


def test_a_header_that_http2_forbids_is_named_as_the_cause(tmp_path):
    with in_front_of_nginx(tmp_path, "add_header X-Value 'a '") as worker:
        assert burst(worker, 1) == {b"HTTP/1.1 502 Bad Gateway": 1}
    assert "ends in a space" in worker.router.log.flush().requests[0].cause


def test_a_request_that_is_not_yet_sent_when_the_task_says_goaway_is_repeated():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        first = table(listener.getsockname()[1], policy=BackendPolicy(version=HTTP_VERSION_2))
        with stepped(first) as worker:
            worker.request()
            [upstream] = worker.router.config.upstreams.values()
            upstream.streams_max = 10
            connection = upstream.shared
            client = worker.sockets.enter_context(worker.connect())
            worker.until(lambda: len(clients_of(worker)) == 2)
            clients_of(worker)[1].on_data(POST)
            connection.on_data(frame(4, 0) + frame(7, 0, (1).to_bytes(4) + bytes(4)))
            connection.on_end()
            worker.step()
            client.setblocking(False)
            assert not peek(client)
            assert upstream.shared is not connection
            assert upstream.shared.request_count
