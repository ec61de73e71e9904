"""Measures how quickly gossip tables converge after faults and partitions."""

from bench.gossip.observe import quantile
from bench.report import row
from tests.support.simulator.gossip.judge import untrue
from tests.support.simulator.gossip.seed import healed_after_s, run_gossip_seed
from tests.support.simulator.gossip.swarm import GossipSwarm
from tests.support.simulator.gossip.tasks import Tasks

CUT_S = 30.0


def healing(seeds: int) -> None:
    """Run `seeds` random fault schedules."""
    outcomes = [run_gossip_seed(seed) for seed in range(seeds)]
    failed = [outcome.seed for outcome in outcomes if outcome.fault]
    times = [healed_after_s(outcome) for outcome in outcomes if not outcome.fault]
    row(
        f"{seeds:,} seeds: tables that did not converge in 5 s",
        f"{len(failed)} {failed[:5] if failed else ''}",
        "0",
    )
    row("  convergence time, median", f"{quantile(times, 0.5):.2f} s")
    row("  the slowest of the seeds", f"{max(times):.2f} s", "<= 5 s")


def partition(size: int, apart: int, cuts: int) -> None:
    """Partition `apart` nodes while tasks change on both sides."""
    swarm = GossipSwarm(size, 6)
    tasks = Tasks(swarm)
    swarm.run(3.0)
    worst_s = 0.0
    for _ in range(cuts):
        for machine in swarm.machines:
            tasks.change(machine)
        swarm.weather.groups = dict.fromkeys(range(apart), 1)
        swarm.run(swarm.now + CUT_S / 2)
        for machine in swarm.machines:
            tasks.change(machine)
        swarm.run(swarm.now + CUT_S / 2)
        healed_s = swarm.now
        swarm.weather.groups = {}
        worst_s = max(worst_s, swarm.run_until(lambda: not untrue(swarm, tasks), 60) - healed_s)
    row(
        f"{apart} of {size} cut off {CUT_S:g} s: all names right, worst of {cuts}",
        f"{worst_s:.2f} s",
        "<= 2 s",
    )
