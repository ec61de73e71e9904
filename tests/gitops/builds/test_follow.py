"""Commits with `build` in a simulated swarm, whose nodes have a fake builder."""

import pytest

from swarmpy.cli.output import render
from swarmpy.core.stack.git_builds import LOG_MAX_CHARS
from swarmpy.errors import TimedOut
from tests.gitops.builds.builders import WEB, Builders, follow, image
from tests.gitops.team import FOLLOW, simulated
from tests.gitops.test_settings import remedy as printed_remedy


@simulated()
async def test_only_a_changed_context_builds_and_only_a_changed_image_deploys(team):
    builders = await follow(team)
    team.push("Release 2", app__Dockerfile="2")
    await team.sleep(40)
    assert team.images() == [image("2")]
    await team.run("stack rollback shop")
    tasks = team.tasks()
    for files, count in (({"README_md": "text"}, 2), ({"app__unused": "text"}, 3)):
        team.push("Edit", **files)
        await team.sleep(40)
        assert (len(builders.started), team.tasks()) == (count, tasks)


@simulated()
async def test_a_failed_build_changes_nothing_and_shows_its_log(team):
    (file := team.directory / "env").write_text("TOKEN=s3cret")
    builders, tasks = await follow(team, f"--env-file {file}"), team.tasks()
    for files in ({"app__Dockerfile": "broken"}, {"app__README_md": "text"}):
        team.push("Break it", **files)
        await team.sleep(60)
        commit = (await team.json("stack follow shop"))["commits"][-1]
        assert "BuildFailed" in [one["code"] for one in commit["findings"]]
        assert [one["reason"] for one in await team.problems()] == ["CommitRejected"]
        assert "TOKEN=***" in await team.run("stack follow shop")
    assert (len(builders.started), team.tasks()) == (2, tasks)
    assert "TOKEN=***" in await team.run("stack follow shop --now", 2)
    assert len(builders.started) == 3


@simulated()
async def test_without_builds_the_image_is_pulled(team):
    builders = Builders(team)
    team.push("Add web", WEB, app__Dockerfile="1")
    assert "--build" in await team.run(f"{FOLLOW} --no-build", 2)
    team.push("Name it", "services: {web: {build: app, image: 'r.example/web:1'}}")
    await team.run(f"{FOLLOW} --no-build")
    assert (team.images(), builders.started) == (["r.example/web:1"], [])
    await team.run("stack follow shop --build")
    assert team.images() == [image("1")]


@simulated()
async def test_without_builds_services_that_share_a_tag_all_pull_it(team):
    Builders(team)
    services = (
        f"{name}: {{build: {{context: app, target: {name}}}, image: 'r.example/web:1'}}"
        for name in ("web", "worker")
    )
    team.push("Add both", f"services: {{{', '.join(services)}}}", app__Dockerfile="1")
    await team.run(f"{FOLLOW} --no-build")
    assert set(team.images()) == {"r.example/web:1"}


@simulated()
async def test_a_member_builds_only_while_an_administrator_allows_it(team):
    builders = Builders(team)
    await team.invite("alice")
    team.push("Add web", WEB, app__Dockerfile="1")
    remedy = "stack follow shop --allow-build"
    assert remedy in await team.run(FOLLOW, 1, "alice")
    assert "BuildNotAllowed" in str(await team.json("stack follow shop"))
    await team.run(remedy, 1, "alice")
    assert builders.started == []
    assert "trust" in await team.run(remedy)
    team.push("Release 2", app__Dockerfile="slow")
    await team.sleep(30)
    assert builders.running
    await team.run("stack follow shop --no-allow-build --detach")
    await team.sleep(10)
    assert (builders.running, await team.states()) == ([], ["succeeded", "rejected"])


@simulated()
async def test_a_build_outlasts_a_new_token_but_not_a_pause_or_a_newer_commit(team):
    builders = await follow(team)
    team.push("Release 2", app__Dockerfile="slow")
    await team.sleep(30)
    fetches = team.git.fetches
    await team.sleep(200)
    assert (await team.problems(), team.git.fetches) == ([], fetches)
    (file := team.directory / "token").write_text("new")
    for flag, counts in (
        (f"--token-file {file}", (2, 1)),
        ("--pause", (2, 0)),
        ("--resume", (3, 1)),
    ):
        await team.run(f"stack follow shop --detach {flag}")
        await team.sleep(10)
        assert (len(builders.started), len(builders.running)) == counts
    team.push("Release 3", app__Dockerfile="3")
    await team.sleep(50)
    assert (builders.running, await team.states()) == ([], ["succeeded", "superseded", "succeeded"])
    assert "when the build has ended" not in str(await team.json("stack follow shop"))


@simulated(workers=1)
async def test_builds_take_turns_on_the_node_with_the_label(team):
    builders = await follow(team)
    await team.run(FOLLOW.replace("follow shop", "follow blog"))
    await team.run("node update m1 --label-add swarmpy.build=true")
    team.push("Release 2", app__Dockerfile="slow")
    await team.sleep(60)
    assert builders.started == ["w1", "w1", "m1"]
    await team.run("stack follow shop --stop")
    await team.run("stack rm blog")
    await team.sleep(10)
    assert builders.running == []


@pytest.mark.long
@simulated(managers=3, workers=1)
async def test_a_build_starts_again_after_the_loss_of_the_leader_or_its_node(team):
    builders = await follow(team)
    team.push("Release 2", app__Dockerfile="slow")
    await team.sleep(30)
    for count, node in enumerate((team.cluster.leader().name, "w1"), 3):
        await team.cluster.crash(node)
        await team.sleep(90)
        assert (len(builders.started), len(builders.running)) == (count, 1)
    await team.sleep(300)
    assert await team.states() == ["succeeded"] * 2


async def assert_that_a_readme_deploys_nothing(team, builders):
    """Check it with the image of release 2, and after the swarm has lost that image."""

    def prune(tx):
        for row in [x for x in tx.view.pushed_images if x.name == image("2")]:
            tx.pushed_images.delete(row.id)

    tasks = team.tasks()
    for text in ("with the image", "without it", "still without it"):
        team.push("Edit the README", app__README_md=text)
        await team.sleep(30)
        assert (len(builders.started), team.tasks(), team.images()) == (2, tasks, [image("1")])
        await team.cluster.leader().daemon.manager._ctx.write(prune)


@simulated()
async def test_a_rollback_outlasts_the_built_image_until_an_approval(team):
    builders = await follow(team)
    team.push("Release 2", app__Dockerfile="2")
    await team.run("stack follow shop --now")
    await team.run("stack rollback shop")
    await assert_that_a_readme_deploys_nothing(team, builders)
    await team.run(printed_remedy(await team.run("stack follow shop")))
    assert (len(builders.started), team.images()) == (3, [image("2")])
    team.push("The image may serve this file", app__README_md="new")
    await team.run("stack follow shop --now")
    assert len(builders.started) == 4


@simulated()
async def test_a_failed_release_is_not_built_or_tried_again(team):
    builders, crash = await follow(team), {"exit_after_s": "1", "exit_code": "1"}
    team.cluster.leader().runtime.settings_of = lambda x: crash if x.user == "bad" else {}
    team.push("Release 2", WEB.replace("build", "user: bad, build"), app__Dockerfile="2")
    await team.sleep(90)
    await assert_that_a_readme_deploys_nothing(team, builders)
    assert await team.states() == ["succeeded", *["failed"] * 4]


@simulated()
async def test_the_remedies_that_turn_builds_off_and_on_work(team):
    await follow(team)
    with_ssh = "services: {web: {image: 'r.example/web:1', build: {context: app, ssh: [default]}}}"
    for compose, expected in ((with_ssh, "r.example/web:1"), (WEB, image("1"))):
        team.push("Edit the build", compose)
        await team.run(printed_remedy(await team.run("stack follow shop --now", 2)))
        assert team.images() == [expected]


@pytest.mark.long
@simulated(workers=1)
async def test_a_running_build_shows_its_log_to_those_who_may_read_the_stack(team):
    (file := team.directory / "env").write_text("TOKEN=s3cret")
    builders = await follow(team, f"--env-file {file}")
    builders.output = ["step 1 s3cret\n", "step 2 \x1b]0;title\x07\u202e\n", "step 3\n"]
    team.push("Release 2", app__Dockerfile="slow")
    output = await team.run("stack follow shop --now --timeout 10s", TimedOut.exit_code)
    assert output.splitlines()[2:5] == ["  step 1 ***", r"  step 2 ]0;title\u202e", "  step 3"]
    assert output.count("step") == 3
    assert builders.running
    assert "step" not in str(list(team.view.git_sources))

    await team.invite("alice")
    await team.swarm.accept("bob", await team.run("user add -q -n blog --role edit bob"))
    assert "step 1 ***" in await team.run("stack follow shop", user="alice")
    assert "step" not in await team.run("stack follow shop", 1, "bob")
    assert "step" not in await team.run("stack follow shop --now --quiet")
    assert team.images() == [image("slow")]


@simulated()
async def test_a_long_log_is_cut_and_a_failure_repeats_no_line(team):
    builders = await follow(team)
    builders.output = ["first\n" + ("x" * 999 + "\n") * 70 + "last\n"]
    team.push("Break it", app__Dockerfile="broken")
    output = await team.run("stack follow shop --now", 2)
    counts = [output.count(text) for text in ("first", "  ...", "last", "namespace")]
    assert counts == [0, 1, 1, 1]
    [source] = team.view.git_sources
    assert len(source.commits[-1].build_log) == LOG_MAX_CHARS


@simulated()
async def test_a_terminal_gets_the_log_only_after_a_failure_or_with_verbose(team):
    builders = await follow(team)
    builders.output = ["#5 [2/2] RUN make\n", "#5 0.1 compiling\n"]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(render, "can_redraw", lambda: True)
        for text, flag, exit_code, count in (
            ("2", "", 0, 0),
            ("3", "--verbose", 0, 1),
            ("broken", "", 2, 1),
        ):
            team.push("Edit", app__Dockerfile=text)
            output = await team.run(f"stack follow shop --now {flag}", exit_code)
            assert output.count("compiling") == count


@pytest.mark.long
@simulated()
async def test_a_queued_build_says_so_and_the_default_timeout_does_not_end_the_wait(team):
    Builders(team)
    team.push("Add web", WEB, app__Dockerfile="slow")
    for stack in ("blog", "wiki"):
        await team.run(FOLLOW.replace("follow shop", f"follow {stack} --detach"))
    assert "queued" not in await team.run("stack follow blog")
    assert "queued" in await team.run("stack follow wiki")
    output = await team.run(FOLLOW)
    assert output.index("queued") < output.index("building") < output.index("succeeded")
