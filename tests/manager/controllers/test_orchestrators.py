"""The orchestrators converge when they run concurrently and commit independently."""

import asyncio
import random
from collections.abc import Coroutine
from dataclasses import dataclass, field
from typing import Any

import pytest

from swarmpy.core.model.task import is_live
from swarmpy.manager.controllers.registry import ORCHESTRATION_CONTROLLERS
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    AVAILABILITY_DRAIN,
    FAILURE_ACTION_CONTINUE,
    UPDATE_ORDER_START_FIRST,
    UPDATE_ORDER_STOP_FIRST,
)
from tests.core.orchestrator.test_orchestration import assert_converged
from tests.core.toy_cluster import ToyClock, ToyCluster
from tests.support.builders import service_spec, task_spec
from tests.support.fakes.virtual_loop import run


class LoopClock(ToyClock):
    """A clock that follows the event loop's time."""

    @property
    def now_ms(self) -> int:
        return 1_000_000 + round(asyncio.get_running_loop().time() * 1000)

    @now_ms.setter
    def now_ms(self, value: int) -> None:
        """Ignored: the event loop controls the time."""

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)


@dataclass
class RacingCluster(ToyCluster):
    """A toy cluster whose controllers run as on a leader, over a log with random latency."""

    clock: ToyClock = field(default_factory=LoopClock)

    async def run_for(self, rng: random.Random, script: Coroutine[Any, Any, None]) -> None:
        async def propose(entry: bytes) -> int:
            await asyncio.sleep(rng.uniform(0.001, 0.02))
            return self.apply(entry)

        self.store.connect(propose)
        async with asyncio.TaskGroup() as group:
            controllers = [
                controller(self.store, self.clock, self.ids)
                for controller in ORCHESTRATION_CONTROLLERS
            ]
            running = [group.create_task(controller.run()) for controller in controllers]
            running.append(group.create_task(self._agents()))
            await script
            for running_task in running:
                running_task.cancel()

    async def _agents(self) -> None:
        while True:
            busy = self.work()
            await asyncio.sleep(0.01 if busy else 0.1)


async def race(rng: random.Random) -> None:
    cluster = RacingCluster()
    spec = service_spec("web", replicas=4, task=task_spec("web:1"))
    spec.update.parallelism = 2
    spec.update.failure_action = FAILURE_ACTION_CONTINUE

    def random_change() -> None:
        match rng.choice(["kill", "scale", "update", "crash", "drain"]):
            case "kill" if running := cluster.running():
                cluster.kill(rng.choice(running))
            case "scale":
                spec.replicated.replicas = rng.randint(0, 6)
                cluster.deploy(spec)
            case "update":
                spec.task.containers[0].image = f"web:{rng.randint(1, 3)}"
                spec.update.order = rng.choice([UPDATE_ORDER_STOP_FIRST, UPDATE_ORDER_START_FIRST])
                cluster.deploy(spec)
            case "crash":
                cluster.crash("n1")
            case "drain":
                with cluster.node("n2") as row:
                    row.spec.availability = AVAILABILITY_DRAIN
            case _:
                cluster.revive("n1")
                with cluster.node("n2") as row:
                    row.spec.availability = AVAILABILITY_ACTIVE

    async def script() -> None:
        cluster.deploy(spec)
        for _ in range(12):
            await asyncio.sleep(rng.choice([0.002, 0.02, 0.3, 2.0]))
            random_change()
        await asyncio.sleep(120)

    await cluster.run_for(rng, script())
    assert_converged(cluster, spec.replicated.replicas)
    assert set(cluster.images()) <= {spec.task.containers[0].image}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(25))
@pytest.mark.sample(5)
def test_the_service_converges_in_any_commit_order(seed: int) -> None:
    run(race, seed)


async def create_and_remove(rng: random.Random) -> None:
    cluster = RacingCluster()
    spec = service_spec("web", replicas=4, task=task_spec("web:1"))

    async def script() -> None:
        for _ in range(10):
            if cluster.view.services.find("s1") is None:
                cluster.deploy(spec)
            await asyncio.sleep(rng.choice([0, 0.003, 0.02, 0.2]))
            if cluster.view.services.find("s1") is not None:
                cluster.remove()
            await asyncio.sleep(rng.choice([0.003, 0.1, 1]))
        await asyncio.sleep(10)

    await cluster.run_for(rng, script())
    assert not list(cluster.view.services)
    assert not [task for task in cluster.view.tasks if is_live(task)]
    assert not list(cluster.view.tasks)


@pytest.mark.parametrize("seed", range(10))
def test_repeated_creation_and_removal_leaves_no_tasks(seed: int) -> None:
    run(create_and_remove, seed)
