"""A wait ends when the services have converged, or raises an error that gives the reason."""

import asyncio
import inspect

import pytest

from swarmpy.errors import CannotBePlaced, NotFound, RolledBack, TimedOut, Unhealthy
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_COMPLETED, StackSpec
from swarmpy.pb.types_pb2 import FAILURE_ACTION_ROLLBACK, RESTART_CONDITION_NONE
from tests.client.specs import web
from tests.kubernetes.apiserver.simulated import with_api
from tests.manager.one_manager import put


def simulated(scenario):
    """Turn `scenario(client, swarm, ...)` into a test that runs in virtual time."""

    def test(**parameters):
        with_api(lambda api: scenario(api.client, api.swarm, **parameters), populated=False)

    test.__name__ = scenario.__name__
    test.__signature__ = inspect.Signature([*inspect.signature(scenario).parameters.values()][2:])
    return test


async def create_pulling(client, swarm, pull_s):
    """Create a service whose one task reports that it pulls its image."""
    service = await client.create_service(web(replicas=1, prepare_s=pull_s))
    await swarm.run_for(1)
    [task] = await client.tasks()
    swarm.hosts[task.node_id].runtime.pulling[task.id] = "pulling the image"
    await swarm.run_for(3)
    return service


@simulated
async def test_it_ends_when_every_task_runs(client, swarm):
    service = await client.create_service(web(replicas=3))
    progress = await client.wait_done(service)
    assert (progress.running, progress.wanted, progress.done) == (3, 3, True)
    assert sum(map(len, swarm.running_on().values())) == 3


@simulated
async def test_it_yields_each_step_with_the_reason_for_missing_tasks(client, swarm):
    service = await create_pulling(client, swarm, 10)
    steps = []
    async for progress in client.wait(service):
        task = progress.services[0].tasks[0]
        steps.append((task.name, progress.running, task.reason))
    assert (steps[0], steps[-1]) == (("web.1", 0, "pulling the image"), ("web.1", 1, ""))


@simulated
async def test_a_stack_is_waited_for_as_a_whole(client, swarm):
    response = await client.deploy(StackSpec(name="shop", services=[web("shop_a"), web("shop_b")]))
    progress = await client.wait_done(response)
    assert [service.name for service in progress.services] == ["shop_a", "shop_b"]
    assert await client.wait_done(await client.stack("shop")) == progress


async def redeploy(client, swarm, *, age_s=40, crashed=False, **options):
    """Return the response of a deployment `age_s` after the last change to the stack."""
    spec = StackSpec(name="shop", services=[web("shop_a", **options)])
    await client.deploy(spec)
    await swarm.run_for(1)
    if crashed:
        swarm.kill_task("w1")
    await swarm.run_for(age_s)
    return await client.deploy(spec)


@pytest.mark.parametrize(
    ("case", "is_held"),
    [
        ("stable", False),
        ("updated", True),
        ("recent", True),
        ("crashed", True),
    ],
)
@simulated
async def test_only_an_unchanged_and_stable_stack_is_not_watched_again(
    client, swarm, case, is_held
):
    age_s = 10 if case == "recent" else 40
    response = await redeploy(client, swarm, age_s=age_s, crashed=case == "crashed")
    if case == "updated":
        response.changes[0].action = "updated"
    response.ClearField("revision")  # so that the removal is an error whatever the history says
    waiting = client.wait(response, steady_s=20)
    assert (await anext(waiting)).done
    await client.remove_service("shop_a")
    if is_held:
        with pytest.raises(NotFound):
            await anext(waiting)
    else:
        assert await anext(waiting, None) is None


@pytest.mark.parametrize(("monitor_s", "more_s"), [(1, 0), (0.1, 0.4)])
@simulated
async def test_the_monitor_period_of_an_update_counts_as_steady(client, swarm, monitor_s, more_s):
    spec = web(replicas=1)
    await client.wait_done(await client.create_service(spec))
    spec.update.monitor_s, spec.task.containers[0].image = monitor_s, "demo:2"
    clock, done_s = asyncio.get_running_loop().time, []
    async for progress in client.wait(await client.update_service("web", spec)):
        done_s += [clock()] if progress.done else []
    assert clock() - done_s[0] == pytest.approx(more_s, abs=0.1)


@simulated
async def test_an_unchanged_stack_must_still_converge(client, swarm):
    response = await redeploy(client, swarm, cpus=64)
    with pytest.raises(CannotBePlaced):
        await client.wait_done(response)


@simulated
async def test_an_unschedulable_task_raises_with_the_reason(client, swarm):
    service = await client.create_service(web(cpus=64))
    with pytest.raises(CannotBePlaced, match=r"web\.1: .*needs 64\.0 cpus") as caught:
        await client.wait_done(service)
    assert caught.value.remedy.startswith("swarmpy why web")


@simulated
async def test_a_port_that_is_taken_cannot_be_placed(client, swarm):
    first, second = web("first", replicas=0), web(replicas=0)
    for spec in (first, second):
        spec.endpoint.ports.add(target=80, published=8080)
    await client.wait_done(await client.create_service(first))
    # The API would refuse the second service, unless both calls raced.
    await put(swarm.stores()["m1"], services=[Service(id="s2", spec=second, spec_version=1)])
    with pytest.raises(CannotBePlaced, match=r"port 8080.*first"):
        await client.wait_done(service="web")


@simulated
async def test_a_failed_dependency_ends_the_wait_and_names_its_task(client, swarm):
    migrate = web("migrate", exit_after_s=1, exit_code=1)
    migrate.replicated_job.completions = 1
    migrate.task.restart.condition = RESTART_CONDITION_NONE
    await client.create_service(migrate)
    spec = web(replicas=1)
    spec.depends_on.add(service="migrate", condition=DEPENDENCY_CONDITION_COMPLETED)
    with pytest.raises(Unhealthy, match=r"web was not started: .*migrate") as caught:
        await client.wait_done(await client.create_service(spec))
    assert (await client.task(caught.value.fields["task"])).service_name == "migrate"


@simulated
async def test_a_task_that_fails_repeatedly_is_unhealthy(client, swarm):
    service = await client.create_service(web(replicas=1, exit_after_s=0.1, exit_code=1))
    with pytest.raises(Unhealthy, match=r"web\.1 failed 3 times: .*exit code 1"):
        await client.wait_done(service)


@simulated
async def test_a_failed_update_raises_rolled_back(client, swarm):
    await client.wait_done(await client.create_service(web()))
    spec = web(refuse="no such device")
    spec.update.failure_action = FAILURE_ACTION_ROLLBACK
    service = await client.update_service("web", spec)
    with pytest.raises(RolledBack, match="no such device"):
        await client.wait_done(service)


@simulated
async def test_a_timeout_reports_the_state_of_a_pending_task(client, swarm):
    service = await create_pulling(client, swarm, 3600)
    with pytest.raises(TimedOut, match=r"0 of 1 tasks running; web\.1 is preparing: pulling"):
        await client.wait_done(service, timeout_s=5)


@simulated
async def test_a_service_removed_during_the_wait_raises_not_found(client, swarm):
    waiting = client.wait(await create_pulling(client, swarm, 3600))
    await anext(waiting)
    await client.remove_service("web")
    with pytest.raises(NotFound, match="'web' was removed during the wait"):
        await anext(waiting)


@simulated
async def test_a_wait_survives_a_restart_of_the_leader(client, swarm):
    waiting = client.wait(await create_pulling(client, swarm, 10))
    assert not (await anext(waiting)).done
    await swarm.stop("m1")
    swarm.restart("m1")
    assert [progress.done async for progress in waiting][-1]


@simulated
async def test_state_from_a_lagging_manager_is_ignored(client, swarm):
    service = await client.create_service(web(replicas=1))
    service.version += 1000
    with pytest.raises(TimedOut, match="no manager reported the current state"):
        await client.wait_done(service, timeout_s=5)


@simulated
async def test_wait_gone_returns_once_the_objects_are_removed(client, swarm):
    service = await client.create_service(web())
    await client.deploy(StackSpec(name="shop", services=[web("shop_a")]))
    with pytest.raises(TimedOut, match=r"5 s waiting for the removal of web, shop"):
        await client.wait_gone(services=["web"], stacks=["shop"], timeout_s=5)
    waiting = asyncio.create_task(client.wait_gone(services=[service.id]))
    await swarm.run_for(5)
    assert not waiting.done()
    await client.remove_service("web")
    await waiting
