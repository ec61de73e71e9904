"""Which node `machine add --replace` names, and which data it sets aside."""

from __future__ import annotations

import pytest

from swarmpy.cli.machine.replacement import find_lost, outdated_copies
from swarmpy.errors import Ambiguous, NotFound, WrongState
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, NODE_STATE_READY


def node(node_id, state):
    return Node(id=node_id, description={"hostname": "b"}, status={"state": state})


OLD = node("old", NODE_STATE_DOWN)
OLDER = node("older", NODE_STATE_DOWN)
NEW = node("new", NODE_STATE_READY)


@pytest.mark.parametrize(
    ("members", "former", "host_id"),
    [
        ([OLD], [OLDER], ""),
        ([OLD], [], "old"),
        ([], [OLDER, OLD], "old"),
        ([OLD, NEW], [OLDER], "new"),
        ([NEW], [OLDER, OLD], "new"),
    ],
    ids=["reinstalled", "stopped", "returning", "joined", "old node removed"],
)
def test_the_name_means_the_same_node_at_every_step(members, former, host_id):
    assert find_lost("b", members, former, host_id) == OLD


@pytest.mark.parametrize(
    ("members", "former", "error"),
    [([], [], NotFound), ([NEW], [OLD], WrongState), ([OLD, OLDER], [], Ambiguous)],
)
def test_only_one_node_that_is_down_can_be_replaced(members, former, error):
    with pytest.raises(error):
        find_lost("b", members, former, "")


BACKUP = {"snapshot_id": "s"}
COPIES = {
    "current": ("old", {"identity": "found", "backup": BACKUP}, False),
    "continued elsewhere": ("other", {"identity": "newer"}, True),
    "another copy than the node had": ("old", {"identity": "newer", "backup": BACKUP}, True),
    "all that is left": ("old", {"identity": "newer"}, False),
    "missing on its node": ("other", {"missing": "was removed"}, False),
    "left to the leader": ("other", {"standby": {"diverged": [{"node_id": "old"}]}}, False),
}


@pytest.mark.parametrize(("owner", "fields", "expected"), COPIES.values(), ids=COPIES)
def test_a_copy_is_set_aside_only_if_there_is_newer_data(owner, fields, expected):
    volume = Volume(id="v", node_ids=[owner], **fields)
    assert bool(outdated_copies([volume], OLD, {"v": "found"})) == expected
