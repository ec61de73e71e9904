"""Stored rows keep their meaning. A renumbered copy state, for example, would delete data."""

from swarmpy.pb.transaction_pb2 import Changes
from tests.store.make_golden import ROWS, VOLUME_ROWS


def test_volumes_of_format_1_keep_their_hold_move_and_copies() -> None:
    assert Changes.FromString(VOLUME_ROWS.read_bytes()).volume == ROWS
