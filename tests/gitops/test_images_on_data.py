"""The image of a service with data changes only if someone wants that."""

import pytest

from swarmpy.errors import EngineUnavailable, StateConflict
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.binds_pb2 import PATH_STATE_PRESENT
from swarmpy.pb.storage_pb2 import StoredImage
from tests.gitops.team import FOLLOW, simulated
from tests.gitops.test_releases import Registry
from tests.gitops.test_settings import file
from tests.support.person import Person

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


async def deploy(team, text=STACK, flags="", code=0):
    path = file(team, text, "compose.yaml")
    return await team.run(f"stack deploy -c {path} shop {flags}", code)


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
    assert "TagMoved" in await deploy(team, flags="--accept TagMoved:db")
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
async def test_a_moved_tag_on_data_is_a_risk_until_the_file_has_a_pull_policy(team):
    publish(team, "1")
    await deploy(team)
    publish(team, "2")
    await deploy(team, flags="--service web")
    assert running(team) == "121"
    refusal = await deploy(team, code=6)
    assert refusal.index("add --resolve-image changed") < refusal.index("add --accept TagMoved")
    await deploy(team, flags="--resolve-image changed")
    assert running(team) == "121"
    assert "DigestKept" in await deploy(team, STACK.replace("db,", "db, pull_policy: missing,"))
    assert running(team) == "122"
    await deploy(team, STACK.replace("db,", "db, pull_policy: always,"))
    assert running(team) == "222"


@simulated()
async def test_a_known_database_keeps_its_digest_but_a_mount_path_makes_none(team):
    def stack(image):
        volume = "/srv/db:/var/lib/postgresql/data"
        return f"services: {{db: {{image: '{image}', volumes: ['{volume}']}}, web: {{image: web}}}}"

    def digits():
        digests = {name: pin for one in team.tasks() for name, pin in one.image_digests.items()}
        return "".join(pin[-1] for _, pin in sorted(digests.items()))

    def move_tags(digit):
        Registry(team, dict.fromkeys(("postgres:17", "own/postgres:17", "web"), digit))

    move_tags("1")
    await deploy(team, stack("postgres:17"))
    move_tags("2")
    assert "--resolve-image always [DigestKept]" in await deploy(team, stack("postgres:17"))
    assert digits() == "12"
    await deploy(team, stack("postgres:17"), "--resolve-image always")
    assert digits() == "22"
    await deploy(team, stack("own/postgres:17"))
    move_tags("3")
    await deploy(team, stack("own/postgres:17"), code=6)
    assert digits() == "22"


@simulated()
async def test_the_digests_of_a_plan_do_not_accept_its_risk(team):
    publish(team, "1")
    await deploy(team)
    publish(team, "2")
    loaded, client = load_stack_text(STACK, name="shop", deployed={}), team.client()
    planned = await client.deploy_loaded(loaded, dry_run=True)
    with pytest.raises(StateConflict, match="TagMoved"):
        await client.deploy_loaded(loaded, image_digests=planned.image_digests)


@simulated()
async def test_data_keeps_its_image_after_the_stack_was_removed(team):
    stack = STACK.replace("{image: web}", "{image: web, volumes: ['files:/data']}")
    stack += "volumes: {files: }\n"
    for digit in "12":
        publish(team, digit)
        await deploy(team, stack, "--resolve-image always")
    for host in team.cluster.hosts.values():
        host.runtime.paths["/srv/db"] = PATH_STATE_PRESENT
    await team.run("stack rm shop")
    publish(team, "3")
    await deploy(team, stack + KEY)
    assert running(team) == "223"
    await team.run("stack rm shop")
    assert "TagMovedSinceRemoval" in await deploy(team, stack, code=6)
    with pytest.MonkeyPatch.context() as patch:
        person = Person(patch)
        person.answer = True
        await deploy(team, stack)
    assert (len(person.questions), running(team)) == (1, "333")


@simulated()
async def test_an_entry_accepts_one_move_of_a_tag(team):
    publish(team, "1")
    await deploy(team)
    publish(team, "2")
    entry = "{code: TagMoved, object: db, image: db, digest: '222222222222'}"
    text = STACK + f"x-swarmpy: {{accept: [{entry}]}}"
    await deploy(team, text)
    publish(team, "3")
    await deploy(team, text, code=6)
    assert running(team) == "222"
