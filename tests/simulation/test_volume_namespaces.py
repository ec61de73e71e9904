"""Who owns a volume and its snapshots after a stack is removed, renamed or restored."""

import asyncio
import json

import pytest
import yaml

from tests.simulation.test_what_if import HOST_PATHS, by_name, service, simulate

pytestmark = pytest.mark.slow
__all__ = ["simulate"]

VOLUME = "shop_db_data"


async def deploy(site):
    await site.deploy({"db": service("db_data")}, db_data={"backup": {"schedule": "@yearly"}})


async def deploy_and_back_up(site):
    await site.add_repository()
    await site.label("w1")
    await deploy(site)
    await site.run("volume", "backup", VOLUME)


async def deploy_as_store(site):
    file = site.directory / "compose.yaml"
    file.write_text(file.read_text().replace("db_data:\n", f"db_data:\n    name: {VOLUME}\n"))
    await site.run("stack", "deploy", "-c", str(file), "--resolve-image", "never", "store")


async def add_member(site, user, namespace, *flags):
    await site.run("user", "add", user, "--namespace", namespace, "--role", "edit", *flags)
    await site.swarm.accept(user, "")


async def count_snapshots(site, user=""):
    listing = await site.run("volume", "snapshots", VOLUME, "--format", "json", user=user)
    return len(json.loads(listing))


async def volume_names(site, user=""):
    rows = json.loads(await site.run("volume", "ls", "--format", "json", user=user))
    return {row["volume"]["spec"]["name"] for row in rows}


@pytest.mark.parametrize("name", ["data", "db_data"])
def test_a_volume_keeps_its_namespace_and_snapshots_after_its_stack_is_removed(simulate, name):
    async def scenario(site):
        async def snapshots():
            return json.loads(await site.run("volume", "snapshots", volume, "--format", "json"))

        volume = f"shop_{name}"
        await site.add_repository()
        await site.label("w1")
        await site.deploy({"db": service(name)}, **{name: {"backup": {"schedule": "@yearly"}}})
        await site.run("volume", "backup", volume)
        assert (before := await snapshots())
        await site.run("stack", "rm", "shop")
        assert await snapshots() == before

        await add_member(site, "ann", "shop", "--accept", "LessProtection")
        flags = ("-c", str(site.directory / "compose.yaml"), "--resolve-image", "never")
        await site.run("stack", "deploy", *flags, "shop", user="ann")
        assert site.recovered_at_ms("db", "/mnt/0")

    simulate(scenario)


def test_another_stack_adopts_only_the_volumes_that_it_declares(simulate):
    async def scenario(site):
        await site.label("w1")
        await site.deploy({"db": service("kept", "taken")}, kept={}, taken={})
        await site.run("stack", "rm", "shop")
        other = {"services": {"app": service("it")}, "volumes": {"it": {"name": "shop_taken"}}}
        (file := site.directory / "other.yaml").write_text(yaml.safe_dump(other))
        await site.run("stack", "deploy", "-c", str(file), "--resolve-image", "never", "other")
        await site.run("stack", "rm", "--volumes", "other")
        await site.deploy({"db": service("kept")}, kept={})
        assert site.recovered_at_ms("db", "/mnt/0")

    simulate(scenario)


def test_a_host_path_is_in_the_namespace_of_the_stack_that_writes_to_it(simulate):
    async def scenario(site):
        path = HOST_PATHS[0]
        await site.label("w1")
        await site.deploy({"db": service(path)})
        for user, namespace in (("ann", "shop"), ("bob", "default")):
            await site.run("user", "add", user, "--namespace", namespace, "--role", "admin")
            await site.swarm.accept(user, "")
        await site.run("volume", "inspect", path, user="ann")
        await site.run("volume", "inspect", path, user="bob", exit_code=1)
        for verb, *rest in (("rm", "--force"), ("reattach", "w2"), ("backup",), ("restore",)):
            refusal = await site.run("volume", verb, path, *rest, user="ann", exit_code=1)
            assert "requires cluster-admin" in refusal

        await site.swarm.break_node("lose", "w1")
        await asyncio.sleep(30)
        assert f"Unreachable volume {path}" in await site.run("status", user="ann", exit_code=4)
        assert path not in await site.run("status", user="bob")

    simulate(scenario)


def test_a_volume_keeps_its_snapshots_when_a_renamed_stack_adopts_it(simulate):
    async def scenario(site):
        await deploy_and_back_up(site)
        await site.run("stack", "rm", "shop")
        await deploy_as_store(site)
        await add_member(site, "ann", "store")
        await add_member(site, "bob", "shop", "--accept", "LessProtection")
        assert await count_snapshots(site, "ann") == 1
        assert len(by_name(await site.what_if("w1"))[VOLUME]["copies"]) == 1
        await site.run("volume", "restore", VOLUME, "--force", user="ann")
        await site.run("volume", "restore", VOLUME, "--into", "store_copy", user="ann")

        await site.run("volume", "backup", VOLUME)
        await site.run("stack", "rm", "--volumes", "store")
        await asyncio.sleep(10)
        assert await count_snapshots(site) == 2
        assert await count_snapshots(site, "bob") == 1, "not what the other stack wrote"

    simulate(scenario)


def test_only_an_administrator_who_names_it_gets_a_snapshot_of_another_namespace(simulate):
    async def scenario(site):
        await deploy_and_back_up(site)
        await site.run("stack", "rm", "--volumes", "shop")
        await asyncio.sleep(10)
        await deploy_as_store(site)
        await add_member(site, "ann", "store")
        assert await count_snapshots(site, "ann") == 0
        [snapshot] = json.loads(await site.run("volume", "snapshots", VOLUME, "--format", "json"))
        restore = ["volume", "restore", VOLUME, "--force"]
        by_id = [*restore, "--snapshot", snapshot["id"]]
        assert "has no snapshot" in await site.run(*restore, exit_code=1)
        assert "has no snapshot" in await site.run(*by_id, user="ann", exit_code=1)
        await site.run(*by_id)

    simulate(scenario)


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("name", "is_visible"), [("shop_copy", True), ("copy", True), ("staging_data", False)]
)
def test_a_restored_copy_stays_in_the_namespace_of_its_source(simulate, name, is_visible):
    async def scenario(site):
        await deploy_and_back_up(site)
        await site.run("stack", "rm", "shop")
        await deploy_as_store(site)
        await add_member(site, "ann", "store")
        await add_member(site, "bob", "staging")
        output = await site.run("volume", "restore", VOLUME, "--into", name)
        assert ("is created in the namespace default" in output) == (not is_visible)
        assert (name in await volume_names(site, "ann")) == is_visible
        assert await volume_names(site, "bob") == set()

    simulate(scenario)


@pytest.mark.sample(1)
@pytest.mark.parametrize("keeps_namespace", [False, True])
def test_a_removed_volume_that_an_administrator_restores_returns_to_its_stack(
    simulate, keeps_namespace
):
    async def scenario(site):
        await deploy_and_back_up(site)
        await add_member(site, "bob", "default")
        if keeps_namespace:
            await add_member(site, "ann", "shop")
        await site.run("stack", "rm", "--volumes", "shop")
        await asyncio.sleep(10)
        for name in (VOLUME, "shop_copy"):
            await site.run("volume", "restore", VOLUME, "--into", name)
        assert await volume_names(site, "bob") == set()
        assert await count_snapshots(site) == 1
        await deploy(site)
        assert site.recovered_at_ms("db", "/mnt/0")
        await site.run("stack", "rm", "--volumes", "shop")
        await asyncio.sleep(10)
        assert await volume_names(site) == {"shop_copy"}

    simulate(scenario)


def test_a_namespace_with_a_longer_prefix_neither_hides_nor_gets_snapshots(simulate):
    async def scenario(site):
        await deploy_and_back_up(site)
        await site.run("stack", "rm", "--volumes", "shop")
        await asyncio.sleep(10)
        await add_member(site, "eve", "shop_db")
        output = str(site.directory / "output")
        for argv in (["snapshots"], ["restore", "--into", VOLUME], ["restore", "--output", output]):
            command = await site.swarm.swarmpy(["volume", *argv, VOLUME], "eve")
            assert "has no snapshot of" in "".join(line.text for line in command.lines)
        await site.run("volume", "restore", VOLUME, "--into", VOLUME)
        assert await volume_names(site, "eve") == set()

    simulate(scenario)


@pytest.mark.parametrize("later", ["db", "other"])
def test_removing_a_later_stack_of_the_same_name_names_what_it_deletes_and_keeps(simulate, later):
    async def scenario(site):
        await site.label("w1")
        await site.deploy({"db": service("old", "")}, old={})
        [anonymous] = await volume_names(site) - {"shop_old"}
        await site.run("stack", "rm", "shop")
        await site.deploy({later: {**service(), "deploy": {"replicas": 0}}})
        output = await site.run("stack", "rm", "--volumes", "shop")
        await asyncio.sleep(10)
        kept = {"shop_old"} if later == "db" else {"shop_old", anonymous}
        assert await volume_names(site) == kept
        assert (f"removing volume {anonymous} and its data" in output) == (later == "db")
        assert f"keeping {', '.join(sorted(kept))}" in output

    simulate(scenario)


def test_the_volumes_of_a_removed_stack_are_not_claims_of_the_default_namespace(simulate):
    async def scenario(site):
        await deploy_and_back_up(site)
        await site.run("stack", "rm", "shop")
        await site.run("kubectl", "delete", "pvc", "--all", "-n", "default")
        await deploy(site)
        assert site.recovered_at_ms("db", "/mnt/0")
        assert "db_data" in await site.run("kubectl", "get", "pvc", "-n", "shop")

    simulate(scenario)


def test_deleting_a_namespace_keeps_the_data_of_a_compose_stack(simulate):
    async def scenario(site):
        await deploy_and_back_up(site)
        await add_member(site, "ann", "shop")
        await site.run("stack", "rm", "shop")
        for flags in (["--dry-run=server"], []):
            assert await volume_names(site) == {VOLUME}
            output = await site.run("kubectl", "delete", "namespace", "shop", *flags)
            assert VOLUME in output
            assert "swarmpy volume rm" in output
        assert await volume_names(site) == {VOLUME}
        await site.run("volume", "rm", VOLUME)
        assert await volume_names(site) == set()

    simulate(scenario)


def test_a_namespace_keeps_its_pod_security_level_until_it_is_deleted(simulate):
    async def scenario(site):
        await deploy_and_back_up(site)
        await add_member(site, "ann", "shop")
        await site.run("stack", "rm", "shop")
        await site.run("user", "rm", "ann")
        await site.run("stack", "rm", "shop")
        assert "baseline" in await site.run("kubectl", "get", "namespace", "shop", "-o", "yaml")
        await site.run("kubectl", "delete", "namespace", "shop")
        assert "shop" not in await site.run("kubectl", "get", "namespaces")
        assert await volume_names(site) == {VOLUME}

    simulate(scenario)
