"""What an approval covers, where stored credentials go, and when a commit may prune."""

import pytest

from swarmpy.gitops.deployer import _ComposeCommit
from swarmpy.manager.git.status import for_response
from tests.gitops.team import FOLLOW, URL, simulated
from tests.gitops.test_follow import DB, WEB, deployment
from tests.operator_sim.commands import REPOSITORY
from tests.operator_sim.rewording import reword

BACKED_UP = DB.replace("old: {}", "old: {x-swarmpy: {backup: {keep: {last: 3}}}}")


async def add_repository(team):
    (file := team.directory / "password").write_text("a password for tests")
    await team.run(f"{' '.join(REPOSITORY)} {team.swarm.repository} --password-file {file}")


async def deploy_manually(team, text):
    (file := team.directory / "compose.yaml").write_text(text)
    await team.run(f"stack deploy -c {file} shop")


def is_backed_up(team):
    [volume] = team.view.volumes.by("name", "shop_old")
    return volume.spec.HasField("backup")


@simulated()
async def test_a_commit_that_ends_backups_is_held(team):
    await add_repository(team)
    team.push("Add db", BACKED_UP % "old")
    await team.run(FOLLOW)
    held = team.push("End the backups", DB % "old")
    assert "no longer backed up" in await team.run("stack follow shop --now", 6)
    assert is_backed_up(team)
    await team.run(f"stack follow shop --approve {held}")
    assert not is_backed_up(team)


@simulated()
async def test_an_approval_does_not_cover_a_commit_that_is_pushed_before_the_fetch(team):
    team.push("Add db", DB % "old")
    await team.run(FOLLOW)
    held, tasks = team.push("Rename the volume", DB % "new"), team.tasks()
    await team.run("stack follow shop --now", 6)
    checkout = team.git.checkout

    def after_a_push(source, commit, managers):
        commit.id = team.git.push(URL, "Not reviewed", team.files)  # Git fetches the branch
        return checkout(source, commit, managers)

    team.git.checkout = after_a_push
    await team.run(f"stack follow shop --approve {held}", 6)
    assert (await team.states(), team.tasks()) == (["succeeded", "superseded", "held"], tasks)


@simulated()
async def test_a_risk_that_arises_after_the_plan_holds_the_commit(team):
    await add_repository(team)
    team.push("Add db", DB % "old")
    await team.run(FOLLOW)
    team.push("Release 2", DB.replace("image: db", "image: db2") % "old")
    ctx, deploy = team.cluster.leader().daemon.manager._ctx, _ComposeCommit.deploy

    def start_backups(tx):
        with tx.volumes.edit(tx.view.volumes.by("name", "shop_old")[0].id) as volume:
            volume.spec.backup.schedule = "@daily"

    async def after_another_write(commit, *, dry_run):
        if not dry_run:
            await ctx.write(start_backups)
        return await deploy(commit, dry_run=dry_run)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_ComposeCommit, "deploy", after_another_write)
        assert "no longer backed up" in await team.run("stack follow shop --now", 6)
    assert is_backed_up(team)


@simulated()
async def test_a_risk_that_returns_needs_another_approval(team):
    team.push("Use a variable", WEB % "1$UNSET")
    await team.run(FOLLOW)
    team.push("Remove it", WEB % 1)
    await team.run("stack follow shop --now")
    team.push("Use it again", WEB % "1$UNSET")
    assert "UNSET is not set" in await team.run("stack follow shop --now", 6)


@simulated()
async def test_the_first_commit_of_a_running_stack_can_be_held(team):
    await deploy_manually(team, DB % "old")
    tasks = team.tasks()
    team.push("Rename the volume", DB % "new")
    await team.run(FOLLOW, 6)
    assert (await team.states(), team.tasks()) == (["held"], tasks)


@simulated()
async def test_a_token_reaches_neither_a_client_nor_another_url(team):
    team.push("Add web", WEB % 1)
    (file := team.directory / "token").write_text("private")
    await team.run(f"{FOLLOW} --token-file {file}")
    [source] = team.view.git_sources
    assert source.secrets.token == "private"
    assert b"private" not in for_response(team.view, source, 0).SerializeToString()
    other = "https://other.example/shop.git"
    team.git.push(other, "Add web", team.files)
    assert "--unset token" in await team.run(f"stack follow shop {other}", 2)
    assert [one.secrets for one in team.view.git_sources] == [source.secrets]
    await team.run(f"stack follow shop {other} --unset token")
    [source] = team.view.git_sources
    assert (source.spec.url, source.secrets.token) == (other, "")


async def images_after_a_rename(team, command):
    """Run a command while a commit that renames a Deployment is in progress."""
    team.push("Add", web_yaml=deployment("web", "web:1"))
    await team.run(f"{FOLLOW} --path .")
    team.push("Rename", web_yaml=deployment("site", "web:2"))
    await team.run("stack follow shop --now --detach")
    await team.run(command)
    await team.sleep(45)
    assert await team.states() == ["succeeded"] * 2
    return team.images()


@simulated()
async def test_nothing_is_pruned_while_paused(team):
    assert await images_after_a_rename(team, "stack follow shop --pause") == ["web:1", "web:2"]
    await team.run("stack follow shop --resume")
    await team.sleep(30)
    assert team.images() == ["web:2"]


@simulated()
async def test_nothing_is_pruned_after_a_manual_change(team):
    scale = "kubectl scale -n shop deployment/site --replicas 0"
    assert await images_after_a_rename(team, scale) == ["web:1"]


@simulated()
async def test_a_commit_that_only_adds_data_is_deployed_and_keeps_its_findings(team):
    team.push("Add web", WEB % 1)
    await team.run(FOLLOW)
    team.push("Add db", DB.replace("db:", "web: {image: 'web:1'}, db:") % "old")
    await team.sleep(60)
    assert await team.states() == ["succeeded"] * 2
    assert "[DataUnprotected]" in await team.run("stack follow shop")


@simulated()
async def test_an_approval_outlasts_a_new_wording_but_not_new_facts(team):
    team.push("Use a variable", WEB % "1$UNSET")
    await team.run(FOLLOW)
    with pytest.MonkeyPatch.context() as patch:
        reword(patch)
        team.push("Move it to another line", "\n" + WEB % "2$UNSET")
        await team.run("stack follow shop --now")
        team.push("Use another one", WEB % "2$UNSET$OTHER")
        await team.run("stack follow shop --now", 6)


@simulated()
async def test_the_sentences_that_0_4_stored_still_approve(team):
    def as_in_0_4(tx):
        with tx.git_sources.edit(tx.view.git_sources.by("name", "shop")[0].id) as source:
            source.ClearField("accepted")
            source.accepted_risks[:] = [
                "services.db.image: variable UNSET is not set, using an empty string"
            ]
            source.commits[-1].ClearField("holds")

    file = DB.replace("image: db", "image: db$UNSET")
    team.push("Add db", file % "old")
    await team.run(FOLLOW)
    held = team.push("Rename the volume", file % "new")
    await team.run("stack follow shop --now", 6)
    await team.cluster.leader().daemon.manager._ctx.write(as_in_0_4)
    await team.run(f"stack follow shop --approve {held}")


@simulated()
async def test_a_commit_is_held_only_if_its_edit_cannot_be_delivered(team):
    text = "services: {web: {image: busybox, volumes: ['./html:/www']}}"
    team.push("Add web", text, html__index="1")
    await team.run(FOLLOW)
    found = (host.runtime.directories for host in team.cluster.hosts.values())
    [files] = filter(None, (one.get("/var/lib/swarmpy-projects/shop/html") for one in found))
    files["upload"] = b"task"
    team.push("Edit the page", html__index="2")
    await team.run("stack follow shop --now")
    assert files["index"] == b"2"
    files["index"] = b"task"
    team.push("Edit it again", html__index="3")
    assert "EditsNotDelivered" in await team.run("stack follow shop --now", 6)
    assert ((await team.states())[-1], files["index"]) == ("held", b"task")
    files["index"] = b"2"
    del files["upload"]
    team.push("Only read it", text.replace("/www", "/www:ro"))
    await team.run("stack follow shop --now")
