"""A release works as a whole, or the previous one serves."""

import pytest

from swarmpy.errors import CannotBePlaced, NotFound, Unhealthy
from swarmpy.manager.dispatcher import balancers
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST
from swarmpy.rpc import call_warnings
from tests.client.test_wait import simulated
from tests.simulation.test_fallback import writes
from tests.simulation.test_verdicts import (
    CRASHES,
    app,
    history,
    on,
    problems,
    script,
    serving,
    shop,
    with_migration,
)

pytestmark = pytest.mark.slow


async def release(client, *services):
    await client.wait_done(await client.deploy(shop(*services), rollback_on_failure=True))


async def fail(client, *services, error=Unhealthy):
    """Deploy a bad release, and return the last line of the error."""
    with pytest.raises(error) as caught:
        await release(client, *services)
    return caught.value.remedy.splitlines()[-1]


def worker(version, **options):
    return app(version, name="worker", **options)


def bad_worker():
    """It fails after the other services have been updated."""
    return worker(2, start_s=20, life_s=0.1)


def needing(spec, name):
    spec.depends_on.add(service=f"shop_{name}")
    return spec


def versions(swarm):
    return serving(swarm) + serving(swarm, "worker")


def runs(swarm, image):
    tasks = (x for x in swarm.newest_view().tasks if x.spec.containers[0].image == image)
    return sorted(tasks, key=lambda task: task.created_at_ms)


@simulated
async def test_the_changed_services_return_with_dependents_first(client, swarm):
    def others(version):
        return needing(app(version), "api"), app(version, name="api"), app(1, name="db")

    await release(client, *others(1), worker(1))
    line = await fail(client, *others(2), bad_worker())
    assert line.partition("the previous version")[2].count("shop_") == 3
    assert versions(swarm) + serving(swarm, "api") == ["web:1", "worker:1", "api:1"]
    assert runs(swarm, "web:1")[1].status.started_at_ms < runs(swarm, "api:1")[1].created_at_ms
    assert (len(runs(swarm, "db:1")), problems(swarm)) == (1, ["RolledBack"])
    await client.wait_done(await client.scale("shop_worker", 2))
    await client.wait_done(await client.restart("shop_worker"))
    assert not any(task.spec_version > 2 for task in runs(swarm, "worker:2"))
    await release(client, *others(2), worker(3))
    assert (await history(client), problems(swarm)) == (["succeeded", "failed", "succeeded"], [])


@simulated
async def test_a_new_leader_finishes_the_rollback(client, swarm):
    await release(client, app(1, data=True), worker(1))
    await client.deploy(shop(app(2, data=True, stop_s=5), bad_worker()), rollback_on_failure=True)
    await swarm.until(lambda: len(runs(swarm, "web:1")) > 1, 60, "the rollback begins")
    await swarm.stop("m1")
    swarm.restart("m1")
    await swarm.run_for(40)
    assert (versions(swarm), problems(swarm)) == (["web:1", "worker:1"], ["RolledBack"])


@pytest.mark.parametrize("write_after_s", [None, 1, 23], ids=["never", "serving", "stopping"])
@simulated
async def test_a_healthy_service_returns_only_to_unchanged_data(client, swarm, write_after_s):
    writes(swarm, run=1 if write_after_s else 0, after_s=write_after_s)
    await release(client, app(1, data=True), worker(1))
    line = await fail(client, app(2, data=True, stop_s=8), bad_worker())
    await swarm.run_for(10)
    assert versions(swarm) == ["web:2" if write_after_s else "web:1", "worker:1"]
    assert ("the new version of shop_web" in line) == ("/data/row" in line) == bool(write_after_s)
    assert len(runs(swarm, "web:2")) == (2 if write_after_s == 23 else 1)
    assert sum(bool(x.status.started_at_ms) for x in runs(swarm, "web:1")) == 1 + (
        not write_after_s
    )
    assert problems(swarm) == ["RolledBack"]


@pytest.mark.parametrize("converts", [False, True])
@simulated
async def test_the_others_return_whatever_the_failed_service_did_to_its_data(
    client, swarm, converts
):
    writes(swarm, run=int(converts))
    await release(client, app(1, data=True), worker(1))
    await fail(client, app(2, data=True, life_s=0.1), worker(2))
    assert ("web:1" in serving(swarm), serving(swarm, "worker")) == (not converts, ["worker:1"])


@pytest.mark.parametrize("data", [False, True])
@simulated
async def test_a_healthy_version_comes_back_if_its_predecessor_fails(client, swarm, data):
    await release(client, app(1, data=data), worker(1))
    script(swarm, lambda image: CRASHES | {"exit_after_s": "0.1"} if image == "web:1" else {})
    line = await fail(client, app(2, data=data), bad_worker())
    assert "the new version of shop_web" in line
    assert versions(swarm) == ["web:2", "worker:1"]


@simulated
async def test_a_service_stays_with_a_dependent_that_cannot_return(client, swarm):
    writes(swarm)
    await release(client, needing(app(1, data=True), "api"), app(1, name="api"), worker(1))
    await fail(client, needing(app(2, data=True), "api"), app(2, name="api"), bad_worker())
    assert versions(swarm) + serving(swarm, "api") == ["web:2", "worker:1", "api:2"]


@simulated
async def test_a_migration_is_not_undone(client, swarm):
    await release(client, *with_migration(1, 1), worker(1))
    await fail(client, *with_migration(2, 1), bad_worker())
    assert versions(swarm) == ["web:1", "worker:1"]
    await release(client, *with_migration(2, 1), worker(3))
    assert len(runs(swarm, "migrate:1")) == len(runs(swarm, "migrate:2")) == 1


@simulated
async def test_the_previous_release_starts_again_after_a_failed_migration(client, swarm):
    await release(client, *with_migration(1, 1))
    script(swarm, lambda image: {"exit_code": "1"} if image == "migrate:2" else {})
    await fail(client, *with_migration(2, 1))
    assert (len(runs(swarm, "web:1")), problems(swarm)) == (1, ["RolledBack"])
    await client.wait_done(await client.stop_services(stack="shop"))
    await client.wait_done(await client.start_services(stack="shop"))
    assert (serving(swarm), len(runs(swarm, "migrate:1"))) == (["web:1"], 1)
    script(swarm, lambda _: {})
    await release(client, *with_migration(2, 1))
    assert (serving(swarm), len(runs(swarm, "migrate:2"))) == (["web:2"], 2)


@pytest.mark.parametrize("migrates", [False, True])
@simulated
async def test_after_a_migration_probation_reverts_only_the_failing_service(
    client, swarm, migrates
):
    await release(client, *with_migration(1, 1), worker(1))
    await release(
        client, with_migration(1 + migrates, 1)[0], with_migration(2, 1)[1], worker(2, life_s=20)
    )
    await swarm.run_for(120)
    assert versions(swarm) == ["web:2" if migrates else "web:1", "worker:1"]


@simulated
async def test_a_service_without_a_node_rolls_back_the_others(client, swarm):
    await release(client, app(1), worker(1))
    await fail(client, app(2), on("nowhere", worker(2)), error=CannotBePlaced)
    assert (versions(swarm), len(runs(swarm, "worker:1"))) == (["web:1", "worker:1"], 1)


@simulated
async def test_the_failure_of_an_unchanged_service_rolls_nothing_back(client, swarm):
    await release(client, on("m1", app(1)), on("w1", worker(1)))
    await swarm.crash("w1")
    await swarm.run_for(30)
    await fail(client, on("m1", app(2)), on("w1", worker(1)), error=CannotBePlaced)
    await swarm.run_for(20)
    assert serving(swarm) == ["web:2"]


@simulated
async def test_a_crash_during_the_deployment_keeps_it_open(client, swarm):
    await release(client, app(1), worker(1))
    await fail(client, app(2, start_s=9), worker(2, life_s=8))
    assert versions(swarm) == ["web:1", "worker:1"]


@simulated
async def test_a_task_that_outlives_its_one_crash_succeeds(client, swarm):
    await release(client, app(1), worker(1))
    script(swarm, lambda image: CRASHES if image == "worker:2" else {})
    response = await client.deploy(shop(app(2, start_s=9), worker(2)), rollback_on_failure=True)
    await swarm.run_for(4)
    script(swarm, lambda _: {})
    await client.wait_done(response)
    assert (versions(swarm), len(runs(swarm, "worker:2"))) == (["web:2", "worker:2"], 2)


@simulated
async def test_without_the_request_only_the_failed_service_returns(client, swarm):
    await release(client, app(1), worker(1))
    await client.deploy(shop(app(2), worker(2, life_s=0.1)))
    await swarm.run_for(10)
    await client.scale("shop_worker", 2)
    await swarm.run_for(10)
    assert (versions(swarm), problems(swarm)) == (
        ["web:2", "worker:1", "worker:1"],
        ["RolloutPaused"],
    )


@simulated
async def test_a_revision_that_was_rolled_back_must_be_named(client, swarm):
    for version in (1, 2, 3):
        await release(client, app(version))
    for image in ("web:2", "web:1"):
        await client.wait_done(await client.rollback_stack("shop"))
        assert serving(swarm) == [image]
    with pytest.raises(NotFound):
        await client.rollback_stack("shop")
    assert [x.number for x in await client.stack_revisions("shop") if x.rolled_back] == [2, 3, 4]
    await client.wait_done(await client.rollback_stack("shop", 3))
    assert (serving(swarm), (await client.last_good_revision("shop")).number) == (["web:3"], 5)


@simulated
async def test_no_service_returns_to_data_that_another_one_has_converted(client, swarm):
    def services(version):
        api = needing(app(version, name="api", data=True), "web")
        return on("m1", app(version, data=True)), on("m1", api)

    writes(swarm)
    await release(client, *services(1), worker(1))
    assert "shop_api (it must match shop_web)" in await fail(client, *services(2), bad_worker())
    assert versions(swarm) + serving(swarm, "api") == ["web:2", "worker:1", "api:2"]


@simulated
async def test_the_remedy_for_a_service_that_stays_down_restores_the_whole_release(client, swarm):
    def services(version, **options):
        web = needing(app(version, data=True, **options), "worker")
        return on("m1", web), on("m1", worker(version, data=True))

    writes(swarm)
    await release(client, *services(1))
    warnings = []
    with call_warnings.handled_by(warnings.append):
        assert "it must match shop_web" in await fail(client, *services(2, life_s=0.1))
    code = "OldVersionOnChangedData"
    assert any(x.endswith(f"run: swarmpy stack rollback shop --accept {code}") for x in warnings)
    await client.wait_done(await client.rollback_stack("shop", accept=[code]))
    assert (versions(swarm), problems(swarm)) == (["web:1", "worker:1"], [])


@simulated
async def test_the_remedy_for_a_separate_update_leaves_the_stack_alone(client, swarm):
    for version in (1, 2):
        await release(client, on("m1", app(version)))
    script(swarm, lambda _: CRASHES | {"exit_after_s": "0.1"})
    with pytest.raises(Unhealthy) as caught:
        await client.wait_done(await client.restart("shop_web"))
    assert "swarmpy service rollback shop_web" in caught.value.remedy


def published(spec):
    spec.endpoint.ports.add(target=80, published=8080)
    return spec


@pytest.mark.accepts("OldVersionOnChangedData")
@pytest.mark.parametrize("data", ["none", "unchanged", "changed"])
@simulated
async def test_a_renamed_service_returns_if_its_successor_fails_probation(client, swarm, data):
    writes(swarm, run=int(data == "changed"))
    old, new = app(1, name="old", data=data != "none"), app(2, life_s=20, data=data != "none")
    await release(client, published(old), needing(worker(1), "old"))
    await release(client, published(new), needing(worker(2), "web"))
    await swarm.run_for(5)
    assert not swarm.newest_view().services.by("name", "shop_old")
    assert not (await client.stack_revisions("shop"))[-1].HasField("removed")
    await swarm.run_for(120)
    [row] = swarm.newest_view().services.by("name", "shop_old")
    if data == "changed":
        assert (len(runs(swarm, "old:1")), row.retirement.data_changes.files) == (0, ["/data/row"])
    else:
        assert serving(swarm, "old") + serving(swarm, "worker") == ["old:1", "worker:1"]
    await release(client, old, needing(worker(1), "old"))
    await swarm.run_for(5)
    assert (serving(swarm, "old"), serving(swarm), problems(swarm)) == (["old:1"], [], [])


@simulated
async def test_an_unchanged_file_whose_tasks_crash_fails_its_own_revision(client, swarm):
    for version in (1, 2, 2):
        await release(client, app(version))
    await swarm.run_for(310)
    await client.wait_done(await client.stop_services(stack="shop"))
    script(swarm, lambda _: CRASHES | {"exit_after_s": "0.1"})
    await fail(client, app(2))
    assert await history(client) == ["succeeded", "succeeded", "failed"]


@simulated
async def test_a_repetition_without_a_node_rolls_nothing_back(client, swarm):
    await release(client, app(1), on("w1", worker(1)))
    await release(client, on("m1", app(2)), on("w1", worker(2)))
    await swarm.crash("w1")
    await swarm.run_for(30)
    await fail(client, on("m1", app(2)), on("w1", worker(2)), error=CannotBePlaced)
    swarm.restart("w1")
    await swarm.run_for(60)
    assert (versions(swarm), await history(client)) == (["web:2", "worker:2"], ["succeeded"] * 3)


@pytest.mark.parametrize(
    ("restart", "outcome"),
    [({}, "succeeded"), ({"start_s": "200"}, "in_progress")],
)
@simulated
async def test_a_repeated_release_that_fails_probation_is_rolled_back(
    client, swarm, restart, outcome
):
    await release(client, published(app(1, name="old")), worker(1))
    new = published(app(2, life_s=20)), needing(worker(2), "web")
    await release(client, *new)
    await swarm.run_for(2)
    await client.wait_done(await client.scale("shop_worker", 0))
    script(swarm, lambda image: restart if image == "worker:2" else {})
    await client.deploy(shop(*new), rollback_on_failure=True)
    await swarm.run_for(5)
    assert await history(client) == ["succeeded", "succeeded", outcome]
    await swarm.run_for(120)
    assert serving(swarm, "old") + serving(swarm, "worker") == ["old:1", "worker:1"]
    assert await history(client) == ["succeeded", "failed", "failed"]


@pytest.mark.accepts("RemovedWithData")
@pytest.mark.parametrize("taken", ["port", "data"])
@simulated
async def test_a_removed_service_does_not_return_to_what_another_one_uses(client, swarm, taken):
    await release(client, published(app(1, name="old", data=True)))
    await release(client, app(2, life_s=20))
    await swarm.run_for(5)
    other = app(1, name="other", data=taken == "data")
    await client.create_service(published(other) if taken == "port" else other)
    await swarm.run_for(90)
    assert not swarm.newest_view().services.by("name", "shop_old")
    assert "stack rollback" in (await client.stack_revisions("shop"))[-1].outcome_message


@pytest.mark.parametrize("data", [True, False], ids=["data", "host port"])
@simulated
async def test_the_name_of_a_renamed_service_leads_to_its_successor(
    client, swarm, monkeypatch, data
):
    sent, compute = {}, balancers.compute_endpoints

    def record(view, key, nodes):
        sent[key] = compute(view, key, nodes)
        return sent[key]

    monkeypatch.setattr(balancers, "compute_endpoints", record)

    def stack(version, name):
        spec = shop(app(version, start_s=30), app(1, name=name, data=data, start_s=6))
        if not data:
            published(spec.services[1]).endpoint.ports[0].mode = PUBLISH_MODE_HOST
        spec.networks.add(name="shop_default")
        for one in spec.services:
            on("m1", one).task.networks.add(network="shop_default")
        return spec

    await client.wait_done(await client.deploy(stack(1, "db")))
    [old] = swarm.newest_view().services.by("name", "shop_db")
    await client.deploy(stack(2, "pg"))
    await swarm.run_for(3)
    assert sent[old.id].hold_s
    await swarm.run_for(10)
    assert [x.task_id for x in sent[old.id].members] == [runs(swarm, "pg:1")[0].id]


@pytest.mark.parametrize("needs_worker", [False, True])
@pytest.mark.parametrize("start_s", [1, 40], ids=["started", "starting"])
@simulated
async def test_a_server_that_may_have_migrated_stays_unless_it_needs_the_failed_service(
    client, swarm, start_s, needs_worker
):
    def services(version):
        web = needing(published(app(version, listens_after_s=start_s)), "db")
        return needing(web, "worker") if needs_worker else web, app(1, name="db", data=True)

    await release(client, *services(1), worker(1))
    line = await fail(client, *services(2), bad_worker())
    assert versions(swarm) == ["web:1" if needs_worker else "web:2", "worker:1"]
    assert ("may have migrated" in line) == (not needs_worker)
