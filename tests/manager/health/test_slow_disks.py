"""A slow disk explains a missing leader, and a node that seems to be down."""

import asyncio
from dataclasses import replace

import pytest

from swarmpy.errors import NoLeader
from swarmpy.manager.health.slow_disks import slow_disk_error, unless_disk_stalls
from swarmpy.manager.health.summary import health_of
from swarmpy.pb.gossip_pb2 import SlowDisk
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN
from tests.manager.fake_quorum import FakeQuorum
from tests.manager.health.states import snapshot
from tests.manager.one_manager import LEADER, leader_context
from tests.support import builders

SLOW, STALLED = SlowDisk(path="/state", write_s=4), SlowDisk(path="/state", write_s=30)


@pytest.mark.parametrize(
    ("disk", "severity"), [(SLOW, SEVERITY_WARNING), (STALLED, SEVERITY_CRITICAL)]
)
def test_a_disk_is_a_problem_before_the_leader_could_store_it(disk, severity):
    [problem] = health_of(replace(snapshot(), slow_disks={"n1": disk})).problems
    assert (problem.reason, problem.severity) == ("SlowDisk", severity)
    assert "/state" in problem.cause
    assert f"{disk.write_s} s" in problem.cause


def test_a_manager_with_a_stalled_disk_is_not_called_stopped():
    nodes = [builders.node("n1"), builders.node("n2", state=NODE_STATE_DOWN), builders.node("n3")]
    state = snapshot(("n1", "n2", "n3"), ("n1", "n3"), nodes=nodes)
    health = health_of(replace(state, slow_disks={"n2": STALLED}))
    causes = {one.reason: one.caused_by for one in health.problems}
    assert causes == {"SlowDisk": "", "QuorumAtRisk": "n2"}


async def test_a_leader_refuses_calls_only_while_raft_waits_for_its_disk():
    ctx = await leader_context()
    ctx = replace(ctx, slow_disks=lambda: {LEADER: STALLED})
    assert slow_disk_error(ctx) is None
    ctx = replace(ctx, is_consensus_blocked=lambda: True)
    assert "/state is stalled" in slow_disk_error(ctx).message


async def test_only_the_disk_of_a_manager_explains_a_missing_leader():
    quorum = FakeQuorum()
    ctx = await leader_context(quorum=quorum)
    quorum.set_leader(None)
    ctx = replace(ctx, slow_disks=lambda: {"worker": SLOW})
    assert slow_disk_error(ctx) is None
    ctx = replace(ctx, slow_disks=lambda: {LEADER: SLOW})
    assert f"on {LEADER}, the disk of /state is slow" in slow_disk_error(ctx).message


async def test_a_call_that_began_before_the_stall_ends_with_its_cause():
    ctx = await leader_context()
    ctx = replace(ctx, slow_disks=lambda: {LEADER: STALLED}, is_consensus_blocked=lambda: True)
    with pytest.raises(NoLeader, match="/state is stalled"):
        await unless_disk_stalls(ctx, asyncio.sleep(30))
