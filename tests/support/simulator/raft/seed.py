"""Runs one seed of the Raft simulation: start, inject faults, heal, and check the result."""

import asyncio
import random
import time

from swarmpy.concurrency.task_group import TaskGroup
from tests.support.fakes.virtual_loop import Deadlock, run
from tests.support.simulator.linearizability import why_not_linearizable
from tests.support.simulator.raft.clients import Clients
from tests.support.simulator.raft.faults import Faults
from tests.support.simulator.raft.operators import Operators
from tests.support.simulator.raft.quorum import Quorum
from tests.support.simulator.swarm.seed import Outcome

TROUBLE_S = 8.0
CLIENTS = 4
TRIES = 20
HANDOVER_S = 2.0
"""Time for a leader with a full disk to be replaced, when nothing else is wrong."""


def run_raft_seed(seed: int, *, trouble_s: float = TROUBLE_S) -> Outcome:
    """Run a seed. Failures are reported in the outcome instead of being raised."""
    started_s = time.perf_counter()
    quorums: list[Quorum] = []

    async def main(_rng: random.Random) -> float:
        async with TaskGroup() as tasks:
            quorum = Quorum(seed, tasks)
            quorums.append(quorum)
            with quorum.story.listening():
                await _run_until_violation(quorum, trouble_s)
                await quorum.stop()
        return asyncio.get_running_loop().time()

    deadlock, virtual_s = "", 0.0
    try:
        virtual_s = run(main, seed)
    except Deadlock as error:
        deadlock = str(error).partition("\n")[0]
    story = quorums[0].story
    return Outcome(
        seed=seed,
        digest=story.digest,
        events=story.events,
        virtual_s=virtual_s,
        real_s=time.perf_counter() - started_s,
        fault=next(iter(story.faults), deadlock),
        story=tuple(story.lines()),
    )


async def _run_until_violation(quorum: Quorum, trouble_s: float) -> None:
    async with TaskGroup() as group:
        scenario = group.create_task(_run_scenario(quorum, trouble_s))
        broken = group.create_task(quorum.story.broken.wait())
        await asyncio.wait([scenario, broken], return_when=asyncio.FIRST_COMPLETED)
        scenario.cancel()
        broken.cancel()


async def _run_scenario(quorum: Quorum, trouble_s: float) -> None:
    await quorum.start()
    clients = Clients(quorum, CLIENTS)
    operators = Operators(quorum)
    async with TaskGroup() as group:
        busy = [
            group.create_task(quorum.watch_logs()),
            group.create_task(clients.run()),
            group.create_task(operators.run()),
        ]
        await Faults(quorum).run(trouble_s)
        for task in busy:
            task.cancel()
    quorum.story.tell("QUIET")
    await _check_final_state(quorum, clients, operators)


async def _check_final_state(quorum: Quorum, clients: Clients, operators: Operators) -> None:
    """Clear all faults, then check that the cluster works and has lost nothing."""
    await quorum.heal()
    if not await _recovers(quorum, clients, operators):
        quorum.story.blame("the cluster did not recover after all faults were cleared")
        return
    await _survives_full_leader(quorum, clients)
    quorum.judge.compare_logs(quorum.nodes)
    for violation in quorum.judge.lost():
        quorum.story.blame(violation)
    violation = why_not_linearizable(clients.history)
    if violation:
        quorum.story.blame(violation)
    quorum.story.tell("JUDGED", operations=len(clients.history), **quorum.judge.counts)


async def _survives_full_leader(quorum: Quorum, clients: Clients) -> None:
    """Fill the leader's disk: another member must take over, and the full one catch up later."""
    full = quorum.leader()
    if full is None or full.node is None or len(full.node.members()) < 3:
        return
    quorum.story.tell("FULL", member=full.name)
    full.disk.fill()
    loop = asyncio.get_running_loop()
    while full.leads and await clients.use_all(full):
        pass  # these writes fit into the preallocated part of the log file
    end_s = loop.time() + HANDOVER_S
    leader = quorum.leader()
    while leader in {None, full} and loop.time() < end_s:
        await asyncio.sleep(0.05)
        leader = quorum.leader()
    if leader is None or leader is full or not await clients.use_all(leader):
        quorum.story.blame(f"writes did not resume after the disk of {full.name} filled up")
    full.disk.free()
    if await quorum.settled() is None:
        quorum.story.blame(f"{full.name} did not catch up after its disk had space again")


async def _recovers(quorum: Quorum, clients: Clients, operators: Operators) -> bool:
    """Return whether lost members can be removed, all registers work, and members converge."""
    for _ in range(TRIES):
        leader = await quorum.settled()
        if leader is None:
            return False
        if await operators.replace_lost() and await clients.use_all(leader):
            return await quorum.settled() is not None
    return False
