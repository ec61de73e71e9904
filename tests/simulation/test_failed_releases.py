"""Cron jobs, routes, networks and stopped services after a failed release."""

from copy import deepcopy

import pytest

from swarmpy.core.model.file_versions import newest_of
from swarmpy.core.model.task import is_serving
from swarmpy.core.release.history import REVISIONS_KEPT
from swarmpy.core.release.rollback.services import RECENT_MS, Rollback
from swarmpy.errors import Unhealthy
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import (
    FILE_CHANGE_LIVE,
    PUBLISH_MODE_ROUTED,
    RESTART_CONDITION_NONE,
    UPDATE_ORDER_START_FIRST,
)
from tests.client.test_wait import simulated
from tests.simulation.test_releases import bad_worker, published, runs, versions, worker
from tests.simulation.test_verdicts import app, history, on, problems, script, serving, shop

pytestmark = pytest.mark.slow


async def begin(client, stack):
    return await client.deploy(stack, rollback_on_failure=True)


async def release(client, stack):
    await client.wait_done(await begin(client, stack))


async def fail(client, stack):
    with pytest.raises(Unhealthy):
        await release(client, stack)


def job(version, name="report", **options):
    spec = app(version, name=name, exit_after_s=1, **options)
    spec.task.restart.condition, spec.replicated_job.completions = RESTART_CONDITION_NONE, 1
    spec.ClearField("update")
    return spec


def with_cron(service, *jobs, schedule="0 3 1 6 *"):
    stack = shop(service)
    for one in jobs:
        stack.cron_jobs.add(name=one.name, schedule=schedule, job=one).job.name = ""
    return stack


def cron_jobs(swarm):
    rows = (row for row in swarm.newest_view().cron_jobs if not row.removing)
    return [row.spec.job.task.containers[0].image for row in rows]


@pytest.mark.parametrize(
    ("names", "life_s"), [(["report"], 0.1), ([], 0.1), (["renamed"], 0.1), (["report"], 20)]
)
@simulated
async def test_cron_jobs_return_with_the_services(client, swarm, names, life_s):
    jobs = [job(2, name) for name in names]
    await release(client, with_cron(app(1), job(1)))
    await begin(client, with_cron(app(2, life_s=life_s), *jobs))
    await swarm.run_for(15 + 4 * life_s)
    assert serving(swarm) + cron_jobs(swarm) == ["web:1", "report:1"]
    await release(client, with_cron(app(3), *jobs))
    assert cron_jobs(swarm) == [f"{name}:2" for name in names]


@pytest.mark.parametrize("name", ["report", "renamed"])
@simulated
async def test_cron_jobs_return_after_a_failed_rename_until_it_recovers(client, swarm, name):
    await release(client, with_cron(app(1, name="old"), job(1)))
    slow = app(2, start_s=40)
    slow.update.progress_deadline_s = 10
    await fail(client, with_cron(slow, job(2, name)))
    assert cron_jobs(swarm) == ["report:1"]
    await swarm.run_for(50)
    assert serving(swarm) + cron_jobs(swarm) == ["web:2", f"{name}:2"]


@simulated
async def test_cron_jobs_skip_a_superseded_deployment(client, swarm):
    await release(client, with_cron(app(1), job(1)))
    await begin(client, with_cron(app(2, start_s=60), job(2)))
    await fail(client, with_cron(app(3, life_s=0.1), job(2)))
    assert serving(swarm) + cron_jobs(swarm) == ["web:1", "report:1"]


@pytest.mark.accepts("StartsEmpty")
@pytest.mark.parametrize("data", [False, True])
@simulated
async def test_a_cron_job_does_not_return_to_data_that_a_new_run_has_had(client, swarm, data):
    await release(client, with_cron(app(1), job(1, data=data)))
    bad = app(2, start_s=65, life_s=0.1)
    await fail(client, with_cron(bad, job(2, data=data), schedule="* * * * *"))
    assert cron_jobs(swarm) == ["report:2" if data else "report:1"]


@simulated
async def test_a_removed_job_does_not_prevent_the_rollback(client, swarm):
    await release(client, shop(app(1), worker(1), job(1)))
    await fail(client, shop(app(2), bad_worker()))
    assert versions(swarm) == ["web:1", "worker:1"]


def with_config(content, *services, is_live=False):
    for service in services:
        file = service.task.containers[0].configs.add(name="shop_app", target="/etc/app/app.conf")
        if is_live:
            file.on_change = FILE_CHANGE_LIVE
    stack = shop(*services)
    stack.configs.add(name="shop_app", data=content)
    return stack


def config(swarm):
    return newest_of(swarm.newest_view().configs.by("family", "shop_app")).spec.data


@pytest.mark.parametrize("is_live", [False, True])
@simulated
async def test_a_config_returns_with_its_service(client, swarm, is_live):
    good = with_config(b"good", app(1), is_live=is_live)
    await release(client, good)
    await fail(client, with_config(b"bad", app(2, life_s=0.1), is_live=is_live))
    assert config(swarm) == b"good"
    again = await begin(client, good)
    assert {change.action for change in again.changes} == {"unchanged"}


@pytest.mark.parametrize("is_live", [False, True])
@simulated
async def test_a_service_that_stays_keeps_its_config(client, swarm, is_live):
    def added_tasks():
        return [task.id for task in swarm.newest_view().tasks if task.service_name == "shop_added"]

    await release(client, with_config(b"old", app(1), is_live=is_live))
    await fail(
        client, with_config(b"new", app(2, life_s=0.1), app(1, name="added"), is_live=is_live)
    )
    summary = (await client.stack_revisions("shop"))[-1].rollback.summary
    assert config(swarm) == (b"new" if is_live else b"old")
    assert ("config shop_app" in summary) == is_live
    [task_id] = added_tasks()
    await release(client, with_config(b"new", app(3), app(1, name="added"), is_live=is_live))
    assert (config(swarm), added_tasks()) == (b"new", [task_id])


def site(service, host="", network="shop_default"):
    stack = StackSpec(name=network.partition("_")[0], networks=[{"name": network}])
    on("m1", service).task.networks.add(network=network)
    if host:
        service.endpoint.ports.add(target=80, mode=PUBLISH_MODE_ROUTED)
        backends = [{"service": service.name, "port": 80}]
        stack.routes.add(name=service.name, matches=[{"hosts": [host]}], backends=backends)
    stack.services.append(service if host else published(service))
    return stack


@pytest.mark.parametrize("is_taken", [False, True])
@simulated
async def test_a_removed_host_returns_unless_another_stack_has_it(client, swarm, is_taken):
    def backends():
        routes = (row.spec for row in swarm.newest_view().routes)
        return [x.backends[0].service for x in routes if x.matches[0].hosts == ["a.example"]]

    await release(client, site(app(1), "a.example"))
    await release(client, site(app(2, life_s=20), "b.example"))
    await swarm.run_for(2)
    assert not backends()
    if is_taken:
        other = app(1)
        other.name = "blog_web"
        await release(client, site(other, "a.example", "blog_default"))
    await swarm.run_for(90)
    assert serving(swarm) + backends() == ["web:1", "blog_web" if is_taken else "shop_web"]
    await release(client, site(app(3), "b.example"))
    await swarm.run_for(2)
    assert "shop_web" not in backends()


@simulated
async def test_a_removed_service_returns_with_its_network(client, swarm):
    await release(client, site(app(1, name="old"), network="shop_a"))
    await release(client, site(app(2, life_s=20), network="shop_b"))
    await swarm.run_for(5)
    assert not swarm.newest_view().networks.by("name", "shop_a")
    await swarm.run_for(90)
    assert serving(swarm, "old") == ["old:1"]


@pytest.mark.parametrize(("host", "life_s"), [("", 3), ("a.example", 20)])
@simulated
async def test_a_crashing_successor_waits_for_the_next_deployment(client, swarm, host, life_s):
    await release(client, site(app(1, name="old"), host))
    crash = {"exit_after_s": str(life_s), "exit_code": "1"}
    script(swarm, lambda image: crash if image == "web:2" else {})
    await begin(client, site(app(2), host))
    await swarm.run_for(20 + 4 * life_s)
    last = runs(swarm, "web:2")[-1]
    await swarm.run_for(40)
    assert (runs(swarm, "web:2")[-1], last.status.started_at_ms) == (last, 0)
    assert serving(swarm, "old") == ["old:1"]
    assert problems(swarm)
    script(swarm, lambda _: {})
    await release(client, site(app(2), host))
    await swarm.run_for(5)
    assert (serving(swarm), serving(swarm, "old"), problems(swarm)) == (["web:2"], [], [])


@pytest.mark.parametrize(("as_a_whole", "after_s"), [(True, 1), (False, 1), (False, 20)])
@simulated
async def test_a_bad_update_that_a_stop_interrupts_is_undone(client, swarm, as_a_whole, after_s):
    await release(client, shop(app(1, replicas=2)))
    await client.deploy(shop(app(2, replicas=2, life_s=3)), rollback_on_failure=as_a_whole)
    await swarm.run_for(after_s)
    await client.wait_done(await client.stop_services(stack="shop"))
    last = runs(swarm, "web:2")[-1].id
    await client.start_services(stack="shop")
    await swarm.run_for(30)
    assert (serving(swarm), await history(client)) == (["web:1"] * 2, ["succeeded", "failed"])
    assert after_s == 1 or runs(swarm, "web:2")[-1].id == last


@simulated
async def test_a_service_that_moves_to_the_hosts_network_finds_its_port_free(client, swarm):
    def open_ports():
        return len(swarm.hosts["m1"].data_plane.tables[-1].endpoints)

    await release(client, site(app(1)))
    stack = site(app(2, start_s=5, life_s=0.1), network="shop_host")
    stack.networks[0].driver = "host"
    stack.services[0].ClearField("endpoint")
    await begin(client, stack)
    await swarm.run_for(2)
    assert open_ports() == 0
    await swarm.run_for(20)
    assert (serving(swarm), open_ports()) == (["web:1"], 1)


@pytest.mark.parametrize("command", ["stop", "scale", "update", "remove now"])
@simulated
async def test_a_rollback_does_not_undo_a_command_on_a_removed_service(client, swarm, command):
    await release(client, shop(app(1), worker(1)))
    if command == "stop":
        await client.wait_done(await client.stop_services("shop_worker"))
    elif command == "scale":
        await client.wait_done(await client.scale("shop_worker", 0))
    elif command == "update":
        await client.wait_done(await client.update_service("shop_worker", worker(2)))
    bad = shop(app(2, life_s=20))
    await client.deploy(bad, rollback_on_failure=True, remove_now=command == "remove now")
    await swarm.run_for(70)
    assert versions(swarm) == ["web:1"]
    assert "the removal of shop_worker" in await summary(client)


async def summary(client):
    return (await client.stack_revisions("shop"))[-1].rollback.summary


@simulated
async def test_a_second_failure_returns_to_what_the_first_rollback_restored(client, swarm):
    def stack(version, **options):
        spec = site(app(version, **options), f"v{version}.example")
        spec.cron_jobs.extend(with_cron(app(1), job(version)).cron_jobs)
        spec.configs.add(name="shop_settings", data=b"%d" % version)
        spec.cron_jobs[0].job.task.containers[0].configs.add(name="shop_settings", target="/s")
        return spec

    def state():
        view = swarm.newest_view()
        return [row.spec for row in (*view.routes, *view.cron_jobs)]

    await release(client, stack(1))
    before = state()
    for version in (2, 2, 3):
        await fail(client, stack(version, life_s=0.1))
        assert state() == before


@pytest.mark.parametrize("data", [False, True])
@simulated
async def test_a_restored_release_with_the_same_flaw_has_failed(client, swarm, data):
    await release(client, shop(app(1, data=data), worker(1)))
    for version in (2, 3):
        await release(client, shop(app(version, life_s=20, data=data), worker(version)))
    await swarm.run_for(200)
    assert await history(client) == ["succeeded", "failed", "failed"]
    assert (await client.last_good_revision("shop")).number == 1
    # Nothing is known about what version 2 did to the data, so the whole stack stays on it.
    images = [row.spec.task.containers[0].image for row in swarm.newest_view().services]
    assert sorted(images) == (["web:2", "worker:2"] if data else ["web:1", "worker:1"])


@simulated
async def test_a_successor_that_becomes_healthy_gets_its_route_again(client, swarm):
    def backends():
        return [row.spec.backends[0].service for row in swarm.newest_view().routes]

    await release(client, site(app(1, name="old"), "a.example"))
    slow = app(2, start_s=40)
    slow.update.progress_deadline_s = 10
    await fail(client, site(slow, "a.example"))
    assert backends() == ["shop_old"]
    await swarm.run_for(50)
    assert (backends(), serving(swarm), serving(swarm, "old")) == (["shop_web"], ["web:2"], [])


@simulated
async def test_a_restart_that_cannot_start_does_not_roll_back_the_release(client, swarm):
    for version in (1, 2):
        await release(client, shop(app(version), worker(version)))
    script(swarm, lambda _: {"exit_after_s": "0.1", "exit_code": "1"})
    await client.restart("shop_web")
    await swarm.run_for(5)
    script(swarm, lambda _: {})
    await swarm.run_for(30)
    assert (versions(swarm), await history(client)) == (["web:2", "worker:2"], ["succeeded"] * 2)


@pytest.mark.parametrize(("life_s", "image"), [(20, "web:1"), (None, "web:2")])
@simulated
async def test_a_service_update_fails_the_release_only_if_that_may_have_its_flaw(
    client, swarm, life_s, image
):
    await release(client, shop(app(1)))
    await release(client, shop(app(2, life_s=life_s)))
    await swarm.run_for(0 if life_s else 60)
    await client.update_service("shop_web", app(3, life_s=20))
    await swarm.run_for(90)
    assert serving(swarm) == [image]
    assert await history(client) == ["succeeded", "failed" if life_s else "succeeded"]


@simulated
async def test_a_crash_during_the_next_deployment_excuses_no_further_crashes(client, swarm):
    await release(client, shop(app(1)))
    await release(client, shop(app(2, life_s=20)))
    await swarm.run_for(10)
    following = app(3, life_s=30, start_s=12)
    following.update.order = UPDATE_ORDER_START_FIRST
    await release(client, shop(following))
    await swarm.run_for(180)
    assert serving(swarm) == ["web:1"]


@pytest.mark.parametrize("data", [False, True])
@simulated
async def test_a_rollback_that_another_bad_release_interrupts_is_completed(client, swarm, data):
    await release(client, shop(app(1, data=data), worker(1)))
    failing = app(2, name="worker", start_s=15, life_s=0.1)
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(Rollback, "steps", lambda _: [])
        await begin(client, shop(app(2, data=data), failing))
        await swarm.run_for(25)
        await begin(client, shop(app(3, data=data), failing))
    await swarm.run_for(60)
    summary = (await client.stack_revisions("shop"))[-1].rollback.summary
    assert serving(swarm) == ["web:2" if data else "web:1"]
    assert ("revision 2" in summary) == data


@pytest.mark.accepts("StartsEmpty")
@simulated
async def test_a_service_returns_to_data_that_it_shared_before(client, swarm):
    sharer = app(1, name="sharer", data=True)
    await release(client, shop(app(1, data=True), sharer))
    await fail(client, shop(app(2, life_s=0.1), sharer))
    assert swarm.newest_view().services.resolve("shop_web").spec.task.containers[0].image == "web:1"


def with_token(service):
    service.task.containers[0].secrets.add(name="token", target="/run/secrets/token")
    return service


def tokens(swarm):
    view = swarm.newest_view()
    files = (x for task in view.tasks if is_serving(task) for x in task.spec.containers[0].secrets)
    return [view.secrets.get(file.id).spec.data for file in files]


@pytest.mark.parametrize("start_s", [0, 50])
@simulated
async def test_a_release_is_rolled_back_after_a_rotation_and_keeps_the_new_secret(
    client, swarm, start_s
):
    await client.create_secret("token", b"old")
    await release(client, shop(with_token(app(1))))
    await release(client, shop(with_token(app(2, start_s=start_s, life_s=20))))
    await client.update_secret("token", b"new")
    await swarm.run_for(90 + 3 * start_s)
    assert (serving(swarm), tokens(swarm)) == (["web:1"], [b"new"])
    assert await history(client) == ["succeeded", "failed"]


@pytest.mark.parametrize(("life_s", "verdict_s"), [("0.1", 5), ("8", 50)])
@simulated
async def test_a_bad_rotation_does_not_roll_back_the_release(client, swarm, life_s, verdict_s):
    await client.create_secret("token", b"old")
    for version in (1, 2):
        await release(client, shop(with_token(app(version))))
    await swarm.run_for(30)
    script(swarm, lambda _: {"exit_after_s": life_s, "exit_code": "1"})
    await client.update_secret("token", b"wrong")
    await swarm.run_for(verdict_s)
    script(swarm, lambda _: {})
    await swarm.run_for(40)
    assert (serving(swarm), tokens(swarm)) == (["web:2"], [b"old"])
    assert await history(client) == ["succeeded"] * 2


@simulated
async def test_a_version_that_was_stopped_before_it_ran_is_no_rollback_target(client, swarm):
    await release(client, shop(app(1)))
    await begin(client, shop(app(2, start_s=60, life_s=0.1)))
    await client.wait_done(await client.stop_services(stack="shop"))
    await fail(client, shop(app(3, life_s=0.1)))
    assert serving(swarm) == ["web:1"]


def restricted(stack):
    stack.routes[0].filters.add().ip_allow_list.ranges.append("192.0.2.0/24")
    return stack


def is_open(swarm):
    [route] = swarm.newest_view().routes
    return not (route.spec.filters or route.restricted_parts)


@pytest.mark.accepts("RouteExposed")
@simulated
async def test_a_restriction_follows_the_version_that_answers(client, swarm):
    await release(client, restricted(site(app(1), "a.example")))
    response = await begin(client, site(app(2), "a.example"))
    assert not is_open(swarm)
    await client.wait_done(response)
    await swarm.run_for(0.1)
    assert is_open(swarm)
    response = await client.restart("shop_web")
    await swarm.run_for(1)
    assert is_open(swarm)
    await client.wait_done(response)
    await client.wait_done(await client.rollback("shop_web"))
    assert (serving(swarm), is_open(swarm)) == (["web:1"], False)
    await release(client, site(app(1), "a.example"))
    assert is_open(swarm)


@pytest.mark.accepts("RouteExposed")
@simulated
async def test_a_renamed_service_keeps_its_restriction_while_it_serves(client, swarm):
    await release(client, restricted(site(app(1), "a.example")))
    for name in ("site", "front"):
        response = await begin(client, site(app(2, name=name, start_s=5), "a.example"))
        [route] = swarm.newest_view().routes
        assert route.previous_backends[-1].service == "shop_web"
        assert not is_open(swarm)
    await client.wait_done(response)
    await swarm.run_for(0.1)
    assert is_open(swarm)


@pytest.mark.accepts("RouteExposed")
@pytest.mark.parametrize("updates", [1, 3])
@simulated
async def test_commands_do_not_open_a_version_that_was_rolled_back(client, swarm, updates):
    old, new = with_token(app(1)), with_token(app(2))
    old.revisions_kept = new.revisions_kept = 5
    await client.create_secret("token", b"0")
    await release(client, restricted(site(old, "a.example")))
    await release(client, site(new, "a.example"))
    await client.wait_done(await client.rollback("shop_web"))
    for number in range(1, updates + 1):
        await client.update_secret("token", b"%d" % number)
        await swarm.run_for(10)
        [row] = swarm.newest_view().services
        spec = deepcopy(row.spec)
        spec.task.containers[0].environment["NUMBER"] = str(number)
        await client.update_service(row.id, spec)
        await swarm.run_for(10)
    assert (serving(swarm), is_open(swarm)) == (["web:1"], False)


@pytest.mark.accepts("RouteExposed")
@pytest.mark.parametrize("is_updated", [False, True])
@simulated
async def test_failed_releases_do_not_open_a_version_that_was_rolled_back(
    client, swarm, is_updated
):
    await release(client, restricted(site(app(1), "a.example")))
    if is_updated:
        [row] = swarm.newest_view().services
        spec = deepcopy(row.spec)
        spec.task.containers[0].environment["DEBUG"] = "1"
        await client.wait_done(await client.update_service(row.id, spec))
    await release(client, site(app(2), "a.example"))
    await client.wait_done(await client.rollback("shop_web"))
    for version in range(3, REVISIONS_KEPT + 5):  # more than either history keeps
        await fail(client, site(app(version, life_s=0.1), "a.example"))
        assert (version, serving(swarm), is_open(swarm)) == (version, ["web:1"], False)
    await release(client, site(app(1), "a.example"))
    await swarm.run_for(0.1)
    assert is_open(swarm)
    for version in range(2, REVISIONS_KEPT + 4):
        await release(client, site(app(version), "a.example"))
    assert (await client.stack_revisions("shop"))[0].number > 1


@pytest.mark.accepts("RouteExposed")
@simulated
async def test_a_restriction_returns_after_many_deployments_of_another_service(client, swarm):
    await release(client, restricted(site(app(1), "a.example")))
    await release(client, site(app(2), "a.example"))
    for version in range(REVISIONS_KEPT + 2):
        stack = site(app(3), "a.example")
        stack.services.append(worker(version))
        await release(client, stack)
    await client.wait_done(await client.rollback("shop_web", revision=1))
    assert "web:1" in versions(swarm)
    assert not is_open(swarm)


@pytest.mark.accepts("RouteExposed")
@simulated
async def test_a_restriction_of_the_failed_release_stays(client, swarm):
    def stack(web, version=1):
        spec = site(web, "a.example")
        spec.services.append(worker(version))
        return spec

    await release(client, stack(app(1)))
    await fail(client, restricted(stack(app(2, life_s=0.1))))
    assert not is_open(swarm)
    assert "access restrictions" in await summary(client)
    await client.wait_done(await client.deploy(stack(app(1), 2), services=["worker"]))
    assert not is_open(swarm)
    await release(client, stack(app(1), 2))
    assert is_open(swarm)


@simulated
async def test_a_refused_write_does_not_prevent_the_return_of_the_services(client, swarm):
    def stack(version, **options):
        spec = with_cron(app(version, **options), job(version))
        if version == 1:
            spec.cron_jobs[0].job.task.containers[0].secrets.add(name="foreign", target="/key")
        return spec

    await client.create_secret("foreign", b"key")
    await release(client, stack(1))
    await begin(client, stack(2, start_s=5, life_s=0.1))
    newest = (await client.stack_revisions("shop"))[-1]
    async with swarm.stores()["m1"].update() as tx:
        with tx.stack_revisions.edit(newest.id) as revision:
            revision.deployed_by = "system:serviceaccount:shop:member"
    await swarm.run_for(20)
    assert serving(swarm) + cron_jobs(swarm) == ["web:1", "report:2"]
    assert "still as deployed: the cron jobs shop_report" in await summary(client)


@pytest.mark.long
@simulated
async def test_an_upgrade_does_not_resume_an_old_rollback(client, swarm):
    await release(client, shop(app(1)))
    await fail(client, shop(app(2), worker(1, life_s=0.1)))
    newest = (await client.stack_revisions("shop"))[-1]
    with pytest.MonkeyPatch.context() as old_release:
        old_release.setattr(Rollback, "begin", lambda _: False)
        async with swarm.stores()["m1"].update() as tx:
            with tx.stack_revisions.edit(newest.id) as revision:
                revision.rollback.ClearField("restored")
        await swarm.run_for(RECENT_MS / 1000 + 1)
    before = await client.stack_revisions("shop")
    await swarm.stop("m1")
    swarm.restart("m1")
    await swarm.run_for(20)
    assert await client.stack_revisions("shop") == before
