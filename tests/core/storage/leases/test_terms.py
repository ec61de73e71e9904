"""Whether a volume has a lease, how long it lasts, and when it is armed."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.model.standby import MIN_FAILOVER_AFTER_S, is_fenced
from swarmpy.core.network.kubernetes_service import HOST_NETWORK
from swarmpy.core.storage.leases import terms as rules
from swarmpy.pb import volume_move_pb2 as moves
from swarmpy.pb.leases_pb2 import HeldLease
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.standby_pb2 import FAILOVER_MODE_MANUAL, VOLUME_STORAGE_DIRECTORY, VolumeLease
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER
from tests.core.storage.standby.builders import (
    EPOCH,
    armed,
    cases,
    cluster,
    down,
    moving,
    removed,
    terms,
    with_description,
    with_lease,
    with_policy,
    with_status,
    with_volume,
)

MANUAL = with_policy(failover=FAILOVER_MODE_MANUAL)
UNARMED = with_lease(armed_epoch=0)
FENCED = HeldLease(lease_id="lease1", fenced=True)
delays_s = st.floats(MIN_FAILOVER_AFTER_S, 1e7)


@given(delay_s=delays_s, clock_rate=st.floats(0.9, 1.1))
def test_a_source_with_a_clock_10_percent_slow_has_3_s_left_for_fencing(delay_s, clock_rate):
    ends_after_s = rules.duration_s(terms(failover_after_s=delay_s)) / clock_rate
    assert ends_after_s + 3 <= delay_s


@given(delay_s=delays_s)
def test_a_lease_outlasts_seven_lost_renewals(delay_s):
    lease = terms(failover_after_s=delay_s)
    assert 1 < rules.renewal_interval_s(lease) <= min(5, rules.duration_s(lease) / 8)


def test_the_default_lease_lasts_51_s():
    assert rules.duration_s(terms()) == 51


def test_only_the_fencing_and_committing_phases_of_a_failover_revoke_a_lease():
    revoking = {
        (kind, phase): rules.revoked_by(cluster(moving(phase, kind)).volume)
        for kind in moves.MoveKind.values()
        for phase in moves.MovePhase.values()
    }
    assert {key: move_id for key, move_id in revoking.items() if move_id} == {
        (moves.MOVE_KIND_FAILOVER, moves.MOVE_PHASE_FENCING): "move1",
        (moves.MOVE_KIND_FAILOVER, moves.MOVE_PHASE_COMMITTING): "move1",
    }


@pytest.mark.parametrize(
    ("changes", "expected"),
    **cases(
        {
            "manual failover": ([], False),
            "no lease yet": ([armed, with_status(lease=None)], True),
            "on no node yet": ([armed, with_status(lease=None), with_volume(node_ids=[])], False),
            "a lease that is no longer wanted": ([armed, MANUAL], True),
        }
    ),
)
def test_which_volumes_concern_leases(changes, expected):
    assert rules.concerns_leases(cluster(*changes).volume) is expected


def workers(*node_ids):
    return lambda made: [setattr(made.nodes[k].spec, "role", NODE_ROLE_WORKER) for k in node_ids]


@pytest.mark.parametrize(
    ("change", "cause"),
    **cases(
        {
            "three managers": (workers("d"), None),
            "a manager is down": (down("c"), None),
            "a third node cannot fence": (with_description("c", fence_error="no nft"), None),
            "no standby yet": (with_status(node_id=""), None),
            "two managers": (workers("c", "d"), "needs 3 managers"),
            "two nodes": (removed("c", "d"), "the swarm has 2"),
            "the source cannot fence": (with_description("a", fence_error="no nft"), "a: no nft"),
            "the standby cannot fence": (with_description("b", fence_error="no nft"), "b: no nft"),
            "no transfer port": (with_description("b", listeners=[]), "port is disabled"),
        }
    ),
)
def test_a_lease_needs_three_managers_and_two_nodes_that_can_fence(change, cause):
    made = cluster(armed, change)
    obstacle = rules.lease_obstacle(made.volume, made.nodes, [])
    assert obstacle is None if cause is None else cause in obstacle.error


@pytest.mark.parametrize(
    ("network", "driver", "can_be_fenced"),
    [("back", "overlay", True), ("outside", "host", False), (HOST_NETWORK, "", False)],
)
def test_a_task_on_the_host_network_prevents_a_lease(network, driver, can_be_fenced):
    spec, made = TaskSpec(networks=[{"network": network}]), cluster(armed)
    found = rules.network_obstacle("db", spec, lambda _: [Network(spec={"driver": driver})])
    assert (found is None) is can_be_fenced
    assert rules.lease_obstacle(made.volume, made.nodes, [found] if found else []) == found


@pytest.mark.parametrize(
    ("change", "expected"),
    **cases(
        {
            "unchanged": (with_policy(), terms()),
            "before the first snapshot": (with_status(snapshot=None), terms()),
            "a successor is not the standby yet": (with_status(next_node_id="c"), terms()),
            "another delay": (with_policy(failover_after_s=25), terms(failover_after_s=25)),
            "another epoch": (with_status(epoch=9), terms(epoch=9)),
            "another standby": (with_status(node_id="c"), terms(standby_node_id="c")),
            "another source": (with_volume(node_ids=["c"]), terms(source_node_id="c")),
            "manual failover": (MANUAL, None),
            "no standby": (with_status(node_id=""), None),
            "no source": (with_volume(node_ids=[]), None),
            "not converted yet": (with_volume(storage=VOLUME_STORAGE_DIRECTORY), None),
            "being removed": (with_volume(removing=True), None),
        }
    ),
)
def test_the_wanted_terms_follow_the_volume(change, expected):
    assert rules.wanted_terms(cluster(armed, change).volume, None) == expected


def test_an_obstacle_leaves_no_terms():
    assert rules.wanted_terms(cluster(armed).volume, rules.Obstacle("error", "remedy")) is None


def after_report(volume, held, new_id="lease2"):
    return rules.after_report(volume, rules.wanted_terms(volume, None), held, lambda: new_id)


@pytest.mark.parametrize(
    ("changes", "held", "expected"),
    **cases(
        {
            "the first call": ([with_status(lease=None)], None, ("lease2", 0)),
            "not held yet": ([UNARMED], None, ("lease1", 0)),
            "held without a fence": ([UNARMED], HeldLease(lease_id="lease1"), ("lease1", 0)),
            "the fence of another lease": (
                [UNARMED],
                HeldLease(lease_id="lease0", fenced=True),
                ("lease1", 0),
            ),
            "the fence is confirmed": ([UNARMED], FENCED, ("lease1", EPOCH)),
            "the fence is confirmed again": ([], FENCED, ("lease1", EPOCH)),
            "the fence has failed": ([], HeldLease(lease_id="lease1"), ("lease2", 0)),
            "the source has forgotten the lease": ([], None, ("lease2", 0)),
            "another delay": ([with_policy(failover_after_s=25)], FENCED, ("lease2", 0)),
            "another epoch": ([with_status(epoch=9)], FENCED, ("lease2", 0)),
            "no longer wanted": ([MANUAL], FENCED, ("", 0)),
        }
    ),
)
def test_a_lease_is_armed_only_while_its_source_confirms_the_fence(changes, held, expected):
    lease = after_report(cluster(armed, *changes).volume, held)
    assert (lease.terms.id, lease.armed_epoch) == expected


@pytest.mark.parametrize("held", [None, FENCED], ids=["not held", "fenced"])
def test_no_report_changes_a_lease_during_a_failover(held):
    volume = cluster(armed, moving(), MANUAL, with_lease(ended_for="move1")).volume
    assert after_report(volume, held) == VolumeLease(
        terms=terms(), armed_epoch=EPOCH, ended_for="move1"
    )


@pytest.mark.parametrize("seed", range(20))
def test_an_id_keeps_its_terms_and_is_never_armed_again_once_disarmed(seed):
    """Otherwise a delayed report could arm a lease whose fence no longer exists."""
    rng, made = random.Random(seed), cluster(armed)
    volume, terms_by_id, disarmed = made.volume, {"lease1": terms()}, set()
    for step in range(200):
        before = volume.standby.lease.terms.id if volume.standby.lease.armed_epoch else None
        if rng.random() < 0.2:
            epoch = with_status(epoch=volume.standby.epoch + 1, node_id=rng.choice("bcd"))
            delay = with_policy(failover_after_s=rng.choice((20, 60)))
            rng.choice((epoch, delay, with_policy(failover=rng.randrange(2))))(made)
        held = HeldLease(lease_id=rng.choice(list(terms_by_id)[-2:]), fenced=rng.random() < 0.8)
        lease = after_report(volume, held, f"new{step}")
        with_status(lease=lease)(made)

        if lease.terms.id:
            assert terms_by_id.setdefault(lease.terms.id, lease.terms) == lease.terms
        if is_fenced(volume):
            assert (held.lease_id, held.fenced) == (lease.terms.id, True)
            assert lease.terms.id not in disarmed
        else:
            disarmed.add(before)
