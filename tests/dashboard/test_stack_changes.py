"""Following a repository, changing variables and restoring a stack, in a simulated swarm."""

import base64
import json

import pytest

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.events import format_utc_time
from swarmpy.dashboard.actions import Actions
from swarmpy.dashboard.auth import Session
from swarmpy.dashboard.cache import WatchCache
from swarmpy.dashboard.pages import VIEWS
from swarmpy.dashboard.permissions import Permissions
from swarmpy.dashboard.views import Params, ViewContext
from swarmpy.errors import AlreadyExists, InvalidInput, StateConflict
from tests.access.test_dashboard import first_model
from tests.dashboard.tab import labels
from tests.gitops.team import URL, simulated
from tests.gitops.test_variables import environment
from tests.simulation.stack_restore.test_command import SHOP, deploy

pytestmark = pytest.mark.slow

WEB = "services: {web: {image: web, environment: {KEY: '${KEY:?}'}}}"


def encoded(text):
    return base64.b64encode(text.encode()).decode()


async def show(team, view, **params):
    client = team.client()
    cache = WatchCache(client)
    async with TaskGroup() as group:
        watch = group.create_task(cache.run())
        await cache.until_loaded()
        watch.cancel()
    values = Params({"name": "shop", "id": "shop", **params})
    clock = team.cluster.leader().clock
    ctx = ViewContext(Session(client, ""), cache.state, Permissions(client), clock, values)
    return await first_model(VIEWS[view], ctx)


async def planned(team, offer, **entered):
    """Return the plan in an offer's dialog, and a function that submits it."""
    fields = {field["name"]: field["initial"] for field in offer["fields"]}
    assert entered.keys() <= fields.keys()
    values = {**offer["params"], **fields, **entered}
    plan = await Actions().plan(offer["action"], team.client(), Params(values))
    params = Params(values | plan["params"])
    return plan, lambda: Actions().run(offer["action"], team.client(), params)


def offer_of(model, label):
    [offer] = [one for one in model["offers"] if one["label"] == label]
    return offer


async def take(team, model, label, **entered):
    """Submit the dialog of one of a model's offers, and accept its risks."""
    _, submit = await planned(team, offer_of(model, label), **entered)
    return await submit()


def texts(messages):
    return [one["text"] for one in messages]


@simulated()
async def test_a_new_stack_follows_git_and_a_poll_applies_a_replaced_variable(team):
    team.push("Release", prod_yaml=WEB)
    page = await show(team, "new_git_stack")
    form = {"name": "shop", "url": URL, "path": "prod.yaml", "branch": "main", "token": "t0ken "}
    with pytest.raises(InvalidInput, match="KEY"):
        await take(team, page, "New stack from Git", **form)
    await take(team, page, "New stack from Git", **form, variables=encoded("KEY=canary"))
    with pytest.raises(AlreadyExists):
        await take(team, page, "New stack from Git", **form, variables=encoded("KEY=other"))
    await team.sleep(20)
    assert environment(team) == {"KEY": "canary"}
    [source] = team.view.git_sources
    assert (source.spec.branch, source.secrets.token) == ("main", "t0ken")

    [row] = (await show(team, "stack_variables"))["rows"]
    await take(team, row, "Replace", value=encoded("new"), repeated="KEY")
    await take(team, await show(team, "stack_commits"), "Poll now")
    await team.sleep(30)
    assert environment(team) == {"KEY": "new"}


@simulated()
async def test_an_outdated_page_does_not_change_what_a_stack_follows(team):
    await deploy(team, "shop", "services: {web: {image: 'web:1'}}")
    team.push("Release", "services: {web: {image: 'web:2'}}")
    page = await show(team, "stack")
    await take(team, page, "Follow a repository", url=URL)
    await team.sleep(30)
    assert team.images() == ["web:2"]
    assert "Follow a repository" not in labels(await show(team, "stack"))
    with pytest.raises(AlreadyExists):
        await take(team, page, "Follow a repository", url=URL, branch="other")


@simulated()
async def test_a_stored_value_is_lost_only_after_a_confirmation(team):
    await deploy(team, "shop", "services: {web: {image: web}}")
    value = " canary $A 'ü'\nline 2"
    page = await show(team, "stack_variables")
    await take(team, page, "Add variable", variable="KEY", value=encoded(value))
    [row] = (await show(team, "stack_variables"))["rows"]
    assert "canary" not in json.dumps(row)
    with pytest.raises(AlreadyExists):
        await take(team, page, "Add variable", variable="KEY")
    for label in ("Replace", "Remove"):
        with pytest.raises(InvalidInput):
            await take(team, row, label, repeated="key")
    for invalid in ("not Base64", "/w==", encoded("\0")):
        with pytest.raises(InvalidInput):
            await take(team, row, "Replace", value=invalid, repeated="KEY")
    assert await team.client().read_stack_variables("shop") == {"KEY": value}
    await take(team, row, "Remove", repeated="KEY")
    assert await team.client().read_stack_variables("shop") == {}


async def upgrade_after_backup(team):
    await team.client().add_repository("main", "/backups", "hush")
    await deploy(team, "shop", SHOP % 1)
    point = await team.client().backup_stack("shop")
    await deploy(team, "shop", SHOP % 2)
    return point


async def restore_offer(team, point):
    [offer] = (await show(team, "stack"))["backup"]["restore_offers"]
    offer["params"]["point"] = point.id
    return offer


@simulated()
async def test_a_restore_shows_its_plan_and_needs_the_name_of_the_stack(team):
    point = await upgrade_after_backup(team)
    offer = await restore_offer(team, point)
    plan, submit = await planned(team, offer, repeated="yes")
    assert f"shop_data since {format_utc_time(point.at_ms)}" in texts(plan["warnings"])[0]
    assert (plan["risks"], plan["notes"]) == ([], ["The stack returns to revision 1."])
    assert [change["name"] for change in plan["changes"]] == ["shop_web"]
    with pytest.raises(InvalidInput):
        await submit()
    assert (await show(team, "stack"))["restore"] is None

    team.cluster.world.repositories["/backups"].transfer_s = 5
    _, submit = await planned(team, offer, repeated="shop")
    await submit()
    await take(team, (await show(team, "stack"))["restore"], "Cancel the restore")
    await team.sleep(60)
    assert (await show(team, "stack"))["restore"]["status"].tone == "warn"
    assert team.images() == ["web:2"]

    await submit()
    await team.sleep(60)
    assert team.images() == ["web:1"]
    undo = (await show(team, "restore_points"))["rows"][0]
    assert undo["id"] in (await show(team, "stack"))["restore"]["status"].reason


@simulated()
async def test_an_old_restore_plan_reverts_no_later_deployment(team):
    offer = await restore_offer(team, await upgrade_after_backup(team))
    _, submit = await planned(team, offer, repeated="shop")
    await deploy(team, "shop", SHOP % 3)
    with pytest.raises(StateConflict, match="out of date"):
        await submit()
    await team.sleep(60)
    assert team.images() == ["web:3"]
    plan, _ = await planned(team, offer, repeated="shop")
    [risk] = texts(plan["risks"])
    assert "deployed revision 3 of shop, which changed shop_web" in risk


@pytest.mark.long
@simulated()
async def test_a_restore_accepts_only_the_obstacles_that_its_plan_has_shown(team):
    point = await upgrade_after_backup(team)
    text = SHOP % 2
    for volume in ("media", "uploads"):
        text = text.replace('["', f'["{volume}:/{volume}", "')
        text = text.replace("volumes: {", f"volumes: {{{volume}: , ")
    await deploy(team, "shop", text)
    offer = await restore_offer(team, point)
    plan, submit = await planned(team, offer, data_only=True, repeated="shop")
    assert len(plan["risks"]) == 2
    unseen = {**offer["params"], "data_only": True, "repeated": "shop"}
    with pytest.raises(StateConflict):
        await Actions().run("restore_stack", team.client(), Params(unseen))
    await submit()
    await team.sleep(60)
    assert (await show(team, "stack"))["restore"]["status"].tone == "ok"
    assert team.images() == ["web:2"]
