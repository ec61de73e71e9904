"""Releases of an application that may migrate its database as it starts."""

import asyncio

import pytest
import yaml

from swarmpy.core.container.state import Exit
from swarmpy.core.update.migrations import accepts_connections
from swarmpy.errors import RolledBack, Unhealthy
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.images_pb2 import PushedImage
from tests.manager.one_manager import put
from tests.simulation import test_responses
from tests.simulation.test_health import DATA, Scene, now_s, service, simulated
from tests.simulation.test_verdicts import app

pytestmark = pytest.mark.slow

DB = service("db:1", **DATA)
NO_CHECK = {"healthcheck": {"disable": True}}
QUICK_CHECK = {"healthcheck": {"test": "curl -f localhost", "interval": "3s", "timeout": "3s"}}
BUILT = {"built_images": ["web:2"]}
BAD_GATEWAY = "curl: (22) The requested URL returned error: 502"
STEP = service("step:1", {"exit_after_s": 1}, restart="no")
AWAITS_STEP = {"depends_on": {"step": {"condition": "service_completed_successfully"}}}
CRASHES = {"exit_after_s": 0.2, "exit_code": 1, "listens_after_s": 1e9}


def migrates(for_s, **others):
    """Its check fails meanwhile, and passes at its first run afterwards."""
    return {
        "listens_after_s": for_s,
        "unhealthy_after_s": 10,
        "healthy_after_s": for_s + 3,
        "recovers_after_s": for_s + 3,
        **others,
    }


def with_deadline(web, deadline):
    web["x-swarmpy"]["update"] = {"progress_deadline": deadline}
    return web


async def begin(scene, web, built_images=(), rollback_on_failure=True, **others):
    """Deploy without waiting."""
    services = {"db": DB, "web": web, **others}
    text = yaml.safe_dump(
        {"services": services, "volumes": {"data": {}}, "networks": {"front": {}}}
    )
    spec = load_stack_text(text, name="shop", deployed={}).spec
    spec.built_images.extend(built_images)
    return await scene.client.deploy(spec, rollback_on_failure=rollback_on_failure)


async def status(scene):
    return {one.reason: one for one in (await scene.client.health()).problems}


def newest_task(scene):
    tasks = (task for task in scene.swarm.newest_view().tasks if task.service_name == "shop_web")
    return max(tasks, key=lambda task: task.sequence)


@simulated
async def test_a_new_image_may_migrate_a_database_in_a_volume_of_its_image(scene):
    db = service("db:1", {"volumes": "/var/lib/db"})
    await scene.deploy(db=db, web=service("app:1", {"ports": 8000}))
    assert not newest_task(scene).may_migrate
    await scene.deploy(db=db, web=service("app:2", {"ports": 8000}))
    assert newest_task(scene).may_migrate
    assert accepts_connections(newest_task(scene))

    await scene.deploy(db=db, web=service("app:2", {"ports": 8000, "listens_after_s": 30}))
    assert not newest_task(scene).may_migrate
    assert not accepts_connections(newest_task(scene)), "a healthy task does not await a guess"
    await scene.run_for(35)
    assert accepts_connections(newest_task(scene))


@pytest.mark.long
@pytest.mark.parametrize(
    ("keys", "others", "expected"),
    [
        ({}, {"db": service("db:1")}, False),
        ({"networks": ["front"]}, {}, False),
        ({"networks": ["front"], "depends_on": ["db"]}, {}, True),
        (AWAITS_STEP, {"step": {**STEP, "depends_on": ["db"]}}, False),
        (AWAITS_STEP, {"step": STEP}, True),
    ],
    ids=["no data", "unreachable", "depends_on", "separate migration", "other step"],
)
@simulated
async def test_it_must_reach_data_and_await_no_migration(scene, keys, others, expected):
    for image in ("web:1", "web:2"):
        await scene.client.wait_done(await begin(scene, service(image, **keys), **others))
    assert newest_task(scene).may_migrate == expected


# --- while it starts


def long(*values):
    return pytest.param(*values, marks=pytest.mark.long)


@pytest.mark.parametrize(
    ("image", "behavior", "keys"),
    [
        ("web", migrates(80), {}),
        long("web", migrates(80), NO_CHECK),
        long("web", {"listens_after_s": 80}, {}),
        long("web", migrates(80, listens_after_s=0, health_output=BAD_GATEWAY), {}),
        long("app", migrates(80), {}),
        long("app", migrates(80), NO_CHECK),
    ],
)
@simulated
async def test_a_migration_is_awaited_and_explained(scene, image, behavior, keys):
    await scene.deploy(db=DB, web=service(f"{image}:1", {"ports": 80}, **keys))
    response = await begin(scene, service(f"{image}:2", {"ports": 80, **behavior}, **keys))

    async def phases():
        return {one.phase async for step in scene.client.wait(response) for one in step.services}

    waiting = asyncio.create_task(phases())
    await scene.run_for(75)
    task_id, problem = newest_task(scene).id, (await status(scene))["MayBeMigrating"]
    assert not waiting.done()
    assert "swarmpy stack rollback shop" in problem.remedy
    assert not any("healthcheck." in one.remedy for one in (await status(scene)).values())
    assert any(problem.cause in one and "stack rollback shop" in one for one in await waiting)
    await scene.run_for(5)
    assert scene.runs() == {(task_id, 1)}
    assert not await status(scene)


@pytest.mark.long
@pytest.mark.parametrize("keys", [{}, NO_CHECK, {"volumes": ["/own"]}])
@simulated
async def test_the_command_goes_back_during_the_wait(scene, keys):
    await scene.deploy(db=DB, web=service(**keys))
    await begin(scene, service("web:2", migrates(1e6), **keys))
    await scene.run_for(30)
    assert "swarmpy stack rollback shop" in (await status(scene))["MayBeMigrating"].remedy
    await scene.client.wait_done(await scene.client.rollback_stack("shop"), timeout_s=30)
    await scene.run_for(2)
    assert (scene.served(), await status(scene)) == (["web:1"], {})


@pytest.mark.long
@pytest.mark.parametrize(
    ("web", "options", "took_s"),
    [
        (with_deadline(service("web:2", migrates(1e6), **NO_CHECK), "700s"), {}, 700),
        (service("web:2", migrates(1e6, listens_after_s=0, health_output=BAD_GATEWAY)), {}, 600),
        (service("web:2", migrates(1e6, listens_after_s=50)), {}, 50 + 3 + 30),
        (service("web:2", {"listens_after_s": 100, "ports": 81}, **NO_CHECK), {}, 100 + 60),
        (service("web:2", migrates(1e6, listens_after_s=0, health_output="after 502 ms")), {}, 10),
        (service("web:2", migrates(1e6), **QUICK_CHECK), BUILT, 120),
        (service("web:2", migrates(1e6), **NO_CHECK), BUILT, 120),
        (with_deadline(service("web:2", migrates(1e6)), "200s"), BUILT, 200),
        (with_deadline(service("web:2", migrates(1e6)), "40s"), BUILT, 40),
        (service("web:2", CRASHES), BUILT, 1),
        (
            service(
                "web:2", migrates(1e6), deploy={"update_config": {"failure_action": "rollback"}}
            ),
            {},
            600,
        ),
        (service("web:1", migrates(1e6)), {}, 10),
    ],
    ids=[
        "no port",
        "502",
        "listens",
        "wrong port",
        "no 502",
        "built",
        "built without a check",
        "built with a longer deadline",
        "built with a shorter deadline",
        "built and crashes",
        "rollback",
        "same image",
    ],
)
@simulated
async def test_when_a_version_fails_that_never_works(scene, web, options, took_s):
    await scene.deploy(db=DB, web=service())
    started_s = now_s()
    with pytest.raises((Unhealthy, RolledBack)):
        await scene.client.wait_done(await begin(scene, web, **options))
    assert took_s - 1 <= now_s() - started_s < took_s + 20
    await scene.run_for(2)
    assert scene.served() == ["web:1"]
    assert list(await status(scene)) == ["RolledBack"]


@pytest.mark.long
@pytest.mark.parametrize("keys", [{}, NO_CHECK])
@pytest.mark.parametrize(("after_s", "takes_s"), [(30, 800), (70, 150)], ids=["awaited", "overdue"])
@simulated
async def test_deploying_again_with_more_time_does_not_restart_it(scene, keys, after_s, takes_s):
    await scene.deploy(db=DB, web=service(**keys))
    web = service(
        "web:2", migrates(takes_s), deploy={"update_config": {"order": "start-first"}}, **keys
    )
    await begin(scene, with_deadline(web, "60s"), rollback_on_failure=False)
    await scene.run_for(5)
    task_id = newest_task(scene).id
    await scene.run_for(after_s)
    await scene.client.wait_done(await begin(scene, with_deadline(web, "20m")))
    await scene.run_for(5)
    assert scene.runs() == {(task_id, 1)}


@pytest.mark.long
@pytest.mark.parametrize(
    ("kind", "time_s"),
    [("pulled", 600), ("pushed", 120), ("never pulled", 120), ("no port before", 0)],
)
@simulated
async def test_how_long_a_new_image_may_migrate(scene, kind, time_s):
    behavior = {} if kind == "no port before" else {"ports": 80}
    await scene.deploy(db=DB, web=service("app:1", behavior))
    if kind == "pushed":
        image = PushedImage(id="i", namespace="shop", name="app:2", content_id=f"sha256:{'0' * 64}")
        await put(scene.swarm.stores()["m1"], pushed_images=[image])
    policy = "never" if kind == "never pulled" else "missing"
    await begin(scene, service("app:2", behavior, pull_policy=policy))
    await scene.run_for(20)
    assert (newest_task(scene).may_migrate, newest_task(scene).migration_time_s) == (True, time_s)


@pytest.mark.parametrize(
    ("web", "takes_s"),
    [
        (service("web:2", migrates(25), **QUICK_CHECK), 25),
        long(service("web:2", migrates(110), **NO_CHECK), 110),
        long(with_deadline(service("web:2", migrates(280), **QUICK_CHECK), "5m"), 280),
        long(
            service(
                "web:2",
                {"listens_after_s": 280, "healthy_after_s": 280},
                healthcheck={"test": "curl -f localhost", "start_period": "5m"},
            ),
            280,
        ),
    ],
    ids=["failing check", "no check", "progress_deadline", "start_period"],
)
@simulated
async def test_a_built_image_is_not_stopped_during_its_migration(scene, web, takes_s):
    await scene.deploy(db=DB, web=service())
    response = await begin(scene, web, **BUILT)
    await scene.run_for(takes_s - 5)
    task_id = newest_task(scene).id
    assert "MayBeMigrating" in await status(scene)
    await scene.client.wait_done(response)
    await scene.run_for(5)
    assert (scene.runs(), scene.served()) == ({(task_id, 1)}, ["web:2"])


@pytest.mark.long
@simulated
async def test_the_download_of_a_built_image_does_not_use_up_its_time(scene):
    start_first = {"update_config": {"order": "start-first"}}
    await scene.deploy(db=DB, web=service(deploy=start_first, **NO_CHECK))
    web = service("web:2", migrates(100, prepare_s=100), deploy=start_first, **NO_CHECK)
    started_s = now_s()
    await scene.client.wait_done(await begin(scene, web, **BUILT))
    assert now_s() - started_s > 200


@pytest.mark.long
@simulated
async def test_a_built_image_gets_twice_as_long_as_a_slow_predecessor(scene):
    await scene.deploy(db=DB, web=service(**NO_CHECK))
    for image, takes_s in (("web:2", 100), ("web:3", 180)):
        web = service(image, migrates(takes_s), **NO_CHECK)
        await scene.client.wait_done(await begin(scene, web, built_images=[image]))
    await scene.run_for(5)
    assert scene.served() == ["web:3"]


@pytest.mark.long
@simulated
async def test_a_built_image_gets_the_same_time_in_a_stack_that_was_stopped(scene):
    await scene.deploy(db=DB, web=service(**NO_CHECK))
    await scene.client.stop_services(stack="shop")
    await scene.run_for(20)
    started_s = now_s()
    with pytest.raises((Unhealthy, RolledBack)):
        await scene.client.wait_done(
            await begin(scene, service("web:2", migrates(1e6), **NO_CHECK), **BUILT)
        )
    assert 119 <= now_s() - started_s < 140


# --- behind its own proxy


async def release_with_502(site, deadline_s=0):
    database, new = app(1, name="db", data=True), app(2)
    new.update.progress_deadline_s = deadline_s
    site.status = 502
    await site.release(app(1), database)
    await site.release(new, database, wait_s=80)
    assert site.state() == ("succeeded", "web:2")
    assert (
        "swarmpy stack rollback shop" in (await status(Scene(site.swarm)))["MayBeMigrating"].remedy
    )


@pytest.mark.parametrize(
    ("afterwards", "state"), [long(200, ("succeeded", "web:2")), (500, ("failed", "web:1"))]
)
@test_responses.simulated
async def test_the_responses_after_the_502s_decide(site, afterwards, state):
    await release_with_502(site)
    site.status = afterwards
    await site.send(55)
    assert site.state() == state
    assert "MayBeMigrating" not in await status(Scene(site.swarm))


@pytest.mark.long
@pytest.mark.parametrize("deadline_s", [0, 1000])
@test_responses.simulated
async def test_lasting_502s_fail_at_the_deadline(site, deadline_s):
    await release_with_502(site, deadline_s)
    await site.send((deadline_s or 600) - 90)
    assert site.state() == ("succeeded", "web:2")
    await site.send(50)
    assert site.state() == ("failed", "web:1")


@pytest.mark.long
@test_responses.simulated
async def test_the_command_goes_back_during_the_502s(site):
    await release_with_502(site)
    await Scene(site.swarm).client.rollback_stack("shop")
    await site.send(20)
    assert site.state() == ("succeeded", "web:1")


# --- if the previous version fails too


@pytest.mark.parametrize(("image", "is_named"), [("web:2", True), long("web:1", False)])
@simulated
async def test_a_failed_rollback_names_the_database(scene, image, is_named):
    stop_first = {"update_config": {"order": "stop-first"}}
    await scene.deploy(db=DB, web=service(deploy=stop_first))
    scene.script(CRASHES)
    await scene.fail(db=DB, web=service(image, CRASHES, deploy=stop_first))
    assert ("may have migrated" in str(scene.warnings)) == is_named
    assert ("DatabaseMayBeMigrated" in await status(scene)) == is_named


@pytest.mark.long
@pytest.mark.parametrize("rollback_on_failure", [True, False])
@pytest.mark.parametrize(("after_s", "is_named"), [(45, True), (200, False)])
@simulated
async def test_a_later_crash_loop_names_it_unless_the_previous_version_has_worked(
    scene, rollback_on_failure, after_s, is_named
):
    stop_first = {"update_config": {"order": "stop-first"}}
    await scene.deploy(db=DB, web=service(deploy=stop_first))
    web = service("web:2", CRASHES, deploy=stop_first)
    await begin(scene, web, rollback_on_failure=rollback_on_failure)
    await scene.run_for(after_s)
    assert "DatabaseMayBeMigrated" not in await status(scene)
    scene.script(CRASHES)
    [container] = scene.running()
    container.end(now_s(), Exit(1))
    for _ in range(10):  # also after the reaper has deleted the task that worked
        await scene.run_for(60)
        assert ("DatabaseMayBeMigrated" in await status(scene)) == is_named


@pytest.mark.parametrize(("works_s", "is_named"), [(0, True), (200, False)])
@test_responses.simulated
async def test_error_responses_name_it_unless_the_previous_version_has_worked(
    site, works_s, is_named
):
    database = app(1, name="db", data=True)
    site.status = 200
    await site.release(app(1), database)
    await site.release(app(2), database)
    await Scene(site.swarm).client.rollback_stack("shop")
    await site.send(works_s)
    ingress = site.swarm.hosts["m1"].ingress
    for _ in range(400):
        await site.swarm.run_for(1)
        ingress.count(ingress.answer("shop.example")[1], 500)
    problems = await status(Scene(site.swarm))
    assert "ErrorResponses" in problems
    assert ("DatabaseMayBeMigrated" in problems) == is_named


@pytest.mark.accepts("OldVersionOnChangedData")
@pytest.mark.parametrize("has_failed", [True, False])
@simulated
async def test_undoing_a_version_that_a_rollback_has_kept_is_a_risk(scene, has_failed):
    old, new = (service(image, {"ports": 8000}) for image in ("app:1", "app:2"))
    await scene.deploy(db=DB, web=old, worker=service("worker:1"))
    await begin(scene, new, worker=service("worker:2", CRASHES if has_failed else {}))
    await scene.swarm.run_for(30)
    response = await begin(scene, old, worker=service("worker:1"))
    assert ("OldVersionOnChangedData" in {one.code for one in response.findings}) == has_failed
    await scene.swarm.run_for(30)
