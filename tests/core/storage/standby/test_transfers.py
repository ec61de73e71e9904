"""Which node may receive a volume's data."""

import pytest

from swarmpy.core.storage.standby.transfers import (
    may_receive,
    parse_steps_subject,
    send_subject,
    steps_subject,
)
from tests.core.storage.standby.builders import (
    EPOCH,
    cases,
    cluster,
    volume,
    with_status,
    with_volume,
)

SUBJECT = send_subject(volume(), "s2", "s1")


@pytest.mark.parametrize(
    ("changes", "streams"),
    **cases(
        {
            "a standby": ([], [("b", "a")]),
            "a standby and its successor": (
                [with_status(next_node_id="c")],
                [("b", "a"), ("c", "a")],
            ),
            "no standby": ([with_status(node_id="")], []),
            "a later epoch": ([with_status(epoch=EPOCH + 1)], []),
            "another volume": ([with_volume(id="log")], []),
        }
    ),
)
def test_only_a_standby_receives_and_only_from_the_source_of_its_epoch(changes, streams):
    row, ids = cluster(*changes).volume, ("a", "b", "c", "")
    pairs = [(caller, server) for caller in ids for server in ids]
    assert [pair for pair in pairs if may_receive(row, *pair, SUBJECT)] == streams


def test_an_epoch_is_not_matched_by_its_first_digits():
    later = cluster(with_status(epoch=EPOCH * 10)).volume
    assert not may_receive(volume(), "b", "a", send_subject(later, "s2", "s1"))


def test_a_removed_volume_is_sent_to_no_node():
    assert not may_receive(None, "b", "a", SUBJECT)


def test_the_subject_of_steps_lists_the_volumes():
    assert parse_steps_subject(steps_subject([volume("data"), volume("log")])) == ["data", "log"]
