"""A node firewalls its task ports, and tunnels traffic to those of other nodes."""

import pytest

from swarmpy.agent.network.task_ports import ANNOUNCEMENTS_S, CHECK_S, GRACE_S, SYNC_S
from swarmpy.core.network.task_ports import (
    TUNNEL_ENDS,
    NodePort,
    Peer,
    announcement,
    local_ports,
    merged,
    next_peers,
    unready_endpoints,
)
from swarmpy.pb.dispatcher_pb2 import Backend, Frontend, ServiceEndpoints
from swarmpy.pb.gossip_pb2 import GOSSIP_HEALTH_HEALTHY
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.types_pb2 import (
    PUBLISH_MODE_HOST,
    PUBLISH_MODE_MESH,
    PUBLISH_MODE_ROUTED,
    TASK_STATE_FAILED,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
    PortBinding,
    PortConfig,
)
from tests.agent.harness import agent_test
from tests.agent.network.test_overlays import add_member, net, on_net, run_on_net

HOST = "10.0.0.2"
PORT = NodePort(HOST, "tcp", 40000)


def bound(*ports, address="10.128.0.1", state=TASK_STATE_RUNNING):
    binding = PortBinding(target=80, host_port=40000, address=address)
    return Task(id="t", ports=ports, status=TaskStatus(state=state, ports=[binding]))


def service(*, plaintext=False, has_backend=True):
    backends = [Backend(task_id="t2", node_id="n2", host=HOST, port=40000)] if has_backend else []
    port = PortConfig(target=80, mode=PUBLISH_MODE_ROUTED)
    frontends = [Frontend(port=port, backends=backends)]
    return ServiceEndpoints(id="s", frontends=frontends, plaintext=plaintext)


async def start(harness, *assignments):
    harness.overlay.tunnels_task_ports = True
    other = add_member(harness)
    await run_on_net(harness, net(), on_net(), *assignments)
    return other


@pytest.mark.parametrize(
    ("task", "expected"),
    [
        (bound(PortConfig(target=80, mode=PUBLISH_MODE_ROUTED)), [True]),
        (bound(PortConfig(target=80, published=8080, mode=PUBLISH_MODE_MESH)), [True]),
        (bound(PortConfig(target=80, published=40000, mode=PUBLISH_MODE_HOST)), [False]),
        (bound(PortConfig(target=80, mode=PUBLISH_MODE_HOST)), [False]),
        (bound(PortConfig(target=80, mode=PUBLISH_MODE_ROUTED), address=""), [False]),
        (bound(PortConfig(target=80), state=TASK_STATE_STARTING), [True]),
        (bound(PortConfig(target=80), state=TASK_STATE_FAILED), []),
    ],
)
def test_only_unpublished_ports_are_private(task, expected):
    assert [port.is_private for port in local_ports([task], {})] == expected


def test_encryption_wins_when_two_services_share_a_port():
    assert merged([{PORT: True}, {PORT: False}]) == {PORT: True}


def test_a_peer_stays_ready_while_its_daemon_restarts():
    def gossiped(key, *, is_ready):
        return {(TUNNEL_ENDS, "n2"): announcement("n2", HOST, key, is_ready=is_ready)}

    hosts = {"n2": HOST}
    peers = next_peers({}, hosts, gossiped(b"a", is_ready=False), ())
    assert peers == {"n2": Peer(HOST, HOST, b"a", is_ready=False)}
    peers = next_peers(peers, hosts, gossiped(b"a", is_ready=True), ())
    peers = next_peers(peers, hosts, {}, {"n2"})
    peers = next_peers(peers, hosts, gossiped(b"b", is_ready=False), ())
    assert peers == {"n2": Peer(HOST, HOST, b"b", is_ready=True)}
    assert next_peers(peers, {**hosts, "successor": HOST}, {}, {"n2"}) == {}
    assert next_peers(peers, {}, {}, ()) == {}


@agent_test
async def test_a_member_may_connect_directly_until_it_announces_its_tunnel(harness):
    other = await start(harness, service())
    await harness.clock.sleep(SYNC_S + GRACE_S + 2 * CHECK_S)
    assert other.picture.endpoints[TUNNEL_ENDS, "n1"].health == GOSSIP_HEALTH_HEALTHY
    assert (harness.overlay.task_ports.direct, harness.overlay.task_ports.peers) == ({HOST}, set())
    other.put_all([announcement("n2", HOST, b"key", is_ready=False)])
    await harness.clock.sleep(1)
    assert harness.overlay.task_ports.direct == {HOST}
    other.put_all([announcement("n2", HOST, b"key", is_ready=True)])
    await harness.clock.sleep(1)
    assert harness.overlay.task_ports.direct == set()
    assert harness.overlay.task_ports.peers == {Peer(HOST, HOST, b"key", is_ready=True)}
    assert set(harness.overlay.task_ports.preshared) == {b"key"}


@agent_test
async def test_a_backend_stays_routed_for_a_while_after_it_is_gone(harness):
    await start(harness, service(plaintext=True))
    await harness.clock.sleep(SYNC_S + ANNOUNCEMENTS_S + 1)
    assert harness.overlay.task_ports.remote == {PORT: False}
    harness.manager.assign(service(has_backend=False))
    await harness.clock.sleep(CHECK_S - 1)
    assert harness.overlay.task_ports.remote == {PORT: False}
    await harness.clock.sleep(2 * CHECK_S)
    assert harness.overlay.task_ports.remote == {}


@agent_test
async def test_the_ports_of_an_unready_task_are_routed_for_port_forwarding(harness):
    other = await start(harness)
    other.put_all(list(unready_endpoints([bound(state=TASK_STATE_STARTING)])))
    await harness.clock.sleep(SYNC_S + 1)
    assert harness.overlay.task_ports.remote == {PORT: True}


@pytest.mark.parametrize(("member_after_s", "announcement_after_s"), [(4, 0), (0, SYNC_S + 1)])
def test_a_starting_agent_keeps_the_tunnels_until_gossip_knows_the_backends_node(
    member_after_s, announcement_after_s
):
    @agent_test
    async def scenario(harness):
        harness.overlay.tunnels_task_ports = True
        await run_on_net(harness, net(), on_net(), service())
        await harness.clock.sleep(member_after_s)
        other = add_member(harness)
        await harness.clock.sleep(announcement_after_s)
        assert harness.overlay.task_ports is None
        other.put_all([announcement("n2", HOST, b"key", is_ready=True)])
        await harness.clock.sleep(SYNC_S + 1)
        assert harness.overlay.task_ports.peers == {Peer(HOST, HOST, b"key", is_ready=True)}

    scenario()
