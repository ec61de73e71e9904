"""An agent first receives its full assignment set, and then only diffs."""

from itertools import count

import pytest

from swarmpy.errors import InvalidInput, NotLeader, PermissionDenied, Unavailable, WrongState
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.pacer import BURST
from swarmpy.manager.dispatcher.session import DIFF_ENTRIES, MAX_QUEUED_REQUESTS, Session
from swarmpy.manager.removal import record_node_removal
from swarmpy.manager.settings import ManagerSettings
from swarmpy.pb.dispatcher_pb2 import ClosedPorts, ManagerMessage
from swarmpy.pb.objects_pb2 import ClosedPort, Network
from swarmpy.pb.specs_pb2 import NetworkSpec
from swarmpy.pb.types_pb2 import (
    NODE_ROLE_MANAGER,
    NODE_ROLE_WORKER,
    PROTOCOL_TCP,
    TASK_STATE_ASSIGNED,
    TASK_STATE_FAILED,
    TASK_STATE_PENDING,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    PortBinding,
    PortConfig,
)
from tests.manager.fake_agent import FakeAgent, Swarm
from tests.manager.one_manager import leader_context, manager_peer, put, worker
from tests.manager.stopped_clock import settle
from tests.support import builders

DIFF_S = 0.03
WEB = builders.service(
    "s1", builders.service_spec("web", ports=[PortConfig(target=80, published=8080)])
)


async def assign(ctx: ManagerContext, task_id: str, node_id: str) -> None:
    await put(
        ctx.store, tasks=[builders.task(task_id, of=WEB, on=node_id, state=TASK_STATE_ASSIGNED)]
    )


async def test_an_agent_receives_a_welcome_then_the_full_set_then_diffs(swarm: Swarm) -> None:
    await put(swarm.ctx.store, services=[WEB])
    await assign(swarm.ctx, "t1", "w1")
    await swarm.clock.advance(DIFF_S)
    agent = await swarm.connect("w1")
    assert agent.kinds()[:2] == ["welcome", "assignments"]
    assert agent.received[0].welcome.heartbeat_s == 2.0
    first = agent.last("assignments")
    assert [item.WhichOneof("item") for item in first.items] == ["task", "service_endpoints"]

    await assign(swarm.ctx, "t2", "w1")
    await swarm.clock.advance(DIFF_S)
    diff = agent.last("diff")
    assert (diff.applies_to, diff.results_in) == (first.version, first.version + 1)
    assert [item.task.id for item in diff.changed] == ["t2"]


async def test_the_first_commits_are_sent_at_once_and_a_steady_stream_in_batches(
    swarm: Swarm,
) -> None:
    agent = await swarm.connect("w1")
    await swarm.clock.advance(1)
    before = len(agent.received)
    for number in range(100):
        await assign(swarm.ctx, f"t{number}", "w1")
        await swarm.clock.advance(0.005)
    await swarm.clock.advance(DIFF_S)
    sizes = [len(message.diff.changed) for message in agent.received[before:]]
    assert (sizes[:BURST], sum(sizes)) == ([1] * BURST, 100)
    assert len(sizes) <= BURST + 0.5 / swarm.ctx.settings.diff_delay_s + 1


async def test_a_batch_is_sent_when_commits_stop_or_the_window_ends() -> None:
    ctx = await leader_context(settings=ManagerSettings(diff_delay_per_session_s=0.5))
    await put(ctx.store, nodes=[builders.node("w1"), builders.node("w2")])
    swarm = Swarm(ctx)
    agents = [await swarm.connect(name) for name in ("w1", "w2")]
    serial = count()

    async def diffs_after(burst: int) -> list[int]:
        """Return the number of tasks in each diff that w1 receives for a burst of commits."""
        before = len(agents[0].received)
        for _ in range(burst):
            for agent in agents:
                await assign(ctx, f"t{next(serial)}", agent.peer.node_id)
            await swarm.clock.advance(0.02)
        await swarm.clock.advance(0.3)
        return [len(message.diff.changed) for message in agents[0].received[before:]]

    await swarm.clock.advance(2)
    await diffs_after(1)
    assert await diffs_after(5) == [5]
    assert len(await diffs_after(125)) == 3
    await swarm.close()


async def test_other_nodes_tasks_and_unassigned_tasks_are_not_sent(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    await swarm.clock.advance(DIFF_S)
    before = len(agent.received)
    await assign(swarm.ctx, "t1", "w2")
    await put(
        swarm.ctx.store, tasks=[builders.task("t2", of=WEB, on="w1", state=TASK_STATE_PENDING)]
    )
    await swarm.clock.advance(DIFF_S)
    assert agent.kinds()[before:] == []


async def test_an_agents_own_status_is_not_sent_back(swarm: Swarm) -> None:
    await assign(swarm.ctx, "t1", "w1")
    agent = await swarm.connect("w1")
    await swarm.clock.advance(DIFF_S)
    before = len(agent.received)
    agent.report("t1", TASK_STATE_RUNNING, sequence=1)
    await swarm.clock.advance(0.2)
    assert agent.kinds()[before:] == ["acknowledged"]
    async with swarm.ctx.store.update() as tx:
        with tx.tasks.edit("t1") as task:
            task.desired_state = TASK_STATE_SHUTDOWN
    await swarm.clock.advance(DIFF_S)
    assert agent.last("diff").changed[0].task.desired_state == TASK_STATE_SHUTDOWN


async def test_a_deleted_task_is_removed_by_a_diff(swarm: Swarm) -> None:
    await assign(swarm.ctx, "t1", "w1")
    agent = await swarm.connect("w1")
    async with swarm.ctx.store.update() as tx:
        tx.tasks.delete("t1")
    await swarm.clock.advance(DIFF_S)
    assert [(removed.table, removed.id) for removed in agent.last("diff").removed] == [
        ("tasks", "t1")
    ]


async def test_every_node_receives_the_backends_of_a_published_port(swarm: Swarm) -> None:
    await put(swarm.ctx.store, services=[WEB])
    await assign(swarm.ctx, "t1", "w1")
    other = await swarm.connect("w2")
    async with swarm.ctx.store.update() as tx:
        with tx.tasks.edit("t1") as task:
            task.status.state = TASK_STATE_RUNNING
            task.status.ports.append(PortBinding(target=80, host_port=40001))
    await swarm.clock.advance(DIFF_S)
    (item,) = other.last("diff").changed
    (frontend,) = item.service_endpoints.frontends
    assert frontend.port.published == 8080
    assert [(b.host, b.port) for b in frontend.backends] == [("w1", 40001)]


async def test_a_slow_agent_receives_one_diff_to_the_latest_state(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    await swarm.clock.advance(DIFF_S)
    agent.may_read.clear()
    await assign(swarm.ctx, "t0", "w1")
    await swarm.clock.advance(DIFF_S)
    before = len(agent.received)
    for number in range(1, 20):
        await assign(swarm.ctx, f"t{number}", "w1")
        await swarm.clock.advance(DIFF_S)
    agent.may_read.set()
    await settle()
    assert agent.kinds()[before:] == ["diff", "diff"], "one in flight, one for the rest"
    assert len(agent.last("diff").changed) == 19


async def test_an_agent_that_is_far_behind_receives_the_full_set(swarm: Swarm) -> None:
    many = DIFF_ENTRIES + 10
    for number in range(many):
        await assign(swarm.ctx, f"old{number}", "w1")
    agent = await swarm.connect("w1")
    await swarm.clock.advance(DIFF_S)
    agent.may_read.clear()
    async with swarm.ctx.store.update() as tx:
        for number in range(many):
            tx.tasks.delete(f"old{number}")
    for number in range(many):
        await assign(swarm.ctx, f"new{number}", "w1")
    await swarm.clock.advance(DIFF_S)
    before = len(agent.received)
    agent.may_read.set()
    await settle()
    assert agent.kinds()[before:] == ["assignments"]
    everything = agent.last("assignments")
    assert {item.task.id for item in everything.items} == {f"new{n}" for n in range(many)}


async def test_a_node_that_was_removed_is_refused(swarm: Swarm) -> None:
    agent = await swarm.connect("stranger")
    assert isinstance(agent.error, PermissionDenied)
    assert "swarmpy join" in agent.error.remedy


async def test_the_session_of_a_node_ends_when_it_is_removed(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    async with swarm.ctx.store.update() as tx:
        tx.nodes.delete("w1")
    await swarm.clock.advance(DIFF_S)
    assert isinstance(agent.error, PermissionDenied)


async def test_a_new_session_of_a_node_ends_its_older_one(swarm: Swarm) -> None:
    older = await swarm.connect("w1")
    newer = await swarm.connect("w1")
    assert isinstance(older.error, WrongState)
    assert not newer.ended
    assert "w1" in swarm.leader_state.sessions


async def test_sessions_end_with_the_leaders_address_when_leadership_is_lost(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    swarm.leader_state.close()
    await settle()
    assert isinstance(agent.error, NotLeader)
    assert agent.error.leader == "m1:2378"


async def test_a_session_must_begin_with_hello(swarm: Swarm) -> None:
    agent = FakeAgent(worker("w1"))
    agent.heartbeat(0)
    await agent.run_session(swarm.agents, swarm.leader_state)
    assert isinstance(agent.error, InvalidInput)


async def test_a_nodes_hello_is_stored(swarm: Swarm) -> None:
    await swarm.connect("w1", peer=manager_peer("w1"))
    node = swarm.ctx.store.view.nodes.get("w1")
    assert node.description.hostname == "w1"
    assert node.status.address == "w1"
    assert node.role == NODE_ROLE_WORKER, "a demoted node returns with a manager's certificate"


async def test_a_promoted_node_receives_its_role(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    async with swarm.ctx.store.update() as tx:
        with tx.nodes.edit("w1") as node:
            node.spec.role = NODE_ROLE_MANAGER
    await swarm.clock.advance(DIFF_S)
    assert agent.received[-1].role == NODE_ROLE_MANAGER


async def test_a_demoted_manager_receives_its_role_only_after_leaving_the_quorum(
    swarm: Swarm,
) -> None:
    await put(swarm.ctx.store, nodes=[builders.node("m2", role=NODE_ROLE_MANAGER)])
    async with swarm.ctx.store.update() as tx:
        with tx.nodes.edit("m2") as node:
            node.manager.raft_address = "m2:2377"
            node.manager.api_address = "m2:2378"
    agent = await swarm.connect("m2", peer=manager_peer("m2"))
    async with swarm.ctx.store.update() as tx:
        with tx.nodes.edit("m2") as node:
            node.spec.role = NODE_ROLE_WORKER
    await swarm.clock.advance(DIFF_S)
    assert "role" not in agent.kinds()
    await swarm.clock.advance(1.1)  # the quorum reconciler sees that m2 has left
    assert agent.last("role") == NODE_ROLE_WORKER


async def test_every_agent_receives_the_manager_addresses(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    assert list(agent.last("managers").api_addresses) == ["m1:2378"]


def test_requests_for_an_agent_that_does_not_read_are_bounded() -> None:
    session = Session("w1", NODE_ROLE_WORKER)
    for _ in range(MAX_QUEUED_REQUESTS):
        session.send_request(ManagerMessage())
    with pytest.raises(Unavailable):
        session.send_request(ManagerMessage())


async def test_finished_tasks_stay_assigned_until_they_are_deleted(swarm: Swarm) -> None:
    await put(
        swarm.ctx.store,
        tasks=[builders.task("t1", of=WEB, on="w1", state=TASK_STATE_FAILED)],
    )
    agent = await swarm.connect("w1")
    assert [item.task.id for item in agent.last("assignments").items] == ["t1"]


async def test_a_port_that_cannot_be_opened_is_stored_and_records_one_event(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    taken = ClosedPort(protocol=PROTOCOL_TCP, port=8080, reason="address already in use")
    for ports in ([taken], [taken], []):
        agent.send(closed_ports=ClosedPorts(ports=ports))
        await settle()
        assert list(swarm.ctx.store.view.nodes.get("w1").status.closed_ports) == ports
    events = [event for event in swarm.ctx.store.view.events if event.reason == "PortNotOpened"]
    assert [event.message for event in events] == [
        "cannot open port 8080/tcp on this node: address already in use"
    ]


async def test_every_agent_receives_the_gossip_keys_and_seed_addresses(swarm: Swarm) -> None:
    await swarm.connect("w1")
    agent = await swarm.connect("w2")
    sent = agent.last("gossip")
    assert sent.keys == swarm.ctx.store.view.cluster.gossip_keys
    assert list(sent.addresses) == ["w1:7947"]
    assert agent.kinds().count("gossip") == 1


async def test_agents_receive_a_key_rotation_immediately(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    async with swarm.ctx.store.update() as tx:
        with tx.clusters.edit("c1") as cluster:
            cluster.gossip_keys.keys.add(id=2, key=bytes(32))
    await swarm.clock.advance(DIFF_S)
    assert [key.id for key in agent.last("gossip").keys.keys] == [1, 2]


async def test_agents_receive_a_node_removal_immediately(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    async with swarm.ctx.store.update() as tx:
        with tx.clusters.edit("c1") as cluster:
            record_node_removal(cluster, "w9")
    await swarm.clock.advance(DIFF_S)
    assert list(agent.last("gossip").removed_node_ids) == ["w9"]


async def test_agents_receive_a_gossip_profile_change_immediately(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    async with swarm.ctx.store.update() as tx:
        with tx.clusters.edit("c1") as cluster:
            cluster.spec.gossip_profile = "lan"
    await swarm.clock.advance(DIFF_S)
    assert agent.last("gossip").profile == "lan"


async def test_a_network_that_overlaps_a_host_subnet_records_one_event(swarm: Swarm) -> None:
    async with swarm.ctx.store.update() as tx:
        tx.networks.create(Network(id="a", spec=NetworkSpec(name="a"), subnet="10.9.0.0/24"))
        tx.networks.create(Network(id="b", spec=NetworkSpec(name="b"), subnet="10.9.1.0/24"))
    agent = await swarm.connect("w1")
    description = builders.description("w1", 0)
    for subnet in ("10.9.0.0/25", "10.7.0.0/24"):
        description.subnets.add(subnet=subnet, interface="eth0")
        agent.send(description=description)
        await settle()
    sent = [event for event in swarm.ctx.store.view.events if event.reason == "SubnetHidden"]
    assert [event.message for event in sent] == [
        "network a has 10.9.0.0/24, but node w1 has 10.9.0.0/25 on eth0; "
        "remove the network and create it again with a different subnet"
    ]
