"""A simulated node: the real state machine with its own clock. It may be slow, paused or down."""

import random

from swarmpy.core.cluster.gossip_profile import Profile
from swarmpy.gossip.swim.gossip import Gossip
from swarmpy.pb.gossip_pb2 import GossipMember

NEVER = float("inf")


class Machine:
    """A simulated node, whose address is its `index`."""

    __slots__ = (
        "bytes_sent",
        "drift",
        "epoch",
        "gossip",
        "index",
        "is_host_up",
        "is_leaving",
        "is_up",
        "lag_s",
        "node_id",
        "offset_s",
        "packets_sent",
        "paused_until",
        "profile",
        "rng",
        "wake_at",
    )

    def __init__(self, index: int, profile: Profile, rng: random.Random) -> None:
        self.index = index
        self.node_id = f"node{index:012d}"
        self.profile = profile
        self.rng = rng
        self.epoch = 1_790_000_000_000
        self.offset_s = 0.0
        self.drift = 1.0
        """The rate of its clock relative to simulated time."""
        self.lag_s = 0.0
        """The maximum delay before it handles an incoming message."""
        self.paused_until = 0.0
        self.is_up = True
        self.is_host_up = True
        """If set, its host refuses connections while its process is down."""
        self.is_leaving = False
        self.wake_at = NEVER
        """The simulated time of its next scheduled wakeup."""
        self.bytes_sent = 0
        self.packets_sent = 0
        self.gossip = self._new_gossip(0.0)

    def said(self) -> GossipMember:
        """Return its member record for the current epoch."""
        return GossipMember(node_id=self.node_id, address=str(self.index), epoch=self.epoch)

    def restart(self, true_s: float) -> None:
        """Restart with a new epoch and empty state."""
        self.epoch += 1
        self.is_up, self.is_host_up, self.is_leaving = True, True, False
        self.gossip = self._new_gossip(true_s)

    def local_s(self, true_s: float) -> float:
        """Convert simulated time to this node's clock."""
        return self.offset_s + true_s * self.drift

    def true_s(self, local_s: float) -> float:
        """Convert this node's clock to simulated time."""
        return (local_s - self.offset_s) / self.drift

    def _new_gossip(self, true_s: float) -> Gossip:
        return Gossip(self.said(), self.profile, self.rng, self.local_s(true_s))
