"""`stack follow --rebuild` in a simulated swarm, whose nodes have a fake builder."""

import pytest

from swarmpy.manager.git.attempt import COMMITS_KEPT
from tests.gitops.builds.builders import WEB, follow, image
from tests.gitops.team import FOLLOW, simulated
from tests.gitops.test_settings import remedy as printed_remedy

REBUILD = "stack follow shop --rebuild"
NOW = "stack follow shop --now"
WITH_DATABASE = """
services:
  web: {build: app}
  db: {image: "db:%s", volumes: ["data:/data"]}
volumes: {data: }
"""


def with_user(name):
    return WEB.replace("build", f"user: {name}, build")


def crash_if(team, condition):
    crash = {"exit_after_s": "1", "exit_code": "1"}
    team.cluster.leader().runtime.settings_of = lambda one: crash if condition(one) else {}


@simulated()
async def test_a_rebuild_is_a_release_that_can_be_rolled_back_and_repeated(team):
    builders = await follow(team)
    builders.new_base = "+fix"
    assert "(Add web): succeeded" in await team.run(REBUILD)
    assert team.images() == [image("1+fix")]
    assert "rebuild of commit" in str(await team.json("stack history shop"))

    await team.run("stack rollback shop")
    team.push("Edit the README", app__README_md="text")
    await team.run(NOW)
    assert team.images() == [image("1")]

    builders.new_base = "+second fix"
    assert "differs" not in await team.run(REBUILD)
    assert (team.images(), await team.problems()) == ([image("1+second fix")], [])


@simulated()
async def test_no_later_commit_returns_to_the_old_base_image(team):
    builders = await follow(team)
    team.push("Release 2", app__Dockerfile="2")
    await team.run(NOW)
    await team.run("service scale shop_web=2")
    builders.new_base = "+fix"
    await team.run(REBUILD)
    team.push("Edit only the Compose file", with_user("web"))
    await team.run(NOW)
    assert (team.images(), len(builders.started)) == ([image("2+fix")], 3)
    team.push("Revert", app__Dockerfile="1")
    await team.run(NOW)
    assert team.images() == [image("1+fix")]


@pytest.mark.long
@simulated()
async def test_a_rebuild_outlasts_a_history_full_of_failures(team):
    builders = await follow(team)
    builders.new_base = "+fix"
    await team.run(REBUILD)
    crash_if(team, lambda container: container.user)
    for number in range(COMMITS_KEPT + 1):
        team.push("Crash", with_user(f"u{number}"))
        await team.run(NOW, 4)
    builders.new_base = "+second fix"
    await team.run(REBUILD)
    team.push("Revert", WEB)
    await team.run(NOW)
    assert team.images() == [image("1+second fix")]


@pytest.mark.long
@simulated()
async def test_the_live_commit_is_rebuilt_and_newer_ones_stay_rolled_back_or_rejected(team):
    builders = await follow(team)
    team.push("Release 2", app__Dockerfile="2")
    await team.run(NOW)
    await team.run("stack rollback shop")
    team.push("Break it", "services: 1")
    await team.run(NOW, 2)
    builders.new_base = "+fix"
    assert "(Add web): succeeded" in await team.run(REBUILD)
    await team.sleep(60)
    assert (team.images(), (await team.states())[-1]) == ([image("1+fix")], "rejected")
    team.push("Add a cache", WEB.replace("{web:", "{cache: {image: cache}, web:"))
    assert "rollback of shop_web" in await team.run(NOW, 6)

    await team.run("stack rollback shop")
    assert team.images() == [image("1")]
    team.push("Revert to what was rebuilt", WEB, app__Dockerfile="1")
    assert "rollback of shop_web" in await team.run(NOW, 6)


@pytest.mark.long
@simulated()
async def test_the_commit_that_a_restore_has_returned_to_is_rebuilt(team):
    builders = await follow(team)
    await team.client().add_repository("main", "/backups", "hush")
    team.push("Add a database", WITH_DATABASE % 1)
    await team.run(NOW)
    point = await team.client().backup_stack("shop")
    team.push("Upgrade", WITH_DATABASE % 2, app__Dockerfile="2")
    await team.run(NOW)
    await team.run(f"stack restore shop {point.id} --force")
    builders.new_base = "+fix"
    assert "(Add a database): succeeded" in await team.run(REBUILD)
    team.push("Edit the README", README_md="text")
    await team.sleep(60)
    assert team.images() == ["db:1", image("1+fix")]


@pytest.mark.long
@simulated()
async def test_a_restore_of_only_the_data_after_a_failed_commit_keeps_the_live_one(team):
    builders = await follow(team)
    await team.client().add_repository("main", "/backups", "hush")
    team.push("Add a database", WITH_DATABASE % 1)
    await team.run(NOW)
    await team.run("stack backup shop")
    crash_if(team, lambda container: container.image == image("2"))
    team.push("Crash", app__Dockerfile="2")
    await team.run(NOW, 4)
    await team.run("stack restore shop --data-only --force")
    builders.new_base = "+fix"
    assert "(Add a database): succeeded" in await team.run(REBUILD)
    assert team.images() == ["db:1", image("1+fix")]


@pytest.mark.long
@simulated()
async def test_a_rebuild_that_fails_does_not_affect_later_commits(team):
    builders = await follow(team)
    builders.new_base = "+broken"
    assert "no-cache" in await team.run(REBUILD, 2)
    [problem] = await team.problems()
    assert (problem["reason"], problem["remedy"].endswith(REBUILD)) == ("CommitRejected", True)
    assert not (await team.client().git_sources("shop"))[0].rebuild.content_hash

    builders.new_base = "+crash"
    crash_if(team, lambda container: container.image == image("1+crash"))
    assert REBUILD in await team.run(REBUILD, 4)
    assert team.images() == [image("1")]
    team.push("Edit only the Compose file", with_user("web"))
    await team.run(NOW)
    assert (team.images(), await team.problems()) == ([image("1")], [])


@pytest.mark.long
@simulated()
async def test_commits_during_a_rebuild_are_deployed_and_get_the_new_base_image(team):
    builders = await follow(team)
    builders.new_base = "+slow"
    await team.run(f"{REBUILD} --detach")
    team.push("Edit only the Compose file", with_user("web"))
    await team.run(NOW)
    await team.run(f"{REBUILD} --detach")
    assert (team.images(), len(builders.started)) == ([image("1")], 2)
    team.push("Release 2", app__Dockerfile="2")
    assert "queued" in await team.run(f"{NOW} --detach")
    await team.sleep(350)
    [task] = team.tasks()
    assert (team.images(), task.spec.containers[0].user) == ([image("1+slow")], "web")
    await team.sleep(300)
    assert team.images() == [image("2+slow")]


@pytest.mark.long
@simulated()
async def test_a_pause_cancels_a_rebuild_and_a_paused_stack_can_be_rebuilt(team):
    builders = await follow(team)
    builders.new_base = "+slow"
    await team.run(f"{REBUILD} --timeout 5s", 5)
    await team.run("stack follow shop --pause")
    await team.sleep(10)
    assert builders.running == []
    team.push("Release 2", app__Dockerfile="2")
    builders.new_base = "+fix"
    client = team.client()
    outcome = await client.wait_outcome(await client.follow_stack("shop", action="rebuild"))
    assert (outcome.commit.is_rebuild, team.images()) == (True, [image("1+fix")])


@pytest.mark.long
@simulated()
async def test_a_rebuild_with_a_new_risk_needs_an_approval(team):
    builders = await follow(team)
    await team.run("stack env set shop NAME=web")
    team.push("Use a variable", with_user("$NAME"))
    await team.run(NOW)
    await team.run("stack env rm shop NAME")
    builders.new_base = "+fix"
    await team.run(printed_remedy(await team.run(REBUILD, 6)))
    assert team.images() == [image("1+fix")]


@pytest.mark.long
@simulated()
async def test_a_rebuild_undoes_no_manual_change(team):
    builders = await follow(team)
    builders.new_base = "+slow"
    await team.run(f"{REBUILD} --detach")
    await team.run("service update shop_web --image hotfix")
    await team.sleep(320)
    assert team.images() == ["hotfix"]
    assert "shop_web no longer runs" in (await team.problems())[0]["cause"]
    assert "shop_web no longer runs" in await team.run(REBUILD, 6)
    assert team.images() == ["hotfix"]


@simulated()
async def test_an_impossible_rebuild_is_one_error_and_stores_nothing(team):
    assert "does not follow" in await team.run(REBUILD, 1)
    team.push("Add web", "services: {web: {image: web}}")
    await team.run(FOLLOW)
    assert "nothing to rebuild" in await team.run(REBUILD, 2)
    assert "two commands" in await team.run(f"{REBUILD} --branch other", 2)
    assert "conflict" in await team.run(f"{REBUILD} --now", 2)
    assert "cannot approve" in await team.run(f"{REBUILD} --approve abcdef0", 6)
    assert not any(row.HasField("rebuild") for row in team.view.git_sources)


@pytest.mark.long
@simulated(managers=3, workers=1)
async def test_a_new_leader_continues_a_rebuild(team):
    builders = await follow(team)
    builders.new_base = "+slow"
    await team.run(f"{REBUILD} --detach")
    await team.sleep(5)
    builders.new_base = "+fix"
    await team.cluster.crash(team.cluster.leader().name)
    await team.sleep(200)
    assert await team.states() == ["succeeded"] * 2
    assert image("1+fix") in team.images()
