"""Stored rows keep their meaning. A renumbered copy state, for example, would delete data."""

from swarmpy.pb.transaction_pb2 import Changes
from tests.store.make_golden import (
    BOUND_ROWS,
    BOUND_VOLUME_ROWS,
    DERIVED_ROWS,
    DERIVED_VOLUME_ROWS,
    ROWS,
    VOLUME_ROWS,
)


def test_volumes_of_format_1_keep_their_hold_move_and_copies() -> None:
    assert Changes.FromString(VOLUME_ROWS.read_bytes()).volume == ROWS


def test_volumes_of_format_2_keep_their_binding_identity_and_claim() -> None:
    assert Changes.FromString(BOUND_VOLUME_ROWS.read_bytes()).volume == BOUND_ROWS


def test_volumes_of_format_3_keep_their_host_path_and_slot() -> None:
    assert Changes.FromString(DERIVED_VOLUME_ROWS.read_bytes()).volume == DERIVED_ROWS
