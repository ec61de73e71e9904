"""When a volume is reattached automatically, and which requests of an operator are refused."""

import pytest

from swarmpy.core.model.actions import EndTask, SetDesiredState, SetVolumeNodes
from swarmpy.core.storage.volumes.reattach import check_reattach, reconcile
from swarmpy.errors import InUse, WrongState
from swarmpy.pb.objects_pb2 import Node, Task, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VolumeSpec
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    NODE_STATE_READY,
    NODE_STATE_UNKNOWN,
    TASK_STATE_PENDING,
    TASK_STATE_RUNNING,
)
from swarmpy.pb.volume_move_pb2 import VolumeCopy


def node(node_id, hostname, joined_ms, state=NODE_STATE_READY):
    row = Node(id=node_id, created_at_ms=joined_ms)
    row.description.hostname = row.status.address = hostname
    row.status.state = state
    return row


def volume(*candidates, confirmed_at_ms=0, copies=()):
    return Volume(
        id="v",
        created_at_ms=100,
        spec=VolumeSpec(name="data", scope=VOLUME_SCOPE_PINNED),
        node_ids=["old"],
        candidate_node_ids=candidates,
        confirmed_at_ms=confirmed_at_ms,
        copies=copies,
    )


def task(task_id, state, **fields):
    row = Task(id=task_id, node_id="old", slot=1, desired_state=TASK_STATE_RUNNING, **fields)
    row.status.state = state
    return row


OLD_UP, OLD_DOWN = node("old", "h2", 10), node("old", "h2", 10, NODE_STATE_DOWN)
REJOINED, OTHER, MEMBER = node("new", "h2", 200), node("other", "h3", 200), node("early", "h3", 10)
WRITER = task("writer", TASK_STATE_RUNNING, volumes={"data": "v"})

CASES = {
    "owner removed": (volume("other"), [OTHER], "other"),
    "owner down, host rejoined": (volume("new"), [OLD_DOWN, REJOINED], "new"),
    "owner down, other host": (volume("other"), [OLD_DOWN, OTHER], "old"),
    "owner ready": (volume("new"), [OLD_UP, REJOINED], "old"),
    "owner state unknown": (
        volume("new"), [node("old", "h2", 10, NODE_STATE_UNKNOWN), REJOINED], "old",
    ),
    "a move left an outdated copy on the holder's host": (
        volume("other", copies=[VolumeCopy(node_id="left", hostname="h3", has_volume=True)]),
        [OTHER], "old",
    ),
    "two holders": (volume("new", "other"), [REJOINED, OTHER], "old"),
    "second holder left": (volume("left", "other"), [OTHER], "old"),
    "holder is an earlier member": (volume("early"), [MEMBER], "old"),
    "copy is older than the owner's data": (volume("other", confirmed_at_ms=300), [OTHER], "old"),
    "holder is down": (volume("new"), [node("new", "h2", 200, NODE_STATE_DOWN)], "old"),
    "no holder": (volume(), [REJOINED], "old"),
}  # fmt: skip


@pytest.mark.parametrize(("row", "nodes", "expected"), CASES.values(), ids=CASES)
def test_only_an_unambiguous_holder_gets_the_volume(row, nodes, expected):
    actions = reconcile(row, {one.id: one for one in nodes}, [], 1000)
    moves = [one.node_id for one in actions if isinstance(one, SetVolumeNodes)]
    assert moves == ([] if expected == "old" else [expected])


def test_reattaching_ends_the_tasks_that_use_or_wait_for_the_volume_and_no_others():
    tasks = [
        WRITER,
        task("waiting", TASK_STATE_PENDING, bound_by="logs, data"),
        task("unrelated", TASK_STATE_RUNNING),
    ]
    actions = list(reconcile(volume("new"), {"old": OLD_DOWN, "new": REJOINED}, tasks, 1000))
    stopped = {one.task_id for one in actions if isinstance(one, SetDesiredState)}
    assert stopped == {"writer", "waiting"}
    assert [one.task_id for one in actions if isinstance(one, EndTask)] == ["writer"]


def test_candidates_that_left_are_forgotten_while_the_owner_works():
    actions = reconcile(volume("left", "other"), {"old": OLD_UP, "other": OTHER}, [], 1000)
    assert list(actions) == [SetVolumeNodes("v", "old", ("other",), 0)]


@pytest.mark.parametrize(
    ("target", "owner", "error", "remedy"),
    [
        (MEMBER, None, WrongState, "volume ls"),
        (node("new", "h2", 200, NODE_STATE_DOWN), None, WrongState, "start h2"),
        (OTHER, OLD_UP, InUse, "service scale"),
        (OTHER, OLD_DOWN, InUse, "node rm old"),
    ],
    ids=["no data", "holder down", "writer runs", "writer may run"],
)
def test_an_unsafe_request_is_refused(target, owner, error, remedy):
    with pytest.raises(error) as raised:
        check_reattach(volume("new", "other"), target, owner, [WRITER])
    assert remedy in raised.value.remedy
