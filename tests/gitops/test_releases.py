"""Which commits and images are deployed, and what their records say."""

import pytest

from swarmpy.core.release.history import releases_in
from swarmpy.errors import ImageMissing
from swarmpy.interfaces.registry import RegistryImage
from tests.gitops.team import FOLLOW, simulated
from tests.gitops.test_follow import WEB, deployment

pytestmark = pytest.mark.slow

NOW = "stack follow shop --now"
TAG = "registry.example/web:latest"
ALWAYS = f"services: {{web: {{image: '{TAG}', pull_policy: always, user: '%s'}}}}"


class Registry:
    """`tags` maps an image to the digit that its digest repeats. Digest "b" crashes."""

    def __init__(self, team, tags):
        self.tags, self.lookups = tags, []
        object.__setattr__(team.cluster.leader().daemon.manager._ctx, "images", self)

        def settings_of(container):
            newest = max(team.view.tasks, key=lambda task: task.created_at_ms)
            is_bad = newest.image_digests.get(TAG, "").endswith("b") or container.user == "bad"
            return {"exit_after_s": "1", "exit_code": "1"} if is_bad else {}

        for host in team.cluster.hosts.values():
            host.runtime.settings_of = settings_of

    async def is_local_only(self, _image, _credential):
        return False

    async def look_up(self, image, _credential):
        self.lookups.append(image)
        if image not in self.tags:
            raise ImageMissing("manifest unknown")
        return RegistryImage("sha256:" + self.tags[image] * 64)


def running(team):
    [task] = team.tasks()
    return task.image_digests[TAG][-1], task.spec.containers[0].user


async def store_as_0_4(team):
    def edit(tx):
        with tx.git_sources.edit(tx.view.git_sources.by("name", "shop")[0].id) as source:
            source.spec.ClearField("watch_images")
            for commit in source.commits:
                commit.ClearField("content_hash")
                commit.ClearField("input_hash")
                commit.ClearField("images")

    await team.cluster.leader().daemon.manager._ctx.write(edit)


@simulated()
async def test_an_unchanged_commit_does_not_undo_a_rollback(team):
    for version in (1, 2):
        team.push("Release", WEB % version)
        await team.run(FOLLOW)
    await team.run("stack rollback shop")
    await store_as_0_4(team)
    for comment in ("# one\n", "# two\n"):
        commit = team.push("Comment", comment + WEB % 2, README_md=comment)
        assert f"--approve {commit}" in await team.run(NOW)
        assert (team.images(), (await team.states())[-1]) == (["web:1"], "superseded")
    assert not any(
        x.get("content_hash") or x.get("input_hash")
        for x in (await team.json("stack follow shop"))["commits"]
    )
    await team.run(f"stack follow shop --approve {commit}")
    assert team.images() == ["web:2"]


@simulated()
async def test_an_unchanged_commit_neither_retries_a_failure_nor_reports_it_again(team):
    team.push("Add web", WEB % 1)
    await team.run(FOLLOW)
    bad = team.push("Break it", WEB % "crash")
    await team.run(NOW, 4)
    team.push("Edit the README", README_md="text")
    await team.run(NOW, 4)
    [problem] = await team.problems()
    assert (bad in problem["cause"], len(releases_in(team.view.stack_revisions))) == (True, 2)


@simulated()
async def test_unchanged_manifests_share_the_outcome_of_their_rollout(team):
    team.push("Add", web_yaml=deployment("web", "web:1"))
    await team.run(f"{FOLLOW} --path . --detach")
    team.push("Edit the README", README_md="text")
    assert "deploys nothing" in await team.run(NOW)
    assert await team.states() == ["succeeded"] * 2
    for name in ("kustomization_yaml", "base__kustomization_yml", "Kustomization"):
        team.push("Use Kustomize", **{name: "namePrefix: a"})
        assert "kubectl kustomize" in await team.run(NOW, 2)
        team.push("Revert", **{name: None})


@simulated()
async def test_a_risk_holds_the_first_commit_despite_an_entry_in_its_file(team):
    entry = "{code: FilesIgnored, object: compose.override.yml, cause: OverrideNotRead}"
    text = f"{WEB % 1}\nx-swarmpy: {{accept: [{entry}]}}"
    commit = team.push("Add web", text, compose_override_yml=WEB % 2)
    await team.run(FOLLOW, 6)
    assert team.images() == []
    await team.run(f"stack follow shop --approve {commit}")
    team.push("Next", WEB % 3)
    await team.run(NOW)
    assert team.images() == ["web:3"]


@simulated()
async def test_each_commit_keeps_its_findings(team):
    team.push("Add web", WEB % 1)
    await team.run(FOLLOW)
    commit = team.push("Override", compose_override_yml=WEB % 2)
    await team.sleep(25)
    assert "compose.override.yml is not read" in await team.run(NOW, 6)
    team.push("Remove it", compose_override_yml=None)
    assert "OverrideNotRead" not in await team.run(NOW)
    output = await team.run("stack follow shop")
    assert "OverrideNotRead" in output.partition(f"findings of commit {commit}")[2]


@simulated()
async def test_a_moved_tag_is_a_release_and_a_failed_digest_is_not_tried_again(team):
    registry = Registry(team, {TAG: "1"})
    team.push("Add web", ALWAYS % "a")
    await team.run(FOLLOW)
    for digest in "2b":
        registry.tags[TAG] = digest
        await team.sleep(150)
        assert running(team) == ("2", "a")
    assert await team.states() == ["succeeded", "succeeded", "failed"]
    [problem] = await team.problems()
    assert f"with a new {TAG}" in problem["cause"]
    commit = team.push("Change the user", ALWAYS % "c")
    assert "FailedImageSkipped" in await team.run(NOW)
    await team.sleep(60)
    assert (running(team), len(releases_in(team.view.stack_revisions))) == (("2", "c"), 4)
    await team.run(f"stack follow shop --approve {commit}", 4)
    registry.tags[TAG] = "3"
    team.push("A good image with a bad file", ALWAYS % "bad")
    await team.run(NOW, 4)
    team.push("Correct the file", ALWAYS % "d")
    await team.run(NOW)
    assert running(team) == ("3", "d")


@simulated()
async def test_only_a_successor_of_a_withdrawn_image_ends_a_rollback(team):
    registry = Registry(team, {TAG: "1"})
    team.push("Add web", ALWAYS % "a")
    await team.run(FOLLOW)
    await store_as_0_4(team)
    registry.tags[TAG] = "2"
    for command, expected in (
        (NOW, "1"),
        ("stack follow shop --watch-images", "2"),
        ("stack rollback shop", "1"),
        (NOW, "1"),
    ):
        await team.run(command)
        assert running(team) == (expected, "a")
    registry.tags[TAG] = "3"
    await team.run(NOW)
    team.push("Change the user", ALWAYS % "c")
    await team.run(NOW)
    await team.run("stack rollback shop")
    registry.tags[TAG] = "4"
    await team.sleep(60)
    assert running(team) == ("3", "a")


@simulated()
async def test_docker_hub_is_checked_seldom_and_a_failing_check_is_reported(team):
    registry = Registry(team, {"web:1": "1"})
    team.push("Add web", ALWAYS.replace(TAG, "web:1") % "a")
    await team.run(FOLLOW)
    registry.lookups.clear()
    registry.tags.clear()
    await team.sleep(540)
    assert (registry.lookups, team.git.fetches) == (["web:1"], 1)
    [problem] = await team.problems()
    assert "cannot check image web:1" in problem["cause"]
    assert "TagNotChecked" in await team.run(NOW)


@simulated()
async def test_the_newest_commit_that_has_an_image_is_deployed(team):
    def push(subject):
        team.push(subject, WEB % "${GIT_COMMIT_SHORT8}")
        [head] = team.git.heads.values()
        return f"web:{head[:8]}"

    registry = Registry(team, {push("Add web"): "1"})
    await team.run(FOLLOW)
    slow, fix, newest = push("Slow build"), push("Fix"), push("Changelog [skip ci]")
    await team.sleep(65)
    assert team.git.fetches <= 7, "each earlier commit is fetched once while it has no image"
    for image, expected in ((fix, fix), (slow, fix), (newest, newest)):
        assert (await team.states())[-1] == "waiting"
        registry.tags[image] = "2"
        await team.sleep(60)
        assert team.images() == [expected]
    assert await team.states() == ["succeeded"] * 3


@simulated()
async def test_only_a_command_retries_a_rejected_stack(team):
    team.push("Add web", WEB % 1)
    await team.run(FOLLOW)
    team.push(
        "Use a secret",
        "services: {web: {image: web, secrets: [s]}}\nsecrets: {s: {external: true}}",
    )
    await team.sleep(25)
    (file := team.directory / "s").write_text("text")
    await team.run(f"secret create s {file}")
    team.push("Edit the README", README_md="text")
    await team.sleep(25)
    assert await team.states() == ["succeeded", "rejected", "rejected"]
    await team.run(NOW)
    assert team.images() == ["web"]
