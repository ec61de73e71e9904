"""The stack editor against real managers."""

import json

import pytest

from swarmpy.core.container.images import replace_image
from swarmpy.core.model.pod import all_containers
from swarmpy.daemon.clock import SystemClock
from swarmpy.dashboard.actions import Actions
from swarmpy.dashboard.auth import Session
from swarmpy.dashboard.cache import SwarmState
from swarmpy.dashboard.pages import editor, variables
from swarmpy.dashboard.permissions import Permissions
from swarmpy.dashboard.seen import seen_stack
from swarmpy.dashboard.views import Params, ViewContext
from swarmpy.errors import (
    AlreadyExists,
    InvalidInput,
    InvalidManifest,
    NotFound,
    PermissionDenied,
    StateConflict,
    WrongState,
)
from swarmpy.manifest.load import load_stack
from swarmpy.pb.specs_pb2 import StackSpec
from tests.dashboard.tab import open_tab
from tests.manager.team import team
from tests.manager.tenants import tenants

SHOP = """\
# The shop.
services:
  web:
    image: web:${TAG:-1}
    secrets: [word]
    configs: [text, binary]
    deploy: {replicas: 1}
secrets:
  word: {environment: WORD}
configs:
  text: {file: text}
  binary: {file: binary}
"""


async def deploy_file(client, directory, **variables: str) -> None:
    (directory / "shop.yaml").write_text(SHOP)
    (directory / "text").write_text("costs $5\n")
    (directory / "binary").write_bytes(b"\xff\x00")
    environment = {"WORD": "canary", **variables}
    await client.deploy(
        load_stack([directory / "shop.yaml"], name="shop", environment=environment).spec
    )


async def source_of(client, name: str = "shop", **others) -> dict:
    params = Params({"name": name, **others})
    ctx = ViewContext(Session(client, ""), SwarmState(), Permissions(client), SystemClock(), params)
    [found] = [item async for item in editor.source(ctx)]
    return found


async def plan(client, text: str, **params) -> dict:
    return (await editor.plan(client, Params({"name": "shop", "text": text, **params}))).model()


async def deploy(client, text: str, planned: dict, **params) -> None:
    values = {"name": "shop", "text": text, **planned["params"], **params}
    await Actions().run("deploy_stack", client, Params(values))


async def test_apply_deploys_a_stored_variable_with_the_image_that_runs(tmp_path) -> None:
    file = tmp_path / "compose.yaml"
    file.write_text("services: {web: {build: ., environment: [KEY], pre_start: [{command: a}]}}")
    params = Params({"name": "shop"})
    async with team() as swarm:
        client = swarm.admin
        await client.update_stack_variables("shop", {"KEY": "1"})
        loaded = load_stack([file], name="shop", environment={}, stored=lambda _: {"KEY": "1"})
        replace_image(loaded.spec, "shop-web", "shop-web:built")
        await client.deploy_loaded(loaded)
        assert "already" in (await variables.apply(client, params))["message"]
        await client.update_stack_variables("shop", {"KEY": "2"})
        await variables.apply(client, params)
        containers = all_containers((await client.service("shop_web")).spec.task)
        found = [(one.image, one.environment["KEY"]) for one in containers]
        assert found == [("shop-web:built", "2")] * 2


async def test_the_sdk_deploys_no_file_that_a_stored_value_selects(tmp_path) -> None:
    file = tmp_path / "compose.yaml"
    file.write_text("services: {web: {image: web}}\nconfigs: {app: {file: $CONF}}")
    (tmp_path / ".env").write_text("TOKEN=private")
    async with team() as swarm:
        await swarm.admin.update_stack_variables("shop", {"CONF": ".env"})
        with pytest.raises(InvalidManifest, match="CONF selects"):
            await swarm.admin.deploy_stack("shop", file)


async def test_an_edit_keeps_the_content_of_secrets_and_configs(tmp_path) -> None:
    async with tenants() as swarm:
        await deploy_file(swarm.admin, tmp_path)
        found = await source_of(swarm.admin)
        assert found == {
            "text": SHOP,
            "seen": seen_stack(swarm.store.view.stacks.resolve("shop")),
            "exported": False,
            "missing": [],
            "follows": "",
            "stored": [],
        }
        text = SHOP.replace("replicas: 1", "replicas: 2")
        planned = await plan(swarm.admin, text)
        [change] = planned["changes"]
        assert change["fields"] == [["replicated.replicas", "1", "2"]]
        assert "canary" not in json.dumps(planned)
        assert swarm.service("shop_web").spec.replicated.replicas == 1
        await deploy(swarm.admin, text, planned)
        assert swarm.service("shop_web").spec.replicated.replicas == 2
        assert [row.spec.data for row in swarm.store.view.secrets.by("family", "shop_word")] == [
            b"canary"
        ]
        with pytest.raises(StateConflict):
            await deploy(swarm.admin, SHOP, planned)


async def test_project_files_are_exported_as_secrets_that_keep_their_content(tmp_path) -> None:
    file = tmp_path / "shop.yaml"
    file.write_text(
        "services: {web: {image: web, volumes: ['./conf:/c:ro', './conf/a:/a:ro'], "
        "deploy: {placement: {constraints: [node.role == manager]}}}}"
    )
    (tmp_path / "conf").mkdir()
    (tmp_path / "conf/a").write_text("canary")
    loaded = load_stack([file], name="shop", environment={})
    async with team() as swarm:
        await swarm.admin.deploy(loaded.spec, bind_sources=loaded.bind_sources)
        found = await source_of(swarm.admin)
        assert (found["exported"], found["missing"]) == (True, [])
        assert "swarmpy.project-file: ./conf/a" in found["text"]
        assert "canary" not in found["text"]
        assert (await plan(swarm.admin, found["text"]))["changes"] == []
        [error, _] = (await plan(swarm.admin, found["original"]))["errors"]
        assert "swarmpy stack deploy" in error["text"]


async def test_a_file_that_depended_on_variables_is_exported_without_changes(tmp_path) -> None:
    async with tenants() as swarm:
        await deploy_file(swarm.admin, tmp_path, TAG="7")
        found = await source_of(swarm.admin)
        assert found["exported"]
        assert "web:7" in found["text"]
        assert "costs $$5" in found["text"]
        assert "canary" not in found["text"]
        assert (await plan(swarm.admin, found["text"]))["changes"] == []


async def test_variables_are_substituted_and_set_a_secret_but_are_not_stored(
    tmp_path, monkeypatch
) -> None:
    monkeypatch.setenv("TAG", "from-the-server")
    async with tenants() as swarm:
        await deploy_file(swarm.admin, tmp_path, TAG="7")
        assert (await source_of(swarm.admin))["original"] == SHOP
        for text, tag, word in (("TAG", "1", "canary"), ("TAG=8\nWORD='a $b'", "8", "a $b")):
            planned = await plan(swarm.admin, SHOP, variables=text)
            assert word not in json.dumps(planned)
            await deploy(swarm.admin, SHOP, planned, variables=text)
            [container] = swarm.service("shop_web").spec.task.containers
            assert container.image == f"web:{tag}"
            assert swarm.store.view.secrets.get(container.secrets[0].id).spec.data == word.encode()
        assert (await swarm.admin.stack("shop")).stack.source == SHOP
        [error] = (await plan(swarm.admin, SHOP, variables="A=1\nnot valid"))["errors"]
        assert (error["line"], error["text"][:12]) == (0, "variables:2:")


async def test_a_stored_value_that_was_replaced_is_shown_only_on_request() -> None:
    text = "services: {web: {image: web, environment: {URL: 'db://u:${KEY}@db'}}}"
    async with team() as swarm:
        await swarm.admin.update_stack_variables("shop", {"KEY": "canary-1"})
        await deploy(swarm.admin, text, await plan(swarm.admin, text))
        await swarm.admin.update_stack_variables("shop", {"KEY": "canary-2"})
        found = await source_of(swarm.admin)
        assert (found["text"], found["stored"], found["export_hidden"]) == (text, ["KEY"], True)
        assert "canary" not in json.dumps(found)
        assert "canary-1" in (await source_of(swarm.admin, show_values=True))["text"]


async def test_a_new_stack_cannot_replace_one_but_can_fill_an_empty_namespace() -> None:
    text = "services: {web: {image: web}}"
    async with tenants() as swarm, open_tab(swarm.admin) as tab:
        for name in ("a", "other"):
            assert (await tab.open("new_stack", name=name))["taken"] == ""
            assert (await plan(swarm.admin, text, name=name, new=True))["changes"]
        assert (await tab.open("new_stack", name="b"))["taken"] == "b"
        with pytest.raises(AlreadyExists, match="'b' already exists"):
            await plan(swarm.admin, text, name="b", new=True)


async def test_what_cannot_be_edited_is_refused() -> None:
    async with tenants() as swarm:
        with pytest.raises(WrongState, match="not deployed from a Compose file"):
            await source_of(swarm.admin, "b")
        with pytest.raises(PermissionDenied):
            await plan(swarm.ed, "not: [yaml")
        with pytest.raises(InvalidInput, match="larger than 1 MiB"):
            await plan(swarm.admin, "#" * (editor.TEXT_MAX_BYTES + 1))
        for index in ("", "0", "-1", "9" * 20):
            with pytest.raises(InvalidInput, match="index"):
                await deploy(swarm.admin, "services: {a: {image: a}}", {"params": {"index": index}})
        [error] = (await plan(swarm.admin, "services:\n  a: [\n"))["errors"]
        assert error["line"] == 3


async def test_only_a_stacks_own_content_can_be_kept() -> None:
    async with tenants() as swarm:
        spec = StackSpec(name="shop", secrets=[{"name": "b_pw"}])
        with pytest.raises(NotFound, match="has no secret 'b_pw'"):
            await swarm.admin.deploy(spec, keep_content=[("secret", "b_pw")])


async def test_a_plan_hides_environment_values_until_they_are_requested() -> None:
    text = "services: {web: {image: web, environment: {A: %s}}}"
    async with tenants() as swarm:
        await deploy(swarm.admin, text % "one", await plan(swarm.admin, text % "one"))
        [change] = (await plan(swarm.admin, text % "two"))["changes"]
        assert change["fields"][0][1:] == ["(old value)", "(new value)", "one", "two"]


async def test_a_plan_reports_the_leaders_findings() -> None:
    text = "services: {web: {image: web}}"
    async with tenants() as swarm:
        await deploy(swarm.admin, text, await plan(swarm.admin, text))
        await swarm.admin.scale("shop_web", 2)
        planned = await plan(swarm.admin, text)
        assert any("shop_web" in one["text"] for one in planned["warnings"])
        assert planned["risks"] == []
