"""Canaries in a whole swarm. Each node splits and counts requests with the ingress's own code."""

import random
from collections import Counter

import pytest

from swarmpy.core.model.task import is_serving
from swarmpy.errors import WrongState
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.objects_pb2 import (
    CANARY_STATE_BLOCKED,
    CANARY_STATE_INCONCLUSIVE,
    CANARY_STATE_PASSED,
    CANARY_STATE_RUNNING,
    CANARY_STATE_STARTING,
    ROLLOUT_STATE_COMPLETED,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
)
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import PUBLISH_MODE_ROUTED, PortConfig
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.ingress.counting import CountingIngress
from tests.simulation.test_image_pull import serving, web
from tests.simulation.test_stack_rollback import deploy, outcomes
from tests.support.builders import service_spec, task_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

pytestmark = pytest.mark.slow

DURATION_S = 20


class Router(CountingIngress):
    def request(self, image_of):
        """Send a request, and return the image that answers. One named "bad" answers with 500."""
        pool = self.config.routes[0].pool(None)
        if pool is None or not pool.upstreams:
            return "none"
        image = image_of(pool.picker.pick(0.0, "", None).id.partition(":")[0])
        pool.counts().record(500 if image == "bad" else 200, 0.01)
        return image


def simulate(scenario, managers=1, replicas=2):
    """Run a scenario after the image "old" has been deployed."""

    async def main(_rng: random.Random) -> None:
        swarm = Swarm(1, managers=managers, workers=2)
        for host in swarm.hosts.values():
            host.ingress = Router()
        async with swarm:
            await deploy(swarm, shop("old", replicas), wait_s=5)
            await scenario(swarm)

    run(main, 1)


def shop(image, replicas=2, **behavior):
    port = PortConfig(target=80, mode=PUBLISH_MODE_ROUTED)
    spec = service_spec("shop_web", replicas=replicas, task=task_spec(image), ports=[port])
    spec.update.canary.percent, spec.update.canary.duration_s = 10, DURATION_S
    spec.task.containers[0].labels.update({f"fake.{k}": v for k, v in behavior.items()})
    stack = StackSpec(name="shop", services=[spec])
    stack.routes.add(name="shop_web").backends.add(service="shop_web", port=80)
    return stack


async def load(swarm, seconds, until=lambda: False):
    """Send 20 requests a second to a worker, and return their number by image."""
    answered = Counter()

    def image_of(task_id):
        return swarm.newest_view().tasks.get(task_id).spec.containers[0].image

    for _ in range(seconds * 2):
        if until():
            break
        answered.update(swarm.hosts["w2"].ingress.request(image_of) for _ in range(10))
        await swarm.run_for(0.5)
    return answered


async def load_until(swarm, state, within_s):
    answered = await load(swarm, within_s, lambda: web(swarm).rollout.state == state)
    assert web(swarm).rollout.state == state
    return answered


async def start_canary(swarm, spec):
    await deploy(swarm, spec, wait_s=1)
    assert web(swarm).rollout.canary.state == CANARY_STATE_RUNNING


def images(swarm):
    tasks = filter(is_serving, swarm.newest_view().tasks)
    return sorted(task.spec.containers[0].image for task in tasks)


def messages(swarm, reason):
    return [event.message for event in swarm.newest_view().events if event.reason == reason]


async def call(swarm, method, **fields):
    request = getattr(api, f"{method}Request")(service="shop_web", **fields)
    with convert_grpc_errors():
        await getattr(swarm.client(), method)(request, timeout=15)


@pytest.mark.parametrize(
    "replicas",
    [3, pytest.param(1, marks=pytest.mark.long), pytest.param(None, marks=pytest.mark.long)],
)
def test_a_good_canary_gets_its_share_and_then_the_update_continues(replicas):
    async def scenario(swarm):
        old = serving(swarm)
        await start_canary(swarm, shop("new", replicas))
        assert await load(swarm, DURATION_S - 5) == {"old": 270, "new": 30}
        assert old < serving(swarm)
        assert images(swarm).count("new") == 1
        answered = await load_until(swarm, ROLLOUT_STATE_COMPLETED, 30)
        assert "none" not in answered
        assert images(swarm) == ["new"] * len(old)
        assert web(swarm).rollout.canary.state == CANARY_STATE_PASSED
        assert len(messages(swarm, "CanaryPassed")) == 1

    simulate(scenario, replicas=replicas)


def test_a_canary_that_answers_500_is_rolled_back_early_with_both_figures():
    async def scenario(swarm):
        old = serving(swarm)
        await start_canary(swarm, shop("bad"))
        answered = await load_until(swarm, ROLLOUT_STATE_ROLLED_BACK, 8)
        assert answered["bad"] * 9 <= answered["old"]
        canary = web(swarm).rollout.canary
        new, compared = canary.new_tasks.requests, canary.old_tasks.requests
        assert compared == 9 * new > 0
        assert messages(swarm, "CanaryFailed") == [
            f"canary failed: 5xx responses from new tasks {new} of {new} (100.0%), "
            f"from old tasks 0 of {compared} (0.0%)"
        ]
        assert (await load(swarm, 2), serving(swarm)) == ({"old": 40}, old)
        assert await outcomes(swarm) == ["succeeded", "failed"]

    simulate(scenario)


def test_a_canary_without_requests_is_reported_as_inconclusive():
    async def scenario(swarm):
        await deploy(swarm, shop("new"), wait_s=DURATION_S + 10)
        rollout = web(swarm).rollout
        assert rollout.state == ROLLOUT_STATE_COMPLETED
        assert rollout.canary.state == CANARY_STATE_INCONCLUSIVE
        assert "too few requests" in messages(swarm, "CanaryInconclusive")[0]
        assert not messages(swarm, "CanaryPassed")

    simulate(scenario)


@pytest.mark.parametrize(
    "behavior",
    [{"fake.image": "missing"}, {"fake.exit_after_s": "5", "fake.exit_code": "1"}],
    ids=["missing image", "crash after the monitor period"],
)
def test_a_failing_task_rolls_the_canary_back(behavior):
    async def scenario(swarm):
        old, spec = serving(swarm), shop("new")
        spec.services[0].task.containers[0].labels.update(behavior)
        await deploy(swarm, spec, wait_s=0)
        await load_until(swarm, ROLLOUT_STATE_ROLLED_BACK, 10)
        assert serving(swarm) == old

    simulate(scenario)


@pytest.mark.parametrize(
    ("method", "state", "image"),
    [
        ("PromoteService", ROLLOUT_STATE_COMPLETED, "new"),
        ("RollbackService", ROLLOUT_STATE_ROLLED_BACK, "old"),
    ],
)
def test_a_user_ends_the_canary_early(method, state, image):
    async def scenario(swarm):
        await start_canary(swarm, shop("new"))
        await call(swarm, method)
        await load_until(swarm, state, 8)
        assert images(swarm) == [image] * 2
        assert len(messages(swarm, "CanaryPromoted")) == (image == "new")
        with pytest.raises(WrongState, match="has no canary to promote"):
            await call(swarm, "PromoteService")

    simulate(scenario)


def test_a_paused_canary_keeps_its_share_until_it_is_resumed():
    async def scenario(swarm):
        await start_canary(swarm, shop("new"))
        await call(swarm, "PauseService")
        assert await load(swarm, DURATION_S + 10) == {"old": 540, "new": 60}
        await call(swarm, "ResumeService")
        await load_until(swarm, ROLLOUT_STATE_COMPLETED, 8)

    simulate(scenario)


def test_crashed_and_added_tasks_have_the_old_version_during_a_canary():
    async def scenario(swarm):
        crashed = [swarm.newest_view().tasks.get(task_id) for task_id in serving(swarm)]
        await start_canary(swarm, shop("new"))
        for task in crashed:
            swarm.hosts[task.node_id].runtime.kill(task.id)
        await swarm.run_for(1)
        await call(swarm, "ScaleService", replicas=4)
        await swarm.run_for(3)
        assert serving(swarm).isdisjoint(task.id for task in crashed)
        assert images(swarm) == ["new", "old", "old", "old", "old"]
        assert await load(swarm, 5) == {"old": 90, "new": 10}

    simulate(scenario)


def test_a_second_deployment_replaces_the_canary_and_rolls_back_to_the_proven_version():
    async def scenario(swarm):
        old = serving(swarm)
        await start_canary(swarm, shop("bad"))
        await start_canary(swarm, shop("new"))
        assert await load(swarm, 5) == {"old": 90, "new": 10}
        await call(swarm, "RollbackService")
        await load_until(swarm, ROLLOUT_STATE_ROLLED_BACK, 8)
        assert serving(swarm) == old

    simulate(scenario)


def test_without_a_route_the_update_pauses_until_it_is_promoted():
    async def scenario(swarm):
        old, spec = serving(swarm), shop("new")
        spec.routes[0].backends[0].service = "shop_proxy"
        await deploy(swarm, spec, wait_s=5)
        rollout = web(swarm).rollout
        assert (rollout.state, rollout.canary.state) == (ROLLOUT_STATE_PAUSED, CANARY_STATE_BLOCKED)
        assert "no route of the ingress leads directly to the service" in rollout.message
        assert serving(swarm) == old
        await call(swarm, "PromoteService")
        await swarm.run_for(8)
        assert images(swarm) == ["new", "new"]

    simulate(scenario)


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "phase", [CANARY_STATE_STARTING, CANARY_STATE_RUNNING], ids=["starting", "running"]
)
@pytest.mark.parametrize(
    ("image", "state"), [("new", ROLLOUT_STATE_COMPLETED), ("bad", ROLLOUT_STATE_ROLLED_BACK)]
)
def test_a_new_leader_finishes_the_canary(phase, image, state):
    async def scenario(swarm):
        await deploy(swarm, shop(image, prepare_s="2"), wait_s=0)
        await swarm.until(lambda: web(swarm).rollout.canary.state == phase, 5, "the phase begins")
        if image == "new" and phase == CANARY_STATE_RUNNING:
            await load(swarm, 5)
        counted = web(swarm).rollout.canary.old_tasks.requests
        await swarm.crash(swarm.leader().name)
        await load(swarm, 5)
        assert web(swarm).rollout.canary.old_tasks.requests >= counted
        await load_until(swarm, state, 90)
        assert images(swarm) == ["new" if image == "new" else "old"] * 2
        assert len(messages(swarm, "CanaryStarted")) == 1
        assert len(messages(swarm, "CanaryPassed" if image == "new" else "CanaryFailed")) == 1

    simulate(scenario, managers=3)
