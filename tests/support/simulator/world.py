"""The environment shared by all hosts of a simulated swarm."""

import random
from dataclasses import dataclass, field

from swarmpy.manager.settings import ManagerSettings
from tests.support.fakes.git import FakeGit
from tests.support.fakes.network.memory_network import MemoryNetwork
from tests.support.fakes.runtime.backups import FakeRepository
from tests.support.fakes.sender import Inbox
from tests.support.simulator.story import Story
from tests.support.simulator.swarm.invariants import Invariants
from tests.support.simulator.volumes.fence import MemoryLeasePort


@dataclass(frozen=True, slots=True)
class World:
    """The seed, network, trace and invariant checker of one run."""

    seed: int
    network: MemoryNetwork
    story: Story
    invariants: Invariants
    managers: tuple[str, ...]
    """Names of the managers. The first one bootstraps the swarm."""
    repositories: dict[str, FakeRepository] = field(default_factory=dict)
    """Backup repositories by location, which every host can reach."""
    inboxes: dict[str, Inbox] = field(default_factory=dict)
    """The destinations of notifications by URL, which every host can reach."""
    lease_ports: dict[str, MemoryLeasePort] = field(default_factory=dict)
    """By host name."""
    manager_settings: ManagerSettings | None = None
    _git: FakeGit = field(default_factory=FakeGit, init=False)
    """The Git repositories, which every host can reach."""

    def rng(self, purpose: str) -> random.Random:
        """Return an independent RNG stream, so that components do not affect each other."""
        return random.Random(f"{self.seed}/{purpose}")
