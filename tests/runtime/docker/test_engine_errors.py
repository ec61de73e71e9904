"""The client follows the engine's API version, and reports errors that repeat."""

import contextlib
import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import pytest

from swarmpy.errors import EngineUnavailable, TaskRefused
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.repeated_errors import RepeatedErrors


@pytest.fixture
def host():
    """A client, and an engine that accepts one API version and responds with one status."""
    host = SimpleNamespace(version="1.41", status=200, paths=[], now_s=0)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            status = 200
            if self.path != "/version":
                host.paths.append(self.path)
                status = host.status if self.path.startswith(f"/v{host.version}/") else 400
            self.send_response(status)
            self.send_header("Api-Version", host.version)
            self.end_headers()
            with contextlib.suppress(ConnectionError):
                body = {"ApiVersion": host.version, "message": "layer is damaged"}
                self.wfile.write(json.dumps(body).encode())

        def do_POST(self):
            self.do_GET()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        host.errors = RepeatedErrors(lambda: host.now_s)
        host.engine = Engine(f"tcp://127.0.0.1:{server.server_port}", host.errors)
        yield host
        host.engine.close()
        server.shutdown()


async def create(host):
    await host.engine.change("create a volume", lambda client: client.create_volume("data"))


@pytest.mark.parametrize("version", ["1.52", "1.40"])
async def test_no_call_fails_after_the_engine_is_replaced(host, version):
    await create(host)
    host.version = version
    await create(host)
    await create(host)
    assert host.paths == [f"/v{one}/volumes/create" for one in ("1.41", "1.41", version, version)]


async def test_another_invalid_request_is_sent_once(host):
    host.status = 400
    with pytest.raises(TaskRefused):
        await create(host)
    assert len(host.paths) == 1


REPEATED = {0: 500, 5: 500, 10: 500}


@pytest.mark.parametrize(
    ("statuses", "at_s", "is_reported"),
    [
        pytest.param(REPEATED, 10, True, id="repeated"),
        pytest.param({0: 500, 20: 500}, 20, False, id="twice"),
        pytest.param({0: 500, 1: 500, 2: 500}, 20, False, id="brief"),
        pytest.param({0: 500, 200: 500, 400: 500}, 400, False, id="rare"),
        pytest.param({0: 409, 5: 409, 10: 409}, 10, False, id="in use"),
        pytest.param(REPEATED | {11: 200}, 40, True, id="another container works"),
        pytest.param(REPEATED | {11: 200}, 50, False, id="resolved"),
        pytest.param(REPEATED, 100, True, id="the retry hangs"),
        pytest.param(REPEATED, 130, False, id="no longer tried"),
    ],
)
async def test_an_error_is_a_fault_while_it_repeats(host, statuses, at_s, is_reported):
    for host.now_s, host.status in statuses.items():
        with contextlib.suppress(EngineUnavailable):
            await host.engine.call("describe itself", lambda client: client.info())
    host.now_s = at_s
    found = [(one.reason, "layer is damaged" in one.cause) for one in host.errors.faults()]
    assert found == ([("EngineError", True)] if is_reported else [])
