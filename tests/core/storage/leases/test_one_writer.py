"""A model of the lease protocol around the real decisions: there are never two writers.

Links fail at random, requests and reports are delayed, leaders change, and an operator begins and
cancels failovers at any time. The leader's and the standby's clocks are exact.
"""

import math
import random
from dataclasses import replace

import pytest

from swarmpy.core.storage.leases.decision import Silence, are_fenced, has_ended
from swarmpy.core.storage.leases.terms import duration_s, revoked_by
from swarmpy.pb.leases_pb2 import WitnessedLease
from swarmpy.pb.volume_move_pb2 import MOVE_PHASE_CANCELLED
from tests.core.storage.standby.builders import armed, cluster, moving, terms, with_lease

SEEDS = range(150)
STEP_S = 0.5
FENCING_S = 3.0
TERMS = terms(failover_after_s=20)


class Model:
    def __init__(self, seed, clock_rate=0.9, decide=has_ended):
        self.rng, self.clock_rate, self.decide = random.Random(seed), clock_rate, decide
        self.cluster = cluster(armed, with_lease(terms=TERMS))
        self.volume = self.cluster.volume
        self.links = dict.fromkeys(("source-leader", "source-standby", "standby-leader"), True)
        self.now_s = self.leader_renewed_s = self.standby_renewed_s = self.writes_until_s = 0.0
        self.promoted_s = math.inf
        self.standby_revoked_by = ""
        self.report = None

    def run(self):
        """Return the time between the source's last write and the promotion; inf without one."""
        while self.now_s < min(300, self.promoted_s + 30):
            self.now_s += STEP_S
            self.inject_faults()
            self.renew()
            self.sync_standby()
            if self.promoted_s == math.inf:
                self.operate()
                self.promote()
        return self.promoted_s - self.writes_until_s

    def happens(self, every_s):
        return self.rng.random() < STEP_S / every_s

    def inject_faults(self):
        for link in self.links:
            self.links[link] ^= self.happens(25)
        if self.happens(100):  # a new leader assumes that it has just renewed the lease
            self.leader_renewed_s, self.report = self.now_s, None

    def renew(self):
        if self.links["source-leader"] and self.happens(2) and not revoked_by(self.volume):
            self.leader_renewed_s = self.grant()
        if self.links["source-standby"] and self.happens(2) and not self.standby_revoked_by:
            self.standby_renewed_s = self.grant()

    def grant(self):
        asked_s = self.now_s - self.rng.choice((0, 0, 2))
        ends_s = asked_s + duration_s(TERMS) / self.clock_rate
        self.writes_until_s = max(self.writes_until_s, ends_s + FENCING_S)
        return self.now_s

    def sync_standby(self):
        """The standby reports what it has stored. The leader's response may be lost."""
        if self.links["standby-leader"] and self.happens(2):
            silent_s = self.now_s - self.standby_renewed_s
            self.report = WitnessedLease(
                terms=TERMS, revoked_by=self.standby_revoked_by, silent_s=silent_s
            )
            if self.rng.random() < 0.7:
                self.standby_revoked_by = revoked_by(self.volume)

    def operate(self):
        if revoked_by(self.volume):
            if self.happens(30):
                self.volume.move.phase = MOVE_PHASE_CANCELLED
        elif self.happens(10):
            moving()(self.cluster)
            self.volume.move.id = f"failover at {self.now_s}"

    def promote(self):
        if self.decide(self.volume, Silence(self.now_s - self.leader_renewed_s, self.report)):
            self.volume.standby.lease.ended_for = self.volume.move.id
        if revoked_by(self.volume) and are_fenced([self.volume]):
            self.promoted_s = self.now_s


@pytest.mark.parametrize("clock_rate", [0.9, 1.1])
def test_the_source_has_stopped_writing_when_the_standby_is_promoted(clock_rate):
    margins_s = {seed: Model(seed, clock_rate).run() for seed in SEEDS}
    assert {seed: margin_s for seed, margin_s in margins_s.items() if margin_s < 0} == {}
    assert sum(map(math.isfinite, margins_s.values())) > 0.9 * len(SEEDS)


def ignoring_the_leader(volume, silence):
    return has_ended(volume, replace(silence, leader_s=math.inf))


def ignoring(**fields):
    """Return a decision that takes these fields of the standby's report for granted."""

    def decide(volume, silence):
        if silence.standby is None:
            return False
        report = WitnessedLease()
        report.CopyFrom(silence.standby)
        report.MergeFrom(WitnessedLease(**{name: of(volume) for name, of in fields.items()}))
        return has_ended(volume, replace(silence, standby=report))

    return decide


@pytest.mark.parametrize(
    "flaw",
    [
        pytest.param({"clock_rate": 0.8}, id="a clock that is 20% slow"),
        pytest.param({"decide": ignoring_the_leader}, id="the leader's renewals"),
        pytest.param({"decide": ignoring(silent_s=lambda _: math.inf)}, id="the standby's"),
        pytest.param({"decide": ignoring(revoked_by=revoked_by)}, id="the revocation"),
    ],
)
def test_the_model_finds_two_writers_if_a_rule_is_ignored(flaw):
    assert any(Model(seed, **flaw).run() < 0 for seed in SEEDS)
