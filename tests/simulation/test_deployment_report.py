"""What a failed deployment, `why STACK` and a plan say, through the real CLI in virtual time."""

import re

import pytest

from tests.gitops.team import simulated
from tests.simulation.test_backups import LOCATION, PASSWORD
from tests.simulation.test_upgrade_points import WITH_MIGRATION, deploy, exit_codes

pytestmark = pytest.mark.slow

CHECK = "healthcheck: {test: 'curl localhost', interval: 3s}"
NEVER_HEALTHY = "environment: {fake.healthy_after_s: '1e9', fake.unhealthy_after_s: '10'}"
DB = "db: {image: 'db:1', volumes: ['data:/data']}"


def file(*services):
    return f"services: {{{', '.join(services)}}}\nvolumes: {{data: }}"


def service(name, tag, *keys):
    return f"{name}: {{{', '.join((f'image: {name!s}:{tag}', 'restart: always', *keys))}}}"


def action(name):
    return f"deploy: {{update_config: {{failure_action: {name}}}}}"


def report(output):
    """Return the rows of the table by service, and the next step, which must end the output."""
    lines = output[output.index("SERVICE   ") :].splitlines()
    cells = (re.split(r"   +", line) for line in lines[1:] if line.startswith("shop_"))
    assert lines[-1].startswith("next step: ")
    return {name.removeprefix("shop_"): tuple(rest) for name, *rest in cells}, lines[-1]


def versions(rows):
    return {name: version for name, (version, _) in rows.items()}


async def follow(team, step, exit_code=0):
    return await team.run(re.search(r"run: swarmpy ([^\[]*)", step)[1], exit_code)


@simulated()
async def test_a_rollback_is_reported_until_a_deployment_succeeds(team):
    await deploy(team, file(service("web", 1), service("api", 1), service("same", 1)))
    bad = file(service("web", "crash"), service("api", 2), service("same", 1), service("new", 1))
    output = await deploy(team, bad, exit_code=4)
    rows, step = report(output)
    previous = "previous (revision 1)"
    assert versions(rows) == {"web": previous, "api": previous, "new": "new (revision 2)"}
    assert "exit code 1" in rows["web"][1]
    assert "stack rollback" not in step
    assert "hint:" not in output
    await team.sleep(600)
    assert report(await team.run("why shop")) == (rows, step)
    as_json = await team.json("why shop")
    assert as_json["next_step"]["facts"] == {"cause": "Terminated"}

    await team.run("service update shop_web --image web:3")
    assert versions(report(await team.run("why shop"))[0])["web"] == "a later version"
    await deploy(team, file(service("web", 3)))
    assert (await team.run("why shop")).endswith("revision 5 (succeeded)")


@simulated()
async def test_the_previous_version_is_the_last_one_that_worked(team):
    await deploy(team, file(service("web", 1), service("api", 1)))
    await deploy(team, file(service("web", "crash"), service("api", 2)), exit_code=4)
    again = file(service("web", "crash2"), service("api", 1))
    await deploy(team, again, "--no-rollback", 4)
    await team.sleep(10)
    rows, _ = report(await team.run("why shop"))
    assert versions(rows) == {"web": "previous (revision 1)"}


@simulated()
async def test_without_an_automatic_rollback_the_next_step_is_one(team):
    await deploy(team, file(service("web", 1), service("api", 1)))
    bad = file(service("web", "crash"), service("api", 2))
    rows, step = report(await deploy(team, bad, "--no-rollback", 4))
    assert versions(rows) == {"web": "previous (revision 1)", "api": "new (revision 2)"}
    await follow(team, step)
    assert team.images() == ["api:1", "web:1"]


@simulated()
async def test_no_rollback_is_advised_onto_a_migrated_database(team):
    await deploy(team, file(DB, service("web", 1), service("api", 1)))
    bad = file(DB, service("web", "crash"), service("api", 2))
    rows, step = report(await deploy(team, bad, "--no-rollback", 4))
    assert versions(rows)["api"] == "new (revision 2)"
    assert "rollback" not in step


@simulated()
async def test_no_rollback_is_advised_past_an_earlier_failure_that_has_migrated(team):
    def stack(api, web, step):
        worker = service("worker", 1, f"environment: {{STEP: '{step}'}}")
        return file(DB, service("api", api), service("web", web), worker)

    await deploy(team, stack(1, 1, 1))
    await deploy(team, stack(2, "crash", 1), "--no-rollback", 4)
    await team.sleep(20)
    await deploy(team, stack(2, "crash2", 2), "--no-rollback", 4)
    await team.sleep(20)
    rows, step = report(await team.run("why shop"))
    assert versions(rows) == {"web": "previous (revision 1)", "worker": "new (revision 3)"}
    assert "rollback" not in step


@simulated()
async def test_a_first_deployment_has_nothing_to_return_to(team):
    first = file(service("web", "crash"), service("api", 1))
    rows, step = report(await deploy(team, first, exit_code=4))
    assert versions(rows) == {"web": "new (revision 1), not ready", "api": "new (revision 1)"}
    assert "service logs shop_web" in step


@simulated()
async def test_after_a_migration_the_next_step_is_the_restore(team):
    await team.client().add_repository("main", LOCATION, PASSWORD, state_schedule="off")
    exit_codes(team, {"migrate:1": 0, "migrate:2": 0, "web:2": 1})
    await deploy(team, WITH_MIGRATION.replace("TAG", "1"))
    rows, step = report(await deploy(team, WITH_MIGRATION.replace("TAG", "2"), exit_code=4))
    assert versions(rows) == {"migrate": "new (revision 2)", "web": "previous (revision 1)"}
    assert "loses the writes since" in step
    assert "will be lost" in await follow(team, step, 1)


@simulated()
async def test_a_removed_service_and_a_task_without_a_node_are_listed(team):
    await deploy(team, file(service("web", 1), service("old", 1)))
    nowhere = "deploy: {placement: {constraints: ['node.hostname == none']}}"
    rows, _ = report(await deploy(team, file(service("web", 2, nowhere)), exit_code=3))
    assert versions(rows) == dict.fromkeys(("web", "old"), "previous (revision 1)")
    assert "no node" in rows["web"][1]


@simulated()
async def test_a_log_keeps_a_crashed_release_down_unless_it_is_disposable(team):
    [host] = team.cluster.hosts.values()
    check_start = host.runtime.on_start

    def on_start(task):
        check_start(task)
        host.runtime.files_at(task.id, "/log")["log"] = task.id.encode()

    host.runtime.on_start = on_start
    for policy, version in (("disposable", "previous"), ("local", "new")):
        keys = "volumes: ['data:/data', /log]", f"x-swarmpy: {{data: {{/log: {policy}}}}}"
        await deploy(team, file(service("web", 1, *keys)))
        output = await deploy(team, file(service("web", "crash", *keys)), exit_code=4)
        assert versions(report(output)[0])["web"].startswith(version)
    assert "/log/log [StaysDown]" in output
    assert "warning: " not in output


async def never_healthy(team, others, *keys):
    """Return the error and the report of an update whose check never passes."""
    await deploy(team, file(*others, service("web", 1, CHECK, "ports: ['80:80']")))
    bad = file(*others, service("web", 2, CHECK, "ports: ['80:80']", *keys))
    output = await deploy(team, bad, exit_code=4)
    await team.sleep(120)
    assert report(await team.run("why shop")) == report(output)
    return re.search("error: .*", output)[0], report(output)[1]


@simulated()
async def test_a_check_that_never_passes_names_start_period(team):
    for text in await never_healthy(team, [], NEVER_HEALTHY):
        assert "start_period" in text
        assert "progress_deadline" not in text


@simulated()
async def test_more_time_is_not_advised_for_a_check_that_cannot_start(team):
    missing = NEVER_HEALTHY.replace("}", ", fake.check_obstacle: CANNOT_START}")
    error, step = await never_healthy(team, [], missing)
    assert "start_period" not in error + step
    assert "healthcheck.test" in step


@simulated()
async def test_a_check_that_times_out_names_its_timeout(team):
    slow = NEVER_HEALTHY.replace("}", ", fake.check_obstacle: TIMED_OUT}")
    for text in await never_healthy(team, [], slow):
        assert "healthcheck.timeout" in text


@simulated()
async def test_a_deadline_that_ends_the_wait_for_a_check_is_named(team):
    slow = "environment: {fake.healthy_after_s: '1e9'}"
    for text in await never_healthy(
        team, [], slow, "x-swarmpy: {update: {progress_deadline: 20s}}"
    ):
        assert "progress_deadline" in text
        assert "start_period" not in text


@simulated()
async def test_a_deadline_that_ends_the_wait_for_a_migration_is_named(team):
    migrates = NEVER_HEALTHY.replace("}", ", fake.listens_after_s: '1e9'}")
    deadline = "x-swarmpy: {update: {progress_deadline: 60s}}"
    for text in await never_healthy(team, [DB], migrates, deadline):
        assert "progress_deadline" in text
        assert "start_period" not in text


@simulated()
async def test_failure_actions_that_turn_off_a_safeguard_get_a_note(team):
    def noted(code, output):
        return re.findall(r"shop_(\w+)", "".join(re.findall(rf"note: .*\[{code}\]", output)))

    rollback = action("rollback")
    text = file(
        service("stateless", 1, rollback),
        service("paused", 1, action("pause")),
    )
    output = await deploy(team, text)
    assert noted("PauseDisablesStackRollback", output) == ["paused"]
    assert "failure_action" not in await deploy(team, text)


@simulated()
async def test_only_a_new_image_is_awaited(team):
    await deploy(team, file(service("web", 1)))
    assert "image" not in await deploy(team, file(service("web", 1, "environment: {A: b}")))
    assert "pulling" not in await deploy(team, file(service("web", 2)))


@simulated()
async def test_a_database_is_not_said_to_migrate_its_database(team):
    def with_db(tag, *keys):
        db = service("db", tag, "volumes: ['data:/data']", "ports: ['80:80']", *keys)
        return file(db, service("web", 1, "volumes: ['/uploads']", "depends_on: [db]"))

    await deploy(team, with_db(1))
    output = await deploy(team, with_db(2, "environment: {fake.listens_after_s: '40'}"))
    assert "may be upgrading its data" in output
    assert "migrating its database" not in output


@simulated()
async def test_stack_rm_leaves_no_warning_about_a_route(team):
    routed = "x-swarmpy: {ingress: {host: shop.test, port: 80}}"
    for keeps_namespace in (False, True):
        await deploy(team, file(service("web", 1, routed)))
        await deploy(team, file(service("app", "crash", routed)), exit_code=4)
        if keeps_namespace:
            await team.invite("ann")
        await team.run("stack rm shop")
        await team.sleep(60)
        assert [one.message for one in team.view.events if one.reason == "RouteInTrouble"] == []
