"""Manual deployments and commits use the variables that a stack stores."""

import pytest

from swarmpy.pb.transaction_pb2 import Changes
from tests.gitops.make_golden import GOLDEN, SOURCE
from tests.gitops.team import FOLLOW, simulated
from tests.gitops.test_settings import file, remedy

pytestmark = pytest.mark.slow

WEB = "services: {web: {image: web, env_file: .env}}"
SET = "stack env set shop"


def environment(team):
    [task] = team.tasks()
    return dict(task.spec.containers[0].environment)


async def values(team):
    return {x["name"]: x["value"] for x in await team.json("stack env ls shop --show-values")}


async def write(team, change):
    await team.cluster.leader().daemon.manager._ctx.write(change)


@simulated()
async def test_variables_precede_the_first_deployment_and_outlast_the_stack(team):
    assert "created stack shop" in await team.run(
        f"{SET} --env-file {file(team, 'KEY=real')} KYE=1"
    )
    assert "real" not in await team.run("stack env ls shop")
    file(team, "KEY=changeme", ".env")
    deploy = f"stack deploy -c {file(team, WEB, 'compose.yaml')} shop"
    assert "do not use: KYE" in await team.run(f"{deploy} --fail-on warning", 6)
    await team.run("stack env rm shop KYE")
    await team.run(f"{deploy} --fail-on warning")
    assert environment(team) == {"KEY": "real"}
    await team.run(f"{deploy} --ignore-stored")
    assert environment(team) == {"KEY": "changeme"}
    assert "variables" in await team.run("stack rm shop")
    await team.run(deploy)
    assert environment(team) == {"KEY": "real"}
    await team.run("delete namespace shop")
    assert not list(team.view.stack_variables)


@simulated()
async def test_bad_input_stores_nothing_and_shows_no_value(team):
    for words in (
        "", "A=1 hunter2", "=hunter2", "'A B=hunter2'", f"A={'x' * (512 << 10)}",
        f"--env-file {file(team, 'A=hunter2$UNSET', 'unset')}",
        f"--env-file {file(team, 'A=hunter2' + chr(0), 'nul')}",
    ):  # fmt: skip
        assert "hunter2" not in await team.run(f"{SET} {words}", 2)
    await team.run("stack env set 'no name' A=1", 2)
    for command in ("ls shop", "rm shop A"):
        assert "does not exist" in await team.run(f"stack env {command}", 1)
    assert not team.view.stacks.by("name", "shop")
    await team.run(f"{SET} A=1")
    assert "'B'" in await team.run("stack env rm shop A B", 1)
    assert await values(team) == {"A": "1"}


@simulated()
async def test_only_stack_env_set_makes_a_value_readable(team):
    team.push("Add web", WEB, _env="KEY=changeme\nURL=local")
    await team.run(f"{SET} KEY=first")
    private = file(team, "KEY=real\nHOST=db\nURL=$HOST/$KEY\nEXTRA=1")
    assert "do not use: EXTRA;" in await team.run(f"{FOLLOW} --env-file {private}")
    assert environment(team) == {"KEY": "real", "URL": "db/real"}
    await team.run("stack env rm shop EXTRA")
    deploy = f"stack deploy -c {file(team, WEB, 'compose.yaml')} shop"
    assert "variable KEY" in await team.run(deploy, 2)
    assert await values(team) == {"HOST": None, "KEY": None, "URL": None}
    command = remedy(await team.run(f"{SET} KEY=rotated"))
    await team.sleep(60)
    assert environment(team)["KEY"] == "real"
    await team.run(command)
    assert environment(team) == {"KEY": "rotated", "URL": "db/rotated"}
    assert "deploying" not in await team.run(command)
    assert await values(team) == {"HOST": None, "KEY": "rotated", "URL": None}
    assert "stack env rm shop KEY" in await team.run("stack follow shop --env-rm KEY", 2)
    await team.run("stack follow shop --stop")
    assert await values(team) == {"KEY": "rotated"}


@simulated()
async def test_the_owners_rights_guard_the_variables_of_a_followed_stack(team):
    team.push("Add web", WEB)
    await team.invite("bob")
    await team.run(f"{SET} KEY=real", 0, "bob")
    await team.run(FOLLOW)
    for change in (
        "env set shop A=1",
        "env rm shop KEY",
        "follow shop --take-over",
        "follow shop --stop",
    ):
        assert "permissions" in await team.run(f"stack {change}", 1, "bob")
    assert environment(team) == await values(team) == {"KEY": "real"}
    assert "real" in await team.run("stack env ls shop --show-values", 0, "bob")


@simulated()
async def test_kubernetes_manifests_use_the_variables(team):
    text = "{apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {a: '${A}'}}"
    team.push("Add a ConfigMap", k8s__c_yaml=text)
    await team.run(f"{SET} A=real B=1")
    assert "do not use: B;" in await team.run(f"{FOLLOW} --path k8s")
    assert "real" in await team.run("get configmap c -n shop -o yaml")


@simulated()
async def test_a_source_of_an_earlier_release_stays_whole_and_unreadable(team):
    [golden] = Changes.FromString(GOLDEN.read_bytes()).git_source
    await team.invite("bob")
    golden.version = 0
    await write(team, lambda tx: tx.git_sources.create(golden))
    assert await values(team) == {"A": None}
    await team.run(f"{SET} B=c")
    assert await values(team) == {"A": None, "B": "c"}
    [source] = team.view.git_sources
    assert (source.spec, source.secrets, source.owner) == (
        SOURCE.spec,
        SOURCE.secrets,
        SOURCE.owner,
    )


@simulated()
async def test_a_wrong_stack_name_is_not_blamed_on_the_file(team):
    await team.invite("bob")
    path = team.directory / "compose.yaml"
    path.write_text("services: {web: {image: 'web:${RELEASE:?}'}}")
    assert "check the context" in await team.run(f"stack deploy -c {path} shpo", 2, "bob")
    assert "fix the file" in await team.run(f"stack deploy -c {path} shop", 2, "bob")


@simulated()
async def test_a_stored_value_selects_no_file_or_variable_of_the_manager(team):
    private = file(team, "KEY=private", "private")
    text = "services: {web: {image: web, env_file: $FILE, environment: [$NAME]}}"
    await team.run(f"{SET} FILE=a.env NAME=PATH")
    team.push("Release", text, a_env="KEY=tracked")
    await team.run(FOLLOW)
    assert environment(team) == {"KEY": "tracked"}
    for path in (private, "~/private", f"{'../' * 30}{private}", "/proc/self/environ"):
        await team.run(f"{SET} FILE={path}")
        assert "outside the repository" in await team.run("stack follow shop --now", 2)
    assert environment(team) == {"KEY": "tracked"}
