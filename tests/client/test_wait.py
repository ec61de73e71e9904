"""A wait ends when the services have converged, or raises an error that gives the reason."""

from __future__ import annotations

import asyncio

import pytest

from swarmpy.client.client import Client
from swarmpy.errors import CannotBePlaced, NotFound, NotLeader, RolledBack, TimedOut, Unhealthy
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.client.fake_control import FakeControl
from tests.client.specs import web


async def test_it_ends_when_every_task_runs(client: Client) -> None:
    service = await client.create_service(web(replicas=3))
    progress = await client.wait_done(service, steady_s=0)
    assert (progress.running, progress.wanted, progress.done) == (3, 3, True)


async def test_it_yields_each_step_with_the_reason_for_missing_tasks(
    client: Client, control: FakeControl
) -> None:
    service = await client.create_service(web(replicas=1, fake="preparing"))
    steps = []
    async for progress in client.wait(service, steady_s=0):
        task = progress.services[0].tasks[0]
        steps.append((task.name, progress.running, task.reason))
        if progress.running == 0:
            row = control.find("tasks", task.task_id)
            row.status.state = TASK_STATE_RUNNING
            control.put("tasks", row)
    assert steps == [("web.1", 0, "pulling the image"), ("web.1", 1, "")]


async def test_a_stack_is_waited_for_as_a_whole(client: Client) -> None:
    response = await client.deploy(StackSpec(name="shop", services=[web("shop_a"), web("shop_b")]))
    progress = await client.wait_done(response, steady_s=0)
    assert [service.name for service in progress.services] == ["shop_a", "shop_b"]
    assert await client.wait_done(await client.stack("shop"), steady_s=0) == progress


async def redeploy(client, control, *, action="unchanged", age_s=7200, restarts=0, **options):
    """Return the response of a deployment `age_s` after the last change to the stack."""
    spec = StackSpec(name="shop", services=[web("shop_a", **options)])
    response = await client.deploy(spec)
    for task in control.rows["tasks"].values():
        task.previous.restarts = restarts
    response.changes[0].action = action
    response.deployed_at_ms = age_s and response.services[0].updated_at_ms + 1000 * age_s
    return response


@pytest.mark.parametrize(
    ("case", "is_held"),
    [
        ({}, False),
        ({"action": "updated"}, True),
        ({"age_s": 3000}, True),
        ({"age_s": 0}, True),  # an older leader
        ({"restarts": 1}, True),
    ],
)
async def test_only_an_unchanged_and_stable_stack_is_not_watched_again(
    client: Client, control: FakeControl, case: dict, is_held: bool
) -> None:
    response = await redeploy(client, control, **case)
    waiting = client.wait(response, steady_s=3600)
    assert (await anext(waiting)).done
    service = control.find("services", "shop_a")
    service.removing = True
    control.put("services", service)
    if is_held:
        with pytest.raises(NotFound):
            await anext(waiting)
    else:
        assert await anext(waiting, None) is None


async def test_an_unchanged_stack_must_still_converge(client: Client, control: FakeControl) -> None:
    response = await redeploy(client, control, fake="pending: no suitable node")
    with pytest.raises(CannotBePlaced):
        await client.wait_done(response, unplaced_s=0.05)


async def test_an_unschedulable_task_raises_with_the_reason(client: Client) -> None:
    service = await client.create_service(web(fake="pending: needs 2.0 cpus, 0.5 are free"))
    with pytest.raises(CannotBePlaced, match=r"web\.1: needs 2\.0 cpus") as caught:
        await client.wait_done(service, unplaced_s=0.05)
    assert caught.value.remedy.startswith("swarmpy why web")


async def test_a_port_that_is_taken_cannot_be_placed(client: Client, control: FakeControl) -> None:
    service = await client.create_service(web(replicas=0))
    service.allocation_error = "port 80 is taken by shop_web"
    control.put("services", service)
    waiting = client.wait_done(service, unplaced_s=0.05)
    if service.allocation_error and not service.spec.endpoint.ports:
        service.ports_allocated = False
        service.spec.endpoint.ports.add(target=80, published=80)
        control.put("services", service)
    with pytest.raises(CannotBePlaced, match="port 80 is taken by shop_web"):
        await waiting


async def test_a_failed_dependency_ends_the_wait_and_names_its_task(
    client: Client, control: FakeControl
) -> None:
    service = await client.create_service(web(replicas=1))
    service.spec.depends_on.add(service="migrate")
    service.spec_version = service.dependencies.waiting_version = 2
    service.dependencies.waiting_for.append("migrate")
    service.dependencies.failure, service.dependencies.failed_task_id = "migrate.1 failed", "t7"
    control.put("services", service)
    with pytest.raises(Unhealthy, match=r"web was not started: migrate\.1 failed") as caught:
        await client.wait_done(service)
    assert caught.value.fields == {"task": "t7"}


async def test_a_task_that_fails_repeatedly_is_unhealthy(client: Client) -> None:
    service = await client.create_service(web(replicas=1, fake="failing: exit code 1"))
    with pytest.raises(Unhealthy, match=r"web\.1 failed 3 times: exit code 1"):
        await client.wait_done(service)


async def test_a_failed_update_raises_rolled_back(client: Client) -> None:
    await client.create_service(web())
    service = await client.update_service("web", web(fake="rolled back: 2 of 2 tasks failed"))
    with pytest.raises(RolledBack, match="2 of 2 tasks failed"):
        await client.wait_done(service)


async def test_a_timeout_reports_the_state_of_a_pending_task(client: Client) -> None:
    service = await client.create_service(web(replicas=1, fake="preparing"))
    with pytest.raises(TimedOut, match=r"0 of 1 tasks running; web\.1 is preparing: pulling"):
        await client.wait_done(service, timeout_s=0.05)


async def test_a_service_removed_during_the_wait_raises_not_found(
    client: Client, control: FakeControl
) -> None:
    service = await client.create_service(web(fake="preparing"))
    waiting = client.wait(service)
    await anext(waiting)
    control.drop("services", service.id)
    with pytest.raises(NotFound, match="'web' was removed during the wait"):
        await anext(waiting)


async def test_a_wait_survives_a_leader_change(client: Client, control: FakeControl) -> None:
    service = await client.create_service(web(replicas=1, fake="preparing"))

    async def disturb() -> None:
        while not control.watchers:
            await asyncio.sleep(0.01)
        control.end_watches(NotLeader.ask(""))
        task = control.find("tasks", next(iter(control.rows["tasks"])))
        task.status.state = TASK_STATE_RUNNING
        control.put("tasks", task)

    async with asyncio.TaskGroup() as group:
        group.create_task(disturb())
        assert (await client.wait_done(service, steady_s=0)).done
    assert control.calls.count("Watch") == 2


async def test_state_from_a_lagging_manager_is_ignored(
    client: Client, control: FakeControl
) -> None:
    service = await client.create_service(web(replicas=1))
    service.version = control.index + 10
    with pytest.raises(TimedOut, match="no manager reported the current state"):
        await client.wait_done(service, timeout_s=0.05)


async def test_wait_gone_returns_once_the_objects_are_removed(
    client: Client, control: FakeControl
) -> None:
    service = await client.create_service(web())
    await client.deploy(StackSpec(name="shop", services=[web("shop_a")]))
    with pytest.raises(TimedOut, match=r"0\.05 s waiting for the removal of web, shop"):
        await client.wait_gone(services=["web"], stacks=["shop"], timeout_s=0.05)
    waiting = asyncio.create_task(client.wait_gone(services=[service.id], timeout_s=5))
    await asyncio.sleep(0.05)
    assert not waiting.done()
    control.drop("services", service.id)
    await waiting
