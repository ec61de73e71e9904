"""The `stack restore` command, for members and for a stack that follows a Git repository."""

import pytest

from tests.gitops.team import FOLLOW, simulated

pytestmark = pytest.mark.slow

SHOP = """
x-swarmpy: {backup: {schedule: "@yearly"}}
services:
  web: {image: "web:%s", volumes: ["data:/data"]}
volumes: {data: }
"""


async def deploy(team, stack, text, flags=""):
    (file := team.directory / "compose.yaml").write_text(text)
    await team.run(f"stack deploy -c {file} {stack} {flags}")


@simulated()
async def test_a_followed_stack_does_not_deploy_the_undone_commit_again(team):
    await team.client().add_repository("main", "/backups", "hush")
    team.push("Release", SHOP % 1)
    await team.run(FOLLOW)
    await team.run("stack backup shop")
    team.push("Upgrade", SHOP % 2)
    await team.run(FOLLOW)
    assert "will be lost" in await team.run("stack restore shop", 1)
    assert team.images() == ["web:2"]
    assert "to undo it" in await team.run("stack restore shop --force")
    for text in (SHOP % 2, (SHOP % 2).replace("services:", "services:\n  other: {image: other}")):
        team.push("Change something else", text, README_md=text)
        await team.sleep(25)
        assert team.images() == ["web:1"]
    team.push("Correct the upgrade", SHOP % 3)
    await team.sleep(40)
    assert team.images() == ["web:3"]


@simulated()
async def test_a_member_restores_neither_another_stacks_data_nor_a_host_path(team):
    await team.client().add_repository("main", "/backups", "hush")
    for stack in ("shop", "bank"):
        await deploy(team, stack, SHOP % 1)
        await team.run(f"stack backup {stack}")
    await team.invite("ann")
    await deploy(team, "shop", SHOP % 2)
    await team.run("stack restore shop --force", user="ann")
    assert team.images() == ["web:1"]
    assert "bank" in await team.run("stack restore shop --from bank --force", 1, "ann")
    await deploy(team, "shop", (SHOP % 1).replace('"]}', '", "./files:/files"]}'))
    await team.run("stack backup shop")
    output = await team.run("stack restore shop --force", 1, "ann")
    assert "administrator" in output
    assert "/shop/files" in output


@simulated()
async def test_the_hint_for_a_member_of_one_stack_binds_a_role_in_the_other(team):
    await team.client().add_repository("main", "/backups", "hush")
    for stack in ("shop", "staging"):
        await deploy(team, stack, SHOP % 1)
    await team.run("stack backup shop")
    await team.invite("ann")
    copy = "stack restore staging --from shop --force"
    binding = "rolebinding shop-ann -n staging --clusterrole=edit --serviceaccount=shop:ann"
    assert f"swarmpy kubectl create {binding}" in await team.run(copy, 1, "ann")


@pytest.mark.long
@simulated()
async def test_the_remedy_for_a_source_without_backups_makes_the_copy_possible(team):
    await team.client().add_repository("main", "/backups", "hush")
    for stack in ("shop", "staging"):
        await deploy(team, stack, "services:" + (SHOP % 1).partition("services:")[2])
    copy = "stack restore staging --from shop --force"
    remedy = (await team.run(copy, 1)).rpartition("swarmpy ")[2]
    await team.run(remedy)
    assert "staging_data from shop_data" in await team.run(copy)


@pytest.mark.long
@simulated()
async def test_the_plan_shows_each_finding_once_and_none_that_the_restore_resolves(team):
    await team.client().add_repository("main", "/backups", "hush")
    assert "deployed first" in await team.run("stack restore shop", 1)
    await deploy(team, "shop", SHOP % 1)
    upgrade = (SHOP % 2).replace('"data:/data"', '"new:/data", "extra:/extra"')
    upgrade = upgrade.replace("{data: }", "{new: , extra: }")
    await deploy(team, "shop", upgrade, "--accept StartsEmpty")
    output = await team.run("stack restore shop --force")
    assert output.count("/extra of shop_web starts empty") == 1
    assert "/data of shop_web starts" not in output
    assert "an earlier restore" not in output
    output = await team.run("stack restore shop --no-backup", 1)
    assert "an earlier restore" in output
    assert "cannot be undone" in output


@pytest.mark.long
@simulated()
async def test_a_second_restore_does_not_expire_the_data_that_the_first_has_replaced(team):
    client = team.client()
    await client.add_repository("main", "/backups", "hush")
    await deploy(team, "shop", (SHOP % 1).replace('"@yearly"', '"@yearly", keep: {last: 1}'))
    point = await client.backup_stack("shop")
    expected = [point.id]
    for _ in range(2):
        response = await client.restore_stack("shop", point.id, force=True)
        expected.append(response.restore.undo_point_id)
        await team.sleep(30)
    assert [one.id for one in await client.restore_points("shop")] == expected


@pytest.mark.long
@simulated()
async def test_a_second_copy_from_another_stack_does_not_expire_the_replaced_data(team):
    client = team.client()
    await client.add_repository("main", "/backups", "hush")
    for stack in ("shop", "staging"):
        await deploy(team, stack, (SHOP % 1).replace('"@yearly"', '"@yearly", keep: {last: 1}'))
    await client.backup_stack("staging")
    expected = []
    for _ in range(3):
        response = await client.restore_stack("shop", source="staging", force=True)
        expected.append(response.restore.undo_point_id)
        await team.sleep(30)
    assert [one.id for one in await client.restore_points("shop")] == expected
