"""After a failed update, the previous version returns unless its data may have been converted."""

import asyncio
from dataclasses import replace

import pytest

from swarmpy.core.findings.finding import is_risk
from swarmpy.core.model.task import is_live, is_serving
from swarmpy.core.storage import changed_data
from swarmpy.core.storage.changed_data import assess
from swarmpy.errors import StateConflict, Unhealthy
from swarmpy.pb.objects_pb2 import DATA_CHECK_PENDING
from swarmpy.pb.specs_pb2 import DATA_POLICY_FILES
from swarmpy.pb.types_pb2 import (
    FAILURE_ACTION_ROLLBACK,
    UPDATE_ORDER_START_FIRST,
    UPDATE_ORDER_STOP_FIRST,
)
from swarmpy.rpc import call_warnings
from tests.client.test_wait import simulated
from tests.operator_sim.oracle import check
from tests.operator_sim.scenario import File, Mount, Scenario, Service, Step, with_versions
from tests.operator_sim.simulated import simulate
from tests.simulation.test_verdicts import (
    CRASHES,
    app,
    deploy,
    history,
    problems,
    script,
    serving,
    shop,
)

pytestmark = pytest.mark.slow


def writes(swarm, *, run=1, name="row", after_s=0):
    """Let web:1 create /data/row, and one run of web:2 write a file."""
    runs = []

    def install(runtime, check_start):
        def on_start(task):
            check_start(task)
            files = runtime.files_at(task.id, "/data") if task.spec.containers[0].mounts else {}
            files.setdefault("row", b"1")
            if task.spec.containers[0].image == "web:2":
                runs.append(task.id)
                if len(runs) == run:
                    asyncio.get_running_loop().call_later(after_s, files.update, {name: b"2"})

        runtime.on_start = on_start

    for host in swarm.hosts.values():
        install(host.runtime, host.runtime.on_start)


async def fail(client, swarm, *services):
    """Deploy a bad version, and return the warnings that a service stays down."""
    warnings = []
    with call_warnings.handled_by(warnings.append), pytest.raises(Unhealthy):
        await deploy(client, *services)
    await swarm.run_for(30)
    return [text for text in warnings if "stays down" in text]


def never_ready(**options):
    spec = app(2, data=True, healthy_after_s=9000, **options)
    spec.task.containers[0].health_check.test[:] = ["CMD", "true"]
    spec.task.containers[0].health_check.start_period_s = 9000
    spec.update.progress_deadline_s = 10
    return spec


@pytest.mark.parametrize(
    "bad", [app(2, data=True, life_s=0.1), never_ready()], ids=["exit", "hang"]
)
@simulated
async def test_the_previous_version_returns_to_unchanged_data(client, swarm, bad):
    await deploy(client, app(1, data=True))
    assert await fail(client, swarm, bad) == []
    assert serving(swarm) == ["web:1"]


@pytest.mark.parametrize("by_command", [False, True])
@pytest.mark.parametrize("converts", [False, True])
@simulated
async def test_the_failure_action_rollback_protects_the_data(client, swarm, converts, by_command):
    writes(swarm, run=int(converts))
    await deploy(client, app(1, data=True, action=FAILURE_ACTION_ROLLBACK))
    bad = app(2, data=True, life_s=0.1, action=FAILURE_ACTION_ROLLBACK)
    if by_command:
        await client.update_service("shop_web", bad)
        await swarm.run_for(60)
    else:
        assert len(await fail(client, swarm, bad)) == converts
    image = swarm.newest_view().services.resolve("shop_web").spec.task.containers[0].image
    assert (serving(swarm), image) == (([], "web:2") if converts else (["web:1"], "web:1"))


@pytest.mark.parametrize("order", [UPDATE_ORDER_STOP_FIRST, UPDATE_ORDER_START_FIRST])
@simulated
async def test_an_upload_to_plain_files_prevents_no_rollback_and_is_kept(client, swarm, order):
    writes(swarm, name="upload")
    good, bad = app(1, data=True), app(2, data=True, life_s=0.1)
    for spec in (good, bad):
        spec.task.containers[0].data["/data"] = DATA_POLICY_FILES
        spec.update.order = order
    await deploy(client, good)
    assert await fail(client, swarm, bad) == []
    assert serving(swarm) == ["web:1"]
    [task] = filter(is_serving, swarm.newest_view().tasks)
    assert set(swarm.hosts[task.node_id].runtime.files_at(task.id, "/data")) == {"row", "upload"}


@simulated
async def test_changed_data_keeps_the_service_down_until_a_rollback(client, swarm):
    writes(swarm)
    await deploy(client, app(1, data=True))
    [text] = await fail(client, swarm, app(2, data=True, life_s=0.1))
    assert "/data/row" in text
    assert text.endswith("swarmpy stack rollback shop --accept OldVersionOnChangedData")
    await fail(client, swarm, app(3, data=True, refuse_start="not found"))
    assert serving(swarm) == []
    for task in [one for one in swarm.newest_view().tasks if one.spec_version == 2]:
        await client.remove_task(task.id)
    for replicas in (0, 1):
        await client.scale("shop_web", replicas)
        await swarm.run_for(10)
    view = swarm.newest_view()
    assert serving(swarm) == []
    assert assess(view.services.resolve("shop_web"), (), {}).obstacle.files == ["/data/row"]
    with pytest.raises(StateConflict, match="OldVersionOnChangedData"):
        await client.rollback("shop_web")
    await client.wait_done(await client.rollback("shop_web", accept=["OldVersionOnChangedData"]))
    assert serving(swarm) == ["web:1"]


@pytest.mark.parametrize(("after_s", "tasks"), [(1, 1), (15, 2)], ids=["running", "stopping"])
@simulated
async def test_a_version_that_writes_keeps_or_regains_its_slot(client, swarm, after_s, tasks):
    writes(swarm, after_s=after_s)
    await deploy(client, app(1, data=True))
    assert await fail(client, swarm, never_ready(stop_s=9))
    stored = swarm.newest_view().tasks
    assert [task.spec_version for task in stored if is_live(task)] == [2]
    assert sum(task.spec_version == 2 for task in stored) == tasks
    assert sum(bool(task.status.started_at_ms) for task in stored) == 1


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("name", "worker", "returns"), [("new", 1, True), ("row", 1, False), ("new", 2, False)]
)
@simulated
async def test_files_may_be_added_beside_the_previous_release(client, swarm, name, worker, returns):
    writes(swarm, name=name)
    await deploy(client, app(1, data=True), app(1, data=True, name="worker"))
    await fail(client, swarm, app(2, data=True, life_s=0.9), app(worker, data=True, name="worker"))
    assert ("web:1" in serving(swarm)) == returns


@simulated
async def test_a_good_deployment_compares_nothing(client, swarm):
    for version in (1, 2, 3):
        await deploy(client, app(version, data=True))
    checks = {task.spec_version: task.status.data_check for task in swarm.newest_view().tasks}
    assert checks == {1: 0, 2: DATA_CHECK_PENDING, 3: DATA_CHECK_PENDING}


@pytest.mark.parametrize("converts", [False, True])
@pytest.mark.parametrize("event", ["stop", "crash"])
@simulated
async def test_a_restarted_daemon_knows_the_changes(client, swarm, event, converts):
    writes(swarm, run=int(converts))
    await deploy(client, app(1, data=True))
    await client.deploy(shop(never_ready()))
    await swarm.run_for(8)
    [node] = (name for name, host in swarm.hosts.items() if host.running())
    await getattr(swarm, event)(node)
    swarm.restart(node)
    await swarm.run_for(40)
    [task] = filter(is_live, swarm.newest_view().tasks)
    view = swarm.newest_view()
    changes = assess(view.services.resolve("shop_web"), view.tasks, {}).obstacle
    found = task.spec_version, changes and changes.files
    assert found == ((2, ["/data/row"]) if converts else (1, None))


def test_the_operator_notices_an_old_version_on_converted_data(monkeypatch):
    monkeypatch.setattr(changed_data, "writes_exclusive_data", lambda _task: False)
    good = Service("web", published=8080, mounts=(Mount("/mnt/data", "data"),))
    steps = (Step("deploy", file=File((one,))) for one in (good, replace(good, flaw="crash")))
    run = simulate(with_versions(Scenario(tuple(steps))))
    assert "old-version-on-converted-data" in {one.kind for one in check(run)}


def test_a_deployment_that_fails_after_its_update_reports_the_outage():
    mounts = (Mount("/mnt/data", "data"),)
    good = Service("web", published=8080, has_health_check=True, mounts=mounts)
    versions = (good, replace(good, flaw="early-crash"))
    slow = Service("db", start_s=8, has_health_check=True)  # it keeps the deployment open
    files = (File(versions[:1]), File((versions[1], slow)))
    steps = (Step("deploy", file=file, wait_s=1) for file in files)
    run = simulate(with_versions(Scenario(tuple(steps))))
    assert "[StaysDown]" in run.results[1].command.stderr


@simulated
async def test_only_an_earlier_version_is_a_risk_for_changed_data(client, swarm):
    async def risks(spec):
        response = await client.plan_stack(shop(spec))
        return [one.code for one in response.findings if is_risk(one)]

    writes(swarm)
    await deploy(client, app(1, data=True))
    await fail(client, swarm, bad := app(2, data=True, life_s=0.1))
    for old in (app(1, data=True), app(1, data=True, stop_s=1)):
        assert await risks(old) == ["OldVersionOnChangedData"]
    assert await risks(bad) == await risks(app(3, data=True)) == []
    with pytest.raises(StateConflict, match="OldVersionOnChangedData"):
        await client.rollback_stack("shop", 1)
    accept = ["OldVersionOnChangedData"]
    await client.wait_done(await client.rollback_stack("shop", 1, accept=accept))
    assert serving(swarm) == ["web:1"]
    assert await risks(app(1, data=True)) == []


@pytest.mark.sample(1)
@pytest.mark.parametrize("rename", [{}, {"name": "site", "renamed_from": "web"}])
def test_a_commit_that_restores_the_old_version_is_held(rename):
    good = Service("web", published=8080, mounts=(Mount("/mnt/data", "data"),))
    versions = (good, replace(good, flaw="crash", **rename), good)
    steps = (Step("deploy", file=File((x,)), commit="now", approves=True) for x in versions)
    run = simulate(with_versions(Scenario(tuple(steps))))
    assert "an earlier version of shop_web" in run.results[2].commit.hold
    assert run.results[2].command.exit_code == 0
    assert check(run) == []


@simulated
async def test_a_version_that_recovers_beside_its_data_succeeds_again(client, swarm):
    writes(swarm)
    await deploy(client, app(1, data=True))
    script(swarm, lambda _: CRASHES)
    await deploy(client, app(2, data=True))
    await swarm.run_for(45)
    assert (await history(client))[1] == "failed"
    script(swarm, lambda _: {})
    await swarm.run_for(90)
    assert (await history(client), problems(swarm)) == (["succeeded", "succeeded"], [])
