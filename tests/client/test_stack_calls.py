"""The SDK does what `swarmpy stack` does, and the example programs run."""

import asyncio
import functools
import os
import runpy
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from swarmpy import Client, SyncClient
from swarmpy.core.container.pushed_images import engine_reference, subject_of
from swarmpy.dashboard.pages import editor
from swarmpy.errors import InvalidInput, NotFound, StateConflict
from tests.client.served import served, with_docker
from tests.gitops.servers import Repository
from tests.gitops.team import URL, simulated
from tests.gitops.test_follow import DB, WEB
from tests.operator_sim.virtual_cli import run_program
from tests.support.images import SampleImage, install_docker

EXAMPLES = Path(__file__).parents[2] / "compose-examples/sdk"


@pytest.fixture
def swarm(tmp_path):
    with served(with_docker) as swarm:
        swarm.accept_images(tmp_path)
        yield swarm


@pytest.fixture
def compose(tmp_path):
    def write(services):
        (path := tmp_path / "compose.yaml").write_text(f"services: {{{services}}}")
        return str(path)

    return write


def example(name, *argv):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys, "argv", [name, *argv])
        runpy.run_path(str(EXAMPLES / name))


def test_the_examples_deploy_and_report(endpoint, compose, monkeypatch, capsys):
    monkeypatch.setenv("SWARMPY_HOST", endpoint.address)
    with pytest.raises(SystemExit, match=r"^0$"):
        example("deploy.py", "shop", compose("web: {image: demo}"))
    example("report.py")
    output = capsys.readouterr().out
    assert "revision 1 succeeded" in output
    assert "shop: 1 of 1 tasks running" in output


async def test_findings_are_values_and_can_refuse_a_deployment(client, compose):
    file, seen = compose("web: {image: demo, environment: {A: $UNSET}}"), []
    plan = await client.deploy_stack("shop", file, dry_run=True, on_finding=seen.append)
    [code] = [one.code for one in plan.findings if "UNSET" in one.message]
    assert [one.code for one in seen].count(code) == 1
    with pytest.raises(StateConflict) as refusal:
        await client.deploy_stack("shop", file, fail_on="warning")
    assert (refusal.value.fields["codes"], await client.stacks()) == (code, [])
    await client.deploy_stack("shop", file, environment={"UNSET": "blue"})
    assert "blue" in await client.export_stack("shop")
    with pytest.raises(InvalidInput):
        await client.deploy_stack(file)


async def test_an_image_is_built_and_a_plan_does_not_push_it(
    client, compose, tmp_path, monkeypatch
):
    install_docker(tmp_path, monkeypatch, SampleImage(b"layer"))
    await client.deploy_stack("shop", file := compose("web: {build: .}"), dry_run=True)
    assert not (await client.pushed_images()).images
    [service] = (await client.deploy_stack("shop", file)).services
    assert service.spec.task.containers[0].image.startswith("shop-web:")
    assert len((await client.pushed_images()).images) == 1


async def test_cancelling_a_deployment_ends_its_build(client, compose, tmp_path, monkeypatch):
    docker = install_docker(tmp_path, monkeypatch, SampleImage(b"layer")).with_name("docker")
    os.mkfifo(fifo := tmp_path / "building")
    hang = f'\ncase " $* " in *" build "*) exec sleep 600 >{fifo};; esac\n'
    docker.write_text(docker.read_text().replace("\n", hang, 1))
    async with asyncio.TaskGroup() as group:
        call = group.create_task(client.deploy_stack("shop", compose("web: {build: .}")))
        with await asyncio.to_thread(fifo.open) as output:
            call.cancel()
            assert await asyncio.to_thread(output.read) == ""
    assert await client.stacks() == []


def test_logs_of_all_services_are_merged(endpoint, compose):
    file = compose(", ".join(f"{x}: {{image: demo, labels: {{fake.log: {x}}}}}" for x in "ab"))
    with SyncClient.connect(endpoint.address) as client:
        client.deploy_stack("shop", file)
        for names, expected in (((), [b"a", b"b"]), (("b",), [b"b"])):
            responses = client.stack_logs("shop", *names)
            assert sorted(line.data for one in responses for line in one.lines) == expected
        followed = client.stack_logs("shop", follow=True)
        assert next(followed).lines
        followed.close()
        with pytest.raises(NotFound):
            next(client.stack_logs("other"))


@simulated()
async def test_outcomes_are_values(team):
    client = Client(team.swarm._connect(""))
    team.push("Add web", WEB % 1)
    await client.wait_outcome(await client.follow_stack("shop", URL))
    team.push("Break it", WEB % "crash")
    response = await client.follow_stack("shop")
    for asked in (response.deployment, response):
        outcome = await client.wait_outcome(asked)
        assert (bool(outcome), outcome.state) == (False, "failed")
        assert "shop_web" in outcome.message
    team.push("Fix it", WEB % 2)
    assert await client.wait_outcome(await client.follow_stack("shop"))
    assert await client.wait_outcome(await client.rollback_stack("shop"))
    assert await client.wait_outcome(await client.stop_services(stack="shop"))
    for _ in ("stopped", "running"):
        before = {task.id for task in team.tasks()}
        assert await client.wait_outcome(await client.restart_services(stack="shop"))
        assert (len({x.id for x in team.tasks()} - before), team.images()) == (2, ["web:1"])


@simulated()
async def test_the_example_reports_a_held_commit_and_keeps_other_settings(team):
    connect = functools.partial(team.swarm._connect, "")
    client = Client(connect())
    team.push("Add a database", prod_yaml=DB % "old")
    assert await client.wait_outcome(await client.follow_stack("shop", URL, paths=["prod.yaml"]))
    held = team.push("Rename the volume", prod_yaml=DB % "new")
    command = await run_program(example, ["follow.py", "shop", URL], connect)
    assert (command.exit_code, command.lines[0].text) == (1, "Rename the volume: held")
    assert await client.wait_outcome(await client.follow_stack("shop", approve=held))
    [source] = await client.git_sources("shop")
    assert (source.spec.paths, source.spec.interval_s) == (["prod.yaml"], 30)


@pytest.mark.long
@simulated()
async def test_the_example_follows_branches_and_removes_only_its_own_stacks(team):
    client = team.client()
    repository = Repository(team.directory)
    repository.commit("Start", {})

    async def previews(prefix="shop"):
        with pytest.MonkeyPatch.context() as patch:  # git reads the branches from the directory
            patch.setenv("GIT_CONFIG_COUNT", "1")
            patch.setenv("GIT_CONFIG_KEY_0", f"url.{repository.path}.insteadOf")
            patch.setenv("GIT_CONFIG_VALUE_0", URL)
            connect = functools.partial(team.swarm._connect, "")
            command = await run_program(example, ["previews.py", prefix, URL, "fix*"], connect)
        await team.sleep(30)
        return command.exit_code

    async def followed():
        return {one.name: one.spec.branch for one in await client.git_sources()}

    branches = ["fix-a", "fix/a", "fix/b"]
    for branch in branches:
        repository.git("branch", branch)
    team.push("Break the file", "services: [")
    assert await previews() == 1
    team.push("Release", "services: {web: {image: 'web:${PREVIEW_NAME:-www}'}}")
    assert await previews() == 0
    names = {branch: name for name, branch in (await followed()).items()}
    assert sorted(names) == branches
    assert team.images() == sorted(f"web:{name}" for name in names.values())

    # A person follows one branch under the name that the program would give it.
    await client.follow_stack(names["fix/b"], action="stop")
    await client.follow_stack(names["fix/b"], URL, branch="fix/b")
    assert await previews() == 0
    assert await previews("other") == 0
    expected = (await followed()).keys() - {names["fix/a"]}
    repository.git("branch", "-D", "fix/a", "fix/b")
    assert await previews() == 0
    assert {row.name for row in team.view.stacks} == expected

    repository.path.rename(team.directory / "unreachable")
    with pytest.raises(subprocess.CalledProcessError):
        await previews()
    assert (await followed()).keys() == expected


async def test_the_sdk_and_the_dashboard_use_stored_variables(client, tmp_path):
    file = tmp_path / "compose.yaml"
    file.write_text("services: {web: {image: 'web:${TAG:-local}'}}")
    await client.update_stack_variables("shop", {"TAG": "stored"})
    [service] = (await client.deploy_stack("shop", file, environment={})).services
    assert service.spec.task.containers[0].image == "web:stored"
    for variables, image in (("", "web:stored"), ("TAG=typed", "web:typed")):
        loaded = await editor._load(client, "shop", file.read_text(), variables)
        assert loaded.spec.services[0].task.containers[0].image == image


async def test_an_export_names_a_built_image_as_the_engine_does_and_deploys_unchanged(
    client, compose, tmp_path, monkeypatch
):
    install_docker(tmp_path, monkeypatch, SampleImage(b"layer"))
    sidecar = "x-swarmpy: {containers: {side: {build: .}}}"
    file = Path(compose(f"web: {{build: ., {sidecar}}}, db: {{image: db}}"))
    await client.deploy_stack("shop", file)
    seen = []
    text = await client.export_stack("shop", on_finding=seen.append)
    engine_name = engine_reference(subject_of((await client.pushed_images()).images[0]))
    services = yaml.safe_load(text)["services"]
    assert (services["web"]["image"], services["db"]["image"]) == (engine_name, "db")
    assert services["web"]["x-swarmpy"]["containers"]["side"]["image"] == engine_name
    assert all(f"docker tag {engine_name} shop-" in one.message for one in seen)
    assert len(seen) == 2

    file.write_text(text)
    deployed = await client.deploy_stack("shop", file)
    assert {change.action for change in deployed.changes} == {"unchanged"}
    file.write_text(text.replace(engine_name, "other:1", 1))
    deployed = await client.deploy_stack("shop", file)
    assert "other:1" in {one.spec.task.containers[0].image for one in deployed.services}
