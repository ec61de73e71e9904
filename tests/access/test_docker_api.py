"""Who may use each route of the Docker API. A new one fails until it has a row here."""

import json

import pytest

from swarmpy.dockerapi.app import ENGINE_ROUTES, SWARM_ROUTES, DockerApp
from swarmpy.dockerapi.context import Attachments, Context, LocalNode
from swarmpy.dockerapi.engine.client import Engine
from swarmpy.dockerapi.remote import AccountAccess
from swarmpy.rpc.peer import PeerCertificate
from tests.access.matrix import ANYONE, CLUSTER, DENIED, matrix, respond
from tests.dockerapi.swarm.api import service
from tests.dockerapi.test_server import returning

pytestmark = pytest.mark.slow

REFUSED = "refused"
"""It fails in the same way for everyone, without calling the managers or the engine."""


def row(smallest, name="", body=None, **query):
    """`name` is the path's parameter. In it and in `body`, NS stands for the namespace."""
    return smallest, name, body, query


def file_rows(kind, name, reader):
    spec = {"Name": f"NS_{name}", "Labels": {"a": "b"}}
    return {
        f"GET /{kind}": row(ANYONE),
        f"POST /{kind}/create": row("edit", body={"Name": "NS_new", "Data": "eA=="}),
        f"GET /{kind}/{{id}}": row(reader, f"NS_{name}"),
        f"POST /{kind}/{{id}}/update": row("edit", f"NS_{name}", spec),
        f"DELETE /{kind}/{{id}}": row("edit", f"NS_{name}"),
    }


EXPECTED = {
    "GET /swarm": row(CLUSTER),
    "POST /swarm/update": row(CLUSTER, body={}),
    "GET /swarm/unlockkey": row(CLUSTER),
    **{
        f"POST /swarm/{verb}": row(REFUSED, body={}) for verb in ("init", "join", "leave", "unlock")
    },
    "GET /nodes": row(ANYONE),
    "GET /nodes/{id}": row(ANYONE, "w1"),
    "POST /nodes/{id}/update": row(CLUSTER, "w1", {"Role": "worker", "Availability": "drain"}),
    "DELETE /nodes/{id}": row(CLUSTER, "w1"),
    "GET /services": row(ANYONE, status="true"),
    "POST /services/create": row("edit", body=service("NS_new")),
    "GET /services/{id}": row("view", "NS_web"),
    "POST /services/{id}/update": row("edit", "NS_web", service("NS_web")),
    "DELETE /services/{id}": row("edit", "NS_web"),
    "GET /services/{id}/logs": row("view", "NS_web", stdout="1"),
    "GET /tasks": row(ANYONE),
    "GET /tasks/{id}": row("view", "NS-task"),
    "GET /tasks/{id}/logs": row("view", "NS-task", stdout="1"),
    **file_rows("configs", "conf", "view"),
    **file_rows("secrets", "key", "edit"),
    "GET /networks": row(ANYONE),
    "POST /networks/create": row("edit", body={"Name": "NS_new", "Driver": "overlay"}),
    "GET /networks/{name}": row("view", "NS_default"),
    "DELETE /networks/{name}": row("edit", "NS_default"),
    **{f"GET /{path}": row(ANYONE) for path in ("_ping", "version", "info")},
    "GET /events": row(ANYONE, since="1", until="2"),
    "GET /system/df": row(CLUSTER),
    "POST /networks/{name}/connect": row(CLUSTER, "NS_default", {"Container": "c"}),
    "POST /networks/{name}/disconnect": row(CLUSTER, "NS_default", {"Container": "c"}),
    "POST /containers/create": row(CLUSTER, body={}),
    "POST /containers/{name}/start": row(CLUSTER, "c"),
    "POST /containers/{name}/restart": row(CLUSTER, "c"),
    "GET /containers/json": row(CLUSTER),
    "GET /containers/{name}/json": row(CLUSTER, "c"),
    **{
        f"{method} /{{path}}": row(CLUSTER, "volumes")
        for method in ("GET", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")
    },
}


def test_every_route_has_an_expected_result():
    routes = {
        f"{method} {route.path_format}"
        for route in (*SWARM_ROUTES, *ENGINE_ROUTES)
        for method in route.methods - {"HEAD"}
    }
    assert routes == EXPECTED.keys()


def version_of(view, route, name):
    """Return the version that an update must quote."""
    table = route.split("/")[1]
    if not route.endswith("{id}/update") or table == "nodes":
        return 1
    return view.table(table).by("name" if table == "services" else "family", name)[0].version


async def test_each_role_may_use_exactly_its_routes(tmp_path, monkeypatch):
    monkeypatch.setattr("swarmpy.dockerapi.swarm.networks.ALLOCATION_WAIT_S", 0)
    node = LocalNode(
        id="m1",
        address="127.0.0.1",
        engine=Engine(f"unix://{tmp_path}/absent.sock"),
        attachments=Attachments(None, None, returning(None)),
        is_manager=lambda: True,
        managers=returning([]),
        networks=returning([]),
    )
    async with matrix() as swarm:
        apps = {}
        for role, client in swarm.clients.items():
            access = AccountAccess(client, PeerCertificate(), lambda _entry: None)
            apps[role] = access.guarded(DockerApp(Context(node, client, access)))
        for route, (smallest, *request) in EXPECTED.items():

            async def attempt(role, ns, route=route, request=request, smallest=smallest):
                (method, path), (name, body, query) = route.split(), request
                name, body = name.replace("NS", ns), json.dumps(body).replace("NS", ns)
                path = path.format(id=name, name=name, path=name)
                query = {**query, "version": version_of(swarm.store.view, route, name)}
                status, text = await respond(apps[role], method, path, body.encode(), query)
                # An object that the caller may not read does not exist for it.
                is_denied = status >= 400 if smallest == REFUSED else status in {403, 404}
                return DENIED if is_denied else (status, text)

            await swarm.check(route, CLUSTER if smallest == REFUSED else smallest, attempt)
