"""Third-party WebSocket clients and servers work through the router."""

import ssl
import threading
from collections.abc import Iterator

import pytest
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed
from websockets.sync.server import ServerConnection, serve

from tests.ingress.support.certificates import certificate
from tests.ingress.support.harness import Harness, run_worker, table


def echo(connection: ServerConnection) -> None:
    for message in connection:
        if message == "end":
            connection.close(4000, "as you wish")
        else:
            connection.send(message)


@pytest.fixture(scope="module")
def router() -> Iterator[Harness]:
    with serve(echo, "127.0.0.1", 0, max_size=None) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        port: int = server.socket.getsockname()[1]
        with run_worker(table(port), [certificate("shop.example")]) as running:
            yield running
        server.shutdown()
        thread.join()


@pytest.mark.parametrize("scheme", ["ws", "wss"])
async def test_messages_and_close_reason_pass_through(router: Harness, scheme: str) -> None:
    """The threaded client is not used, because about 1 % of its TLS handshakes hang under load."""
    tls_context = ssl._create_unverified_context() if scheme == "wss" else None
    url = f"{scheme}://127.0.0.1:{router.tls_port if tls_context else router.port}/chat"
    async with connect(url, ssl=tls_context, max_size=None) as client:
        long: list[str | bytes] = ["hello", b"", b"\0" * 3_000_000]
        for message in [*long, *(f"number {n}" for n in range(1000))]:
            await client.send(message)
            assert await client.recv() == message
        pong = await client.ping()
        await pong
        await client.send("end")
        with pytest.raises(ConnectionClosed) as ended:
            await client.recv()
        assert ended.value.rcvd is not None
        assert (ended.value.rcvd.code, ended.value.rcvd.reason) == (4000, "as you wish")
