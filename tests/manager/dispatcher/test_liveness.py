"""A node is down after exactly three missed heartbeats, and ready again with its next message."""

import asyncio

import pytest

from swarmpy.core.cluster.gossip_profile import DAEMON_ABSENT
from swarmpy.core.cluster.restart import RESTART_GRACE_S, failed_daemon_grace_s
from swarmpy.manager.dispatcher.liveness import state_changes
from swarmpy.manager.settings import ManagerSettings
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_DEAD, GOSSIP_STATE_LEFT, GossipEndpoint, GossipState
from swarmpy.pb.objects_pb2 import Config, Task, Volume
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    NODE_STATE_READY,
    NODE_STATE_UNKNOWN,
    TASK_STATE_ASSIGNED,
    GossipKey,
    GossipKeyRing,
    NodeState,
)
from tests.manager.fake_agent import Swarm
from tests.manager.fake_quorum import FakeQuorum
from tests.manager.one_manager import leader_context, put
from tests.support import builders
from tests.support.fakes.neighbours import FakeGossip, FakeNeighbours

PERIOD_S = 2.0
TAKEOVER_S = ManagerSettings().takeover_s


def state_of(swarm: Swarm, node_id: str) -> NodeState.ValueType:
    return swarm.ctx.store.view.nodes.get(node_id).status.state


def event_reasons(swarm: Swarm, node_id: str) -> list[str]:
    return [
        event.reason
        for event in swarm.ctx.store.view.events.by("object_id", node_id)
        if not event.problem
    ]


async def test_a_silent_node_is_down_after_three_periods_and_not_earlier(swarm: Swarm) -> None:
    await swarm.connect("w1")
    await swarm.clock.advance(3 * PERIOD_S - 0.1)
    assert state_of(swarm, "w1") == NODE_STATE_READY
    await swarm.clock.advance(PERIOD_S / 2 + 0.1)
    assert state_of(swarm, "w1") == NODE_STATE_DOWN
    assert event_reasons(swarm, "w1")[-1] == "NodeDown"


async def test_a_node_that_is_sent_large_configs_has_longer_for_its_heartbeat(swarm: Swarm) -> None:
    configs = [Config(id=f"c{n}", spec={"name": f"c{n}", "data": bytes(8 << 20)}) for n in range(3)]
    task = Task(id="t1", node_id="w1", status={"state": TASK_STATE_ASSIGNED})
    task.spec.containers.add(configs=[{"id": row.id, "name": row.id} for row in configs])
    await put(swarm.ctx.store, configs=configs, tasks=[task])
    await swarm.connect("w1")
    for elapsed_s in range(1, 15):
        await swarm.clock.advance(1.0)
        if elapsed_s <= 11:  # 24 MiB may take 12 s
            assert state_of(swarm, "w1") == NODE_STATE_READY
    assert state_of(swarm, "w1") == NODE_STATE_DOWN


async def test_heartbeats_keep_a_node_up_and_are_never_stored(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    other = await swarm.connect("w2")
    other_manager = await swarm.connect("m1")
    await swarm.clock.advance(0.1)
    before = swarm.ctx.store.index
    for _ in range(20):
        await swarm.clock.advance(PERIOD_S)
        for sender in (agent, other, other_manager):
            sender.heartbeat(swarm.ctx.now_ms)
    assert state_of(swarm, "w1") == NODE_STATE_READY
    assert swarm.ctx.store.index == before


async def test_a_down_node_is_ready_after_its_next_heartbeat(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    await swarm.clock.advance(4 * PERIOD_S)
    assert state_of(swarm, "w1") == NODE_STATE_DOWN
    agent.heartbeat(swarm.ctx.now_ms)
    await swarm.clock.advance(PERIOD_S)
    assert state_of(swarm, "w1") == NODE_STATE_READY
    assert event_reasons(swarm, "w1")[-2:] == ["NodeDown", "NodeReady"]


async def test_a_reconnecting_node_is_ready_after_its_hello(swarm: Swarm) -> None:
    await swarm.clock.advance(TAKEOVER_S + PERIOD_S)
    assert state_of(swarm, "w1") == NODE_STATE_DOWN
    await swarm.connect("w1")
    assert state_of(swarm, "w1") == NODE_STATE_READY


async def test_a_new_leader_waits_longer_for_nodes_that_have_not_connected(swarm: Swarm) -> None:
    await swarm.clock.advance(TAKEOVER_S - PERIOD_S)
    assert state_of(swarm, "w1") != NODE_STATE_DOWN
    await swarm.clock.advance(2 * PERIOD_S)
    assert state_of(swarm, "w1") == NODE_STATE_DOWN


async def test_a_stalled_leader_marks_no_node_down(swarm: Swarm) -> None:
    await swarm.connect("w1")
    await swarm.clock.jump(60)
    assert state_of(swarm, "w1") == NODE_STATE_READY
    await swarm.clock.advance(4 * PERIOD_S)
    assert state_of(swarm, "w1") == NODE_STATE_DOWN, "the timeout restarts after the stall"


async def test_time_by_which_the_leader_runs_late_does_not_count(swarm: Swarm) -> None:
    await swarm.connect("w1")
    for _ in range(5):
        await swarm.clock.jump(1.5 * PERIOD_S)
    assert state_of(swarm, "w1") == NODE_STATE_READY
    await swarm.clock.advance(PERIOD_S)
    assert state_of(swarm, "w1") == NODE_STATE_DOWN, "the time between the delays counts"


@pytest.fixture
async def slow_leader():
    """A swarm with the node w1, and the quorum with which a test delays its commits."""
    quorum = FakeQuorum()
    ctx = await leader_context(quorum=quorum)
    await put(ctx.store, nodes=[builders.node("w1")])
    swarm = Swarm(ctx)
    yield swarm, quorum
    await swarm.close()


async def test_a_node_stays_up_while_the_leader_stores_its_report(slow_leader) -> None:
    swarm, quorum = slow_leader
    agent = await swarm.connect("w1")
    quorum.proposing = slow_commit = asyncio.Event()
    agent.send(disk={"pressure": "the disk is 95% full"})
    await swarm.clock.advance(0)
    quorum.proposing = None
    for _ in range(5):
        agent.heartbeat(swarm.ctx.now_ms)
        await swarm.clock.advance(PERIOD_S)
    assert state_of(swarm, "w1") == NODE_STATE_READY
    slow_commit.set()
    await swarm.clock.advance(4 * PERIOD_S)
    assert event_reasons(swarm, "w1") == ["DiskPressure", "NodeDown"]


async def test_a_restarted_node_stays_up_while_the_leader_stores_its_hello(slow_leader) -> None:
    swarm, quorum = slow_leader
    (await swarm.connect("w1")).disconnect()
    async with swarm.ctx.store.update() as tx:
        with tx.nodes.edit("w1") as node:
            node.status.restart_announced_ms = swarm.ctx.now_ms
    await swarm.clock.advance(5 * PERIOD_S)
    quorum.acknowledging = late_result = asyncio.Event()
    await swarm.connect("w1")
    quorum.acknowledging = None
    assert not swarm.ctx.store.view.nodes.get("w1").status.restart_announced_ms
    await swarm.clock.advance(PERIOD_S)
    late_result.set()
    await swarm.clock.advance(PERIOD_S)
    assert event_reasons(swarm, "w1") == []
    await swarm.clock.advance(3 * PERIOD_S)
    assert event_reasons(swarm, "w1") == ["NodeDown"], "the usual timeout applies again"


async def test_a_reconnecting_node_stays_up_until_its_hello_is_committed(slow_leader) -> None:
    swarm, quorum = slow_leader
    (await swarm.connect("w1")).disconnect()
    await swarm.clock.advance(2 * PERIOD_S)
    quorum.proposing = slow_commit = asyncio.Event()
    await swarm.connect("w1", cpus=2)
    quorum.proposing = None
    await swarm.clock.advance(2 * PERIOD_S)
    slow_commit.set()
    await swarm.clock.advance(PERIOD_S)
    assert event_reasons(swarm, "w1") == []


async def test_a_down_node_is_not_ready_before_its_hello_is_committed(slow_leader) -> None:
    swarm, quorum = slow_leader
    (await swarm.connect("w1")).disconnect()
    await swarm.clock.advance(4 * PERIOD_S)
    quorum.proposing = slow_commit = asyncio.Event()
    await swarm.connect("w1", cpus=2)
    quorum.proposing = None
    await swarm.clock.advance(PERIOD_S)
    assert state_of(swarm, "w1") == NODE_STATE_DOWN
    slow_commit.set()
    await swarm.clock.advance(0)
    assert state_of(swarm, "w1") == NODE_STATE_READY


@pytest.mark.parametrize(
    ("stored", "quiet_s", "connected", "expected"),
    [
        pytest.param(NODE_STATE_UNKNOWN, 1.0, True, NODE_STATE_READY, id="first message"),
        pytest.param(NODE_STATE_UNKNOWN, 1.0, False, None, id="grace under a new leader"),
        pytest.param(NODE_STATE_UNKNOWN, 6.0, False, NODE_STATE_DOWN, id="grace is over"),
        pytest.param(NODE_STATE_READY, 5.9, True, None, id="not quite silent enough"),
        pytest.param(NODE_STATE_READY, 6.0, True, NODE_STATE_DOWN, id="silent on an open stream"),
        pytest.param(NODE_STATE_DOWN, 60.0, False, None, id="already down"),
    ],
)
def test_only_differences_are_stored(
    stored: NodeState.ValueType,
    quiet_s: float,
    connected: bool,
    expected: NodeState.ValueType | None,
) -> None:
    node = builders.node("w1", state=stored)
    changes = state_changes(
        [node],
        {"w1": quiet_s},
        timeout_s=6.0,
        dead_timeout_s=2.0,
        connected=["w1"] if connected else [],
        dead=[],
    )
    assert changes.get("w1") == expected


async def start_gossip(swarm: Swarm, nodes: int) -> FakeGossip:
    """Connect w1, w2 and so on, and add them all to the leader's gossip membership."""
    neighbours = swarm.ctx.neighbours
    assert isinstance(neighbours, FakeNeighbours)
    ring = GossipKeyRing(keys=[GossipKey(id=1, key=bytes(32))], primary_id=1)
    neighbours.set_keys(ring)
    for number in range(1, nodes + 1):
        name = f"w{number}"
        if name not in swarm.ctx.store.view.nodes:
            await put(swarm.ctx.store, nodes=[builders.node(name)])
        await swarm.connect(name)
        FakeNeighbours(neighbours.gossip, name, f"{name}:7947").set_keys(ring)
    return neighbours.gossip


@pytest.mark.parametrize("state", [GOSSIP_STATE_DEAD, GOSSIP_STATE_LEFT], ids=["dead", "left"])
async def test_a_node_that_gossip_reports_gone_is_down_after_one_period(
    swarm: Swarm, state: GossipState.ValueType
) -> None:
    gossip = await start_gossip(swarm, 1)
    gossip.set_state("w1", state)
    await swarm.clock.advance(PERIOD_S - 0.1)
    assert state_of(swarm, "w1") == NODE_STATE_READY
    await swarm.clock.advance(PERIOD_S / 2 + 0.1)
    assert state_of(swarm, "w1") == NODE_STATE_DOWN


@pytest.mark.parametrize("end", ["timeout", "host failure"])
async def test_a_node_that_serves_without_its_daemon_gets_the_restart_grace_period(
    swarm: Swarm, end: str
) -> None:
    await swarm.connect("w1")
    gossip = await start_gossip(swarm, 0)
    member = FakeNeighbours(gossip, "w1", "w1:7947")
    member.set_keys(swarm.ctx.neighbours.keys)
    member.put_all([GossipEndpoint(network_id=DAEMON_ABSENT, task_id="w1")])
    await swarm.clock.advance(RESTART_GRACE_S / 4)
    member.put_all([])  # the next daemon gossips before it has a session
    await swarm.clock.advance(RESTART_GRACE_S / 4)
    assert state_of(swarm, "w1") == NODE_STATE_READY
    if end == "host failure":
        gossip.kill("w1")
    await swarm.clock.advance(PERIOD_S + (0 if end != "timeout" else RESTART_GRACE_S / 2))
    assert state_of(swarm, "w1") == NODE_STATE_DOWN


def test_the_grace_period_of_a_failed_daemon_delays_no_failover() -> None:
    volume = Volume(standby={"lease": {"terms": {"source_node_id": "w1", "failover_after_s": 20}}})
    assert [failed_daemon_grace_s(key, [volume]) for key in ("w1", "w2")] == [20, RESTART_GRACE_S]


async def test_heartbeats_override_gossip(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    gossip = await start_gossip(swarm, 0)
    FakeNeighbours(gossip, "w1", "w1:7947").set_keys(swarm.ctx.neighbours.keys)
    gossip.kill("w1")
    for _ in range(6):
        agent.heartbeat(swarm.ctx.now_ms)
        await swarm.clock.advance(PERIOD_S / 2)
    assert state_of(swarm, "w1") == NODE_STATE_READY


async def test_an_uncertain_death_waits_for_heartbeats(swarm: Swarm) -> None:
    gossip = await start_gossip(swarm, 1)
    gossip.kill("w1", certain=False)
    await swarm.clock.advance(2 * PERIOD_S)
    assert state_of(swarm, "w1") == NODE_STATE_READY


async def test_gossip_is_ignored_when_it_reports_many_deaths_at_once(swarm: Swarm) -> None:
    gossip = await start_gossip(swarm, 5)
    for name in ("w1", "w2", "w3"):
        gossip.kill(name)
    await swarm.clock.advance(2 * PERIOD_S)
    assert [state_of(swarm, name) for name in ("w1", "w2", "w3")] == [NODE_STATE_READY] * 3
    await swarm.clock.advance(2 * PERIOD_S)
    assert state_of(swarm, "w1") == NODE_STATE_DOWN, "the heartbeat timeout still applies"


@pytest.mark.parametrize(
    ("skews_s", "warnings"),
    [
        pytest.param([4] * 40, [], id="within the limit"),
        pytest.param([6] * 40, ["6 s ahead of"], id="ahead"),
        pytest.param([-6, -6.2] * 20, ["6 s behind"], id="behind"),
        pytest.param([0, -7, -6, 0] * 10, [], id="some heartbeats are late"),
        pytest.param([-6, -9, -12, -8] * 10, [], id="all heartbeats are late"),
    ],
)
async def test_only_a_steady_clock_skew_records_an_event(
    swarm: Swarm, skews_s: list[float], warnings: list[str]
) -> None:
    agent = await swarm.connect("w1")
    for skew_s in skews_s:
        agent.heartbeat(swarm.ctx.now_ms + round(skew_s * 1000))
        await swarm.clock.advance(PERIOD_S)
    events = swarm.ctx.store.view.events.by("object_id", "w1")
    assert [event.message for event in events if event.reason == "ClockSkew"] == [
        f"its clock is {warning} the manager's: run NTP on both" for warning in warnings
    ]
