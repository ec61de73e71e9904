"""Live views and actions over a real WebSocket and HTTP, against real managers."""

import asyncio

import pytest
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed

from swarmpy.dashboard import live
from tests.dashboard.tab import labels, names, open_tab
from tests.manager.one_manager import put
from tests.manager.tenants import stack, tenants
from tests.support import builders


async def test_a_view_is_sent_again_when_an_action_changes_it() -> None:
    async with tenants() as swarm, open_tab(swarm.admin) as tab:
        assert (await tab.open("service", id="b_web"))["wanted"] == 1
        assert (await tab.post("scale_service", {"id": "b_web", "replicas": 3}))[0] == 200
        assert (await tab.next())["wanted"] == 3


async def test_lists_are_searched_and_paged_on_the_server() -> None:
    async with tenants() as swarm, open_tab(swarm.admin) as tab:
        service = swarm.service("b_web")
        await put(
            swarm.store, tasks=[builders.task(f"t{n}", of=service, slot=n) for n in range(1, 121)]
        )
        first = await tab.open("tasks")
        assert (first["total"], names(first)) == (120, [f"b_web.{n}" for n in range(1, 51)])
        past_the_end = await tab.open("tasks", offset=5000)
        assert (past_the_end["offset"], len(past_the_end["rows"])) == (100, 20)
        assert names(await tab.open("tasks", search="B_WEB.120")) == ["b_web.120"]


async def test_an_account_sees_and_is_offered_only_what_it_may() -> None:
    async with tenants() as swarm:
        await swarm.admin.apply_objects(stack("a", services=[builders.service_spec("a_own")]))
        async with open_tab(swarm.ed) as tab:
            assert names(await tab.open("services")) == ["a_own"]
            assert names(await tab.open("stacks")) == ["a"]
            assert [row["stack"] for row in (await tab.open("activity"))["deploys"]] == ["a"]
            assert labels(await tab.open("service", id="a_own")) == [
                "Scale",
                "Restart",
                "Pause updates",
                "Remove",
            ]
            assert (await tab.open("stack", id="a"))["can_deploy"]
            assert (await tab.open("service", id="b_web"))["kind"] == "NotFound"
            assert (await tab.open("node_map"))["kind"] == "PermissionDenied"
        await swarm.bind("view", "b")
        async with open_tab(swarm.ed) as tab:
            assert labels(await tab.open("service", id="b_web")) == []
            read_only = await tab.open("stack", id="b")
            assert (labels(read_only), read_only["can_deploy"]) == ([], False)
            assert labels((await tab.open("configs", name="b_cfg.1"))["rows"][0]) == []
            assert (await tab.post("restart_service", {"id": "b_web"}))[0] == 403


@pytest.mark.slow
async def test_the_socket_closes_when_the_rules_change(monkeypatch) -> None:
    monkeypatch.setattr(live, "RULES_REFRESH_S", 0.05)
    async with tenants() as swarm, open_tab(swarm.ed) as tab:
        await tab.open("stacks")
        await tab.connection.recv()  # a heartbeat; the rules have been read several times since
        await swarm.bind("view", "a")
        async with asyncio.timeout(30):
            await tab.connection.wait_closed()
        assert tab.connection.close_code == live.CLOSE_RECONNECT


@pytest.mark.slow
async def test_tabs_past_the_limit_are_told_so(monkeypatch) -> None:
    monkeypatch.setattr("swarmpy.dashboard.app.TABS_MAX", 1)
    async with tenants() as swarm, open_tab(swarm.admin) as tab:
        await tab.open("stacks")
        async with connect(f"ws://{tab.address}/api/live") as second:
            assert "already open in 1 tabs" in await second.recv()
        assert names(await tab.open("services")) == ["b_web"]


async def test_bad_input_gets_an_error_and_changes_nothing() -> None:
    async with tenants() as swarm, open_tab(swarm.admin) as tab:
        before = swarm.service("b_web")
        for replicas in (-1, 1.5, "2", True, None, 2**64):
            assert (await tab.post("scale_service", {"id": "b_web", "replicas": replicas}))[
                0
            ] == 400
        for body in ([], {}, {"id": ""}, {"id": "\ud800"}):
            assert (await tab.post("restart_service", body))[0] == 400
        assert (await tab.post("nothing", {}))[0] == 404
        assert swarm.service("b_web") == before
        assert (await tab.open("nothing"))["kind"] == "NotFound"
        assert (await tab.open("tasks", offset="x"))["kind"] == "InvalidInput"
        await tab.connection.send("[")
        with pytest.raises(ConnectionClosed):
            await tab.next()
