"""The dashboard shows builds and starts rebuilds, in a simulated swarm with a fake builder."""

import pytest

from tests.dashboard.test_stack_changes import show, take
from tests.gitops.builds.builders import follow, image
from tests.gitops.builds.test_rebuild import NOW, with_user
from tests.gitops.team import simulated

pytestmark = pytest.mark.slow


@simulated()
async def test_a_running_rebuild_has_a_log_and_the_next_commit_is_queued(team):
    builders = await follow(team)
    builders.new_base = "+slow"
    builders.output = ["step 1\n"]
    result = await take(team, await show(team, "stack_commits"), "Rebuild")
    assert "rebuild" in result["message"]
    await team.sleep(5)
    team.push("Release 2", app__Dockerfile="2")
    await take(team, await show(team, "stack_commits"), "Poll now")
    rebuild, queued, live = (await show(team, "stack_commits"))["commits"]
    assert (rebuild["rebuild"], rebuild["outcome"].label) == (True, "building")
    assert "step 1" in rebuild["output"]
    assert (queued["outcome"].label, live["live"]) == ("queued", True)
    notices = (await show(team, "stack"))["notices"]
    assert [one.label for one in notices] == ["commit queued", "rebuild building"]


@simulated()
async def test_a_held_rebuild_can_be_approved(team):
    builders = await follow(team)
    await team.run("stack env set shop NAME=web")
    team.push("Use a variable", with_user("$NAME"))
    await team.run(NOW)
    await team.run("stack env rm shop NAME")
    builders.new_base = "+fix"
    await take(team, await show(team, "stack_commits"), "Rebuild")
    await team.sleep(30)
    await take(team, (await show(team, "stack_commits"))["commits"][0], "Approve")
    await team.sleep(30)
    assert team.images() == [image("1+fix")]
