"""A caller who may not read secrets sees no password in any API, and cannot deploy a mask."""

import json
import time
from itertools import islice

import grpc
import pytest

from swarmpy.core.auth.rbac import USER_PREFIX
from swarmpy.core.stack.masking import masked
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.apiserver.reading.feeds import Feeds
from swarmpy.kubernetes.apiserver.server import ApiServer
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from tests.access import test_grpc
from tests.access.matrix import OWN, compose_text, matrix, respond
from tests.access.test_kubernetes_api import routes

pytestmark = pytest.mark.slow

PASSWORD = "hushed"
"""Every value that has to be hidden starts with this."""
PARTS = """
    environment: {DB_PASSWORD: hushed-stored, MODE: hushed-plain}
    command: [serve, --requirepass=hushed-command, --mode, hushed-plain]
    healthcheck: {test: "check -phushed-stored"}
    secrets: [key]"""
SHARE = 'db: {driver_opts: {type: cifs, device: //nas/db, o: "username=u,password=hushed-share"}}'
STORED = {"DB_PASSWORD": "hushed-stored", "CACHE_PASSWORD": "hushed-command"}
DEPLOYMENTS = f"/apis/apps/v1/namespaces/{OWN}/deployments"


def spec_with_passwords():
    text = compose_text(OWN).replace("\n    secrets: [key]", PARTS)
    text = text.replace("volumes: {db: {}}", f"volumes: {{db: {{}}, share{SHARE[2:]}}}")
    text = text.replace('["db:/db"]', '["db:/db", "share:/share"]')
    return load_stack_text(text, name=OWN, deployed={}).spec


async def add_passwords(swarm):
    await swarm.administrator.update_stack_variables(OWN, STORED)
    await swarm.administrator.deploy(spec_with_passwords(), ignore_stored=True)
    swarm.save()


async def kubernetes(client, method, path, body=None, feeds=None):
    headers = [(b"host", b"localhost"), (b"content-type", b"application/json")]
    app = ApiServer(client, time.time, feeds).app()
    status, text = await respond(app, method, path, json.dumps(body).encode(), {}, headers)
    assert status in {200, 201}, text
    return text.decode()


async def test_no_method_returns_a_password_to_a_viewer():
    methods = test_grpc.SERVICES["Control"].methods_by_name
    async with matrix() as swarm, grpc.aio.insecure_channel(swarm.address) as channel:
        await add_passwords(swarm)

        async def revealing(role):
            found = set()
            for name, (smallest, request) in test_grpc.EXPECTED.items():
                if smallest in {"anyone", "view"}:
                    caller = swarm.account_id(role)
                    result = await test_grpc.call(channel, methods[name], caller, request(OWN))
                    found.update([name] if PASSWORD in str(result) else [])
            return found

        assert await revealing("edit") >= {"GetService", "ListServices", "ListVolumes", "Watch"}
        assert await revealing("view") == set()


async def test_no_kind_of_the_kubernetes_api_shows_a_password_to_a_viewer():
    async with matrix(stores_kubernetes_objects=True) as swarm:
        await add_passwords(swarm)
        feeds = Feeds(swarm.administrator)  # as on a manager's port
        lists = [
            path for smallest, _, path, _ in islice(routes(), len(KINDS)) if smallest == "view"
        ]

        async def revealing(role):
            found = set()
            for path in (*lists, f"{DEPLOYMENTS}/web"):
                text = await kubernetes(
                    swarm.clients[role], "GET", path.replace("NS", OWN), None, feeds
                )
                found.update([path.rpartition("/")[2]] if PASSWORD in text else [])
            return found

        try:
            assert await revealing("edit") >= {"deployments", "replicasets", "web"}
            assert await revealing("view") == set()
        finally:
            await feeds.close()


async def test_a_replaced_value_stays_hidden_in_the_history():
    async with matrix() as swarm:
        await add_passwords(swarm)
        await swarm.administrator.update_stack_variables(OWN, {"CACHE_PASSWORD": "next"})
        history = str(await swarm.clients["view"].stack_revisions(OWN))
        assert PASSWORD not in history
        assert "--requirepass=<hidden:CACHE_PASSWORD" in history


async def test_an_export_and_a_plan_have_a_stored_value_only_on_request():
    async with matrix() as swarm:
        await add_passwords(swarm)
        editor, quiet = swarm.clients["edit"], {"on_finding": lambda _finding: None}
        assert "--requirepass=${CACHE_PASSWORD:?}" in await editor.export_stack(OWN, **quiet)
        assert "hushed-command" in await editor.export_stack(OWN, show_values=True, **quiet)
        changed = spec_with_passwords()
        changed.services[0].task.containers[0].args.append("--more")
        [field] = (one for x in (await editor.plan_stack(changed)).changes for one in x.fields)
        assert "hushed-command" in field.after
        assert "hushed-command" not in str(masked(field))


async def test_a_masked_export_cannot_be_deployed():
    async with matrix() as swarm:
        await add_passwords(swarm)
        text = await swarm.clients["view"].export_stack(
            OWN, show_values=True, on_finding=lambda _finding: None
        )
        assert PASSWORD not in text
        text = text.replace("file: ./key", "content: key").replace(OWN, "copy")
        text = text.replace("//nas/db", "//nas/copy")
        with pytest.raises(InvalidInput, match="mask of a hidden value"):
            await swarm.administrator.deploy(load_stack_text(text, name="copy", deployed={}).spec)


async def test_a_mask_that_is_written_back_keeps_its_value():
    async with matrix(stores_kubernetes_objects=True) as swarm:
        container = {"name": "c", "image": "hello", "env": [{"name": "KEY", "value": "hushed-1"}]}
        template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [container]}}
        spec = {"selector": {"matchLabels": {"a": "b"}}, "template": template}
        obj = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "k"}}
        applied = json.dumps(obj | {"spec": spec})
        obj["metadata"]["annotations"] = {
            "kubectl.kubernetes.io/last-applied-configuration": applied
        }
        await kubernetes(swarm.administrator, "POST", DEPLOYMENTS, obj | {"spec": spec})
        rule = {"verbs": ["update"], "groups": ["apps"], "resources": ["deployments"]}
        binding = {"name": "writer", "role": "writer", "users": [f"{USER_PREFIX}{OWN}:view"]}
        await swarm.administrator.apply_objects(
            ApplyObjectsRequest(
                roles=[{"name": "writer", "rules": [rule]}], role_bindings=[binding]
            )
        )
        viewer = swarm.clients["view"]
        for path in (DEPLOYMENTS, DEPLOYMENTS.replace("deployments", "replicasets")):
            assert PASSWORD not in await kubernetes(viewer, "GET", path)
        read = json.loads(await kubernetes(viewer, "GET", f"{DEPLOYMENTS}/k"))
        del read["metadata"]["resourceVersion"]
        read["spec"]["template"]["spec"]["containers"][0]["image"] = "hello:2"
        assert PASSWORD not in await kubernetes(viewer, "PUT", f"{DEPLOYMENTS}/k", read)
        [stored] = (await swarm.administrator.service(f"{OWN}_k")).spec.task.containers
        assert (stored.image, stored.environment["KEY"]) == ("hello:2", "hushed-1")
