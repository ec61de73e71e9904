"""`stack env apply` deploys changed variables without the stack's checkout."""

import os
import shutil

import pytest

from swarmpy.client.deploy.stored_inputs import stored_values
from swarmpy.core.stack.builds import BuiltImages
from swarmpy.manifest.load import load_stack
from tests.gitops.team import FOLLOW, simulated
from tests.gitops.test_settings import file
from tests.gitops.test_variables import SET, environment
from tests.manifest.test_stored_selection import write

pytestmark = pytest.mark.slow

APPLY = "stack env apply shop"
WEB = "services: {web: {image: 'web:${TAG:-1}', environment: {KEY: '${KEY:?}'}}}"
SHOP = """
services:
  web:
    image: web:${TAG:-latest}
    build: {context: ., args: [VERSION]}
    env_file: [app.env, .env]
    environment: [KEY, MODE=$MODE, UNSET, "URL=db/${KEY}"]
    volumes: [./site.conf:/site.conf:ro, ./html:/html:ro, "${PWD}/more.conf:/more.conf:ro"]
    configs: [app]
    secrets: [stored, local, file]
  sidecar: {image: sidecar, network_mode: "service:web", environment: [MODE]}
  db: {image: "db:${DB}", volumes: [./data:/data], profiles: [db]}
  debug: {build: ., profiles: [debug], ports: ["${PORT}:80"], env_file: absent}
jobs:
  report: {image: report, env_file: app.env, triggers: {schedule: ["0 0 * * *"]}}
configs:
  app: {file: "./${CONF}"}
secrets:
  stored: {environment: PASSWORD}
  local: {environment: TOKEN}
  file: {file: site.conf}
  unused: {file: absent}
"""
FILES = {
    "compose.yaml": SHOP,
    "production.yaml": "services: {web: {labels: {a: b}}}\nx-swarmpy: {fail_on: [risk]}",
    ".env": "MODE=fast\nLISTED=laptop\nOWN=laptop\nPORT=80",
    "app.env": "FROM_FILE={{braces}}",
    "site.conf": "site",
    "more.conf": "more",
    "html/index.html": "hello",
}


async def deploy(team, files, *, shell=None, profiles=(), services=()):
    """Deploy a project, and delete its directory."""
    project = team.directory / "project"
    write(project, files)
    client = team.client()
    stored = await stored_values(client, "shop")
    loaded = load_stack(
        [project / name for name in files if name in {"compose.yaml", "production.yaml"}],
        name="shop",
        environment={"PWD": os.fspath(project), **(shell or {})},
        profiles=profiles,
        stored=lambda _stack: stored,
    )
    await client.deploy_loaded(loaded, built=BuiltImages(), services=services)
    shutil.rmtree(project)
    await team.sleep(30)


def container(team, name):
    [found] = [x for task in team.tasks() for x in task.spec.containers if x.name == name]
    return found


@simulated()
async def test_only_what_the_stored_variables_decide_changes(team):
    await team.run(f"{SET} KEY=1 LISTED=1 PASSWORD=1 DB=1 CONF=site.conf VERSION=1")
    await deploy(team, FILES, shell={"TAG": "abc", "TOKEN": "t"}, profiles=["db"])
    assert "updated" not in await team.run(APPLY)
    assert len(team.view.stack_revisions) == 1

    before = container(team, "web")
    await team.run(f"{SET} KEY=2 LISTED=2 PASSWORD=2 DB=2 VERSION=2")
    output = await team.run(APPLY)
    assert "ImageKept" in output
    assert "ProjectFilesKept" not in output
    after = container(team, "web")
    changed = {"KEY": "2", "LISTED": "2", "URL": "db/2"}
    assert dict(after.environment) == {**before.environment, **changed}
    assert (after.environment["MODE"], after.environment["OWN"]) == ("fast", "laptop")
    assert (after.image, container(team, "db").image) == ("web:abc", "db:2")
    data = {x.name: team.view.secrets.get(x.id).spec.data for x in after.secrets}
    assert (data["shop_stored"], data["shop_local"], data["shop_file"]) == (b"2", b"t", b"site")
    assert len(after.secrets) == len(before.secrets) == 6

    await team.run("stack rollback shop")
    assert container(team, "web").environment["KEY"] == "1"
    await team.run(APPLY)
    assert container(team, "web").environment["KEY"] == "2"


@simulated()
async def test_what_needs_the_checkout_is_refused_and_changes_nothing(team):
    assert "does not exist" in await team.run(APPLY, 1)
    web = "services: {web: {image: web, %s}}\n"
    config = web % "configs: [c]" + "configs: {c: {file: $CONF}}"
    other = {"a": "A=$KEY", "b": "", "part.yaml": web % "init: true", ".env": "URL=db/$KEY"}
    for text, reason in (
        (web % "hostname: '${HOST:-default}'", "stack env set shop HOST=VALUE"),
        (web % "environment: [A=$HOST/$KEY]", "stack env set shop HOST=VALUE"),
        (web % "environment: [URL]", "URL is made of stored variables"),
        (web % "env_file: a", "A is made of stored variables"),
        (config, "did not read 'b'"),
        (web % "volumes: ['./$CONF:/x:ro']", "did not read './b'"),
        ("include: [part.yaml]", "files on the server cannot be used"),
    ):
        await team.run(f"{SET} KEY=1 CONF=a")
        await deploy(team, {"compose.yaml": text, **other}, shell={"HOST": "h"})
        await team.run(f"{SET} KEY=2 CONF=b")
        services = list(team.view.services)
        assert reason in await team.run(APPLY, 2)
        assert list(team.view.services) == services


@simulated()
async def test_a_partial_deployment_of_another_file_and_a_followed_stack_are_refused(team):
    await team.run(f"{SET} KEY=1")
    await deploy(team, {"compose.yaml": WEB})
    await team.run(f"{SET} KEY=2")
    await deploy(team, {"compose.yaml": WEB}, services=["web"])
    await team.run(APPLY)
    await deploy(team, {"compose.yaml": WEB.replace("KEY:", "NEW:", 1)}, services=["web"])
    assert "--service" in await team.run(APPLY, 1)
    team.push("Release", WEB)
    await team.run(FOLLOW)
    assert "stack follow shop --now" in await team.run(APPLY, 1)


@simulated()
async def test_a_member_applies_within_fail_on_and_a_failure_is_rolled_back(team):
    await team.run(f"{SET} KEY=1")
    await deploy(team, {"compose.yaml": WEB + "\nx-swarmpy: {fail_on: [warning]}"})
    await team.invite("bob")
    assert APPLY in await team.run(f"{SET} KEY=2 KYE=2", user="bob")
    assert "KYE" in await team.run(APPLY, 6, "bob")
    assert environment(team) == {"KEY": "1"}
    await team.run(f"{APPLY} --fail-on none --yes", user="bob")
    assert environment(team) == {"KEY": "2"}

    await team.run("stack env rm shop KYE")
    await deploy(team, {"compose.yaml": WEB.replace("web:$", "crash:$").replace("KEY:", "NEW:", 1)})
    await team.sleep(300)
    await team.run(f"{SET} KEY=3")
    await team.run(APPLY)
    assert (team.images(), environment(team)) == (["web:1"], {"KEY": "3"})


@simulated()
async def test_an_administrator_applies_a_members_file_with_that_members_permissions(team):
    await deploy(team, {"compose.yaml": "services: {web: {image: web}}"})
    await team.invite("bob")
    await team.run(f"secret create private {file(team, 'hunter2')}")
    text = """
    services: {web: {image: web, secrets: [s], environment: [KEY]}}
    secrets: {s: {external: true, name: "${NAME:-shop_own}"}}
    """
    await team.run(f"secret create shop_own {file(team, 'own')}", user="bob")
    await team.run(f"stack deploy -c {file(team, text, 'compose.yaml')} shop", user="bob")
    await team.run(f"{SET} KEY=1", user="bob")
    await team.run(APPLY)
    await team.run(f"{SET} NAME=private", user="bob")
    assert "shop:bob" in await team.run(APPLY, 1)
    assert [one.name for one in container(team, "web").secrets] == ["shop_own"]
