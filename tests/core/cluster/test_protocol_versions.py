"""Two nodes use the highest protocol version they have in common."""

import pytest

from swarmpy.core.cluster.protocol_versions import (
    SUPPORTED,
    VersionRange,
    alpn_names,
    from_wire,
    negotiate,
    to_wire,
)
from swarmpy.pb.types_pb2 import ProtocolVersions


@pytest.mark.parametrize(
    ("one", "other", "version"),
    [((1, 1), (1, 1), 1), ((1, 2), (1, 1), 1), ((1, 3), (2, 5), 3), ((1, 2), (3, 3), None)],
)
def test_both_ends_choose_the_highest_common_version(one, other, version):
    assert negotiate(VersionRange(*one), VersionRange(*other)) == version
    assert negotiate(VersionRange(*other), VersionRange(*one)) == version


def test_a_peer_that_lists_nothing_supports_version_1_of_everything():
    assert from_wire([]) == dict.fromkeys(["raft", "dispatcher", "gossip", "tunnel"], (1, 1))


def test_protocols_that_only_a_newer_peer_knows_are_ignored():
    unknown = ProtocolVersions(protocol="future", min_version=1, max_version=1)
    assert from_wire([*to_wire(SUPPORTED), unknown]) == SUPPORTED


def test_alpn_names_start_with_the_newest_version():
    names = alpn_names("raft", {"raft": VersionRange(1, 2)})
    assert names == ["swarmpy-raft/2", "swarmpy-raft/1"]
