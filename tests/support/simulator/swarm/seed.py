"""Runs one seed of the cluster simulation: start, inject faults, heal, and check convergence."""

import asyncio
import random
import time
from dataclasses import dataclass

from swarmpy.concurrency.task_group import TaskGroup
from tests.support.fakes.virtual_loop import Deadlock, run
from tests.support.simulator.story import Broken
from tests.support.simulator.swarm.fault_schedule import FaultSchedule
from tests.support.simulator.swarm.one_at_a_time import declare_data
from tests.support.simulator.swarm.settled import false_health, unsettled
from tests.support.simulator.swarm.simulation import Swarm
from tests.support.simulator.swarm.ticks import begin_to_tick
from tests.support.simulator.swarm.workload import Workload
from tests.support.simulator.volumes.journal import Journal
from tests.support.simulator.volumes.moves import MovingVolume
from tests.support.simulator.volumes.plain_volumes import PlainVolumes

TROUBLE_S = 60.0
QUIET_S = 60.0
RUN_S = 5.0
"""Extra wait before the final check, for a cron job run that has only just started."""
HEALTH_INTERVAL_S = 1.0
MOVES_EVERY = 4
"""Seeds 3, 7, 11 and so on also move a volume, with additional faults aimed at the moves."""
PLAIN_REMAINDER = 1
"""Seeds 1, 5, 9 and so on also change a stack with plain volumes. Every other one upgrades."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of one seed."""

    seed: int
    digest: str
    """Hash of the whole trace. Two runs of the same seed have the same digest."""
    events: int
    virtual_s: float
    real_s: float
    fault: str
    """The first failure, or empty if the seed passed."""
    story: tuple[str, ...]
    """The last lines of the trace."""


def run_seed(seed: int, *, trouble_s: float = TROUBLE_S, quiet_s: float = QUIET_S) -> Outcome:
    """Run a seed. Failures are reported in the outcome instead of being raised."""
    started_s = time.perf_counter()
    swarms: list[Swarm] = []

    async def main(_rng: random.Random) -> float:
        swarm = Swarm(seed)
        swarms.append(swarm)
        await _run_scenario(swarm, trouble_s, quiet_s)
        return asyncio.get_running_loop().time()

    fault, virtual_s = "", 0.0
    try:
        virtual_s = run(main, seed)
    except (Broken, Deadlock) as error:
        fault = str(error).partition("\n")[0]
    story = swarms[0].story
    return Outcome(
        seed=seed,
        digest=story.digest,
        events=story.events,
        virtual_s=virtual_s,
        real_s=time.perf_counter() - started_s,
        fault=fault,
        story=tuple(story.lines()),
    )


async def _run_scenario(swarm: Swarm, trouble_s: float, quiet_s: float) -> None:
    async with swarm:
        first_manager = swarm.hosts[swarm.world.managers[0]]
        await begin_to_tick(
            swarm.stores()[first_manager.name], int(first_manager.clock.now() * 1000)
        )
        await declare_data(swarm.stores()[first_manager.name])
        workload, faults = Workload(swarm), FaultSchedule(swarm)
        moving = await _moving_volume(swarm)
        plain = await _plain_volumes(swarm)
        journals: list[Journal] = plain.journals if plain else [moving] if moving else []
        async with TaskGroup() as group:
            watchers = [
                group.create_task(_raise_on_violation(swarm)),
                group.create_task(_check_health(swarm)),
                *(group.create_task(journal.write_forever()) for journal in journals),
            ]
            drivers = [
                group.create_task(workload.run(trouble_s)),
                group.create_task(faults.run(trouble_s)),
            ]
            if moving is not None:
                drivers.append(group.create_task(moving.move_around(trouble_s)))
                drivers.append(group.create_task(faults.interrupt_moves(moving, trouble_s)))
            if plain is not None:
                drivers.append(group.create_task(plain.run(trouble_s)))
                drivers.append(group.create_task(faults.cause_outages(journals, trouble_s)))
                interrupted = swarm.world.rng("interrupted volume").choice(journals)
                drivers.append(group.create_task(faults.interrupt_moves(interrupted, trouble_s)))
            await asyncio.wait(drivers)
            swarm.heal()
            swarm.story.tell("QUIET", seconds=quiet_s)
            await asyncio.sleep(quiet_s)
            if plain is not None and await plain.finish_removal():
                await asyncio.sleep(quiet_s)
            if unsettled(swarm, workload):
                await asyncio.sleep(RUN_S)
            for watcher in watchers:
                watcher.cancel()
        in_volumes = (violation for journal in journals for violation in journal.unsettled())
        for violation in (*unsettled(swarm, workload), *in_volumes):
            swarm.story.blame(f"after {quiet_s:g} s without faults: {violation}")


async def _moving_volume(swarm: Swarm) -> MovingVolume | None:
    """Create the volume that this seed moves, if it has moves."""
    turn, remainder = divmod(swarm.world.seed + 1, MOVES_EVERY)
    if remainder:
        return None
    moving = MovingVolume(swarm, stateful=bool(turn % 2))
    await moving.create()
    return moving


async def _plain_volumes(swarm: Swarm) -> PlainVolumes | None:
    """Prepare the plain volumes of this seed, if it has any."""
    turn, remainder = divmod(swarm.world.seed, MOVES_EVERY)
    if remainder != PLAIN_REMAINDER:
        return None
    plain = PlainVolumes(swarm, is_upgrade=bool(turn % 2))
    await plain.create()
    return plain


async def _check_health(swarm: Swarm) -> None:
    """Check the health summary of each state that the leader is seen in, until cancelled."""
    checked_index = 0
    while True:
        await asyncio.sleep(HEALTH_INTERVAL_S)
        leader = swarm.leader()
        store = swarm.stores().get(leader.name) if leader else None
        if leader is not None and store is not None and store.index != checked_index:
            checked_index = store.index
            for violation in false_health(store.view, int(leader.clock.now() * 1000)):
                swarm.story.blame(violation)


async def _raise_on_violation(swarm: Swarm) -> None:
    await swarm.story.broken.wait()
    swarm.raise_if_broken()
