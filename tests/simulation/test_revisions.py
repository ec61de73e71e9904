"""Every change to a stack is a revision, and the newest one says what should run."""

from contextlib import aclosing

import pytest

from swarmpy.core.cluster.capabilities import RECORDED_REVISIONS
from swarmpy.core.model.file_versions import newest_of
from swarmpy.core.release.history import REVISIONS_KEPT
from swarmpy.errors import RolledBack
from swarmpy.manager import version_gate
from swarmpy.pb.control_pb2 import APPLY_MODE_REPLACE, ApplyObjectsRequest
from tests.gitops.team import simulated
from tests.gitops.test_settings import file

pytestmark = pytest.mark.slow

SHOP = """
services:
  web:
    image: web:1
    restart: always
    environment: {KEY: "${KEY:-none}", URL: "https://api/${KEY:-none}", PORT: "8001"}
    secrets: [token]
    configs: [site]
  worker: {image: "worker:1", restart: always}
secrets: {token: {file: token}}
configs: {site: {content: first}}
"""
DATABASE = """
services:
  app:
    image: app:1
    restart: always
    environment: {URL: "postgres://postgres:${PASSWORD}@db/postgres", KEY: "${KEY}"}
  db:
    image: postgres:16
    environment: {POSTGRES_PASSWORD: "${PASSWORD}"}
    volumes: ["db:/var/lib/postgresql/data"]
volumes: {db: }
"""
SET = "stack env set shop"
APPLY = "stack env apply shop"
ROLLBACK = "stack rollback shop"
NEW_PASSWORD = "--accept InitialPasswordChanged"


async def deploy(team, text=SHOP, flags="", exit_code=0, token="first"):
    file(team, token, "token")
    path = file(team, text, "compose.yaml")
    return await team.run(f"stack deploy -c {path} shop {flags}", exit_code)


async def rotate(team, kind, name, content):
    """Do what the dashboard does."""
    stack = {"name": "shop", f"{kind}s": [{"name": f"shop_{name}", "data": content.encode()}]}
    await team.client().apply_objects(ApplyObjectsRequest(stacks=[stack], mode=APPLY_MODE_REPLACE))
    await team.sleep(15)


async def history(team):
    rows = await team.json("stack history shop")
    return [(row["kind"], row["outcome"], row["reason"]) for row in rows]


def containers(team, name):
    tasks = [task for task in team.tasks() if task.service_name == f"shop_{name}"]
    return [task.spec.containers[0] for task in tasks]


def web(team):
    """Return the image, the variable, the secret and the config that run."""
    [found] = {
        (
            one.image,
            one.environment["KEY"],
            team.view.secrets.get(one.secrets[0].id).spec.data.decode(),
            team.view.configs.get(one.configs[0].id).spec.data.decode(),
        )
        for one in containers(team, "web")
    }
    return found


def database(team):
    """Return the application's image, password and variable, and the database's password."""
    [app], [db] = containers(team, "app"), containers(team, "db")
    password = app.environment["URL"].removeprefix("postgres://postgres:").partition("@")[0]
    return app.image, password, app.environment["KEY"], db.environment["POSTGRES_PASSWORD"]


async def notes(team):
    return [one["cause"] for one in (await team.json("status"))["swarm"].get("notes", ())]


@simulated()
async def test_each_command_that_changes_a_stack_adds_a_revision(team):
    await deploy(team)
    await team.run("service scale shop_web=2")
    await team.run("service restart shop_web")
    await team.run("service update --image worker:2 shop_worker")
    await rotate(team, "secret", "token", "second")
    await team.run("stack stop shop worker")
    await team.run("stack start shop")
    assert await history(team) == [
        ("deployment", "succeeded", ""),
        ("command", "recorded", "scaled shop_web to 2"),
        ("command", "recorded", "updated shop_worker"),
        ("command", "recorded", "changed secret shop_token"),
        ("command", "recorded", "stopped shop_worker"),
        ("command", "recorded", "started shop_worker"),
    ]
    assert {row["deployed_by"] for row in await team.json("stack history shop")} == {"system:admin"}
    exported = await team.run("stack export shop")
    assert "replicas: 2" in exported
    assert "worker:2" in exported
    assert "updated" not in await team.run(f"{ROLLBACK} --to 6")


@simulated()
async def test_an_automatic_rollback_adds_a_revision_of_what_it_leaves(team):
    await deploy(team)
    bad = SHOP.replace("web:1", "crash:2").replace("  worker:", "  new: {image: new}\n  worker:")
    await deploy(team, bad, exit_code=RolledBack.exit_code)
    await team.sleep(5)
    assert [row[:2] for row in await history(team)] == [
        ("deployment", "succeeded"),
        ("deployment", "failed"),
        ("automatic", "recorded"),
    ]
    assert "rolled back shop_web" in (await history(team))[-1][2]
    exported = await team.run("stack export shop")
    assert ("web:1" in exported, "image: new" in exported, "crash" in exported) == (
        True,
        True,
        False,
    )


@simulated()
async def test_records_push_out_no_deployment(team):
    await deploy(team)
    await deploy(team, SHOP.replace("web:1", "web:2"))
    for count in range(2, REVISIONS_KEPT + 5):
        await team.run(f"service scale shop_worker={count} --detach")
    kinds = [kind for kind, _, _ in await history(team)]
    assert kinds == ["deployment"] * 2 + ["command"] * REVISIONS_KEPT


@simulated()
async def test_a_rollback_undoes_the_release_and_no_scale_stop_or_rotation(team):
    await deploy(team)
    await deploy(team, SHOP.replace("web:1", "web:2"))
    await team.run("service scale shop_web=3")
    await team.run("stack stop shop worker")
    await rotate(team, "secret", "token", "second")
    output = await team.run(ROLLBACK)
    assert web(team) == ("web:1", "none", "second", "first")
    assert (len(containers(team, "web")), containers(team, "worker")) == (3, [])

    [undo] = (line for line in output.splitlines() if "to undo this rollback" in line)
    await team.run(undo.partition("swarmpy ")[2])
    assert web(team) == ("web:2", "none", "second", "first")
    assert len(containers(team, "web")) == 3


@simulated()
async def test_a_rollback_after_an_update_returns_to_the_last_deployment(team):
    await deploy(team)
    await deploy(team, SHOP.replace("web:1", "web:2"))
    await team.run("service update --image web:3 shop_web")
    await team.run(ROLLBACK)
    assert web(team)[0] == "web:2"


@simulated()
async def test_a_rollback_keeps_the_variables_that_were_changed_after_its_release(team):
    await team.run(f"{SET} KEY=1")
    await deploy(team)
    await deploy(team, SHOP.replace("web:1", "web:2"))
    await team.run(f"{SET} KEY=2")
    assert any("KEY" in note for note in await notes(team))
    await team.run(APPLY)
    assert "ValuesKept" in await team.run(f"{ROLLBACK} --to 1")
    [container] = containers(team, "web")
    assert container.image == "web:1"
    assert dict(container.environment) == {"KEY": "2", "URL": "https://api/2", "PORT": "8001"}
    assert not any("KEY" in note for note in await notes(team))


@simulated()
async def test_a_rollback_returns_the_image_that_a_variable_chose(team):
    text = SHOP.replace("web:1", "web:${TAG}")
    await team.run(f"{SET} TAG=1.0.0")
    await deploy(team, text)
    for tag in ("2.0.0", "3.0.0"):
        await team.run(f"{SET} TAG={tag}")
        await deploy(team, text)
    await team.run(f"{ROLLBACK} --to 1")
    assert web(team)[0] == "web:1.0.0"


@simulated()
async def test_a_value_that_a_rollback_cannot_keep_is_a_risk(team):
    await team.run(f"{SET} KEY=leaked")
    await deploy(team)
    await deploy(team, SHOP.replace("URL: ", "API_URL: "))
    await team.run(f"{SET} KEY=replaced")
    await team.run(APPLY)
    assert "ValueLost" in await team.run(f"{ROLLBACK} --to 1", 6)
    await team.run(f"{ROLLBACK} --to 1 --accept ValueLost:KEY")
    assert containers(team, "web")[0].environment["URL"] == "https://api/leaked"
    assert any("KEY" in note for note in await notes(team))


@simulated()
async def test_undoing_applied_variables_returns_them_and_says_so(team):
    await team.run(f"{SET} KEY=first UNUSED=1")
    await deploy(team)
    await team.run(f"{SET} KEY=second UNUSED=2")
    await team.run(APPLY)
    await team.run(ROLLBACK)
    assert web(team)[1] == "first"
    listed = await team.json("stack env ls shop")
    assert {row["name"]: row["applied"] for row in listed} == {"KEY": False, "UNUSED": True}
    assert "second" not in await team.run("stack history shop --format json")
    async with aclosing(team.client().watch(["stacks"], stack="shop", outcomes=True)) as batches:
        rows = (await anext(batches)).rows
    assert (str(rows).count("previous_release"), "second" in str(rows)) == (2, False)
    await team.run(APPLY)
    assert web(team)[1] == "second"
    assert not any("KEY" in note for note in await notes(team))


@simulated()
async def test_returning_a_database_s_password_is_a_risk(team):
    await team.run(f"{SET} PASSWORD=old KEY=old-key")
    await deploy(team, DATABASE)
    await team.run(f"{SET} PASSWORD=new")
    await team.run(f"{APPLY} {NEW_PASSWORD}")
    await team.run(f"{SET} KEY=new-key")
    await team.run(APPLY)
    assert "InitialPasswordChanged" in await team.run(f"{ROLLBACK} --to 1", 6)
    await team.run(f"{ROLLBACK} --to 1 {NEW_PASSWORD}")
    assert database(team) == ("app:1", "old", "new-key", "old")


@simulated()
async def test_no_rollback_of_code_returns_a_database_s_password(team):
    await team.run(f"{SET} PASSWORD=postgres KEY=key")
    await deploy(team, DATABASE)
    await team.run(f"{SET} PASSWORD=second")
    await deploy(
        team, DATABASE.replace("app:1", "crash:2"), NEW_PASSWORD, exit_code=RolledBack.exit_code
    )
    assert database(team) == ("app:1", "second", "key", "second")
    await team.run(f"{SET} PASSWORD=third")
    await deploy(team, DATABASE.replace("app:1", "app:3"), NEW_PASSWORD)
    await team.run(ROLLBACK)
    assert database(team) == ("app:1", "third", "key", "third")


@simulated()
async def test_applying_variables_changes_nothing_else(team):
    text = SHOP.replace("{file: token}", "{environment: TOKEN}")
    await team.run(f"{SET} KEY=1 TOKEN=first")
    await deploy(team, text)
    await rotate(team, "secret", "token", "rotated")
    await rotate(team, "config", "site", "edited")
    await team.run("service scale shop_web=2")
    await team.run("service update --image web:2 --env-add OWN=1 shop_web")
    await team.run("stack stop shop worker")
    for key in ("2", "3", "1"):
        await team.run(f"{SET} KEY={key}")
        await team.run(APPLY)
        assert web(team) == ("web:2", key, "rotated", "edited")
        assert [one.environment["OWN"] for one in containers(team, "web")] == ["1", "1"]
        assert containers(team, "worker") == []
    await team.run(f"{SET} TOKEN=third")
    await team.run(APPLY)
    assert web(team)[2] == "third"


@simulated()
async def test_a_deployment_that_would_undo_a_rotation_is_refused(team):
    await deploy(team)
    await rotate(team, "secret", "token", "second")
    assert "ValueLost" in await deploy(team, exit_code=6)
    assert web(team)[2] == "second"
    await deploy(team, token="second")
    await deploy(team, token="third")
    await deploy(team, token="first")


@simulated()
async def test_a_rotation_during_probation_survives_the_rollback(team):
    await deploy(team)
    await team.sleep(330)
    await deploy(team, SHOP.replace("web:1", "web:2"))
    await rotate(team, "secret", "token", "second")
    for _ in range(4):
        for host in team.cluster.hosts.values():
            for task in map(host.runtime.made.get, sorted(host.running())):
                if task.spec.containers[0].image == "web:2":
                    host.runtime.kill(task.id, 1)
        await team.sleep(15)
    await team.sleep(60)
    assert web(team) == ("web:1", "none", "second", "first")
    assert "ValueLost" in await deploy(team, exit_code=6)


@simulated()
async def test_a_history_gets_its_revision_once_every_manager_can_read_it(team):
    def lacking(view, _leader_id, capability):
        return list(view.nodes) if capability is RECORDED_REVISIONS else []

    await deploy(team)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("swarmpy.manager.deploy.history.records.managers_lacking", lacking)
        patch.setattr(version_gate, "managers_lacking", lacking)
        await team.run("service scale shop_web=2")
        await team.run("stack stop shop worker")
        await deploy(team, SHOP.replace("web:1", "web:2"))
        await team.run("service scale shop_web=3")
        await team.run(ROLLBACK)
        assert {outcome for _, outcome, _ in await history(team)} == {"succeeded"}
        tasks = team.tasks()
    await team.run("node update --label-add upgraded=yes m1")
    await team.sleep(5)
    assert (await history(team))[-1] == ("automatic", "recorded", "scaled shop_web to 3")
    assert team.tasks() == tasks


@simulated()
async def test_a_rollback_keeps_a_rotation_from_before_its_release(team):
    await deploy(team)
    await rotate(team, "secret", "token", "second")
    await rotate(team, "config", "site", "edited")
    release = SHOP.replace("web:1", "web:2").replace("content: first", "content: edited")
    await deploy(team, release, token="second")
    await team.run(ROLLBACK)
    assert web(team) == ("web:1", "none", "second", "edited")


@simulated()
async def test_a_rollback_past_two_releases_returns_a_read_only_project_file(team):
    text = 'services: {web: {image: "web:1", restart: always, volumes: ["./site:/site:ro"]}}'
    for number in (1, 2, 3):
        file(team, f"page {number}", "site")
        await deploy(team, text.replace("web:1", f"web:{number}"))
    await team.run(f"{ROLLBACK} --to 1")
    [one] = containers(team, "web")
    assert (one.image, team.view.secrets.get(one.secrets[0].id).spec.data) == ("web:1", b"page 1")


@simulated()
async def test_undoing_applied_variables_keeps_an_earlier_update(team):
    await team.run(f"{SET} KEY=first")
    await deploy(team)
    await team.run("service update --image web:2 --env-add OWN=1 shop_web")
    await team.run(f"{SET} KEY=second")
    await team.run(APPLY)
    assert (await history(team))[-1] == ("automatic", "recorded", "kept: updated shop_web")
    await team.run(ROLLBACK)
    assert web(team)[:2] == ("web:2", "first")
    assert containers(team, "web")[0].environment["OWN"] == "1"


@simulated()
async def test_a_rollback_after_an_automatic_one_undoes_no_scale(team):
    await deploy(team)
    await deploy(team, SHOP.replace("web:1", "crash:2"), exit_code=RolledBack.exit_code)
    await team.run("service scale shop_web=3")
    await team.run(ROLLBACK)
    assert len(containers(team, "web")) == 3


@simulated()
async def test_a_variable_differs_if_its_secret_was_rotated_or_it_was_removed(team):
    async def is_applied():
        listed = {row["name"]: row["applied"] for row in await team.json("stack env ls shop")}
        assert listed["TOKEN"] != any("TOKEN" in note for note in await notes(team))
        return listed["TOKEN"]

    await team.run(f"{SET} KEY=1 TOKEN=first")
    await deploy(team, SHOP.replace("{file: token}", "{environment: TOKEN}"))
    await rotate(team, "secret", "token", "rotated")
    assert not await is_applied()
    await team.run(f"{SET} TOKEN=rotated")
    assert await is_applied()
    await team.run(APPLY)
    await team.run(f"{SET} TOKEN=first")
    assert "ValueLost" in await team.run(APPLY, 6)
    await team.run("stack env rm shop KEY")
    assert any("KEY" in note for note in await notes(team))


def let_tasks_fail(team, **settings):
    for host in team.cluster.hosts.values():
        host.runtime.settings_of = lambda one: settings if one.image.startswith("bad") else {}


@simulated()
async def test_an_update_during_a_bad_deployment_does_not_cancel_its_rollback(team):
    let_tasks_fail(team, prepare_s="20", exit_after_s="0.1", exit_code="1")
    await deploy(team)
    await deploy(team, SHOP.replace("web:1", "bad:2").replace("worker:1", "worker:2"), "--detach")
    await team.sleep(8)
    await team.run("service update --env-add OWN=1 --detach shop_web")
    await team.sleep(120)
    assert team.images() == ["web:1", "worker:1"]
    assert "bad:2" not in await team.run("stack export shop")
    assert (await history(team))[1][1] == "failed"


@simulated()
async def test_an_automatic_rollback_makes_an_earlier_edit_the_newest_version_again(team):
    let_tasks_fail(team, exit_after_s="0.1", exit_code="1")
    await deploy(team)
    await rotate(team, "config", "site", "edited")
    for _ in range(2):
        await deploy(team, SHOP.replace("web:1", "bad:2"), "--accept ValueLost", exit_code=4)
        await team.sleep(30)
        newest = newest_of(team.view.configs.by("family", "shop_site"))
        assert (web(team)[3], newest.spec.data) == ("edited", b"edited")
    assert "ValueLost" in await deploy(team, exit_code=6)


@simulated()
async def test_applying_variables_twice_does_not_cancel_a_rollback(team):
    let_tasks_fail(team, exit_after_s="20", exit_code="1")
    await team.run(f"{SET} KEY=first")
    await deploy(team)
    await team.sleep(330)
    await deploy(team, SHOP.replace("web:1", "bad:2"))
    await team.run(f"{SET} KEY=second")
    for _ in range(2):
        await team.run(f"{APPLY} --detach")
        await team.sleep(60)
    await team.sleep(400)
    assert web(team)[0] == "web:1"
