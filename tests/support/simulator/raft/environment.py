"""What the members of a simulated Raft cluster share."""

import asyncio
import random

from swarmpy.concurrency.task_group import TaskGroup
from tests.support.simulator.raft.judge import Judge
from tests.support.simulator.raft.network import HostileNetwork
from tests.support.simulator.story import Story


def random_stream(seed: int, purpose: str) -> random.Random:
    """Return an independent RNG stream, so that components do not affect each other."""
    return random.Random(f"{seed}/raft/{purpose}")


class Environment:
    """The seed, the network, the trace and the safety checker of one run."""

    def __init__(self, seed: int, tasks: TaskGroup, *, in_order: bool) -> None:
        self.seed = seed
        self.tasks = tasks
        self.story = Story(asyncio.get_running_loop())
        self.judge = Judge(self.story)
        self.network = HostileNetwork(self.rng("network"), in_order=in_order)

    def rng(self, purpose: str) -> random.Random:
        return random_stream(self.seed, purpose)
