"""A user's rollback stays until a commit changes the service, or the user approves one."""

import pytest

from tests.gitops.team import FOLLOW, simulated
from tests.gitops.test_follow import deployment

pytestmark = pytest.mark.slow

NOW = "stack follow shop --now"
SHOP = """
services:
  web:
    image: web:%s
    environment: {KEY: "${KEY:-old}"}
    volumes: ["./site.conf:/site.conf:ro"]
  worker: {image: "worker:%s"}
"""


async def release(team, *files):
    for compose in files:
        team.push("Release", compose, site_conf="one")
        await team.run(FOLLOW)


def rotation(team):
    (file := team.directory / "new.env").write_text("KEY=rotated")
    return f"stack follow shop --env-file {file}"


@simulated()
async def test_a_new_variable_waits_for_a_correction(team):
    await release(team, SHOP % (1, 1), SHOP % (2, 1))
    await team.run("stack rollback shop")
    assert "RollbackUndone" in await team.run(rotation(team), 6)
    for worker in (1, 2):
        team.push("Change something else", SHOP % (2, worker), README_md="text")
        await team.sleep(25)
        assert team.images() == ["web:1", "worker:1"]
    [problem] = await team.problems()
    assert (problem["reason"], "rollback of shop_web," in problem["cause"]) == ("CommitHeld", True)
    team.push("Correct its configuration", site_conf="two")
    await team.run(NOW)
    assert team.images() == ["web:2", "worker:2"]
    assert "rotated" in str(team.view.services.resolve("shop_web").spec)


@simulated()
async def test_an_approval_brings_back_a_rolled_back_service(team):
    await release(team, SHOP % (1, 1), SHOP % (2, 1))
    await team.run("service rollback shop_web")
    await team.run("service restart shop_web")
    commit = team.push("Update the worker", SHOP % (2, 2))
    await team.run(NOW, 6)
    await team.run(f"stack follow shop --approve {commit}")
    assert team.images() == ["web:2", "worker:2"]
    await team.run(rotation(team))


@simulated()
async def test_a_service_that_the_rollback_removed_stays_away(team):
    extra = "  extra: {image: extra}"
    await release(team, SHOP % (1, 1), SHOP % (1, 1) + extra)
    await team.run("stack rollback shop")
    team.push("Update the worker", SHOP % (1, 2) + extra)
    assert "rollback of shop_extra," in await team.run(NOW, 6)
    team.push("Revert", SHOP % (1, 2))
    await team.run(NOW)


@simulated()
async def test_a_rollback_of_only_a_route_stays_too(team):
    site = "  site: {image: site, x-swarmpy: {ingress: {host: a.test, path: %s, port: 80}}}"
    await release(team, *(SHOP % (1, 1) + site % path for path in ("/a", "/b")))
    await team.run("stack rollback shop")
    assert "RollbackUndone" in await team.run(rotation(team), 6)


@simulated()
async def test_an_undone_or_automatic_rollback_holds_nothing(team):
    await release(team, SHOP % (1, 1), SHOP % (2, 1))
    await team.run("stack rollback shop")
    await team.run("stack rollback shop --to 2")
    await team.run(rotation(team))
    for worker in (1, 2):
        team.push("Release", SHOP % ("crash", worker))
        await team.run(NOW, 4)
    team.push("Correct only the failed service", SHOP % (3, 2))
    await team.run(NOW)
    assert team.images() == ["web:3", "worker:2"]


@simulated()
async def test_a_rolled_back_kubernetes_workload_stays(team):
    for version in (1, 2):
        team.push("Release", web_yaml=deployment("web", f"web:{version}"))
        await team.run(f"{FOLLOW} --path .")
    await team.run("rollout undo deployment/web -n shop")
    team.push("Add a worker", worker_yaml=deployment("worker", "worker:1"))
    assert "RollbackUndone" in await team.run(NOW, 6)
    team.push("Correct it", web_yaml=deployment("web", "web:3"))
    await team.run(NOW)
