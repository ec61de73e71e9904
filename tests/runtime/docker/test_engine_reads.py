"""Many tasks that ask the engine the same question cause few requests and connections."""

import asyncio
import json
import socketserver
import threading
from http.server import BaseHTTPRequestHandler
from types import SimpleNamespace

import pytest

from swarmpy.runtime.docker.client import MAX_CONCURRENT_CALLS, Engine


@pytest.fixture
def host(tmp_path):
    """A client, and an engine that numbers its responses and can hold them back."""
    host = SimpleNamespace(paths=[], connections=0, responding=threading.Event())
    host.responding.set()

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def setup(self):
            super().setup()
            host.connections += 1

        def do_GET(self):
            host.paths.append(self.path.removeprefix("/v1.41"))
            body = json.dumps(
                {"ApiVersion": "1.41", "Id": "c0ffee", "Number": len(host.paths)}
            ).encode()
            host.responding.wait()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    with socketserver.ThreadingUnixStreamServer(str(tmp_path / "s"), Handler) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        host.engine = Engine(f"unix://{tmp_path}/s")
        host.engine.client()
        host.paths.clear()
        yield host
        host.responding.set()
        host.engine.close()
        server.shutdown()


async def inspect(host, name):
    found = await host.engine.read("inspect", name, lambda client: client.inspect_container(name))
    return found["Number"]


async def hold_requests(host, group, count):
    """Return the callers of that many requests, once the engine has received them all."""
    host.responding.clear()
    callers = [group.create_task(inspect(host, f"held{number}")) for number in range(count)]
    while len(host.paths) < count:
        await asyncio.sleep(0.001)
    return callers


async def test_callers_share_a_queued_request_even_if_one_is_cancelled(host):
    async with asyncio.TaskGroup() as group:
        await hold_requests(host, group, MAX_CONCURRENT_CALLS)
        first, *others = [group.create_task(inspect(host, "web")) for _ in range(20)]
        await asyncio.sleep(0)
        first.cancel()
        await asyncio.sleep(0)
        host.responding.set()
    assert len({one.result() for one in others}) == 1
    assert host.paths.count("/containers/web/json") == 1


async def test_a_caller_never_gets_the_answer_to_a_request_that_was_already_sent(host):
    async with asyncio.TaskGroup() as group:
        [earlier] = await hold_requests(host, group, 1)
        later = group.create_task(inspect(host, "held0"))
        await asyncio.sleep(0)
        host.responding.set()
    assert (earlier.result(), later.result()) == (1, 2)


async def test_requests_for_different_containers_use_one_connection(host):
    await inspect(host, "first")
    before = host.connections
    for number in range(30):
        await inspect(host, f"web{number}")
    assert host.connections == before


async def test_the_engine_describes_itself_once_until_it_restarts(host):
    engine = host.engine
    await asyncio.gather(*(call() for call in [engine.id_mapping, engine.security_options] * 20))
    assert host.paths == ["/info"]
    engine.forget_configuration()
    await engine.security_options()
    assert host.paths == ["/info", "/info"]
