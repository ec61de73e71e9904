"""The card of a failed deployment, in a simulated swarm."""

import pytest

from swarmpy.core.stack.report_text import table_rows
from tests.dashboard.tab import labels
from tests.dashboard.test_stack_changes import offer_of, planned, show, take, texts
from tests.gitops.team import simulated
from tests.simulation.test_backups import LOCATION, PASSWORD
from tests.simulation.test_deployment_report import CHECK, NEVER_HEALTHY, file, service
from tests.simulation.test_upgrade_points import WITH_MIGRATION, deploy, exit_codes

pytestmark = pytest.mark.slow


async def card(team):
    report = (await show(team, "failed_deployment"))["report"]
    assert report["next_step"]
    assert "swarmpy " not in f"{report['next_step']} {report['rows']}"
    return report


@simulated()
async def test_the_card_names_the_failed_task_and_offers_the_rollback(team):
    await deploy(team, file(service("web", 1), service("api", 1)))
    await deploy(team, file(service("web", "crash"), service("api", 2)), "--no-rollback", 4)
    report = await card(team)
    [failure] = report["failures"]
    assert team.view.tasks.get(failure["task"]["id"]).spec.containers[0].image == "web:crash"
    await take(team, report, "Roll back")
    await team.sleep(60)
    assert team.images() == ["api:1", "web:1"]


@simulated()
async def test_a_task_that_never_became_healthy_is_named_with_the_setting_to_raise(team):
    await deploy(team, file(service("web", 1, CHECK)))
    await deploy(team, file(service("web", 2, CHECK, NEVER_HEALTHY)), exit_code=4)
    report = await card(team)
    [failure] = report["failures"]
    assert team.view.tasks.get(failure["task"]["id"]).spec.containers[0].image == "web:2"
    assert ("start_period" in report["next_step"], labels(report)) == (True, [])


@simulated()
async def test_after_a_migration_the_card_offers_the_restore_and_says_what_it_loses(team):
    await team.client().add_repository("main", LOCATION, PASSWORD, state_schedule="off")
    exit_codes(team, {"migrate:1": 0, "migrate:2": 0, "web:2": 1})
    await deploy(team, WITH_MIGRATION.replace("TAG", "1"))
    await deploy(team, WITH_MIGRATION.replace("TAG", "2"), exit_code=4)
    report = await card(team)
    assert "loses the writes since" in report["next_step"]
    plan, _ = await planned(team, offer_of(report, "Restore"))
    assert plan["notes"] == ["The stack returns to revision 1."]


@simulated()
async def test_the_rollback_of_a_service_that_stays_down_names_its_risk(team):
    [host] = team.cluster.hosts.values()
    check_start = host.runtime.on_start

    def on_start(task):
        check_start(task)
        host.runtime.files_at(task.id, "/data")["schema"] = task.id.encode()

    host.runtime.on_start = on_start
    await deploy(team, file(service("web", 1, "volumes: ['data:/data']")))
    await deploy(team, file(service("web", "crash", "volumes: ['data:/data']")), exit_code=4)
    plan, submit = await planned(team, offer_of(await card(team), "Roll back"))
    [risk] = texts(plan["risks"])
    assert "may have converted" in risk
    await submit()
    await team.sleep(60)
    assert team.images() == ["web:1"]


@simulated()
async def test_no_row_is_new_and_rolled_back(team):
    def release(tag, *web_keys):
        slow = "environment: {fake.healthy_after_s: '20'}", CHECK
        api = service("api", tag, *slow, "deploy: {rollback_config: {order: start-first}}")
        return file(service("web", tag, *web_keys), api)

    await deploy(team, release(1))
    await deploy(team, release(2, "labels: {fake.exit_after_s: '40', fake.exit_code: '1'}"), "-d")
    rows = set()
    for _ in range(40):
        await team.sleep(6)
        if report := await team.client().deployment_report("shop"):
            rows.update(table_rows(report))
    assert ("shop_api", "new (revision 2)", "its rollback has not replaced it yet") in rows
    versions = {version for _, version, reason in rows if reason == "it was rolled back"}
    assert versions == {"previous (revision 1)"}
