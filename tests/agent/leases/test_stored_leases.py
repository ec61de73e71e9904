"""A node's stored leases, and what its standby role makes of them."""

import pytest

from swarmpy.agent.storage.leases.node import decode, encode
from swarmpy.agent.storage.leases.witness import Witness
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import StorageCorrupt
from swarmpy.pb.leases_pb2 import LeaseRenewal, StoredLeases, WitnessedLease
from tests.agent.leases.make_golden import GOLDEN, LEASES, OTHER, WITH_CHECKSUM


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


def test_a_file_with_a_checksum_is_refused_after_any_truncation_or_changed_byte() -> None:
    data = WITH_CHECKSUM.read_bytes()
    assert (encode(LEASES), decode(data)) == (data, LEASES)
    for at, byte in enumerate(data):
        for damaged in (data[:at], data[:at] + bytes([byte ^ 8]) + data[at + 1 :]):
            with pytest.raises(StorageCorrupt):
                decode(damaged)
