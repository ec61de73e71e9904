"""Measures the latency and traffic of endpoint propagation."""

import math

from bench.gossip.observe import Observer, quantile, total_bytes_sent
from bench.report import row
from tests.support.simulator.gossip.swarm import GossipSwarm
from tests.support.simulator.gossip.tasks import endpoint

WAIT_S = 2.0
"""Between two single updates."""
QUIET_S = 5.0
"""Bytes are counted for this long after convergence, to include late retransmissions."""


def one_update(size: int, loss: float, target_s: float, rounds: int) -> None:
    """Publish one endpoint at a time, each from a different node."""
    swarm = GossipSwarm(size, 4)
    observer = Observer(swarm)
    swarm.run(3.0)
    swarm.weather.loss = loss
    worst = 0.0
    for number in range(rounds):
        began_s = swarm.now
        observer.shown.clear()
        _put(swarm, number, swarm.machines[number * 7 % size].index)
        swarm.run(began_s + WAIT_S)
        is_known = len(observer.shown) >= size * 0.999
        worst = max(worst, quantile(observer.shown, 0.999) - began_s if is_known else math.inf)
    row(
        f"1 update to 99.9 % of {size:,}, {loss:.0%} loss, worst of {rounds}",
        f"{worst:.2f} s",
        f"<= {target_s:g} s",
    )


def burst(size: int, updates: int, owners: int, target_bytes: float | None = None) -> None:
    """Publish many endpoints at once from `owners` nodes."""
    swarm = GossipSwarm(size, 5)
    observer = Observer(swarm)
    swarm.run(3.0)
    began_s, before = swarm.now, total_bytes_sent(swarm)
    observer.shown.clear()
    for number in range(updates):
        _put(swarm, number, number % owners)
    payload = sum(e.ByteSize() for m in swarm.machines[:owners] for e in m.gossip.endpoints())
    done_s = swarm.run_until(lambda: len(observer.shown) >= size * updates, 60) - began_s
    swarm.run(swarm.now + QUIET_S)
    ratio = (total_bytes_sent(swarm) - before) / size / payload
    what = f"{updates:,} updates by {owners:,} of {size:,} nodes"
    row(f"{what}: known to all", f"{done_s:.2f} s", "<= 3 s")
    row(
        f"{what}: bytes a node",
        f"{ratio:.2f} x the payload",
        f"<= {target_bytes:g} x" if target_bytes else "",
    )


def _put(swarm: GossipSwarm, number: int, owner: int) -> None:
    machine = swarm.machines[owner]
    machine.gossip.put(endpoint(number), machine.local_s(swarm.now))
    swarm.settle(machine)
