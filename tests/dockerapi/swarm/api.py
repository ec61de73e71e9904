"""Calls the swarm routes in-process, with an SDK client of a test manager."""

import asyncio
import json
from urllib.parse import urlencode

from starlette.applications import Starlette

from swarmpy.dockerapi.errors import EXCEPTION_HANDLERS
from swarmpy.dockerapi.swarm.routes import ROUTES
from tests.kubernetes.apiserver.simulated import with_api


class Docker:
    """Calling it returns the status and the parsed body."""

    def __init__(self, client):
        self.client = client
        self.app = Starlette(routes=ROUTES, exception_handlers=EXCEPTION_HANDLERS)

    async def __call__(self, method, path, body=None, headers=(), **query):
        texts = {k: json.dumps(v) if isinstance(v, dict) else v for k, v in query.items()}
        scope = {
            "type": "http",
            "method": method,
            "path": path,
            "query_string": urlencode(texts).encode(),
            "headers": list(headers),
            "state": {"client": self.client, "api_version": (1, 52)},
        }
        incoming, sent = asyncio.Queue(), []
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        incoming.put_nowait({"type": "http.request", "body": data})

        async def send(message):
            sent.append(message)

        await self.app(scope, incoming.get, send)
        content = b"".join(message["body"] for message in sent[1:])
        return sent[0]["status"], json.loads(content or b"null")

    async def get(self, path, **query):
        status, body = await self("GET", path, **query)
        assert status == 200, body
        return body

    async def create(self, spec, kind="services", **options):
        status, body = await self("POST", f"/{kind}/create", spec, **options)
        assert status == 201, body
        return body

    async def update(self, name, change=lambda _spec: None, **query):
        row = await self.get(f"/services/{name}")
        change(row["Spec"])
        version = row["Version"]["Index"]
        return await self("POST", f"/services/{name}/update", row["Spec"], version=version, **query)

    async def spec(self, name, which="Spec"):
        return (await self.get(f"/services/{name}"))[which]


def simulated(scenario):
    """Make a test of `scenario(docker, api)`, which runs in a simulated swarm."""

    def test():
        with_api(lambda api: scenario(Docker(api.client), api), populated=False)

    return test


def service(name="web", *, container=None, task=None, **fields):
    template = {"ContainerSpec": {"Image": "hello:1", **(container or {})}, **(task or {})}
    return {"Name": name, "TaskTemplate": template, **fields}
