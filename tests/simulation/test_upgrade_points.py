"""The restore point before a deployment, through the real CLI in virtual time."""

import asyncio
import re

import pytest

from swarmpy.errors import StateConflict, Unavailable
from swarmpy.manifest.load import load_stack
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.pb.restore_points_pb2 import RESTORE_POINT_TRIGGER_UPGRADE
from tests.gitops.team import FOLLOW, simulated
from tests.simulation.test_backups import LOCATION, PASSWORD

pytestmark = pytest.mark.slow


def compose(tag, *, mode="upgrade", name="web", more=""):
    setting = f"x-swarmpy: {{backup: {{schedule: '@yearly', before_deploy: {mode}}}}}\n"
    service = f"{name}: {{image: 'web:{tag}', volumes: ['data:/data'], restart: always, {more}}}"
    return f"{setting if mode else ''}services: {{{service}}}\nvolumes: {{data: }}"


def load(team, text):
    file = team.directory / "compose.yaml"
    file.write_text(text)
    return load_stack([file], name="shop", environment={}).spec


async def deploy(team, text, flags="", exit_code=0, user=""):
    file = team.directory / "compose.yaml"
    file.write_text(text)
    return await team.run(f"stack deploy -c {file} shop {flags}", exit_code, user)


async def add_repository(team):
    """Return the repository. From now on, each version writes its image's name into the data."""
    [host] = team.cluster.hosts.values()
    check_start = host.runtime.on_start

    def on_start(task):
        check_start(task)
        host.runtime.files_at(task.id, "/data")["schema"] = task.spec.containers[0].image.encode()

    host.runtime.on_start = on_start
    await team.client().add_repository("main", LOCATION, PASSWORD, state_schedule="off")
    return host.backup_engine.repositories[LOCATION]


async def points(team):
    return await team.client().restore_points("shop")


def now_s():
    return asyncio.get_running_loop().time()


@simulated()
async def test_an_upgrade_first_saves_the_data_of_the_old_version(team):
    bucket = await add_repository(team)
    await deploy(team, compose(1))
    assert "[RestorePointPlanned]" in await deploy(team, compose(2), "--dry-run", 2)
    with pytest.raises(StateConflict):
        await team.client().deploy(load(team, compose(2)), check_index=5)
    assert await points(team) == []
    output = await deploy(team, compose(2))
    [point] = await points(team)
    assert (point.trigger, point.revision) == (RESTORE_POINT_TRIGGER_UPGRADE, 1)
    assert list(bucket.files.values()) == [{"schema": b"web:1"}]
    assert f"swarmpy stack restore shop {point.id}" in output


@pytest.mark.long
@simulated()
async def test_which_deployments_make_one(team):
    await add_repository(team)
    steps = [
        (compose(1, mode=""), "", False),
        (compose(2, mode=""), "", False),
        (compose(3), "", True),
        (compose(3, more="environment: [A=b]"), "", False),
        (compose(4), "--no-backup", False),
        (compose(5), "--service web", True),
        (compose(6, more="pull_policy: never"), "", False),
        (compose(7, mode="never"), "", False),
        (compose(7, mode="always", more="environment: [A=b]"), "", True),
        (compose(7, mode="always", more="environment: [A=b]"), "", False),
        (compose(7, name="renamed"), "", False),
        (compose(8), "", True),
    ]
    for text, flags, is_expected in steps:
        assert ("[RestorePointMade]" in await deploy(team, text, flags)) == is_expected, text


@pytest.mark.long
@simulated()
async def test_a_new_image_of_a_cron_job_is_an_upgrade(team):
    await add_repository(team)
    for tag, schedule, is_expected in (
        (1, "yearly", False),
        (1, "monthly", False),
        (2, "monthly", True),
    ):
        job = f"report: {{image: 'web:{tag}', x-cron: '@{schedule}'}}, "
        output = await deploy(team, compose(1).replace("services: {", "services: {" + job))
        assert ("[RestorePointMade]" in output) == is_expected


@simulated()
async def test_rollbacks_and_older_clients_do_not_wait(team):
    await add_repository(team)
    await deploy(team, compose(1, mode="always"))
    spec = load(team, compose(2, mode="always"))
    await team.cluster.client().DeployStack(DeployStackRequest(spec=spec))
    await team.sleep(20)
    assert team.images() == ["web:2"]
    await team.run("stack rollback shop")
    assert (team.images(), await points(team)) == (["web:1"], [])


@simulated()
async def test_a_failed_backup_refuses_the_upgrade(team):
    bucket = await add_repository(team)
    await deploy(team, compose(1))
    bucket.error = Unavailable("the bucket is gone")
    refusal = await deploy(team, compose(2), "--yes", StateConflict.exit_code)
    assert re.search(r"bucket is gone.*\[NoRestorePoint\]", refusal)
    assert "add --no-backup" in refusal
    assert team.images() == ["web:1"]
    await deploy(team, compose(2), "--no-backup")
    assert team.images() == ["web:2"]


@simulated()
async def test_an_upgrade_waits_for_a_slow_backup_that_the_timeout_does_not_count(team):
    bucket = await add_repository(team)
    await deploy(team, compose(1))
    bucket.transfer_s = 200
    began_s = now_s()
    assert "[RestorePointMade]" in await deploy(team, compose(2), "--timeout 30")
    assert now_s() - began_s > 200
    assert [point.revision for point in await points(team)] == [1]
    assert list(bucket.files.values()) == [{"schema": b"web:1"}]


@simulated()
async def test_failures_on_converted_data_name_the_point_before_the_first_of_them(team):
    await add_repository(team)
    await deploy(team, compose(1))
    for tag in ("crash", "crash-again"):
        output = await deploy(team, compose(tag), exit_code=4)
        command = f"swarmpy stack restore shop {(await points(team))[0].id}"
        assert output.count(f"{command} [RestorePointAvailable]") == 1, output
        await team.sleep(60)
        problems = await team.problems()
        assert any(command in problem["remedy"] for problem in problems), problems
        assert "web:1" not in team.images()
    assert "will be lost" in await team.run(command.removeprefix("swarmpy "), 1)
    await team.run(command.removeprefix("swarmpy ") + " --force")
    await team.sleep(60)
    assert (team.images(), await team.problems()) == (["web:1"], [])


def exit_codes(team, by_image):
    """Let the containers of these images exit soon after their start."""

    def settings_of(container):
        code = by_image.get(container.image)
        return {} if code is None else {"exit_after_s": "1", "exit_code": str(code)}

    for host in team.cluster.hosts.values():
        host.runtime.settings_of = settings_of


@pytest.mark.long
@simulated()
async def test_a_rollback_that_the_data_makes_fail_names_the_point(team):
    await add_repository(team)
    await deploy(team, compose(1))
    await deploy(team, compose(2))
    await team.sleep(900)
    exit_codes(team, {"web:1": 1})
    [point] = await points(team)
    assert f"stack restore shop {point.id}" in await team.run("stack rollback shop", 4)


WITH_CACHE = """
x-swarmpy: {backup: {schedule: '@yearly'}}
services:
  db: {image: db, volumes: ['data:/data'], restart: always}
  cache: {image: cache, restart: always}
  web: {image: 'web:TAG', restart: always, depends_on: [cache]}
volumes: {data: }
"""


async def undo_upgrade(team):
    await team.client().add_repository("main", LOCATION, PASSWORD, state_schedule="off")
    for tag in "12":
        await deploy(team, WITH_CACHE.replace("TAG", tag))
    await team.run("stack rollback shop")


async def crash_web(team):
    """Return the remedies of `status` once it is in a crash loop."""
    exit_codes(team, {"web:1": 1})
    [host] = team.cluster.hosts.values()
    [task] = (task for task in team.tasks() if task.service_name == "shop_web")
    host.runtime.kill(task.id)
    await team.sleep(60)
    return await remedies(team)


async def remedies(team):
    return {one["reason"]: one["remedy"] for one in await team.problems()}


@simulated()
async def test_a_stopped_dependency_is_named_instead_of_a_migration(team):
    await undo_upgrade(team)
    await team.run("stack stop shop cache")
    found = await crash_web(team)
    assert list(found) == ["TasksFailing"]
    exit_codes(team, {})
    await team.run(re.search(r"swarmpy (service start \w+)", found["TasksFailing"])[1] + " -d")
    for _ in range(40):
        await team.sleep(5)
        assert "DatabaseMayBeMigrated" not in await remedies(team)
    assert await remedies(team) == {}


@simulated()
async def test_a_stopped_database_is_named_without_depends_on(team):
    await undo_upgrade(team)
    await team.run("stack stop shop db")
    found = await crash_web(team)
    assert list(found) == ["TasksFailing"]
    assert "swarmpy service start shop_db" in found["TasksFailing"]


@simulated()
async def test_a_rollback_that_fails_without_its_dependency_suggests_no_restore(team):
    await team.client().add_repository("main", LOCATION, PASSWORD, state_schedule="off")
    for tag in "12":
        await deploy(team, WITH_CACHE.replace("TAG", tag))
    await team.run("stack stop shop cache")
    exit_codes(team, {"web:1": 1})
    assert "stack restore" not in await team.run("stack rollback shop", 4)
    await team.sleep(60)
    assert "stack restore" not in str(await remedies(team))


@simulated()
async def test_a_restore_that_has_not_helped_is_not_suggested_again(team):
    await undo_upgrade(team)
    remedy = (await crash_web(team))["DatabaseMayBeMigrated"]
    command = re.search(r"swarmpy (stack restore .*)", remedy)[1]
    assert "will be lost" in await team.run(command, 1)
    await team.run(f"{command} --force --detach")
    await team.sleep(200)
    assert list(await remedies(team)) == ["TasksFailing"]


WITH_MIGRATION = """
x-swarmpy: {backup: {schedule: '@yearly'}}
services:
  db: {image: db, volumes: ['data:/data'], restart: always}
  migrate: {image: 'migrate:TAG', depends_on: [db]}
  web:
    image: web:TAG
    restart: always
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {data: }
"""


@pytest.mark.long
@simulated()
async def test_a_failure_after_a_migration_names_the_point_to_a_member(team):
    await team.client().add_repository("main", LOCATION, PASSWORD, state_schedule="off")
    exit_codes(team, {"migrate:1": 0, "migrate:2": 0, "web:2": 1})
    await deploy(team, WITH_MIGRATION.replace("TAG", "1"))
    await team.invite("ann")
    output = await deploy(team, WITH_MIGRATION.replace("TAG", "2"), exit_code=4, user="ann")
    [point] = await points(team)
    assert f"stack restore shop {point.id} [RestorePointAvailable]" in output, output


@pytest.mark.long
@simulated()
async def test_a_failure_that_leaves_the_data_unchanged_suggests_no_restore(team):
    await team.client().add_repository("main", LOCATION, PASSWORD, state_schedule="off")
    await deploy(team, compose(1))
    output = await deploy(team, compose("crash"), exit_code=4)
    assert "[RestorePointMade]" in output
    assert "[RestorePointAvailable]" not in output


@pytest.mark.long
@simulated()
async def test_a_moved_tag_is_an_upgrade(team):
    await add_repository(team)
    for digit, count in (("1", 0), ("1", 0), ("2", 1)):
        digests = {"web:1": f"sha256:{digit * 64}"}
        await team.client().deploy(load(team, compose(1)), image_digests=digests)
        await team.sleep(20)
        assert len(await points(team)) == count


@simulated()
async def test_without_a_repository_the_plan_names_a_local_directory(team):
    await deploy(team, compose(1, mode=""))
    assert "repository add local /" in await deploy(team, compose(2, mode=""), "--dry-run", 2)
    same_image = compose(1, mode="", more="environment: [A=b]")
    assert "repository add" not in await deploy(team, same_image, "--dry-run", 2)


@simulated()
async def test_a_commit_makes_one_and_records_the_result(team):
    async def push(tag):
        team.push(f"Release {tag}", compose(tag))
        await team.sleep(60)
        assert team.images() == [f"web:{tag}"]
        [source] = team.view.git_sources
        return [one.code for one in source.commits[-1].findings if "RestorePoint" in one.code]

    bucket = await add_repository(team)
    team.push("Add web", compose(1))
    await team.run(FOLLOW)
    assert await push(2) == ["RestorePointMade"]
    assert list(bucket.files.values()) == [{"schema": b"web:1"}]
    bucket.error = Unavailable("the bucket is gone")
    commit = team.push("Release 3", compose(3))
    await team.sleep(60)
    [source] = team.view.git_sources
    assert [one.code for one in source.commits[-1].holds] == ["NoRestorePoint"]
    assert team.images() == ["web:2"]
    await team.run(f"stack follow shop --approve {commit}")
    assert team.images() == ["web:3"]
