"""Collects statistics from a simulated swarm."""

import math
from collections.abc import Sequence

from swarmpy.gossip.swim.events import EndpointChanged, Event, MemberDead, MemberSuspected
from tests.support.simulator.gossip.machine import Machine
from tests.support.simulator.gossip.swarm import GossipSwarm


class Observer:
    """Counts deaths and suspicions by node, and when endpoints were seen."""

    def __init__(self, swarm: GossipSwarm) -> None:
        self.deaths: list[tuple[float, int, int]] = []
        """(time, observer, dead node)."""
        self.suspected: dict[int, float] = {}
        """Node -> time at which it was first suspected."""
        self.shown: list[float] = []
        """The times at which a node first saw an endpoint."""
        self._seen: set[tuple[int, str]] = set()
        swarm.watchers.append(self._watch)

    def _watch(self, now: float, machine: Machine, event: Event) -> None:
        match event:
            case EndpointChanged(endpoint):
                seen = (machine.index, endpoint.task_id)
                if seen not in self._seen:
                    self._seen.add(seen)
                    self.shown.append(now)
            case MemberDead(node_id):
                self.deaths.append((now, machine.index, int(node_id[4:])))
            case MemberSuspected(node_id):
                self.suspected.setdefault(int(node_id[4:]), now)
            case _:
                pass


def quantile(times: Sequence[float], fraction: float) -> float:
    """Return the `fraction` quantile of `times`."""
    ordered = sorted(times)
    return ordered[max(0, math.ceil(len(ordered) * fraction) - 1)]


def total_bytes_sent(swarm: GossipSwarm) -> int:
    """Return the bytes all have sent so far, headers of IP and UDP or TCP included."""
    return sum(machine.bytes_sent for machine in swarm.machines)
