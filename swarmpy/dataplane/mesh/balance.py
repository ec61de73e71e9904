"""Chooses which endpoint takes a new connection: the less busy of two drawn at random.

Two random choices come within a hair of always taking the least busy one, and do not send
everybody to the same newcomer. Source: Mitzenmacher, "The Power of Two Choices in Randomized
Load Balancing", 2001.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Collection, Sequence
from typing import Final

from swarmpy.core.network.routing import Endpoint
from swarmpy.core.network.session_affinity import drawn
from swarmpy.dataplane.mesh.place import EVERY_PORT
from swarmpy.dataplane.mesh.ports import family_of

AVOIDED_S: Final = 5.0
"""How long an endpoint that refused gets nothing while others are there. Longer wastes a task
that has just come up; shorter makes clients wait for connects that fail."""


class Target:
    """An endpoint, and how it does."""

    __slots__ = ("avoided_until_s", "endpoint", "family", "open", "weight")

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self.family = family_of(endpoint.host)
        self.open = 0
        """Connections that it has now."""
        self.avoided_until_s = 0.0
        self.weight = 1

    def address(self, asked_port: int) -> tuple[str, int]:
        """Return what to connect to for a client."""
        host, port = self.endpoint.host, self.endpoint.port
        return host, asked_port if port == EVERY_PORT else port


class Balancer:
    """One listener's endpoints. Whoever uses a target counts it up and down again."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._targets: dict[Endpoint, Target] = {}
        self._all: list[Target] = []
        """Each as often as its weight says."""
        self._avoids_until_s = 0.0
        """Until then somebody may have to be left out."""
        self.by_client = False
        """A client's address decides which endpoint it gets, as long as that one answers."""
        self.tells_client = False
        """Endpoints are told first who asks, by PROXY protocol. Only TCP has that."""

    def __contains__(self, target: Target) -> bool:
        return self._targets.get(target.endpoint) is target

    def __len__(self) -> int:
        return len(self._targets)

    def set_endpoints(self, endpoints: Sequence[Endpoint]) -> None:
        """Offer exactly these from now on; those that stay keep their counts."""
        self._targets = {one: self._targets.get(one) or Target(one) for one in endpoints}
        for endpoint, weight in Counter(endpoints).items():
            self._targets[endpoint].weight = weight
        self._all = [self._targets[endpoint] for endpoint in endpoints]

    def pick(self, now_s: float, tried: Collection[Target] = (), client: str = "") -> Target | None:
        """Return where a new connection goes; None when all there are were tried.

        An avoided target is better than none: all may have refused for one bad moment.
        """
        choice = self._all
        if tried or now_s < self._avoids_until_s:
            fresh = [target for target in choice if target not in tried]
            choice = [target for target in fresh if target.avoided_until_s <= now_s] or fresh
        count = len(choice)
        if count <= 1:
            return choice[0] if choice else None
        if self.by_client:
            return drawn(client, choice, lambda target: target.endpoint.task_id)
        first = int(self._rng.random() * count)
        second = first - 1 - int(self._rng.random() * (count - 1))  # never the same place
        one, other = choice[first], choice[second]
        return one if one.open * other.weight <= other.open * one.weight else other

    def refused(self, target: Target, now_s: float) -> None:
        """Avoid a target for a while; not for being asked at a port that none may have."""
        if target.endpoint.port != EVERY_PORT:
            target.avoided_until_s = self._avoids_until_s = now_s + AVOIDED_S
