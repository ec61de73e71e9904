"""Which gossip members the leader tells the nodes to ignore, and how `status` lists a copy."""

import pytest

from swarmpy.core.cluster.foreign_members import KEPT_MS, next_foreign_members
from swarmpy.core.status.node import copy_problems, node_problems
from swarmpy.manager.dispatcher.duplicates import Duplicates
from swarmpy.manager.dispatcher.foreign_members import ForeignMemberRecorder
from swarmpy.manager.dispatcher.gossip_access import gossip_access_of
from swarmpy.pb.gossip_pb2 import GossipMember
from swarmpy.pb.objects_pb2 import Cluster, Node, NodeFault
from swarmpy.pb.recovery_pb2 import ForeignMember
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, NODE_STATE_READY
from tests.manager.one_manager import leader_context
from tests.support.fakes.neighbours import FakeNeighbours


def node(node_id, host, state=NODE_STATE_READY, faults=()):
    status = {"state": state, "gossip_address": f"{host}:7947", "faults": faults}
    return Node(id=node_id, status=status)


NODES = {"b": node("b", "10.0.0.2"), "c": node("c", "10.0.0.3", NODE_STATE_DOWN)}
# The member's id, its host, the leader that it names, and whether it is ignored.
CASES = {
    "a node": ("b", "10.0.0.2", "a", False),
    "the manager of a copy": ("new", "10.0.0.9", "new", True),
    "a worker of a copy": ("new", "10.0.0.9", "", True),
    "a removed node": ("removed", "10.0.0.9", "", False),
    "a node that has moved": ("b", "10.0.0.9", "", False),
    "a restored clone": ("b", "10.0.0.9", "b", True),
    "a restored clone at the address of a node that is down": ("b", "10.0.0.3", "b", True),
    "a recovery on a node": ("b", "10.0.0.2", "b", False),
    "a recovery on a node with a new address": ("c", "10.0.0.9", "c", False),
}


@pytest.mark.parametrize(("node_id", "host", "leader_id", "expected"), CASES.values(), ids=CASES)
def test_which_member_is_foreign(node_id, host, leader_id, expected):
    cluster = Cluster(removed_node_ids=["removed"])
    member = GossipMember(node_id=node_id, address=f"{host}:7947", leader_id=leader_id)
    found = next_foreign_members(cluster, NODES, [member], {"b"}.__contains__, 1)
    assert bool(found) == expected
    cluster.foreign_members.extend(found)
    assert next_foreign_members(cluster, NODES, [member], {"b"}.__contains__, 2) == found


def test_a_member_stays_listed_until_it_expires_or_a_node_has_the_address_of_a_clone():
    copy, clone = (ForeignMember(node_id=key, address="10.0.0.9:7947") for key in ("new", "b"))
    cluster = Cluster(foreign_members=[copy, clone])
    assert next_foreign_members(cluster, NODES, [], bool, 1) == [copy, clone]
    assert next_foreign_members(cluster, NODES, [], bool, KEPT_MS) == []
    joined = {**NODES, "d": node("d", "10.0.0.9")}
    assert next_foreign_members(cluster, joined, [], bool, 1) == [copy]


async def test_the_nodes_of_every_release_are_told_to_ignore_a_copy():
    ctx = await leader_context()
    copy = FakeNeighbours(ctx.neighbours.gossip, "copy", "spare:7947")
    for member in (ctx.neighbours, copy):
        member.set_keys(ctx.store.view.cluster.gossip_keys)
    await ForeignMemberRecorder(ctx, Duplicates(ctx)).run_once()
    access = gossip_access_of(ctx.store.view)
    assert list(access.removed_node_ids) == ["copy"]
    assert [member.address for member in access.foreign_members] == ["spare:7947"]


def test_a_copy_is_one_problem_of_the_swarm():
    running, ended = (NodeFault(reason="CopyOfSwarm", cause=cause) for cause in ("runs", "ended"))
    nodes = [
        node("a", "10.0.0.1", faults=[running]),
        node("b", "10.0.0.2", faults=[running]),
        node("c", "10.0.0.3", NODE_STATE_DOWN, faults=[ended]),
    ]
    assert [problem.cause for problem in copy_problems(nodes)] == ["runs"]
    assert list(node_problems(nodes[0])) == []
