"""Plans, their risks, and changes between a page and its action, against real managers."""

import asyncio
import base64
from contextlib import asynccontextmanager

import pytest

from swarmpy.manifest.load import load_stack, load_stack_text
from tests.dashboard.tab import open_tab
from tests.dashboard.test_stack_changes import offer_of, texts
from tests.manager.one_manager import put, this_version
from tests.manager.team import team
from tests.support import builders

SITE = """
services:
  web: {image: "web:1", volumes: ["data:/data"], configs: [page], environment: ["KEY=${KEY:-0}"]}
volumes: {data: }
configs: {page: {content: first}}
"""


@asynccontextmanager
async def current_team():
    """Commands add revisions only if every manager has this version."""
    async with team() as swarm:
        async with swarm.store.update() as tx:
            with tx.nodes.edit("m2") as node:
                node.description.capabilities[:] = this_version()["capabilities"]
        yield swarm


async def deploy(client, text: str = SITE, **options) -> None:
    await client.deploy_loaded(load_stack_text(text, name="a", deployed={}), **options)


async def opened(client, view: str, **params) -> dict:
    """A new tab has the current state at once."""
    async with open_tab(client) as tab:
        return await tab.open(view, **params)


def content(text: str) -> dict:
    return {"content:": base64.b64encode(text.encode()).decode()}


async def test_no_plan_writes_anything() -> None:
    async with current_team() as swarm, open_tab(swarm.admin) as tab:
        await swarm.admin.update_stack_variables("a", {"KEY": "1"})
        await deploy(swarm.admin, ignore_stored=True)
        await deploy(swarm.admin, SITE.replace("web:1", "web:2"), ignore_stored=True)
        variables = await opened(swarm.admin, "stack_variables", name="a")
        models = [
            await opened(swarm.admin, "stack", id="a"),
            await opened(swarm.admin, "service", id="a_web"),
            (await opened(swarm.admin, "stack_history", id="a"))["revisions"][-1],
            (await opened(swarm.admin, "configs", name="a_page"))["rows"][0],
            await opened(swarm.admin, "new_member"),
            variables,
            *variables["rows"],
        ]
        entered = {"name": "ann", "namespace": "a", "variable": "NEW", "value": "Mg=="}
        entered |= {"replicas": 0, "role": "view", "url": "https://git.example/a.git"}
        entered |= {"repeated": "KEY", **content("second")}
        index = swarm.store.view.index
        offers = [offer for model in models for offer in model["offers"]]
        for offer in offers:
            await tab.plan(offer["action"], entered | offer["params"])
        assert (len(offers), swarm.store.view.index) == (15, index)


async def test_a_change_that_a_guarded_stack_refuses_is_a_risk_that_can_be_accepted() -> None:
    text = "x-swarmpy: {fail_on: [ScaleUndone]}\nservices: {web: {image: web}}"
    async with current_team() as swarm, open_tab(swarm.ed) as tab:
        await deploy(swarm.ed, text)
        await swarm.ed.scale("a_web", 3)
        body = {"name": "a", "text": text}
        plan = await tab.plan("deploy_stack", body)
        assert (len(plan["risks"]), plan["warnings"]) == (1, [])
        status, refusal = await tab.post("deploy_stack", body | plan["params"] | {"accept": ""})
        assert (status, refusal["error"]["accept"]) == (409, "ScaleUndone:a_web")
        assert (await tab.post("deploy_stack", body | plan["params"]))[0] == 200
        assert (await swarm.ed.service("a_web")).spec.replicated.replicas == 1


async def test_of_two_simultaneous_edits_of_a_config_one_is_refused_and_names_the_other() -> None:
    async with current_team() as swarm, open_tab(swarm.ed) as tab:
        await deploy(swarm.ed)
        [row] = (await opened(swarm.ed, "configs", name="a_page"))["rows"]
        edits = [offer_of(row, "Edit")["params"] | content(text) for text in ("one", "two")]
        results = await asyncio.gather(*(tab.post("update_config", edit) for edit in edits))
        statuses = [status for status, _ in results]
        assert sorted(statuses) == [200, 409]
        refused = edits[statuses.index(409)]
        plan = await tab.plan("update_config", refused)
        [risk] = texts(plan["risks"])
        assert "a:ed saved version 2 of config a_page" in risk
        assert (await tab.post("update_config", refused | plan["params"]))[0] == 200
        saved = (await swarm.ed.config("a_page")).spec.data
        assert saved == base64.b64decode(refused["content:"])


@pytest.mark.parametrize(
    ("change", "said"),
    [
        (lambda client: client.scale("a_web", 0), "a:ed scaled a_web to 0"),
        (lambda client: client.stop_services("a_web"), "a:ed stopped a_web"),
        (lambda client: client.restart("a_web"), "a:ed changed a_web"),
        (lambda client: deploy(client, SITE.replace("web:1", "web:2")), "a:ed changed a_web"),
    ],
)
async def test_an_action_on_a_service_that_has_changed_says_who_did_what(change, said) -> None:
    async with current_team() as swarm, open_tab(swarm.admin) as tab:
        await deploy(swarm.admin)
        offer = offer_of(await opened(swarm.admin, "service", id="a_web"), "Remove")
        await change(swarm.ed)
        status, refusal = await tab.post("remove_service", offer["params"])
        assert status == 409
        assert said in refusal["error"]["remedy"]
        assert not (await swarm.admin.service("a_web")).removing


async def test_a_restart_between_a_plan_and_its_deployment_is_named_without_an_index() -> None:
    async with current_team() as swarm, open_tab(swarm.admin) as tab:
        await deploy(swarm.admin)
        body = {"name": "a", "text": SITE.replace("web:1", "web:2")}
        plan = await tab.plan("deploy_stack", body)
        await swarm.ed.restart("a_web")
        status, refusal = await tab.post("deploy_stack", body | plan["params"])
        assert status == 409
        assert "a:ed changed a_web" in refusal["error"]["remedy"]
        assert "index" not in str(refusal)


async def test_apply_does_not_run_with_a_value_that_was_stored_after_its_plan() -> None:
    async with current_team() as swarm, open_tab(swarm.admin) as tab:
        await deploy(swarm.admin)
        await swarm.admin.update_stack_variables("a", {"KEY": "1"})
        offer = offer_of(await opened(swarm.admin, "stack_variables", name="a"), "Apply")
        plan = await tab.plan("apply_variables", offer["params"])
        await swarm.ed.update_stack_variables("a", {"KEY": "2"})
        assert (await tab.post("apply_variables", offer["params"] | plan["params"]))[0] == 409
        [container] = (await swarm.admin.service("a_web")).spec.task.containers
        assert container.environment["KEY"] == "0"


async def test_a_removed_value_that_a_checkout_has_also_set_stays_listed_as_running(
    tmp_path,
) -> None:
    (file := tmp_path / "compose.yaml").write_text(SITE)
    async with current_team() as swarm, open_tab(swarm.ed) as tab:
        await swarm.ed.deploy_loaded(load_stack([file], name="a", environment={"KEY": "local"}))
        await swarm.ed.update_stack_variables("a", {"KEY": "stored"})
        await swarm.ed.apply_stack_variables("a")
        await swarm.ed.update_stack_variables("a", remove=["KEY"])
        status, refusal = await tab.post("apply_variables", {"name": "a"})
        assert status == 409
        assert "KEY is no longer stored" in refusal["error"]["message"]
        [row] = (await opened(swarm.ed, "stack_variables", name="a"))["rows"]
        assert (row["id"], row["unapplied"]) == ("KEY", "removed")


async def test_a_member_is_not_added_twice_and_a_changed_role_is_not_overwritten() -> None:
    async with current_team() as swarm, open_tab(swarm.admin) as tab:
        await swarm.admin.add_user("bob", "a", role="view")
        body = {"name": "bob", "namespace": "a", "role": "edit"}
        status, refusal = await tab.post("add_member", body)
        assert (status, refusal["error"]["kind"]) == (409, "AlreadyExists")
        [row] = (await tab.open("members", search="bob"))["rows"]
        assert row["roles"] == ["view"]
        await swarm.admin.add_user("bob", "a", role="admin")
        status, refusal = await tab.post("change_member", body | offer_of(row, "Change")["params"])
        assert status == 409
        assert "gave bob the role admin" in refusal["error"]["remedy"]


@pytest.mark.parametrize(
    "seen",
    [[], {"stack/a": 1}, {"other/a": "1"}, {"stack/": "1"}, {f"stack/{n}": "" for n in range(5)}],
)
async def test_an_invalid_version_is_refused(seen) -> None:
    async with current_team() as swarm, open_tab(swarm.admin) as tab:
        assert (await tab.post("stop_stack", {"name": "a", "seen": seen}))[0] == 400


async def test_apply_does_not_say_that_tasks_of_an_earlier_version_have_the_values() -> None:
    async with current_team() as swarm, open_tab(swarm.ed) as tab:
        await swarm.ed.update_stack_variables("a", {"KEY": "stored"})
        body = {"name": "a", "text": SITE}
        await tab.post("deploy_stack", body | (await tab.plan("deploy_stack", body))["params"])
        task = builders.task("t1", of=await swarm.ed.service("a_web"))
        await put(swarm.store, tasks=[task])
        assert "already runs" in (await tab.plan("apply_variables", body))["notes"][0]
        await swarm.ed.update_stack_variables("a", remove=["KEY"])
        plan = await tab.plan("apply_variables", body)
        assert (await tab.post("apply_variables", body | plan["params"]))[0] == 200
        _, result = await tab.post("apply_variables", body)
        assert "the update of a_web has not finished" in result["message"]
