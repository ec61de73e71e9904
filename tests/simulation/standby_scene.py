"""Runs scenarios on a simulated swarm whose workload has a standby copy."""

import asyncio
import random

from swarmpy.concurrency.task_group import TaskGroup
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm
from tests.support.simulator.volumes.standby import StandbyWorkload

ON_WORKERS = "node.role == worker"


class Scene(StandbyWorkload):
    """The task runs on w1, w2 or w3; the last worker is tainted."""

    @property
    def view(self):
        return self.swarm.newest_view()

    @property
    def source(self):
        return self.row.node_ids[0]

    @property
    def standby(self):
        return self.row.standby.node_id

    @property
    def spare(self):
        return min({"w1", "w2", "w3"} - {self.source, self.standby})

    def pools(self, node):
        return self.swarm.hosts[node].runtime.volume_snapshots

    def reasons(self):
        events = self.view.events.by("object_id", self.row.id)
        return [event.reason for event in sorted(events, key=lambda event: event.version)]

    async def until(self, condition, within_s=60):
        await self.swarm.until(condition, within_s, f"line {condition.__code__.co_firstlineno}")

    async def outage(self, fault, node, seconds):
        """Apply one of `FAULTS` to a node for some time."""
        swarm = self.swarm
        if fault in {"crash", "stop"}:
            await getattr(swarm, fault)(node)
        elif fault == "isolate":
            for other in sorted(swarm.hosts.keys() - {node}):
                swarm.partition(node, other)
        elif fault == "engine":
            swarm.engine(node, answers=False)
        else:
            self.pools(node).capacity_bytes = 0
        await asyncio.sleep(seconds)
        if fault in {"crash", "stop"}:
            swarm.restart(node)
        swarm.heal()
        swarm.engine(node, answers=True)
        self.pools(node).capacity_bytes = None


FAULTS = ("crash", "stop", "isolate", "engine", "full")


def simulate(scenario, *, managers=1, workers=4, seed=1, prepare=None, settle=True, **options):
    """Run `scenario(scene)` once the standby has a copy. `prepare(scene)` runs before deploying."""

    async def main(_rng: random.Random) -> None:
        async with Swarm(seed, managers=managers, workers=workers) as swarm:
            scene = Scene(swarm, **options)
            scene.constraints.append(ON_WORKERS)
            if prepare is not None:
                prepare(scene)
            await scene.deploy()
            try:
                async with TaskGroup() as group:
                    scene.writer = group.create_task(scene.write_forever())
                    if settle:
                        await scene.settle()
                    await scenario(scene)
                    scene.writer.cancel()
            except ExceptionGroup as errors:
                raise errors.exceptions[0] from None

    run(main, seed)


def simulated(**options):
    """Turn a scenario without parameters into a test. `options` are those of `simulate`."""

    def decorate(scenario):
        def test() -> None:
            simulate(scenario, **options)

        test.__name__, test.__doc__ = scenario.__name__, scenario.__doc__
        return test

    return decorate
