"""The image of a service with data changes only if someone wants that."""

import pytest

from swarmpy.cli.questions import Questions
from swarmpy.errors import EngineUnavailable
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.binds_pb2 import PATH_STATE_PRESENT
from swarmpy.pb.storage_pb2 import StoredImage
from tests.gitops.team import FOLLOW, simulated
from tests.gitops.test_releases import Registry
from tests.gitops.test_settings import file

pytestmark = pytest.mark.slow

STACK = """
services:
  db: {image: db, volumes: ["/srv/db:/data"]}
  web: {image: web}
  edge: {image: edge, pull_policy: always, volumes: ["/srv/edge:/data"]}
"""
KEY = "x-swarmpy: {resolve_image: changed}"
IMAGES = ("db", "web", "edge")


def publish(team, digit):
    return Registry(team, dict.fromkeys(IMAGES, digit))


def running(team):
    """Return the last digit of the digests of db, web and edge; "-" for one without a pin."""
    digests = {image: pin for task in team.tasks() for image, pin in task.image_digests.items()}
    return "".join(digests.get(image, "-")[-1] for image in IMAGES)


async def deploy(team, text=STACK, flags=""):
    return await team.run(f"stack deploy -c {file(team, text, 'compose.yaml')} shop {flags}")


def after_compose(team):
    """The last host has the data and version 1, the others version 0, and the registry 2."""
    *others, holder = (host.runtime for host in team.cluster.hosts.values())
    holder.paths.update(dict.fromkeys(("/srv/db", "/srv/edge"), PATH_STATE_PRESENT))
    for runtime in (*others, holder):
        digit = "1" if runtime is holder else "0"
        for image in IMAGES:
            names = [image, f"{image}@sha256:{digit * 64}"]
            runtime.images[image] = StoredImage(id=image, names=names)
    publish(team, "2")
    return holder


@simulated(workers=1)
async def test_only_the_first_use_of_data_takes_the_image_of_its_node(team):
    after_compose(team)
    assert "NodeImageUsed" in await deploy(team, flags="--fail-on warning")
    assert running(team) == "122"
    assert "TagMoved" in await deploy(team)
    assert running(team) == "222"
    await team.run("stack rm shop")
    await deploy(team)
    assert running(team) == "222"


@simulated()
async def test_a_first_commit_takes_the_image_of_the_node(team):
    after_compose(team)
    team.push("Move in", STACK)
    await team.run(FOLLOW)
    assert running(team) == "122"
    team.push("Follow the tags", STACK + KEY.replace("changed", "always"))
    await team.run("stack follow shop --now")
    assert running(team) == "222"


@simulated()
async def test_a_plan_has_the_digest_that_will_run(team):
    holder = after_compose(team)
    loaded = load_stack_text(STACK, name="shop", deployed={})

    async def planned(**options):
        plan = await team.client().deploy_loaded(loaded, dry_run=True, **options)
        return plan.image_digests.get("db", "-")[-1]

    async def unavailable(_images, _namespace):
        raise EngineUnavailable("no response")

    assert await planned() == await planned(resolve_image="changed") == "1"
    assert await planned(resolve_image="always") == "2"
    assert await planned(image_digests={"db": "sha256:" + "3" * 64}) == "3"
    holder.images["db"].names[:] = ["db"]
    assert await planned() == "-"
    del holder.images["db"]
    assert await planned() == "2"
    holder.image_digests = unavailable
    assert await planned() == "-"


@simulated()
async def test_the_key_keeps_running_digests_and_the_flag_wins(team):
    publish(team, "1")
    await deploy(team, STACK + KEY)
    registry = publish(team, "2")
    await deploy(team, STACK + KEY, "--resolve-image changed")
    assert running(team) == "111"
    await deploy(team, STACK + KEY)
    assert (running(team), registry.lookups) == ("112", ["edge"])
    await deploy(team, STACK + KEY, "--resolve-image always --service web")
    assert running(team) == "122"
    assert "resolve_image: changed" in await team.run("stack export shop")


@simulated()
async def test_a_person_is_asked_only_about_a_moved_tag_on_data(team):
    asked = []

    def press_enter(_self, question, *, default=False):
        asked.append(question)
        return default

    publish(team, "1")
    await deploy(team)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Questions, "can_ask", True)
        patch.setattr(Questions, "ask", press_enter)
        await deploy(team)
        publish(team, "2")
        await deploy(team, flags="--service web")
        assert (asked, running(team)) == ([], "121")
        assert "resolve_image: changed" in await deploy(team)
        assert (asked, running(team)) == (["Upgrade shop_db?"], "122")
        await deploy(team, flags="--resolve-image always")
        assert (len(asked), running(team)) == (1, "222")


@simulated()
async def test_data_keeps_its_image_after_the_stack_was_removed(team):
    stack = STACK.replace("{image: web}", "{image: web, volumes: ['files:/data']}")
    stack += "volumes: {files: }\n"
    for digit in "12":
        publish(team, digit)
        await deploy(team, stack)
    for host in team.cluster.hosts.values():
        host.runtime.paths["/srv/db"] = PATH_STATE_PRESENT
    await team.run("stack rm shop")
    publish(team, "3")
    await deploy(team, stack + KEY)
    assert running(team) == "223"
    await team.run("stack rm shop")
    asked = []

    def agree(_self, question):
        asked.append(question)
        return True

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Questions, "can_ask", True)
        patch.setattr(Questions, "ask", agree)
        assert "TagMovedSinceRemoval" in await deploy(team, stack)
    assert (len(asked), running(team)) == (1, "333")
