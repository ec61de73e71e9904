"""Picks the endpoint for a new connection: the less loaded of two random choices.

This is almost as good as always picking the least loaded endpoint, and does not send every client
to the same new one. Source: Mitzenmacher, "The Power of Two Choices in Randomized Load Balancing",
2001.
"""

import random
from collections import Counter
from collections.abc import Collection, Sequence
from typing import Final

from swarmpy.core.network.routing import Endpoint
from swarmpy.core.network.session_affinity import rendezvous_pick
from swarmpy.dataplane.mesh.ports import family_of
from swarmpy.dataplane.mesh.socket_factory import EVERY_PORT

AVOIDED_S: Final = 5.0
"""How long an endpoint that refused a connection is skipped while others are available.

A longer time leaves a task that has just started idle. A shorter one makes clients wait for
connects that fail.
"""


class Target:
    """An endpoint with its load and failure state."""

    __slots__ = ("avoided_until_s", "endpoint", "family", "open", "weight")

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self.family = family_of(endpoint.host)
        self.open = 0
        """Number of open connections."""
        self.avoided_until_s = 0.0
        self.weight = 1

    def address(self, requested_port: int) -> tuple[str, int]:
        """Return the address to connect to, given the port that the client requested."""
        host, port = self.endpoint.host, self.endpoint.port
        return host, requested_port if port == EVERY_PORT else port


class Balancer:
    """One listener's endpoints. Callers increment and decrement `Target.open` themselves."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._targets: dict[Endpoint, Target] = {}
        self._all: list[Target] = []
        """Each target, repeated according to its weight."""
        self._avoids_until_s = 0.0
        """Until this time, some target may have to be skipped."""
        self.by_client = False
        """Session affinity: the client's address selects the endpoint while that one responds."""
        self.proxy_protocol = False
        """Endpoints receive a PROXY protocol header. TCP only."""

    def __contains__(self, target: Target) -> bool:
        return self._targets.get(target.endpoint) is target

    def __len__(self) -> int:
        return len(self._targets)

    def set_endpoints(self, endpoints: Sequence[Endpoint]) -> None:
        """Replace the endpoints. Those that remain keep their connection counts."""
        self._targets = {
            endpoint: self._targets.get(endpoint) or Target(endpoint) for endpoint in endpoints
        }
        for endpoint, weight in Counter(endpoints).items():
            self._targets[endpoint].weight = weight
        self._all = [self._targets[endpoint] for endpoint in endpoints]

    def pick(self, now_s: float, tried: Collection[Target] = (), client: str = "") -> Target | None:
        """Return the target for a new connection, or None if all have been tried.

        If all targets are being avoided, one is used anyway: the failures may have been transient.
        """
        candidates = self._all
        if tried or now_s < self._avoids_until_s:
            untried = [target for target in candidates if target not in tried]
            candidates = [
                target for target in untried if target.avoided_until_s <= now_s
            ] or untried
        count = len(candidates)
        if count <= 1:
            return candidates[0] if candidates else None
        if self.by_client:
            return rendezvous_pick(client, candidates, lambda target: target.endpoint.task_id)
        first = int(self._rng.random() * count)
        second = first - 1 - int(self._rng.random() * (count - 1))  # never the same index
        left, right = candidates[first], candidates[second]
        return left if left.open * right.weight <= right.open * left.weight else right

    def record_failure(self, target: Target, now_s: float) -> None:
        """Avoid a target for a while, unless the client chose the port, which may just be
        closed.
        """
        if target.endpoint.port != EVERY_PORT:
            target.avoided_until_s = self._avoids_until_s = now_s + AVOIDED_S
