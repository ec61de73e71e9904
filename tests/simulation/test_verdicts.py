"""One verdict decides the exit code, the histories, the status and the target of a rollback."""

import asyncio

import grpc
import pytest

from swarmpy.core.model.actions import NO_ACTION
from swarmpy.core.model.service import PROBATION_MS
from swarmpy.core.model.task import is_serving
from swarmpy.errors import CannotBePlaced, RolledBack, StateConflict, TimedOut, Unhealthy
from swarmpy.manager.controllers.stack_outcomes import StackOutcomeController
from swarmpy.manager.queries.service_status import service_statuses
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.pb.objects_pb2 import FAILURE_KIND_PAUSED, FAILURE_KIND_UNPLACEABLE, RevisionOutcome
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_COMPLETED, StackSpec, VolumeSpec
from swarmpy.pb.types_pb2 import (
    FAILURE_ACTION_CONTINUE,
    FAILURE_ACTION_PAUSE,
    FAILURE_ACTION_ROLLBACK,
    MOUNT_TYPE_VOLUME,
    PUBLISH_MODE_HOST,
    RESTART_CONDITION_NONE,
    RESTART_CONDITION_ON_FAILURE,
    UPDATE_ORDER_START_FIRST,
    UPDATE_ORDER_STOP_FIRST,
)
from swarmpy.rpc import call_warnings
from tests.client.specs import web
from tests.client.test_wait import simulated
from tests.operator_sim.simulated import FakePathProber
from tests.support.fakes.clock import EPOCH_S

pytestmark = pytest.mark.slow


def app(version, *, life_s=None, action=FAILURE_ACTION_PAUSE, name="web", data=False, **options):
    crash = {} if life_s is None else {"exit_after_s": life_s, "exit_code": 1}
    spec = web(f"shop_{name}", **({"replicas": 1} | crash | options))
    spec.task.containers[0].image = f"{name}:{version}"
    spec.update.failure_action = action
    if data:
        spec.task.containers[0].mounts.add(type=MOUNT_TYPE_VOLUME, source="data", target="/data")
    return spec


def on(node, spec):
    spec.task.placement.constraints.append(f"node.hostname == {node}")
    return spec


def shop(*services):
    has_data = any(one.task.containers[0].mounts for one in services)
    return StackSpec(name="shop", services=services, volumes=[VolumeSpec(name="data")] * has_data)


async def deploy(client, *services):
    await client.wait_done(await client.deploy(shop(*services)))


def names(outcomes):
    return [RevisionOutcome.Name(one).removeprefix("REVISION_OUTCOME_").lower() for one in outcomes]


async def history(client):
    return names(row.outcome for row in await client.stack_revisions("shop"))


async def verdicts(client):
    return names(row.verdict.outcome for row in await client.revisions("shop_web"))


def serving(swarm, name="web"):
    tasks = (task for task in swarm.newest_view().tasks if task.service_name == f"shop_{name}")
    return sorted(task.spec.containers[0].image for task in tasks if is_serving(task))


def problems(swarm):
    view = swarm.newest_view()
    now_ms = round(1000 * (EPOCH_S + asyncio.get_running_loop().time()))
    return [one.reason for status in service_statuses(view, now_ms) for one in status.problems]


def script(swarm, settings_of):
    """Change what the containers do that start from now on, without a new version."""
    for host in swarm.hosts.values():
        host.runtime.settings_of = lambda spec: settings_of(spec.image)


CRASHES = {"exit_after_s": "8", "exit_code": "1"}


# --- while the command waits


@pytest.mark.parametrize(("has_check", "took_s"), [(False, 5), (True, 0.5)])
@simulated
async def test_only_a_first_version_without_a_health_check_is_monitored(
    client, swarm, has_check, took_s
):
    spec = app(1)
    if has_check:
        spec.task.containers[0].health_check.test.extend(["CMD", "true"])
    started_s = asyncio.get_running_loop().time()
    await deploy(client, spec)
    assert asyncio.get_running_loop().time() - started_s == pytest.approx(took_s, abs=0.3)
    assert await history(client) == await verdicts(client) == ["succeeded"]
    assert serving(swarm) == ["web:1"]


@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize("is_start_first", [False, True])
@simulated
async def test_a_version_that_exits_after_4_s_fails(client, swarm, replicas, is_start_first):
    await deploy(client, app(1, replicas=replicas))
    bad = app(2, life_s=4, replicas=replicas)
    if is_start_first:
        bad.update.order = UPDATE_ORDER_START_FIRST
    with pytest.raises(Unhealthy):
        await deploy(client, bad)
    for _ in range(5):
        await swarm.run_for(3)
        assert serving(swarm) == ["web:1"] * replicas
    assert await history(client) == await verdicts(client) == ["succeeded", "failed"]


# --- probation


@pytest.mark.sample(1)
@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize(
    ("action", "image", "problem"),
    [
        (FAILURE_ACTION_ROLLBACK, "web:1", "RolledBack"),
        (FAILURE_ACTION_PAUSE, "web:1", "RolloutPaused"),
        (FAILURE_ACTION_CONTINUE, "web:2", "TasksFailing"),
    ],
)
@simulated
async def test_a_late_crash_loop_gets_the_failure_action(
    client, swarm, action, image, problem, replicas
):
    await deploy(client, app(1, action=action, replicas=replicas))
    await deploy(client, app(2, life_s=20, action=action, replicas=replicas))
    assert await history(client) == ["succeeded", "succeeded"]
    await swarm.run_for(62)
    assert await history(client) == ["succeeded", "failed"]
    assert (await verdicts(client))[:2] == ["succeeded", "failed"]
    assert (set(serving(swarm)), problems(swarm)) == ({image}, [problem])
    assert "keeps crashing" in (await client.stack_revisions("shop"))[1].outcome_message


@pytest.mark.sample(1)
@pytest.mark.parametrize("action", [FAILURE_ACTION_ROLLBACK, FAILURE_ACTION_PAUSE])
@simulated
async def test_a_late_crash_stops_an_unfinished_update(client, swarm, action):
    options = {"replicas": 12, "action": action, "stop_s": 2}
    await deploy(client, app(1, **options))
    with pytest.raises(Unhealthy, match="rolled back" if action else "paused"):
        await deploy(client, app(2, life_s=7, **options))
    tasks = swarm.newest_view().tasks
    assert len({task.slot for task in tasks if task.spec.containers[0].image == "web:2"}) <= 3
    await swarm.run_for(60)
    assert (serving(swarm), await history(client)) == (["web:1"] * 12, ["succeeded", "failed"])


@simulated
async def test_a_recreated_service_does_not_fail_the_revision_of_its_namesake(client, swarm):
    await deploy(client, app(1), app(1, name="api"))
    await deploy(client, app(1))
    await swarm.run_for(10)
    await deploy(client, app(1), app(2, name="api", life_s=20))
    await swarm.run_for(62)
    assert await history(client) == ["succeeded", "succeeded", "failed"]


@simulated
async def test_an_update_continues_when_a_crashed_task_has_recovered(client, swarm):
    await deploy(client, app(1, replicas=12, stop_s=2))
    script(swarm, lambda image: CRASHES if image == "web:2" else {})
    deploying = asyncio.create_task(deploy(client, app(2, replicas=12, stop_s=2)))
    await swarm.run_for(4)
    script(swarm, lambda _: {})
    await deploying
    assert any(task.status.exit_code == 1 for task in swarm.newest_view().tasks)
    assert (serving(swarm), await history(client)) == (["web:2"] * 12, ["succeeded"] * 2)


@simulated
async def test_every_stack_revision_with_the_crashing_version_fails(client, swarm):
    await deploy(client, app(1), app(1, name="db"))
    await deploy(client, app(2, life_s=30), app(1, name="db"))
    await deploy(client, app(2, life_s=30), app(2, name="db"))
    await swarm.run_for(100)
    assert await history(client) == ["succeeded", "failed", "failed"]
    assert (await client.last_good_revision("shop")).number == 1


@simulated
async def test_a_rollback_skips_a_version_that_was_replaced_after_one_crash(client, swarm):
    await deploy(client, app(1))
    await deploy(client, app(2, life_s=10))
    await swarm.run_for(8)
    await deploy(client, app(3))
    assert (
        await history(client) == await verdicts(client) == ["succeeded", "superseded", "succeeded"]
    )
    await client.wait_done(await client.rollback("shop_web"))
    assert serving(swarm) == ["web:1"]


@pytest.mark.parametrize("was_on_probation", [True, False])
@simulated
async def test_a_rollback_skips_a_revision_that_has_failed_since(client, swarm, was_on_probation):
    await deploy(client, app(1))
    await deploy(client, app(2))
    await swarm.run_for(0 if was_on_probation else PROBATION_MS / 1000)
    await deploy(client, app(3))
    script(swarm, lambda image: CRASHES if image == "web:2" else {})
    await deploy(client, app(2))
    await swarm.run_for(100)
    assert await history(client) == ["succeeded", "succeeded", "succeeded", "failed"]
    await deploy(client, app(3))
    assert (await client.last_good_revision("shop")).number == (1 if was_on_probation else 2)


@simulated
async def test_a_rollback_does_not_wait_for_the_restart_of_a_crashed_task(client, swarm):
    options = {"replicas": 3, "action": FAILURE_ACTION_CONTINUE}
    await deploy(client, app(1, **options))
    crashing = app(2, life_s=20, **options)
    crashing.task.restart.delay_s = 15
    crashing.rollback.delay_s = 30
    await deploy(client, crashing)
    await swarm.until(lambda: not serving(swarm), 60, "every replica waits for its restart")
    await client.rollback("shop_web")
    await swarm.run_for(3)
    assert serving(swarm) == ["web:1"] * 3


@simulated
async def test_a_version_that_no_longer_starts_is_rolled_back_late(client, swarm):
    await deploy(client, app(1, action=FAILURE_ACTION_ROLLBACK))
    script(swarm, lambda _: CRASHES | {"exit_after_s": "20"})
    await deploy(client, app(2, action=FAILURE_ACTION_ROLLBACK))
    script(swarm, lambda image: CRASHES | {"exit_after_s": "0.1"} if image == "web:2" else {})
    await swarm.run_for(100)
    assert (await history(client))[1] == "succeeded"
    await swarm.run_for(50)
    assert ((await history(client))[1], serving(swarm)) == ("failed", ["web:1"])
    message = (await client.stack_revisions("shop"))[1].outcome_message
    assert "the cause may be outside the swarm" in message
    assert "stack rollback also undoes" in message


async def assert_not_blamed(client, swarm, for_s=100):
    await swarm.run_for(for_s)
    assert (await verdicts(client))[-1] == "succeeded"
    assert (await client.service("shop_web")).spec.task.containers[0].image == "web:2"


@pytest.mark.sample(1)
@pytest.mark.parametrize("fault", ["node", "crash", "scale"])
@pytest.mark.parametrize("is_declared", [False, True])
@simulated
async def test_a_failed_dependency_is_not_blamed_on_the_revision(client, swarm, fault, is_declared):
    def services(version):
        spec = on("m1", app(version, action=FAILURE_ACTION_ROLLBACK))
        if is_declared:
            spec.depends_on.add(service="shop_db")
        return spec, on("w1", app(1, name="db"))

    await deploy(client, *services(1))
    script(swarm, lambda image: CRASHES if image == "web:2" or fault == "crash" else {})
    await deploy(client, *services(2))
    if fault == "node":
        await swarm.crash("w1")
    elif fault == "crash":
        swarm.kill_task("w1")
    else:
        await client.scale("shop_db", 0)
    await assert_not_blamed(client, swarm)


@simulated
async def test_a_broken_path_is_not_blamed_on_the_revision(client, swarm):
    def services(version):
        spec = on("m1", app(version, action=FAILURE_ACTION_ROLLBACK))
        database = on("w1", app(1, name="db", ports=5432))
        database.endpoint.ports.add(target=5432, published=5432)
        return spec, database

    blocked = set()
    for name in ("m1", "w1"):
        swarm.hosts[name].path_prober = FakePathProber(lambda address: address not in blocked)
        await swarm.stop(name)
        swarm.restart(name)
        await swarm.run_for(20)
    await deploy(client, *services(1))
    script(swarm, lambda image: CRASHES if image == "web:2" else {})
    await deploy(client, *services(2))
    blocked.add("w1")
    await assert_not_blamed(client, swarm)


@simulated
async def test_a_service_that_was_failing_all_along_excuses_nothing(client, swarm):
    broken = app(1, name="worker", life_s=0.1)
    await client.deploy(shop(app(1), broken))
    await swarm.run_for(20)
    await client.update_service("shop_web", app(2, life_s=20))
    await swarm.run_for(70)
    assert serving(swarm) == ["web:1"]


@simulated
async def test_services_that_crash_together_do_not_excuse_each_other(client, swarm):
    await deploy(client, app(1), app(1, name="worker"))
    await deploy(client, app(2, life_s=20), app(2, name="worker", life_s=20))
    await swarm.run_for(120)
    assert (serving(swarm), serving(swarm, "worker")) == (["web:1"], ["worker:1"])


@simulated
async def test_a_crash_that_the_previous_version_had_too_is_not_blamed(client, swarm):
    await deploy(client, app(1, action=FAILURE_ACTION_ROLLBACK))
    await swarm.run_for(310)
    script(swarm, lambda _: {"exit_after_s": "20", "exit_code": "1"})
    swarm.kill_task(next(iter(swarm.newest_view().tasks)).node_id)
    await swarm.run_for(50)
    await deploy(client, app(2, action=FAILURE_ACTION_ROLLBACK))
    await assert_not_blamed(client, swarm)


@simulated
async def test_kills_and_reboots_are_not_blamed(client, swarm):
    await deploy(client, on("w1", app(1, action=FAILURE_ACTION_ROLLBACK)))
    await deploy(client, on("w1", app(2, action=FAILURE_ACTION_ROLLBACK)))
    for _ in range(3):
        swarm.kill_task("w1")
        await swarm.run_for(10)
        await swarm.crash("w1")
        await swarm.run_for(3)
        swarm.restart("w1")
        await swarm.run_for(10)
    await assert_not_blamed(client, swarm, 40)


@simulated
async def test_power_cuts_during_a_deployment_do_not_fail_it(client, swarm):
    spec = on("w1", app(1, healthy_after_s=20))
    spec.task.containers[0].health_check.test[:] = ["CMD", "true"]
    spec.task.containers[0].health_check.start_period_s = 60
    await client.deploy(shop(spec))
    for _ in range(3):
        await swarm.run_for(8)
        await swarm.crash("w1")
        swarm.restart("w1")
    await swarm.run_for(8)
    assert sum(task.status.exit_code == 255 for task in swarm.newest_view().tasks) == 3
    assert await history(client) == ["in_progress"]


@simulated
async def test_crashes_on_one_of_several_nodes_are_not_blamed(client, swarm):
    await deploy(client, app(1, replicas=3, action=FAILURE_ACTION_ROLLBACK))
    swarm.hosts["w1"].runtime.settings_of = lambda _: CRASHES | {"exit_after_s": "20"}
    await deploy(client, app(2, replicas=3, action=FAILURE_ACTION_ROLLBACK))
    await assert_not_blamed(client, swarm)
    assert any(task.status.exit_code == 1 for task in swarm.newest_view().tasks)


# --- deploying again


@pytest.mark.sample(1)
@pytest.mark.parametrize("action", [FAILURE_ACTION_PAUSE, FAILURE_ACTION_ROLLBACK])
@pytest.mark.parametrize("data", [False, True])
@simulated
async def test_the_same_late_crash_fails_the_second_command(client, swarm, action, data):
    await deploy(client, app(1, action=action, data=data))
    await deploy(client, app(2, life_s=15, action=action, data=data))
    await swarm.run_for(55)
    with pytest.raises(RolledBack if action == FAILURE_ACTION_ROLLBACK else Unhealthy):
        await deploy(client, app(2, life_s=15, action=action, data=data))
    await swarm.run_for(1)
    assert await history(client) == ["succeeded", "failed", "failed"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("kind", ["first", "paused", "back-off", "not restarted", "job"])
@simulated
async def test_deploying_again_retries_at_once(client, swarm, kind):
    spec = app(2, replicas=2, data=kind == "back-off")
    if kind in {"paused", "back-off"}:
        await deploy(client, app(1, replicas=2, data=kind == "back-off"))
    elif kind != "first":
        spec.task.restart.condition = RESTART_CONDITION_NONE
    if kind == "job":
        spec.replicated_job.completions = 1
    script(swarm, lambda image: CRASHES | {"exit_after_s": "0.1"} if image == "web:2" else {})
    with pytest.raises(Unhealthy):
        await deploy(client, spec)
    await swarm.run_for(70)
    script(swarm, lambda _: {"exit_after_s": "1"} if kind == "job" else {})
    await client.wait_done(await client.deploy(shop(spec)), timeout_s=15)
    assert (await history(client))[-2:] == ["failed", "succeeded"]
    assert serving(swarm) == ([] if kind == "job" else ["web:2"] * 2)
    assert {one.action for one in (await client.deploy(shop(spec))).changes} == {"unchanged"}


def with_migration(version, run_s):
    migrate, server = app(version, name="migrate", exit_after_s=run_s), app(version)
    migrate.task.restart.condition = RESTART_CONDITION_NONE
    server.depends_on.add(service="shop_migrate", condition=DEPENDENCY_CONDITION_COMPLETED)
    return migrate, server


@pytest.mark.sample(1)
@pytest.mark.parametrize("take_over", [False, True])
@simulated
async def test_a_second_deployment_waits_for_a_migration_and_supersedes_the_first(
    client, swarm, take_over
):
    await deploy(client, *with_migration(1, 1))
    first = asyncio.create_task(deploy(client, *with_migration(2, 60)))
    await swarm.run_for(10)
    [running] = [one.id for one in swarm.newest_view().tasks if one.spec_version == 2]
    second, warnings = shop(*with_migration(3, 1)), []
    with pytest.raises(grpc.RpcError, match="shop_migrate"):  # as a client of an earlier release
        await swarm.client().DeployStack(DeployStackRequest(spec=second), timeout=15)
    with call_warnings.handled_by(warnings.append):
        await client.wait_done(await client.deploy(second, take_over=take_over))
    with pytest.raises(StateConflict, match="superseded"):
        await first
    assert (swarm.newest_view().tasks.get(running).status.exit_code != 0) == take_over
    assert len([text for text in warnings if "--take-over" in text]) == (not take_over)
    assert await history(client) == ["succeeded", "superseded", "succeeded"]


@simulated
async def test_a_dependency_without_a_port_waits_for_the_one_that_its_predecessor_had(
    client, swarm
):
    proxy = app(1, name="proxy")
    proxy.depends_on.add(service="shop_web")
    await deploy(client, app(1, ports=8000, listens_after_s=3), proxy)
    await swarm.run_for(5)
    await client.deploy(shop(app(2, ports=8000, listens_after_s=8), proxy))
    await swarm.run_for(7)
    assert serving(swarm) == []
    await swarm.run_for(3)
    assert serving(swarm) == ["web:2"]


@simulated
async def test_of_the_waiting_deployments_the_newest_wins(client, swarm):
    await deploy(client, *with_migration(1, 1))
    commands = []
    for version, run_s in ((2, 20), (3, 3), (4, 3), (5, 3)):
        commands.append(asyncio.create_task(deploy(client, *with_migration(version, run_s))))
        await swarm.run_for(2.3)
    results = await asyncio.gather(*commands, return_exceptions=True)
    assert [type(one) for one in results] == [*[StateConflict] * 3, type(None)]
    assert serving(swarm) == ["web:5"]


@pytest.mark.parametrize("order", [UPDATE_ORDER_STOP_FIRST, UPDATE_ORDER_START_FIRST])
@simulated
async def test_a_server_that_exits_with_0_fails_its_update(client, swarm, order):
    def server(version, **options):
        spec = app(version, **options)
        spec.task.restart.condition, spec.update.order = RESTART_CONDITION_ON_FAILURE, order
        spec.endpoint.ports.add(published=8080, target=80)
        return spec

    await deploy(client, server(1))
    with pytest.raises(Unhealthy, match="exit code 0"):
        await deploy(client, server(2, exit_after_s=0.1))
    await swarm.run_for(5)
    assert (serving(swarm), await history(client)) == (["web:1"], ["succeeded", "failed"])


@simulated
async def test_a_late_crash_without_a_restart_fails_the_revision(client, swarm):
    for spec in (app(1, replicas=2), app(2, replicas=2, life_s=12)):
        spec.task.restart.condition = RESTART_CONDITION_NONE
        await deploy(client, spec)
    await swarm.run_for(45)
    assert (serving(swarm), await history(client)) == (["web:1"] * 2, ["succeeded", "failed"])


@simulated
async def test_a_dependency_that_restarts_during_the_monitor_period_fails_nothing(client, swarm):
    def services(version):
        spec = on("m1", app(version, action=FAILURE_ACTION_ROLLBACK))
        spec.update.monitor_s = 15
        spec.depends_on.add(service="shop_db")
        return spec, on("w1", app(1, name="db", start_s=6))

    await deploy(client, *services(1))
    command = asyncio.create_task(deploy(client, *services(2)))
    await swarm.run_for(5)
    swarm.kill_task("w1")
    await swarm.run_for(0.2)
    [task_id] = swarm.hosts["m1"].running()
    swarm.hosts["m1"].runtime.kill(task_id, code=1)
    await command
    assert (serving(swarm), await history(client)) == (["web:2"], ["succeeded"] * 2)


@simulated
async def test_a_proxy_is_not_switched_to_a_new_backend_that_has_merely_started(client, swarm):
    def proxy(version, backend):
        spec = app(version, name="proxy")
        spec.depends_on.add(service=f"shop_{backend}")
        return spec

    await deploy(client, app(1), proxy(1, "web"))
    with pytest.raises(Unhealthy):
        await deploy(client, app(2, name="api", life_s=2), proxy(2, "api"))
    await swarm.run_for(20)
    assert (serving(swarm), serving(swarm, "proxy")) == (["web:1"], ["proxy:1"])
    await deploy(client, app(3, name="api"), proxy(2, "api"))
    assert serving(swarm, "proxy") == ["proxy:2"]


@pytest.mark.parametrize("change", ["database", "split", "network", "ciphertext"])
@simulated
async def test_what_fails_requests_between_services_is_announced(client, swarm, change):
    def stack(database, network):
        user, db = app(1), app(1, name=database)
        db.endpoint.ports.add(target=80, published=8080, mode=PUBLISH_MODE_HOST)
        owner = user if (change, database) == ("split", "pg") else db
        owner.endpoint.ports.add(target=81, published=8081, mode=PUBLISH_MODE_HOST)
        user.depends_on.add(service=db.name)
        for spec in (user, db):
            spec.task.networks.add(network=network)
        return StackSpec(name="shop", services=[user, db], networks=[{"name": network}])

    await client.wait_done(await client.deploy(stack("db", "shop_a")))
    new = stack(
        "pg" if change in {"database", "split"} else "db",
        "shop_b" if change == "network" else "shop_a",
    )
    if change == "ciphertext":
        new.services[0].task.containers[0].environment["A"] = "ENC[AES256_GCM,data:6Q==]"
    warnings = []
    with call_warnings.handled_by(warnings.append):
        await client.plan_stack(new, allow_empty_secrets=True)
    expected = {"split": "alias db", "network": "another network", "ciphertext": "sops"}
    found = [key for key, text in expected.items() if text in " ".join(warnings)]
    assert found == ([] if change == "database" else [change])
    assert serving(swarm) == ["web:1"]


@pytest.mark.parametrize("action", [FAILURE_ACTION_PAUSE, FAILURE_ACTION_CONTINUE])
@simulated
async def test_the_error_says_whether_an_update_without_a_node_goes_on(client, swarm, action):
    await deploy(client, app(1, action=action))
    with pytest.raises(CannotBePlaced) as caught:
        await deploy(client, on("nowhere", app(2, action=action)))
    remedy = "the update continues" if action == FAILURE_ACTION_CONTINUE else "deploy again"
    assert remedy in caught.value.remedy


@pytest.mark.parametrize("case", ["global", "job", "paused"])
@pytest.mark.parametrize("limits", [{}, {"unplaced_s": 10.01}], ids=["stored", "as 0.4"])
@simulated
async def test_the_history_has_the_failure_that_ends_the_wait(client, swarm, case, limits):
    spec, error, kind = on("nowhere", app(2)), CannotBePlaced, FAILURE_KIND_UNPLACEABLE
    if case == "global":
        getattr(spec, "global").SetInParent()
    elif case == "job":
        spec.replicated_job.completions = 1
        spec.task.restart.condition = RESTART_CONDITION_NONE
    else:
        await deploy(client, app(1))
        await client.pause("shop_web")
        spec, error, kind = app(2), Unhealthy, FAILURE_KIND_PAUSED
    with pytest.raises(error):
        await client.wait_done(await client.deploy(shop(spec)), **limits)
    await swarm.run_for(0.1 if limits else 0)
    failure = (await client.stack_revisions("shop"))[-1].failure
    assert (failure.kind, failure.service) == (kind, "shop_web")
    assert (await history(client))[-1] == (await verdicts(client))[-1] == "failed"
    if case == "paused":
        await client.wait_done(await client.resume("shop_web"))
        await swarm.run_for(1)
        assert await history(client) == ["succeeded"] * 2


@pytest.mark.parametrize("limits", [{}, {"steady_s": 1}])
@simulated
async def test_an_unknown_outcome_is_no_success(client, swarm, monkeypatch, limits):
    monkeypatch.setattr(StackOutcomeController, "decide", lambda *_: NO_ACTION)
    with pytest.raises(TimedOut):
        await client.wait_done(await client.deploy(shop(app(1))), timeout_s=12, **limits)
    assert (serving(swarm), await history(client)) == (["web:1"], ["in_progress"])
