"""Gossip tuning parameters, with their formulas and trade-offs.

N is the number of members considered alive, and log10 N is at least 1. A swarm uses one profile on
all nodes: the first member to declare a death decides for all, so a few members with short timeouts
would override the longer timeouts of the others.
"""

import math
from dataclasses import dataclass, replace
from typing import Final

from swarmpy.core.cluster.suspicion import SuspicionTimeouts
from swarmpy.errors import InvalidInput

DAEMON_ABSENT = "daemon-absent"
"""Network id of the endpoint with which a node announces that it serves without its daemon."""


@dataclass(frozen=True, slots=True)
class Profile:
    """Gossip timing and limits. The defaults suit nodes within 100 ms of each other.

    A failed node is suspected after e/(e-1) probe_interval_s on average. If two other members
    confirm the suspicion, it is declared dead after suspicion_min_s if its process has exited, or
    after silence_min_s if its host is down or unreachable. All members know within another second.
    """

    probe_interval_s: float = 0.5
    """SWIM's protocol period, multiplied by (1 + health). One member is probed per period, in
    shuffled round-robin order. Higher: failures are detected proportionally later. Lower: more
    traffic (a probe is 165 bytes) and more false suspicions.
    """
    ack_timeout_s: float = 0.25
    """Time to wait for an ack before trying indirect probes and TCP. Higher: less of the period is
    left for those. Below the round-trip time, every probe costs five.
    """
    indirect_probes: int = 3
    """The number of members that probe on this node's behalf (k). At loss rate p, a probe fails
    wrongly with a probability of about 2p(4p)^k. Higher: more traffic per failed probe.
    """
    nack_fraction: float = 0.8
    """The fraction of ack_timeout_s after which an indirect prober sends a nack. Higher: nacks
    arrive after the probe has ended and count as missing.
    """
    health_max: int = 7
    """Limit on Lifeguard's local health score; probes slow down by (1 + health). Higher: an
    overloaded node does less harm, but takes longer to detect failures.
    """

    suspicion_multiplier: float = 4.0
    """suspicion_min_s = this * log10 N * probe_interval_s. Higher: deaths are declared
    proportionally later. At 3, slow nodes cause six times as many false positives.
    """
    pause_tolerance_s: float = 6.0
    """silence_min_s = max(this, suspicion_min_s): the timeout of a confirmed suspicion if the
    member is unresponsive but does not refuse connections. A pause (stopped, swapping, live
    migration) of up to a second less is tolerated. Higher: small swarms detect lost hosts later. It
    has no effect below suspicion_min_s, which is 6 s at N = 1,000.
    """
    suspicion_max_factor: float = 6.0
    """suspicion_max_s = max(this * suspicion_min_s, silence_min_s): the timeout of an unconfirmed
    suspicion. Higher: an isolated node declares others dead later.
    """
    confirmations: int = 2
    """The number of independent confirmations that reduce the timeout from max to min: max - (max -
    min) * log(c + 1) / log(this + 1). Higher: slower when few members probe.
    """
    notify_suspects: bool = True
    """Lifeguard's buddy system: pings and acks notify a suspect, so that it can refute at once.
    Disable it only to measure its effect.
    """
    mass_fraction: float = 0.3
    """If more than this fraction of the members fail at once, the problem may be local, and the
    deaths are not broadcast. Higher: the minority side of a partition announces the deaths of the
    majority. Lower: real mass failures stay uncertain.
    """

    gossip_interval_s: float = 0.2
    """The interval between gossip rounds while broadcasts are queued. Higher: updates spread
    proportionally more slowly.
    """
    gossip_fanout: int = 3
    """Members contacted per gossip round. Higher: faster dissemination and more traffic."""
    retransmit_multiplier: int = 4
    """Each member transmits a broadcast this * ceil(log10(N + 1)) times. Higher: more traffic.
    Lower: more members miss it and depend on anti-entropy.
    """
    burst_threshold: int = 6
    """With more queued broadcasts than this, each is sent only `burst_retransmits` times and
    anti-entropy does the rest. Higher: bursts saturate the packets. Lower: two concurrent changes
    spread as slowly as a burst.
    """
    burst_retransmits: int = 3
    """Transmissions per broadcast during a burst. Higher: proportionally more traffic."""
    broadcast_queue_size: int = 128
    """Capacity of each broadcast queue (members and endpoints). The oldest entries are dropped and
    left to anti-entropy. Higher: more memory, and more redundant traffic.
    """
    gossip_to_dead_s: float = 30.0
    """How long dead members still receive gossip, so that a live one can refute its death."""
    retry_interval_s: float = 1.0
    """The interval between pings to dead members, multiplied by N / (4 * dead) if that exceeds 1,
    so that a dead node gets four pings a second in total. Higher: partitions heal later.
    """

    digest_interval_s: float = 1.0
    """The longest interval between digests. Higher: missed updates are repaired later."""
    digest_busy_s: float = 0.2
    """The digest interval while state is changing. Higher: bursts spread proportionally more
    slowly.
    """
    busy_s: float = 1.0
    """How long after the last change the state still counts as changing."""
    recent_s: float = 60.0
    """Changes up to this age are compared individually, and older ones by per-owner checksums.
    Higher: longer lists. Lower: shorter outages need a stream.
    """
    recent_entries: int = 1024
    """Limit on the changes that are compared individually; the newest are used."""
    stream_bytes: int = 32_768
    """Larger differences are sent over a stream. Higher: bursts of datagrams overflow socket
    buffers.
    """
    stream_retry_s: float = 2.0
    """How long to wait for a response on a stream before trying another member."""
    syncs_per_second: int = 8
    """Rate limit on state syncs, started and served. Higher: more load when many nodes return."""
    tombstone_s: float = 3600.0
    """How long a tombstone is kept: twice hidden_s, so that every node has either received it or
    dropped the endpoint. Higher: more memory.
    """
    hidden_s: float = 1800.0
    """How long the endpoints of a dead owner are kept. Higher: more memory, and tombstone_s must
    grow too.
    """
    members_max: int = 20_000
    """Further members are ignored. Higher: a faulty sender can fill more memory."""
    endpoints_max: int = 500_000
    """The same limit for endpoints, including tombstones."""

    def __post_init__(self) -> None:
        assert 0 < self.ack_timeout_s < self.probe_interval_s
        assert 0 < self.nack_fraction < 1
        assert self.ack_timeout_s * (1 + self.nack_fraction) < self.probe_interval_s
        assert 0 < self.gossip_interval_s <= self.digest_interval_s
        assert 0 < self.digest_busy_s <= self.digest_interval_s
        assert self.tombstone_s >= 2 * self.hidden_s
        assert self.suspicion_max_factor >= 1

    def suspicion_bounds(self, alive: int) -> SuspicionTimeouts:
        """Return the suspicion timeouts for a swarm with `alive` members."""
        low_s = self.suspicion_min_s(alive)
        silent_s = max(self.pause_tolerance_s, low_s)
        return SuspicionTimeouts(low_s, silent_s, max(self.suspicion_max_factor * low_s, silent_s))

    def suspicion_min_s(self, alive: int) -> float:
        """Return the timeout of a confirmed suspicion if the member refuses connections."""
        scale = max(1.0, math.log10(max(1, alive)))
        return self.suspicion_multiplier * scale * self.probe_interval_s

    def retransmit_limit(self, alive: int) -> int:
        """Return the transmissions per broadcast outside a burst: 4 * ceil(log10(N + 1)) by
        default.
        """
        return self.retransmit_multiplier * math.ceil(math.log10(alive + 1))


DEFAULT = Profile()
LAN = replace(DEFAULT, probe_interval_s=1.0, ack_timeout_s=0.5)
"""memberlist's LAN timing: half the traffic of DEFAULT, and twice the detection time."""
WAN = replace(
    DEFAULT,
    probe_interval_s=3.0,
    ack_timeout_s=1.5,
    suspicion_multiplier=6.0,
    gossip_interval_s=0.5,
    gossip_fanout=4,
    digest_interval_s=2.0,
    digest_busy_s=0.5,
    stream_retry_s=5.0,
)
"""For round-trip times of up to a second. Detecting a failure takes half a minute."""

PROFILES: Final = {"default": DEFAULT, "lan": LAN, "wan": WAN}


def check_profile(name: str) -> None:
    """Raise InvalidInput if no profile has this name."""
    if name not in PROFILES:
        raise InvalidInput(
            f"unknown gossip profile {name!r}: expected one of {', '.join(PROFILES)}",
            remedy="use lan for less traffic, or wan if round trips take up to a second",
        )
