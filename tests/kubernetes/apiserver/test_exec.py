"""Commands in pods, over a WebSocket."""

import asyncio

import pytest

from swarmpy.kubernetes.apiserver.pods import PROTOCOLS, STATUS
from tests.kubernetes.apiserver.simulated import with_api

pytestmark = pytest.mark.slow


def test_a_client_that_disconnects_before_the_exit_status_is_not_a_server_error():
    async def scenario(api):
        pods = "/api/v1/namespaces/shop/pods"
        items = (await api("GET", pods)).body["items"]
        pod = next(item for item in items if item["status"]["phase"] == "Running")
        scope = {
            "type": "websocket",
            "path": f"{pods}/{pod['metadata']['name']}/exec",
            "query_string": b"command=true",
            "headers": [(b"host", b"localhost")],
            "subprotocols": list(PROTOCOLS),
        }
        incoming, lost = asyncio.Queue(), []
        incoming.put_nowait({"type": "websocket.connect"})

        async def send(message):
            if message.get("bytes", b"").startswith(bytes([STATUS])):
                lost.append(message)
                raise ConnectionResetError

        await api.app(scope, incoming.get, send)
        assert len(lost) == 1

    with_api(scenario)
