"""The questions on a guarded stack that need a Git server, a repository or a member."""

import pytest

from tests.gitops.team import FOLLOW, simulated
from tests.support.person import Person

pytestmark = pytest.mark.slow

SHOP = """
x-swarmpy: {backup: {schedule: "@yearly", keep: {last: 9}}, fail_on: [StaleCheckout]}
services:
  web: {image: "web:1", volumes: ["data:/data"], environment: {P: "${PASSWORD:-}"}}
volumes: {data: }
"""


async def deploy(team, stack, text=SHOP, exit_code=0):
    (file := team.directory / "compose.yaml").write_text(text)
    return await team.run(f"stack deploy -c {file} {stack}", exit_code)


@simulated()
async def test_silence_keeps_the_data_and_its_backups(team):
    await team.client().add_repository("main", "/backups", "hush")
    await deploy(team, "shop")
    await team.run("stack backup shop")
    with pytest.MonkeyPatch.context() as monkeypatch:
        Person(monkeypatch)
        for line, shown in [
            ("stack restore shop --force", "the current data of volume shop_data"),
            ("volume restore shop_data --force", "the current data of volume shop_data"),
            ("repository rm main --force", "the password of repository main"),
        ]:
            assert shown in await team.run(line, 6)
        assert "older backups" in await deploy(team, "shop", SHOP.replace("9", "1"), 6)
        [stack], [volume] = team.view.stacks, team.view.volumes
        assert not stack.HasField("restore")
        assert not volume.HasField("restore")
        assert volume.backup.snapshot_id
        await team.run("volume restore shop_data --into copy")
        assert "to undo it" in await team.run("stack restore shop --force --yes")


@simulated()
async def test_silence_keeps_the_values_that_only_commits_get(team):
    await team.client().add_repository("main", "/backups", "hush")
    team.push("Release", SHOP)
    (file := team.directory / "live.env").write_text("PASSWORD=one")
    await team.run(f"{FOLLOW} --env-file {file}")
    with pytest.MonkeyPatch.context() as monkeypatch:
        person = Person(monkeypatch)
        for flags in ("--now", f"--env-file {file}", "--every 30s", "--pause", "--resume"):
            await team.run(f"stack follow shop {flags}")
        assert person.questions == []
        file.write_text("PASSWORD=two")
        for flags in (f"--env-file {file}", "--env-rm PASSWORD", "--stop"):
            assert "variable PASSWORD" in await team.run(f"stack follow shop {flags}", 6)
        assert "variable PASSWORD" in await team.run("stack rm shop", 6)
    assert "--accept ValueLost:shop" in await team.run("stack rm shop", 6), "its volume would stay"
    [source] = team.view.git_sources
    assert source.secrets.variables.strip() == "PASSWORD=one"


@simulated()
async def test_a_member_learns_nothing_about_another_stack(team):
    await team.client().add_repository("main", "/backups", "hush")
    for stack in ("shop", "bank"):
        await deploy(team, stack)
    await team.invite("ann")
    with pytest.MonkeyPatch.context() as monkeypatch:
        person = Person(monkeypatch)
        assert "bank_web" not in await team.run("stack stop bank", 1, "ann")
        assert person.questions == []
        assert "shop_data" in await team.run("stack rm shop --volumes", 6, "ann")
        person.answer = True
        await team.run("stack stop shop", user="ann")
    assert "stopped by system:serviceaccount:shop:ann" in await team.run("events", user="ann")
