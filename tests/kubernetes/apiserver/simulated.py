"""The Kubernetes API in front of a simulated swarm: real manager and agents, virtual time."""

import asyncio
import copy
import functools
import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from swarmpy.client.client import Client
from swarmpy.client.transport.connection import Connection
from swarmpy.kubernetes.apiserver.server import ApiServer
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.kubernetes.update.batch import apply_documents
from swarmpy.kubernetes.update.manifest import read_manifests
from swarmpy.kubernetes.update.prepare import WriteOptions
from swarmpy.kubernetes.update.resource import fetch_kinds
from swarmpy.manager.forwarding import FOR_ACCOUNT
from swarmpy.pb.control_pb2 import APPLY_MODE_ANY
from tests.support.fakes.network.memory_transport import MemoryTransport
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import API_PORT, PEOPLE, Swarm

JSON = "application/json"
MERGE_PATCH = "application/merge-patch+json"
PROTOBUF = "application/vnd.kubernetes.protobuf"
CORE = "/api/v1/namespaces/shop"
APPS = "/apis/apps/v1/namespaces/shop"
OBJECTS = Path(__file__).with_name("objects.yaml").read_text()


def manifests(name):
    """Return kind -> manifest, with names that start with `name`."""
    return copy.deepcopy(_parsed_manifests(name))


@functools.cache
def _parsed_manifests(name):
    return {item["kind"]: item for item in yaml.safe_load_all(OBJECTS.replace("NAME", name))}


def field(number, data):
    """Encode a length-delimited protobuf field."""
    assert len(data) < 128
    return bytes([number << 3 | 2, len(data)]) + data


def protobuf(kind, raw, version=b"v1"):
    return b"k8s\0" + field(1, field(1, version) + field(2, kind.encode())) + field(2, raw)


@dataclass(frozen=True)
class Reply:
    code: int
    body: Any
    warnings: list[str]


class SimulatedApi:
    def __init__(self, swarm, account_id="", feeds=None, manager="m1"):
        self.swarm = swarm
        transport = MemoryTransport(swarm.network, PEOPLE, swarm.hosts["m1"].identity)
        address, metadata = f"{manager}:{API_PORT}", [(FOR_ACCOUNT, account_id)]
        self.client = Client(Connection([address], transport.channel, metadata=metadata))
        self.api = ApiServer(self.client, swarm.hosts["m1"].clock.now, feeds)
        self.app = self.api.app()

    @property
    def store(self):
        return self.swarm.stores()["m1"]

    def state(self):
        """Return the commit index and the serialized store."""
        return self.store.index, b"".join(self.store.as_bytes())

    async def apply(self, *objects, container_labels=()):
        text = yaml.safe_dump_all(objects)
        request = load_objects([("objects", text)], namespace="shop").builder.request()
        for service in request.stacks[0].services:
            service.task.containers[0].labels.update(dict(container_labels))
        await self.client.apply_objects(request)

    async def apply_text(self, text, mode=APPLY_MODE_ANY, *, lenient=True, namespace="shop"):
        """Do what `swarmpy apply -n shop` does."""
        custom = await fetch_kinds(self.client)
        loaded = read_manifests(
            [("app.yaml", text)], namespace=namespace, stored_kinds=lambda: custom
        )
        now_s = self.swarm.hosts["m1"].clock.now()
        return await apply_documents(
            self.client, loaded.documents, mode, WriteOptions(lenient=lenient), now_s
        )

    async def populate(self):
        """Create the objects called `old` in namespace `shop`, and wait for the store to settle."""
        old = manifests("old")
        mounted = manifests("mounted")["PersistentVolumeClaim"]
        target = manifests("new")["Deployment"] | _named("target")
        await self.apply_text(yaml.safe_dump_all([*old.values(), mounted, target]))
        await self.swarm.run_for(15)

    async def __call__(self, method, url, body=None, content_type=JSON, headers=()):
        sent = []

        async def send(message):
            sent.append(message)

        await self.request(method, url, send, body, {"content-type": content_type, **dict(headers)})
        start, *chunks = sent
        warnings = [value.decode() for name, value in start["headers"] if name == b"warning"]
        return Reply(
            start["status"], json.loads(b"".join(item["body"] for item in chunks)), warnings
        )

    async def watch(self, url, events=None, headers=()):
        """Return the events of a watch when it ends. They are appended to `events` on arrival."""
        events = [] if events is None else events

        async def send(message):
            events.extend(map(json.loads, message.get("body", b"").splitlines()))

        await self.request("GET", f"{url}&watch=true", send, None, dict(headers))
        return events

    async def request(self, method, url, send, body, headers):
        path, _, query = url.partition("?")
        if not isinstance(body, bytes):
            body = b"" if body is None else json.dumps(body).encode()
        scope = {
            "type": "http",
            "method": method,
            "path": path,
            "query_string": query.encode(),
            "headers": [
                (k.encode(), v.encode()) for k, v in {"host": "localhost", **headers}.items()
            ],
        }
        incoming = asyncio.Queue()
        incoming.put_nowait({"type": "http.request", "body": body})
        await self.app(scope, incoming.get, send)


def _named(name):
    return {"metadata": {"name": name}}


async def account_with(api, rule, binding_kind="RoleBinding"):
    """Create an account in `shop` that has one RBAC rule, and return its id."""
    group = "rbac.authorization.k8s.io"
    header = {"apiVersion": f"{group}/v1", **_named("operator")}
    binding = {
        "kind": binding_kind,
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": "operator"},
        "subjects": [{"kind": "ServiceAccount", "name": "operator", "namespace": "shop"}],
    }
    account = {"apiVersion": "v1", "kind": "ServiceAccount"}
    objects = (account, {"kind": "ClusterRole", "rules": [rule]}, binding)
    await api.apply_text(yaml.safe_dump_all(header | obj for obj in objects))
    return api.store.view.accounts.resolve("shop_operator").id


def with_api(scenario, *, populated=True):
    """Run `scenario(api)` against a swarm of one manager and two workers."""

    async def main(_rng):
        async with Swarm(1, managers=1, workers=2) as swarm:
            api = SimulatedApi(swarm)
            if populated:
                await api.populate()
            try:
                await scenario(api)
            finally:
                await api.client.close()

    run(main, 1)
