"""What a namespace leaves behind, and who gets it when its name is used again."""

import asyncio
import json

import pytest
import yaml

from tests.operator_sim.observations import record_file
from tests.simulation.test_volume_namespaces import VOLUME, count_snapshots, volume_names
from tests.simulation.test_what_if import service, simulate

pytestmark = pytest.mark.slow
__all__ = ["simulate"]

MOUNTS = {"volume": "db_data", "directory": "./uploads", "anonymous": ""}
ACCEPT = ("--accept", "StartsEmpty")


async def deploy(site, mount, *flags, user="", exit_code=0):
    document = {
        "services": {"db": service(mount)},
        "volumes": {"db_data": {}} if mount == "db_data" else {},
        "x-swarmpy": {"backup": {"schedule": "@yearly"}},
    }
    (file := site.directory / "compose.yaml").write_text(yaml.safe_dump(document))
    argv = ("stack", "deploy", "-c", str(file), "--resolve-image", "never", *flags, "shop")
    return await site.run(*argv, user=user, exit_code=exit_code)


async def leave(site, mount, *removal):
    """Run a stack, back it up, and remove it."""
    await site.add_repository()
    await site.label("w1")
    await deploy(site, mount)
    await asyncio.sleep(15)
    await site.run("stack", "backup", "shop")
    await site.run(*removal)
    await asyncio.sleep(15)


async def add_member(site, *flags, exit_code=0):
    argv = ("user", "add", "bob", "--namespace", "shop", "--role", "edit", *flags)
    output = await site.run(*argv, exit_code=exit_code)
    if not exit_code:
        await site.swarm.accept("bob", "")
    return output


async def count_points(site, user):
    argv = ("stack", "backup", "shop", "--list", "--format", "json")
    return len(json.loads(await site.run(*argv, user=user)))


def finds_the_first_data(site):
    first, *_, last = site.swarm.tasks
    assert last.ended_s > site.swarm.now(), "it does not run"
    return record_file(first.id, "/mnt/0") in last.found["/mnt/0"]


@pytest.mark.parametrize("mount", MOUNTS.values(), ids=MOUNTS)
def test_a_member_of_a_new_namespace_gets_none_of_the_earlier_data(simulate, mount):
    async def scenario(site):
        await leave(site, mount, "delete", "namespace", "shop")
        assert "swarmpy stack hand-over shop" in await add_member(site)
        assert await volume_names(site, "bob") == set()
        assert await count_points(site, "bob") == 0
        assert "shop_db" not in await site.run("events", "--since", "1h", user="bob")
        await site.run("stack", "hand-over", "shop", user="bob", exit_code=1)

        refusal = await deploy(site, mount, user="bob", exit_code=6)
        assert "EarlierDataWithheld" in refusal
        assert "-earlier-" not in refusal
        await deploy(site, mount, *ACCEPT, user="bob")
        await asyncio.sleep(15)
        assert not finds_the_first_data(site)
        await deploy(site, mount, user="bob")
        await site.run("stack", "backup", "shop", user="bob")
        own = await count_points(site, "bob")
        assert 0 < own < await count_points(site, "")

        await site.run("stack", "hand-over", "shop")
        assert await count_points(site, "bob") == await count_points(site, "")
        await site.run("service", "restart", "shop_db")
        assert not finds_the_first_data(site), "the new data stays in use"

    simulate(scenario)


@pytest.mark.parametrize("mount", MOUNTS.values(), ids=MOUNTS)
def test_a_stack_continues_with_the_data_that_was_handed_over(simulate, mount):
    async def scenario(site):
        await leave(site, mount, "delete", "namespace", "shop")
        await add_member(site)
        await deploy(site, mount, exit_code=6)
        await site.run("stack", "hand-over", "shop")
        await deploy(site, mount, user="bob")
        assert finds_the_first_data(site)

    simulate(scenario)


@pytest.mark.sample(1)
@pytest.mark.parametrize("mount", MOUNTS.values(), ids=MOUNTS)
def test_an_administrator_takes_the_data_over_while_there_is_no_member(simulate, mount):
    async def scenario(site):
        await leave(site, mount, "delete", "namespace", "shop")
        await deploy(site, mount)
        await asyncio.sleep(15)
        assert "hand-over" not in await add_member(site)
        await deploy(site, mount, user="bob")
        await site.run("service", "restart", "shop_db")
        assert finds_the_first_data(site)

    simulate(scenario)


@pytest.mark.parametrize("flags", [(), ("--volumes",)], ids=["data", "backups"])
def test_the_first_member_after_stack_rm_is_a_risk_and_then_gets_everything(simulate, flags):
    async def scenario(site):
        await leave(site, "db_data", "stack", "rm", *flags, "shop")
        assert await site.run("stack", "ls", "--quiet") == ""
        assert "LeftoversGetMember" in await add_member(site, exit_code=6)
        binding = ("create", "rolebinding", "x", "--clusterrole=view", "--group=x", "-n", "shop")
        assert "LeftoversGetMember" in await site.run("kubectl", *binding, exit_code=1)
        await add_member(site, "--accept", "LessProtection:shop")
        assert await count_snapshots(site, "bob") == await count_snapshots(site) > 0

    simulate(scenario)


def test_the_remedy_of_that_risk_keeps_the_data_from_the_member(simulate):
    async def scenario(site):
        await leave(site, "db_data", "stack", "rm", "shop")
        refusal = await add_member(site, exit_code=6)
        remedy = refusal.partition("first run: swarmpy ")[2].partition(" (")[0]
        for command in remedy.split(" && swarmpy "):
            await site.run(*command.split())
        await asyncio.sleep(5)
        await add_member(site)
        assert await volume_names(site, "bob") == set()

    simulate(scenario)


def test_a_member_reaches_an_earlier_volume_by_none_of_its_names(simulate):
    async def scenario(site):
        await leave(site, "db_data", "delete", "namespace", "shop")
        [snapshot, *_] = json.loads(await site.run("volume", "snapshots", VOLUME, "-o", "json"))
        await add_member(site)
        [renamed] = await volume_names(site)
        for name in (VOLUME, renamed):
            mount = ("--mount", f"source={name},target=/mnt/0", "--no-resolve-image")
            create = ("service", "create", "--name", "shop_x", *mount, "app:1")
            assert "may not" in await site.run(*create, user="bob", exit_code=1)
            for rest in (["files"], ["snapshots"], ["restore", "--into", "shop_copy"]):
                await site.run("volume", *rest, name, user="bob", exit_code=1)
        by_id = ("volume", "files", VOLUME, "--snapshot", snapshot["id"])
        await site.run(*by_id, user="bob", exit_code=1)
        await site.run(*by_id)

    simulate(scenario)
