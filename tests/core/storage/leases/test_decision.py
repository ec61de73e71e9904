"""When a failover may begin, and when the source has certainly stopped writing."""

import pytest

from swarmpy.core.storage.leases.decision import (
    Silence,
    are_fenced,
    failover_obstacle,
    has_ended,
    is_overdue,
)
from swarmpy.pb.leases_pb2 import WitnessedLease
from swarmpy.pb.standby_pb2 import FAILOVER_MODE_MANUAL
from swarmpy.pb.volume_move_pb2 import MOVE_PHASE_CANCELLED
from tests.core.storage.standby.builders import (
    EPOCH,
    FAILOVER_AFTER_S,
    NOW_MS,
    armed,
    cases,
    cluster,
    connecting,
    down,
    moving,
    removed,
    terms,
    with_lease,
    with_policy,
    with_status,
    with_volume,
)

ALMOST_S = FAILOVER_AFTER_S - 0.001
NO_REPORT = Silence(1e6, None)


def silence(leader_s=FAILOVER_AFTER_S, standby_s=FAILOVER_AFTER_S, revoked_by="move1", **changed):
    report = WitnessedLease(terms=terms(**changed), silent_s=standby_s, revoked_by=revoked_by)
    return Silence(leader_s, report)


@pytest.mark.parametrize(
    ("changes", "observed", "expected"),
    **cases(
        {
            "both have been silent": ([], silence(), True),
            "the leader renewed it later": ([], silence(ALMOST_S, 1e6), False),
            "the standby renewed it later": ([], silence(1e6, ALMOST_S), False),
            "the standby does not report": ([], NO_REPORT, False),
            "the standby may renew it again": ([], silence(revoked_by=""), False),
            "revoked by an earlier failover": ([], silence(revoked_by="move0"), False),
            "a report of another lease": ([], silence(id="lease0"), False),
            "no failover": ([with_volume(move=None)], silence(revoked_by=""), False),
            "a cancelled failover": ([moving(MOVE_PHASE_CANCELLED)], silence(), False),
            "a shorter delay that the source has not seen": (
                [with_policy(failover_after_s=20)],
                silence(ALMOST_S, ALMOST_S),
                False,
            ),
        }
    ),
)
def test_a_lease_has_ended_once_both_renewers_have_revoked_it_and_waited(
    changes, observed, expected
):
    assert has_ended(cluster(armed, moving(), *changes).volume, observed) is expected


@pytest.mark.parametrize(
    ("change", "expected"),
    **cases(
        {
            "ended": (with_lease(ended_for="move1"), True),
            "never armed, so the failover was forced": (with_lease(armed_epoch=0), True),
            "not ended": (with_lease(), False),
            "ended for an earlier failover": (with_lease(ended_for="move0"), False),
            "armed in an earlier epoch": (with_status(epoch=EPOCH + 1), False),
            "no longer wanted": (with_policy(failover=FAILOVER_MODE_MANUAL), False),
        }
    ),
)
def test_a_failover_waits_for_every_armed_lease_of_its_group(change, expected):
    ended = cluster(armed, moving(), with_lease(ended_for="move1")).volume
    assert are_fenced([ended, cluster(armed, moving(), change).volume]) is expected


@pytest.mark.parametrize(
    ("changes", "leader_s", "expected"),
    **cases(
        {
            "down": ([down("a")], FAILOVER_AFTER_S, True),
            "not connected to a new leader": ([connecting("a")], FAILOVER_AFTER_S, True),
            "no longer in the swarm": ([removed("a")], FAILOVER_AFTER_S, True),
            "down for less than the delay": ([down("a")], ALMOST_S, False),
            "silent but connected": ([], 1e6, False),
            "down without a lease": ([down("a"), with_status(lease=None)], 1e6, False),
        }
    ),
)
def test_a_source_is_overdue_when_it_is_disconnected_and_silent(changes, leader_s, expected):
    made = cluster(armed, *changes)
    assert is_overdue(made.volume, Silence(leader_s, None), made.nodes) is expected


def copy_from(ago_s):
    return with_status(snapshot={"id": "s1", "taken_at_ms": NOW_MS - ago_s * 1000})


@pytest.mark.parametrize(
    ("changes", "observed", "cause"),
    **cases(
        {
            "nothing": ([], silence(), None),
            "never armed": ([with_lease(armed_epoch=0)], silence(), "confirmed its fence"),
            "armed in an earlier epoch": (
                [with_status(epoch=EPOCH + 1)],
                silence(),
                "confirmed its fence",
            ),
            "the standby does not report": ([], NO_REPORT, "so is the standby node b"),
            "the standby renews": ([], silence(1e6, ALMOST_S), "may still hold a lease from b"),
            "a copy of exactly max_age": ([copy_from(660)], silence(), None),
            "an older copy": ([copy_from(661)], silence(), "max_age (600 s)"),
            "a configured max_age": (
                [copy_from(161), with_policy(max_age_s=100)],
                silence(),
                "max_age (100 s)",
            ),
            "the outage does not age the copy": ([copy_from(9000)], silence(8400, 8400), None),
            "writes under the standby's renewals do": (
                [copy_from(9000)],
                silence(8400, FAILOVER_AFTER_S),
                "max_age",
            ),
        }
    ),
)
def test_what_prevents_an_automatic_failover(changes, observed, cause):
    made = cluster(armed, down("a"), *changes)
    obstacle = failover_obstacle(made.volume, observed, made.nodes, NOW_MS)
    assert obstacle is None if cause is None else cause in obstacle.error
