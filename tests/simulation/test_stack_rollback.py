"""Revision outcomes and rollbacks in a whole swarm. No client waits for any deployment."""

import random

import pytest

from swarmpy.core.model.task import occupies_slot
from swarmpy.core.release.history import REVISIONS_KEPT, rollback_target
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.objects_pb2 import RevisionOutcome
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import (
    FAILURE_ACTION_CONTINUE,
    FAILURE_ACTION_PAUSE,
    FAILURE_ACTION_ROLLBACK,
)
from tests.support.builders import service_spec, task_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

pytestmark = pytest.mark.slow

D1, D2 = "sha256:" + "1" * 64, "sha256:" + "2" * 64


def simulate(scenario, managers=1):
    async def main(_rng: random.Random) -> None:
        async with Swarm(1, managers=managers, workers=2) as swarm:
            await scenario(swarm)

    run(main, 1)


def shop(image, action=FAILURE_ACTION_ROLLBACK, **behaviour):
    """An image whose name starts with "bad" exits at once."""
    web = service_spec("shop_web", replicas=2, task=task_spec(image))
    web.update.failure_action = action
    if image.startswith("bad"):
        behaviour = {"exit_after_s": "0.1", "exit_code": "1"}
    web.task.containers[0].labels.update({f"fake.{k}": v for k, v in behaviour.items()})
    return StackSpec(name="shop", services=[web])


async def deploy(swarm, spec, wait_s=20, **fields):
    response = await swarm.client().DeployStack(
        api.DeployStackRequest(spec=spec, **fields), timeout=15
    )
    await swarm.run_for(wait_s)
    return response


async def history(swarm):
    request = api.ListStackRevisionsRequest(stack="shop")
    return list((await swarm.client().ListStackRevisions(request, timeout=15)).revisions)


async def outcomes(swarm):
    names = (RevisionOutcome.Name(row.outcome) for row in await history(swarm))
    return [name.removeprefix("REVISION_OUTCOME_").lower() for name in names]


async def tasks(swarm):
    """Return task id -> image digest."""
    response = await swarm.client().ListTasks(api.ListTasksRequest(stack="shop"), timeout=15)
    return {
        task.id: task.image_digests.get(task.spec.containers[0].image, "")
        for task in response.tasks
        if occupies_slot(task)
    }


async def roll_service_back(swarm, revision=0):
    request = api.RollbackServiceRequest(service="shop_web", revision=revision)
    service = await swarm.client().RollbackService(request, timeout=15)
    await swarm.run_for(20)
    return service.spec.task.containers[0].image


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "action", [FAILURE_ACTION_ROLLBACK, FAILURE_ACTION_PAUSE, FAILURE_ACTION_CONTINUE]
)
def test_stack_and_service_rollbacks_skip_a_failed_revision(action):
    async def scenario(swarm):
        for image in ("web:1", "bad:2", "web:3"):
            await deploy(swarm, shop(image, action), wait_s=40)
        assert await outcomes(swarm) == ["succeeded", "failed", "succeeded"]
        revisions = await history(swarm)
        assert "shop_web" in revisions[1].outcome_message
        assert rollback_target(revisions).number == 1
        assert await roll_service_back(swarm) == "web:1"
        assert await outcomes(swarm) == ["succeeded", "failed", "succeeded"]

    simulate(scenario)


def test_a_first_revision_that_crashes_is_no_rollback_target():
    async def scenario(swarm):
        await deploy(swarm, shop("web:1", exit_after_s="3", exit_code="1"), wait_s=50)
        assert await outcomes(swarm) == ["failed"]
        await deploy(swarm, shop("web:2"))
        assert await outcomes(swarm) == ["failed", "succeeded"]
        assert rollback_target(await history(swarm)) is None

    simulate(scenario)


def test_a_service_does_not_remember_a_failed_version_as_its_previous_one():
    async def scenario(swarm):
        await deploy(swarm, shop("bad:1", FAILURE_ACTION_PAUSE))
        response = await deploy(swarm, shop("web:2", FAILURE_ACTION_PAUSE))
        assert not response.services[0].HasField("previous_spec")
        await deploy(swarm, shop("web:3", FAILURE_ACTION_PAUSE))
        await deploy(swarm, shop("bad:4", FAILURE_ACTION_PAUSE))
        assert await roll_service_back(swarm, revision=2) == "web:2"
        assert await roll_service_back(swarm) == "web:3"

    simulate(scenario)


def test_a_revision_that_is_replaced_before_it_came_up_is_superseded():
    async def scenario(swarm):
        await deploy(swarm, shop("web:1"))
        await deploy(swarm, shop("web:2", prepare_s="100"), wait_s=5)
        assert await outcomes(swarm) == ["succeeded", "in_progress"]
        await deploy(swarm, shop("web:3"))
        assert await outcomes(swarm) == ["succeeded", "superseded", "succeeded"]
        assert await roll_service_back(swarm) == "web:1"

    simulate(scenario)


def test_an_unschedulable_revision_fails_and_can_still_succeed():
    async def scenario(swarm):
        spec = shop("web:1")
        spec.services[0].task.placement.constraints.append("node.labels.disk == ssd")
        await deploy(swarm, spec, wait_s=5)
        assert await outcomes(swarm) == ["in_progress"]
        await swarm.run_for(5)
        assert "cannot be placed" in (await history(swarm))[0].outcome_message
        label = api.UpdateNodeRequest(node="w1", labels_add={"disk": "ssd"})
        await swarm.client().UpdateNode(label, timeout=15)
        await swarm.run_for(10)
        assert await outcomes(swarm) == ["succeeded"]

    simulate(scenario)


def test_a_new_leader_records_the_outcome():
    async def scenario(swarm):
        await deploy(swarm, shop("web:1"), wait_s=5)
        await deploy(swarm, shop("bad:2"), wait_s=0.01)
        await swarm.stop(swarm.leader().name)
        await swarm.run_for(40)
        assert await outcomes(swarm) == ["succeeded", "failed"]

    simulate(scenario, managers=3)


@pytest.mark.long
def test_the_last_good_revision_outlasts_the_history_limit():
    async def scenario(swarm):
        await deploy(swarm, shop("web:1"), wait_s=5)
        for number in range(REVISIONS_KEPT + 2):
            await deploy(swarm, shop(f"bad:{number}"), wait_s=6)
        revisions = await history(swarm)
        assert len(revisions) == REVISIONS_KEPT + 1
        assert rollback_target(revisions).number == 1

    simulate(scenario)


def test_a_changed_digest_is_rolled_out_and_rolled_back():
    async def scenario(swarm):
        spec = shop("web:latest")
        await deploy(swarm, spec, image_digests={"web:latest": D1})
        first = await tasks(swarm)
        assert list(first.values()) == [D1, D1]
        for digests in ({"web:latest": D1}, {}):
            response = await deploy(swarm, spec, image_digests=digests)
            assert [change.action for change in response.changes] == ["unchanged"]
        plan = await deploy(swarm, spec, image_digests={"web:latest": D2}, dry_run=True)
        assert [(one.before, one.after) for one in plan.changes[0].fields] == [(D1, D2)]
        assert plan.forecasts[0].replaced == 2
        assert await tasks(swarm) == first

        await deploy(swarm, spec, image_digests={"web:latest": D2})
        assert list((await tasks(swarm)).values()) == [D2, D2]
        target = rollback_target(await history(swarm))
        await deploy(swarm, StackSpec(name="shop"), revision=target.number)
        assert list((await tasks(swarm)).values()) == [D1, D1]
        assert await outcomes(swarm) == ["succeeded"] * 3
        await roll_service_back(swarm)
        assert list((await tasks(swarm)).values()) == [D2, D2]

    simulate(scenario)


def test_a_failed_update_to_a_new_digest_returns_to_the_old_one():
    async def scenario(swarm):
        spec = shop("web:latest")
        spec.services[0].update.monitor_s = 10
        await deploy(swarm, spec, image_digests={"web:latest": D1})
        await deploy(swarm, spec, wait_s=3, image_digests={"web:latest": D2})
        by_digest = {digest: task_id for task_id, digest in (await tasks(swarm)).items()}
        host = next(one for one in swarm.hosts.values() if by_digest[D2] in one.running())
        host.runtime.kill(by_digest[D2])
        await swarm.run_for(30)
        after = await tasks(swarm)
        assert list(after.values()) == [D1, D1]
        assert by_digest[D1] in after, "the task that was never updated keeps running"
        assert await outcomes(swarm) == ["succeeded", "failed"]

    simulate(scenario)
