"""Measures failure detection time, false positives and idle traffic."""

from dataclasses import replace
from functools import partial
from statistics import median

from bench.gossip.observe import Observer, total_bytes_sent
from bench.report import row
from swarmpy.core.cluster.gossip_profile import DEFAULT, Profile
from tests.support.simulator.gossip.swarm import GossipSwarm

APART_S = 1.0
"""Pause between a detected failure and the next one."""
WITHOUT_LIFEGUARD = replace(
    DEFAULT, health_max=0, confirmations=0, notify_suspects=False, mass_fraction=1.0
)


def detection(profile: Profile, name: str, size: int, kills: int, target_s: float) -> None:
    """Kill nodes one at a time at 5 % loss: first processes, then whole hosts.

    The threshold applies to the median because probe targets are random.
    """
    for what, host in (("process", False), ("host", True)):
        swarm = GossipSwarm(size, 1, profile=profile, loss=0.05)
        observer = Observer(swarm)
        swarm.run(3.0)
        first, known = [], []
        for victim in range(kills):
            began_s = swarm.now
            swarm.crash(swarm.machines[victim], host=host)
            survivors = size - 1 - victim
            needed = round(survivors * 0.999)
            swarm.run_until(partial(_is_known, observer, victim, needed), 60)
            times = [at for at, _, of in observer.deaths if of == victim]
            first.append(min(times) - began_s)
            known.append(sorted(times)[needed - 1] - began_s)
            swarm.run(swarm.now + APART_S)
        label = f"{name}, N = {size:,}, {what} killed"
        row(f"{label}: first detection, median of {kills}", f"{median(first):.1f} s")
        row(
            f"{label}: detected by 99.9 %, median",
            f"{median(known):.1f} s, worst {max(known):.1f} s",
            f"<= {target_s:g} s",
        )


def _is_known(observer: Observer, victim: int, needed: int) -> bool:
    return sum(1 for _, _, of in observer.deaths if of == victim) >= needed


def false_deaths(size: int, probes: int, loss: float) -> None:
    """Let healthy nodes probe each other."""
    seconds = probes / size * DEFAULT.probe_interval_s
    swarm = GossipSwarm(size, 2, loss=loss)
    observer = Observer(swarm)
    swarm.run(seconds)
    row(
        f"{probes:,} probes of healthy nodes, {loss:.0%} loss",
        f"{len(observer.deaths)} false deaths",
        "0",
    )
    row("  of the nodes suspected wrongly", f"{len(observer.suspected)}")


def slow_nodes(lag_s: float, seconds: float, seeds: int) -> None:
    """Count false positives while 16 of 100 nodes process messages up to `lag_s` late."""
    plain, ours = (
        sum(_false_positives(profile, lag_s, seconds, seed) for seed in range(seeds))
        for profile in (WITHOUT_LIFEGUARD, DEFAULT)
    )
    row(
        f"false deaths of healthy nodes, 16 of 100 lag {lag_s:g} s",
        f"{ours}, without Lifeguard {plain}",
        ">= 50 x fewer",
    )


def _false_positives(profile: Profile, lag_s: float, seconds: float, seed: int) -> int:
    swarm = GossipSwarm(100, seed, profile=profile)
    slow = set(swarm.rng("slow").sample(range(100), 16))
    for index in slow:
        swarm.machines[index].lag_s = lag_s
    observer = Observer(swarm)
    swarm.run(seconds)
    return sum(1 for _, _, of in observer.deaths if of not in slow)


def paused(profile: Profile, name: str, pause_s: float, target: str) -> None:
    """Stop one of 20 nodes for a while, as SIGSTOP does, in 20 swarms."""
    deaths = 0
    for seed in range(20):
        swarm = GossipSwarm(20, seed, profile=profile)
        observer = Observer(swarm)
        swarm.run(5.0)
        swarm.machines[0].paused_until = swarm.now + pause_s
        swarm.run(swarm.now + pause_s + 10.0)
        deaths += bool(observer.deaths)
    row(f"{name}: one of 20 stopped for {pause_s:g} s", f"{deaths} of 20 times dead", target)


def idle(sizes: tuple[int, ...], seconds: float) -> None:
    """Measure the bytes that each node sends while nothing changes."""
    rates = []
    for size in sizes:
        swarm = GossipSwarm(size, 3)
        swarm.run(5.0)
        before = total_bytes_sent(swarm)
        swarm.run(5.0 + seconds)
        rates.append((total_bytes_sent(swarm) - before) / seconds / size)
    shown = " ".join(f"{rate:.0f}" for rate in rates)
    sizes_shown = ", ".join(f"{size:,}" for size in sizes)
    row(f"N = {sizes_shown}", f"{shown} B/s", "<= 450 B/s")
    ratio = max(rates) / min(rates)
    row("largest / smallest", f"{ratio:.2f}", "<= 1.2")
