"""A node's stored leases, and what its standby role makes of them."""

import pytest

from swarmpy.agent.storage.leases.node import decode
from swarmpy.agent.storage.leases.witness import Witness
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import StorageCorrupt
from swarmpy.pb.leases_pb2 import LeaseRenewal, StoredLeases, WitnessedLease
from tests.agent.leases.make_golden import GOLDEN, LEASES, OTHER


def test_format_1_is_read_and_a_newer_one_is_refused() -> None:
    assert decode(GOLDEN.read_bytes()) == LEASES
    with pytest.raises(StorageCorrupt, match="newer swarmpy"):
        decode(StoredLeases(format=2).SerializeToString())


def test_a_standby_renews_only_for_the_source_and_reports_only_a_stored_revocation() -> None:
    witness, request = Witness(SystemClock()), LeaseRenewal(lease_ids=[OTHER.id, "unknown"])
    valid = [WitnessedLease(terms=OTHER)]
    witness.replace(valid)
    assert witness.renew(OTHER.source_node_id, request).lease_ids == [OTHER.id]
    assert not witness.renew("another node", request).lease_ids
    witness.replace(LEASES.witnessed)
    assert not witness.renew(OTHER.source_node_id, request).lease_ids
    assert [one.revoked_by for one in witness.report(valid)] == [""]
    assert [one.revoked_by for one in witness.report(LEASES.witnessed)] == ["move1"]
