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


async def deploy(team, stack, text):
    (file := team.directory / "compose.yaml").write_text(text)
    await team.run(f"stack deploy -c {file} {stack}")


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
    assert "administrator" in await team.run("stack restore shop --force", 1, "ann")
