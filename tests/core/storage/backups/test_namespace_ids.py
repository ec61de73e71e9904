"""Which snapshots of a namespace's name its members may read."""

import json
from pathlib import Path

import pytest

from swarmpy.core.storage.backups.snapshots import Snapshot, for_members
from swarmpy.pb.objects_pb2 import Stack

GOLDEN = json.loads((Path(__file__).parent / "golden/namespace-tags-1.json").read_text())
SNAPSHOTS = [
    Snapshot("tagged", 9000, GOLDEN),
    Snapshot("old", 1000, {"volume-id": "v"}),
    Snapshot("new", 5000, {}),
]
"""The last two are from a release that wrote no id."""


@pytest.mark.parametrize(
    ("stack", "volume_ids", "readable"),
    [
        ({"id": "first"}, (), "tagged new"),
        ({"id": "second"}, (), "new"),
        ({"id": "second"}, ("v",), "old new"),
        ({"id": "first", "first_created_at_ms": 1999}, (), "tagged old new"),
        ({"id": "second", "has_earlier_data": True}, (), "tagged old new"),
    ],
    ids=["its id", "another id", "has the volume", "continued after stack rm", "handed over"],
)
def test_members_read_only_the_snapshots_of_their_namespace(stack, volume_ids, readable):
    found = for_members(SNAPSHOTS, Stack(created_at_ms=4000, **stack), volume_ids)
    assert [one.id for one in found] == readable.split()
