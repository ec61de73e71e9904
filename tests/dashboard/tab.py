"""A browser tab's WebSocket and actions, without a browser."""

import asyncio
import json
import socket
import urllib.error
import urllib.request
from contextlib import asynccontextmanager

from websockets.asyncio.client import connect

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.daemon.clock import SystemClock
from swarmpy.dashboard.app import create_app
from swarmpy.dashboard.auth import LocalAuthenticator
from swarmpy.httpapi.server import serve_http


class Tab:
    def __init__(self, address: str, connection) -> None:
        self.address, self.connection, self._id = address, connection, 0

    async def open(self, view: str, **params) -> dict:
        """Subscribe to a view in place of the last one, and return its first message."""
        await self.connection.send(json.dumps({"id": self._id}))
        self._id += 1
        await self.connection.send(json.dumps({"id": self._id, "view": view, "params": params}))
        return await self.next()

    async def next(self) -> dict:
        async with asyncio.timeout(30):
            while (message := json.loads(await self.connection.recv())).get("id") != self._id:
                pass
        return message["data"] if "data" in message else message["error"]

    async def plan(self, action: str, body: object) -> dict:
        status, plan = await self.request(f"plans/{action}", body)
        assert status == 200, plan
        return plan

    async def post(self, action: str, body: object) -> tuple[int, dict]:
        return await self.request(f"actions/{action}", body)

    async def request(self, path: str, body: object) -> tuple[int, dict]:
        def send() -> tuple[int, dict]:
            url = f"http://{self.address}/api/{path}"
            try:
                response = urllib.request.urlopen(url, json.dumps(body).encode(), timeout=30)
            except urllib.error.HTTPError as error:
                response = error
            with response:
                return response.status, json.load(response)

        return await asyncio.to_thread(send)


@asynccontextmanager
async def open_tab(client, app_of=create_app):
    app = app_of(LocalAuthenticator(client), SystemClock())
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        async with TaskGroup() as group:
            server = group.create_task(serve_http(listener, app, ws="wsproto"))
            async with connect(f"ws://{address}/api/live") as connection:
                yield Tab(address, connection)
            server.cancel()


def names(page: dict) -> list[str]:
    return [row["name"] for row in page["rows"]]


def labels(service: dict) -> list[str]:
    return [offer["label"] for offer in service["offers"]]
