"""Runs one seed of the gossip simulation: inject faults, heal, and check convergence."""

import time

from tests.support.simulator.gossip.faults import SETTLED_S, Faults
from tests.support.simulator.gossip.judge import Judge, unequal, untrue
from tests.support.simulator.gossip.story import GossipStory
from tests.support.simulator.gossip.swarm import GossipSwarm
from tests.support.simulator.gossip.tasks import Tasks
from tests.support.simulator.swarm.seed import Outcome

SIZES = (2, 3, 5, 8, 13, 21)
TROUBLE_S = (10.0, 25.0, 100.0)
CONVERGED_S = 5.0
"""All tables must be equal this long after healing."""
TRUE_S = 5.0
"""All nodes must show exactly the running tasks this long after healing."""


def run_gossip_seed(seed: int) -> Outcome:
    """Run one seed and return its outcome."""
    started_s = time.perf_counter()
    trace = GossipStory()
    swarm = GossipSwarm(SIZES[seed % len(SIZES)], seed, acquainted=False)
    tasks = Tasks(swarm)
    faults = Faults(swarm, tasks, trace)
    Judge(swarm, trace)
    swarm.acquaint()
    faults.begin()
    rng = swarm.rng("length")
    swarm.run(rng.choice(TROUBLE_S) * (0.5 + rng.random() / 2))
    faults.heal()
    _check_convergence(swarm, tasks, trace)
    return Outcome(
        seed=seed,
        digest=trace.digest,
        events=swarm.steps,
        virtual_s=swarm.now,
        real_s=time.perf_counter() - started_s,
        fault=next(iter(trace.faults), ""),
        story=trace.lines(),
    )


def healed_after_s(outcome: Outcome) -> float:
    """Return how long the tables of a passing seed took to converge after healing.

    The result is at least SETTLED_S, because restarted nodes rediscover their tasks until then.
    """
    text = outcome.story[-1].partition("equal_s=")[2]
    return float(text.partition(" ")[0])


def _check_convergence(swarm: GossipSwarm, tasks: Tasks, trace: GossipStory) -> None:
    healed_s = swarm.now
    swarm.run(healed_s + SETTLED_S)
    equal_s = swarm.run_until(lambda: not unequal(swarm), CONVERGED_S - SETTLED_S)
    problem = unequal(swarm)
    if problem:
        trace.blame(swarm.now, f"{problem} {swarm.now - healed_s:.1f} s after healing")
        return
    true_s = swarm.run_until(lambda: not untrue(swarm, tasks), healed_s + TRUE_S - swarm.now)
    problem = untrue(swarm, tasks)
    if problem:
        trace.blame(swarm.now, f"{problem} {swarm.now - healed_s:.1f} s after healing")
        return
    trace.tell(
        swarm.now, "JUDGED", equal_s=f"{equal_s - healed_s:.2f}", true_s=f"{true_s - healed_s:.2f}"
    )
