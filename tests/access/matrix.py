"""Two equal namespaces, an account for each role in one of them, and the check of one table row.

A row names the smallest role that may use an RPC or route on an object of its own namespace. No
role may use it on the other namespace, and no result may mention that namespace.
"""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from urllib.parse import urlencode

import grpc

from swarmpy.client.client import Client
from swarmpy.client.transport.connection import Connection
from swarmpy.core.auth.rbac import USER_PREFIX
from swarmpy.errors import Conflict
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.pb.images_pb2 import PushedImage
from swarmpy.pb.objects_pb2 import Event
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.store.tables import SCHEMAS
from tests.manager.one_manager import put
from tests.manager.two_managers import two_managers
from tests.support import builders

OWN, FOREIGN = "own", "foreign"
ROLES = ("none", "view", "edit", "admin")
ANYONE = "anyone"
"""It needs no role, and shows only what the caller may read."""
CLUSTER = "cluster-admin"
"""No role in a namespace suffices."""
ALLOWED = {
    ANYONE: ROLES,
    "view": ROLES[1:],
    "edit": ROLES[2:],
    "admin": ROLES[3:],
    CLUSTER: (),
}
DENIED = object()
COMPOSE = """
services:
  web:
    image: hello
    secrets: [key]
    configs: [conf]
    volumes: ["db:/db"]
    expose: [80]
    labels: {traefik.http.routers.web.rule: "Host(`NAME.example`)"}
  nightly: {image: hello, x-cron: "@daily"}
secrets: {key: {content: hush}}
configs: {conf: {content: text}}
volumes: {db: {}}
"""


def compose_text(namespace):
    return COMPOSE.replace("NAME", namespace)


def compose(namespace):
    return load_stack_text(compose_text(namespace), name=namespace, deployed={}).spec


class Matrix:
    def __init__(self, managers, administrator):
        self.address, self.store = managers.addresses["m1"], managers.stores["m1"]
        self.administrator, self.clients = administrator, {}
        self.backup_engine = managers.backup_engine
        self.mismatches = []
        self.save()

    def save(self):
        """Make the current objects those that each attempt starts with."""
        self._index = self.store.index
        self._rows = {
            schema.name: dict(self.store.view.table(schema.name).by_id())
            for schema in SCHEMAS
            if schema.name not in {"clusters", "nodes"}
        }

    def account_id(self, role):
        return self.store.view.accounts.resolve(f"{OWN}_{role}").id

    async def check(self, name, smallest, attempt):
        """Record where `attempt(role, namespace)`, which returns DENIED or a result, differs."""
        for namespace in [OWN] if smallest == ANYONE else [OWN, FOREIGN]:
            for role in ROLES:
                await self._restore()
                result = await attempt(role, namespace)
                is_expected = namespace == OWN and role in ALLOWED[smallest]
                if (result is not DENIED) != is_expected or FOREIGN in str(result):
                    outcome = "denied" if result is DENIED else str(result)[:200]
                    self.mismatches.append(f"{name} as {role} in {namespace}: {outcome}")

    async def _restore(self):
        """Undo the previous attempt. The leader's own tasks may write at the same time."""
        while self._index != self.store.index:
            with suppress(Conflict):
                async with self.store.update() as tx:
                    for table, saved in self._rows.items():
                        _restore_table(tx.table(table), tx.view.table(table).by_id(), saved)
                self._index = self.store.index


async def respond(app, method, path, body, query, headers=()):
    """Return the status and the body of the response."""
    scope = {
        "type": "http",
        "method": method,
        "path": path,
        "raw_path": path.encode(),
        "query_string": urlencode(query).encode(),
        "headers": list(headers),
        "state": {},
    }
    incoming, sent = asyncio.Queue(), []
    incoming.put_nowait({"type": "http.request", "body": body})

    async def send(message):
        sent.append(message)

    await app(scope, incoming.get, send)
    return sent[0]["status"], b"".join(message.get("body", b"") for message in sent[1:])


def _restore_table(writer, current, saved):
    for row_id in current.keys() - saved.keys():
        writer.delete(row_id)
    for row_id, row in saved.items():
        if row_id not in current:
            copy = type(row).FromString(row.SerializeToString())
            copy.version = 0
            writer.create(copy)
        elif current[row_id] is not row:
            with writer.edit(row_id) as edited:
                version = edited.version
                edited.CopyFrom(row)
                edited.version = version


async def _populate(admin, store, name):
    spec = compose(name)
    [service] = (await admin.deploy(spec)).services
    roles = ROLES[1:] if name == OWN else ()
    others = StackSpec(
        name=name,
        accounts=[{"name": f"{name}_{role}"} for role in ROLES],
        role_bindings=[
            {"name": f"{name}_{role}", "role": role, "users": [f"{USER_PREFIX}{name}:{role}"]}
            for role in roles
        ],
        load_balancers=[{"name": f"{name}_lb", "selector": {"a": "b"}, "ports": [{"port": 80}]}],
    )
    await admin.apply_objects(ApplyObjectsRequest(stacks=[others]))
    await admin.add_user("guest", namespace=name, role="view")
    await put(
        store,
        tasks=[builders.task(f"{name}-task", of=service, slot=1)],
        events=[Event(id=name, object_id=service.id, object_name=service.spec.name)],
        pushed_images=[PushedImage(id=name, namespace=name, name="app:1", node_ids=["w1"])],
    )


@asynccontextmanager
async def matrix(*, stores_kubernetes_objects=False):
    """Yield a `Matrix`, and then fail if one of its checks has."""
    async with two_managers() as managers, AsyncExitStack() as stack:
        store = managers.stores["m1"]

        async def connect(*metadata):
            address = managers.addresses["m1"]
            connection = Connection([address], grpc.aio.insecure_channel, metadata=metadata)
            return await stack.enter_async_context(Client(connection))

        admin = await connect()
        for name in (OWN, FOREIGN):
            await _populate(admin, store, name)
        if stores_kubernetes_objects:
            await managers.start_migration()
        found = Matrix(managers, admin)
        for role in ROLES:
            found.clients[role] = await connect(("who", f"account:{found.account_id(role)}"))
        yield found
        assert not found.mismatches, "\n".join(found.mismatches)
