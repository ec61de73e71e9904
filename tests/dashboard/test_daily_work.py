"""The actions and views for everyday changes, through the routes and against real managers."""

import asyncio
import base64
import json

import pytest

from swarmpy.core.model.file_versions import newest_of
from swarmpy.dashboard import log_reader
from swarmpy.errors import NotFound, Unavailable
from swarmpy.manifest.load import load_stack, load_stack_text
from swarmpy.pb.control_pb2 import LogsResponse
from swarmpy.pb.git_pb2 import GitSource
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_BOUND, Event, Volume
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.pb.users_pb2 import AddUserResponse
from tests.dashboard.tab import labels, names, open_tab
from tests.manager.kubernetes.swarm import config_map, migrated, new, stored, write
from tests.manager.one_manager import put
from tests.manager.team import team
from tests.manager.tenants import tenants

APP = """
services:
  web:
    image: web
    command: [serve, --title, two words]
    environment: {MODE: fast}
    volumes: ["data:/data:ro"]
    secrets: [word]
    labels: {tier: front}
    deploy: {labels: {team: red}}
    x-swarmpy: {environment_from: [{secret: word, variable: WORD}]}
volumes: {data: {}}
secrets:
  word: {content: first, labels: {owner: red}}
"""


async def deploy(swarm, name: str = "a") -> None:
    await swarm.admin.deploy(load_stack_text(APP, name=name, deployed={}).spec)


async def take(tab, model: dict, label: str, **entered) -> dict:
    """Run an offer as its dialog does. Bytes are the content of a file."""
    [offer] = [offer for offer in model["offers"] if offer["label"] == label]
    params = {field["name"]: field["initial"] for field in offer["fields"]}
    for name, value in entered.items():
        if isinstance(value, bytes):
            params[f"content:{name.removeprefix('content')}"] = base64.b64encode(value).decode()
        else:
            params[name] = value
    params |= offer["params"]
    plan = await tab.plan(offer["action"], params)
    status, result = await tab.post(offer["action"], params | plan["params"])
    assert status == 200, result
    return result


def newest(swarm, table: str, family: str):
    return newest_of(swarm.store.view.table(table).by("family", family))


async def row_of(tab, view: str, family: str) -> dict:
    return next(row for row in (await tab.open(view))["rows"] if row["family"] == family)


async def test_a_secret_is_created_rotated_and_removed() -> None:
    async with tenants() as swarm, open_tab(swarm.admin) as tab:
        await take(tab, await tab.open("new_secret"), "New secret", name="db", content=b"\xff\r\n")
        assert newest(swarm, "secrets", "db").spec.data == b"\xff\r\n"
        await take(tab, await row_of(tab, "secrets", "db"), "Rotate", content=b"canary")
        assert newest(swarm, "secrets", "db").spec.data == b"canary"
        row = await row_of(tab, "secrets", "db")
        assert "canary" not in json.dumps(row)
        await take(tab, row, "Remove")
        assert newest(swarm, "secrets", "db") is None

        for body in ({}, {"content:": "not Base64"}, {"content:": "", "content:key": ""}):
            assert (await tab.post("create_secret", {"name": "db", **body}))[0] == 400


async def test_a_member_rotates_a_stacks_secret_and_its_service_follows() -> None:
    async with team() as swarm, open_tab(swarm.ed) as tab:
        await deploy(swarm)
        row = await row_of(tab, "secrets", "a_word")
        assert labels(row) == ["Rotate"], "a secret in use cannot be removed"
        await take(tab, row, "Rotate", content=b"second")
        secret = newest(swarm, "secrets", "a_word")
        assert (secret.spec.data, dict(secret.spec.labels)) == (b"second", {"owner": "red"})
        [container] = (await swarm.ed.service("a_web")).spec.task.containers
        assert container.secrets[0].id == secret.id

        [offer] = (await tab.open("new_secret"))["offers"]
        assert offer["fields"][1]["options"] == [["a", "a"]]
        for action, stack in (("update", "b"), ("update", ""), ("create", "b"), ("remove", "b")):
            body = {"name": "b_pw", "stack": stack, "declared_in": stack, "content:": "eA=="}
            status, result = await tab.post(f"{action}_secret", body)
            assert status == 403, (action, stack, result)


async def test_rotating_a_kubernetes_secret_changes_its_object_too() -> None:
    fields = {"metadata": {"annotations": {"a": "b"}}, "type": "example.com/login"}
    secret = new("v1", "Secret", "db", data={"user": "YQ==", "pw": "YQ=="}, **fields)
    async with migrated() as swarm, open_tab(swarm.ed) as tab:
        await write(swarm.admin, secret, config_map())
        await take(tab, await row_of(tab, "secrets", "a_db"), "Rotate", user=b"b", pw=b"c")
        assert dict(newest(swarm, "secrets", "a_db").spec.entries) == {"user": b"b", "pw": b"c"}
        rotated = stored(swarm, "Secret", "db")
        assert rotated["data"] == {"user": "Yg==", "pw": "Yw=="}
        assert (rotated["type"], rotated["metadata"]["annotations"]) == (fields["type"], {"a": "b"})

        [row] = (await tab.open("configs", name="a_settings"))["rows"]
        await take(tab, row, "Edit", key=b"2")
        assert stored(swarm, "ConfigMap", "settings")["data"] == {"key": "2"}


async def test_editing_one_key_of_a_config_keeps_the_others() -> None:
    async with tenants() as swarm, open_tab(swarm.admin) as tab:
        entries = {"a": b"1\n", "binary": b"\xff", "empty": b""}
        await swarm.admin.create_config("app", entries=entries, labels={"k": "v"})
        [row] = (await tab.open("configs", name="app"))["rows"]
        fields = row["offers"][0]["fields"]
        assert [(field["initial"], field["required"]) for field in fields] == [
            ("1\n", True),
            ("", True),  # a text field would damage it, so it must be uploaded
            ("", False),
        ]
        await take(tab, row, "Edit", a=b"2\n", binary=b"\xff")
        spec = newest(swarm, "configs", "app").spec
        assert (dict(spec.entries), dict(spec.labels)) == (entries | {"a": b"2\n"}, {"k": "v"})


async def test_a_registry_login_is_stored_with_the_managers_warning_and_removed() -> None:
    async with tenants() as swarm, open_tab(swarm.admin) as tab:
        login = {"registry": "registry.test", "username": "ann", "password": "canary"}
        result = await take(tab, await tab.open("registries"), "Add login", **login)
        [warning] = result["call_warnings"]
        assert "was not verified" in warning
        [row] = (await tab.open("registries"))["rows"]
        assert "canary" not in json.dumps(row)
        await take(tab, row, "Change", password="other")
        [changed] = swarm.store.view.registry_credentials
        assert (changed.username, changed.password) == ("ann", b"other")
        await take(tab, row, "Remove")
        assert await swarm.admin.registries() == []


async def test_the_command_that_adds_a_node_has_a_token_for_one_node() -> None:
    async with tenants() as swarm, open_tab(swarm.admin) as tab:
        offered = await tab.open("new_node")
        before = {token.id for token in await swarm.admin.tokens()}
        result = await take(tab, offered, "Add node", role="manager")
        [token] = [token for token in await swarm.admin.tokens() if token.id not in before]
        assert (token.role, token.uses_left) == (NODE_ROLE_MANAGER, 1)
        command = result["commands"][0][1].split()
        assert (command[:2], command[3]) == (["swarmpy", "join"], "--token")
        assert command[2] == "m1:2377"
        assert (await tab.post("add_node", {"role": "other"}))[0] == 400


async def test_a_member_is_offered_and_allowed_nothing_that_concerns_the_cluster() -> None:
    async with tenants() as swarm, open_tab(swarm.ed) as tab:
        assert labels(await tab.open("new_node")) == []
        assert (await tab.open("activity"))["empty"], "the services of b are not its own"
        login = {"registry": "registry.test", "username": "ann", "password": "x"}
        for action, body in (
            ("add_node", {"role": "worker"}),
            ("log_in_registry", login),
            ("log_out_registry", login),
            ("remove_stack", {"name": "b"}),
            ("remove_service", {"id": "b_web"}),
        ):
            assert (await tab.post(action, body))[0] == 403, action


async def test_a_namespaces_admin_manages_its_members_and_no_others() -> None:
    async with team() as swarm:
        await swarm.admin.add_user("other", "b", role="view")
        async with open_tab(await swarm.member("ann", "admin")) as tab:
            assert (await tab.open("access"))["members"]
            offered = await tab.open("new_member")
            assert offered["offers"][0]["fields"][1]["options"] == [["a", "a"]]
            result = await take(tab, offered, "Add member", name="bob")
            invitation = result["commands"][0][1].removeprefix("swarmpy user accept ")
            accepted = await swarm.accept(AddUserResponse(invitation=invitation))
            assert (accepted.user.name, accepted.user.roles) == ("bob", ["edit"])

            _, bob = (await tab.open("members"))["rows"]
            assert (bob["name"], bob["status"][0]) == ("bob", "active")
            await take(tab, bob, "Change", role="view")
            assert (await tab.open("members", search="bob"))["rows"][0]["roles"] == ["view"]
            await take(tab, bob, "Remove")
            assert names(await tab.open("members")) == ["ann"]
            for action in ("add_member", "change_member", "remove_member"):
                body = {"name": "other", "namespace": "b", "role": "view"}
                assert (await tab.post(action, body))[0] == 403
        async with open_tab(swarm.ed) as tab:
            assert not (await tab.open("access"))["members"]
            assert labels(await tab.open("new_member")) == []


async def test_a_member_deploys_rolls_back_and_removes_the_stack_of_its_namespace() -> None:
    text = """
    services: {web: {image: "web:${TAG}", secrets: [db]}}
    secrets: {db: {external: true, name: a_db}}
    """
    async with team() as swarm:

        async def opened(view: str, **params) -> dict:
            """A new tab has the current state at once."""
            async with open_tab(swarm.ed) as fresh:
                return await fresh.open(view, **params)

        async with open_tab(swarm.ed) as tab:
            assert await tab.open("new_stack") == {
                "any_name": False,
                "namespaces": ["a"],
                "taken": "",
            }
            empty = await tab.open("stack", id="a")
            assert (empty["can_create"], empty["can_deploy"]) == (True, False)
            assert labels(empty) == ["Follow a repository"]
            await take(tab, await tab.open("new_secret"), "New secret", name="db", content=b"1")
            for tag in (1, 2):
                body = {"name": "a", "text": text, "variables": f"TAG={tag}", "new": tag == 1}
                planned = (await tab.plan("deploy_stack", body))["params"]
                assert (await tab.post("deploy_stack", body | planned))[0] == 200, planned
            assert (await tab.post("deploy_stack", body | planned | {"name": "b"}))[0] == 403
            assert (await tab.open("stack_source", name="a"))["original"] == text
            assert not (await opened("access"))["deploy"], "no empty namespace is left"

            first = (await opened("stack_history", id="a"))["revisions"][-1]
            await take(tab, first, "Roll back")
            assert (await swarm.ed.service("a_web")).spec.task.containers[0].image == "web:1"
            await take(tab, await row_of(tab, "secrets", "a_db"), "Rotate", content=b"2")
            await take(tab, await opened("stack", id="a"), "Remove")
            assert all(row.removing for row in swarm.store.view.services.by("name", "a_web"))
            assert not (await swarm.ed.stack("a")).stack.removing
            assert newest(swarm, "secrets", "a_db").spec.data == b"2"


@pytest.mark.parametrize("volumes", [False, True])
async def test_a_stack_is_removed_and_its_volumes_only_on_request(volumes) -> None:
    async with tenants() as swarm, open_tab(swarm.admin) as tab:
        await deploy(swarm, "shop")
        await take(tab, await tab.open("stack", id="shop"), "Remove", volumes=volumes)
        view = swarm.store.view
        assert all(row.removing for row in view.services.by("name", "shop_web"))
        kept = [row for row in view.volumes.by("name", "shop_data") if not row.removing]
        assert bool(kept) != volumes


async def test_a_volume_shows_its_last_backup_and_its_standby() -> None:
    row = Volume(
        id="v1",
        spec={"name": "data", "standby": {}},
        node_ids=["n1"],
        binding=VOLUME_BINDING_BOUND,
        backup={"snapshot_at_ms": 1000, "repository": "main"},
        standby={"snapshot": {"id": "s", "taken_at_ms": 2000}},
    )
    async with tenants() as swarm, open_tab(swarm.admin) as tab:
        async with swarm.store.update() as tx:
            tx.volumes.create(row)
        [shown] = (one for one in (await tab.open("volumes"))["rows"] if one["name"] == "data")
    assert shown["scope"] == "bound"
    assert shown["backup"] == {"at_ms": 1000, "where": "main", "problem": None}
    standby = shown["standby"]
    assert (standby["at_ms"], standby["problem"]["reason"]) == (2000, "StandbyStale")


async def test_a_member_sees_a_services_configuration_and_removes_it() -> None:
    async with tenants() as swarm:
        await deploy(swarm)
        async with open_tab(swarm.ed) as tab:
            model = await tab.open("service_configuration", id="a_web")
            [container] = model["containers"]
            assert container["command"] == ["serve", "--title", "two words"]
            assert container["environment"] == [
                {"name": "MODE", "value": "fast"},
                {"name": "WORD", "source": "secret a_word"},
            ]
            assert [list(mount.values()) for mount in container["mounts"]] == [
                ["/data", "volume", "a_data", True],
                ["/run/secrets/word", "secret", "a_word", True],
            ]
            assert ["team", "red"] in model["labels"]
            assert ["tier", "front"] in model["task_labels"]
            assert (await tab.open("service_configuration", id="b_web"))["kind"] == "NotFound"
            await take(tab, await tab.open("service", id="a_web"), "Remove")
        assert all(row.removing for row in swarm.store.view.services.by("name", "a_web"))


async def test_repeated_events_of_a_services_tasks_are_grouped() -> None:
    def failure(number: int, service: str, slot: int) -> Event:
        subject = {"object_name": f"{service}.{slot}", "service_name": service}
        message = f"exit code {number}"
        return Event(id=f"e{number}", kind="task", reason="TaskFailed", message=message, **subject)

    async with tenants() as swarm:
        for event in (failure(1, "web", 1), failure(2, "db", 1), failure(3, "web", 2)):
            await put(swarm.store, events=[event])
        async with open_tab(swarm.admin) as tab:

            async def listed(search: str = "TaskFailed", **params) -> list[tuple]:
                rows = (await tab.open("events", search=search, **params))["rows"]
                return [(row["name"], row["count"], row["message"]) for row in rows]

            assert await listed() == [("web", 2, "exit code 3"), ("db.1", 1, "exit code 2")]
            assert await listed("web.1") == [("web.1", 1, "exit code 1")]
            assert len(await listed(ungrouped=True)) == 3
            last_ms = max(row.created_at_ms for row in swarm.store.view.events)
            assert len(await listed(since=1, until=last_ms)) == 2
            assert await listed(since=last_ms + 1) == await listed(until=1) == []
            activity = await tab.open("activity")
            assert not activity["empty"]
            recent = activity["events"]
            assert [row["count"] for row in recent if row["reason"] == "TaskFailed"] == [2, 1]


async def test_the_logs_of_a_stack_continue_if_one_fails_and_all_are_closed() -> None:
    closed = []

    async def open_log(target: str):
        try:
            if target in {"gone", "offline"}:
                raise (NotFound if target == "gone" else Unavailable)(target)
            yield LogsResponse(lines=[{"task_id": target}])
            if target == "endless":
                await asyncio.Event().wait()
        finally:
            closed.append(target)

    found = [item async for item in log_reader.merged(open_log, ["a", "gone", "b"])]
    assert sorted(line.task_id for item in found for line in item.lines) == ["a", "b"]
    assert [warning for item in found for warning in item.warnings] == ["gone"]
    with pytest.raises(Unavailable):
        _ = [item async for item in log_reader.merged(open_log, ["endless", "offline"])]
    merged = log_reader.merged(open_log, ["endless", "endless"])
    await anext(merged)
    await merged.aclose()
    assert closed.count("endless") == 3


async def test_a_stack_that_follows_a_repository_shows_its_commits():
    async with team() as swarm:
        commits = [
            {
                "id": "1" * 40,
                "subject": "Break it",
                "state": "COMMIT_STATE_REJECTED",
                "message": "m",
                "build_log": "log",
            },
            {"id": "2" * 40, "subject": "Rename", "state": "COMMIT_STATE_HELD", "risks": ["risk"]},
        ]
        spec = {"url": "https://git.example/a.git"}
        row = GitSource(id="g1", name="a", spec=spec, paused=True, commits=commits)
        async with swarm.store.update() as tx:
            tx.git_sources.create(row)
        async with open_tab(swarm.ed) as tab:
            assert (await tab.open("stack", id="a"))["follows_git"]
            assert (await tab.open("stacks"))["rows"][0]["status"][1] == "warn"
            shown = await tab.open("stack_commits", id="a")
    assert [(x["output"], labels(x)) for x in shown["commits"]] == [("", ["Approve"]), ("log", [])]
    assert "https://git.example/a.git" in shown["summary"]
    assert [(one["id"], one["subject"], *one["outcome"]) for one in shown["commits"]] == [
        ("2222222", "Rename", "held", "warn", "risk"),
        ("1111111", "Break it", "rejected", "bad", "m"),
    ]


async def test_the_history_shows_where_a_revision_came_from(tmp_path) -> None:
    (path := tmp_path / "live.yaml").write_text("services: {web: {image: 'web:1'}}")
    async with team() as swarm, open_tab(swarm.ed) as tab:
        await swarm.ed.deploy_loaded(load_stack([path], name="a", environment={}))
        [revision] = (await tab.open("stack_history", id="a"))["revisions"]
        assert revision["origin"].startswith(f"{tmp_path} with live.yaml")
