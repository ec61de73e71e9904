"""The agent creates the overlay networks of its tasks and tracks their peers."""

import pytest

from swarmpy.agent.network.peer_table import address_announcements
from swarmpy.core.network.overlay import OverlayNetwork
from swarmpy.interfaces import Bridge
from swarmpy.pb.dispatcher_pb2 import ManagerMessage, ProbeRequest
from swarmpy.pb.objects_pb2 import Network, Task
from swarmpy.pb.types_pb2 import (
    TASK_STATE_PREPARING,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    GossipKey,
    GossipKeyRing,
)
from tests.agent.harness import AgentHarness, agent_test, task
from tests.core.scheduler.placement_builders import network
from tests.support.fakes.neighbours import FakeNeighbours
from tests.support.fakes.overlay import PUBLIC_KEY, FakeOverlay

RING = GossipKeyRing(keys=[GossipKey(id=1, key=bytes(32))], primary_id=1)


def net(driver: str = "overlay", name: str = "net", number: int = 4097) -> Network:
    created = network(name, subnet="10.128.0.0/24", driver=driver)
    created.vxlan_id = number
    return created


def on_net(task_id: str = "t1", address: str = "10.128.0.1", name: str = "net") -> Task:
    created = task(task_id)
    created.spec.networks.add(network=name)
    created.addresses.add(network_id=f"id-{name}", address=f"{address}/24")
    return created


def add_member(harness: AgentHarness, number: int = 2) -> FakeNeighbours:
    other = FakeNeighbours(harness.gossip, f"n{number}", f"10.0.0.{number}:7947")
    other.set_keys(RING)
    return other


def peers(harness: AgentHarness) -> dict[str, str]:
    return dict(harness.overlay.networks["id-net"].peers) if harness.overlay.networks else {}


async def run_on_net(harness: AgentHarness, *assignments: Network | Task) -> None:
    harness.membership.set_keys(RING)
    await harness.start_manager()
    harness.manager.assign(*(assignments or (net(), on_net())))
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)


@agent_test
async def test_a_task_gets_the_bridge_of_its_overlay(harness: AgentHarness) -> None:
    await run_on_net(harness)
    assert harness.runtime.prepared["t1"].bridges == {"id-net": Bridge("swb4097", 1450)}
    assert harness.overlay.networks == {
        "id-net": OverlayNetwork("id-net", 4097, "10.128.0.254/24", 0, {}, is_encrypted=True)
    }


@agent_test
async def test_a_bridge_network_creates_no_overlay(harness: AgentHarness) -> None:
    await run_on_net(harness, net("bridge"), on_net())
    assert harness.runtime.prepared["t1"].bridges == {}
    assert harness.overlay.networks == {}


@agent_test
async def test_an_address_is_announced_before_its_container_runs(harness: AgentHarness) -> None:
    harness.membership.set_keys(RING)
    other = add_member(harness)
    await harness.start_manager()
    created = on_net()
    harness.manager.assign(created)  # without its network, so it is not prepared
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_PREPARING)
    await harness.until(lambda: other.picture.endpoints)
    [announced] = other.picture.endpoints.values()
    assert (
        announced.network_id,
        announced.address,
        announced.vxlan_address,
        announced.tunnel_key,
    ) == (
        "id-net",
        "10.128.0.1",
        "10.0.0.1",
        PUBLIC_KEY,
    )


@agent_test
async def test_peers_follow_gossip(harness: AgentHarness) -> None:
    await run_on_net(harness)
    other = add_member(harness)
    other.put_all(address_announcements(on_net("t2", "10.128.0.2"), "10.0.0.2", b"its key"))
    await harness.until(lambda: peers(harness) == {"10.128.0.2": "10.0.0.2"})
    assert harness.overlay.networks["id-net"].keys == {"10.0.0.2": b"its key"}
    other.put_all([])
    await harness.until(lambda: not peers(harness))


@agent_test
async def test_a_tunnel_switches_keys_once_both_ends_have_the_new_one(
    harness: AgentHarness,
) -> None:
    await run_on_net(harness)
    other = add_member(harness)
    other.put_all(address_announcements(on_net("t2", "10.128.0.2"), "10.0.0.2", b"its key"))
    await harness.until(lambda: peers(harness))
    first = harness.overlay.networks["id-net"].preshared[b"its key"]
    rotated = GossipKeyRing(keys=[*RING.keys, GossipKey(id=2, key=b"n" * 32)], primary_id=2)
    harness.membership.set_keys(rotated)
    await harness.clock.sleep(60)
    assert harness.overlay.networks["id-net"].preshared[b"its key"] == first
    other.set_keys(rotated)
    await harness.clock.sleep(1)
    assert harness.overlay.networks["id-net"].preshared[b"its key"] != first


@agent_test
async def test_a_restarted_agent_keeps_existing_overlays(harness: AgentHarness) -> None:
    await run_on_net(harness)
    other = add_member(harness)
    other.put_all(address_announcements(on_net("t2", "10.128.0.2"), "10.0.0.2"))
    await harness.until(lambda: peers(harness))
    await harness.stop_agent()
    await harness.stop_manager()
    other.put_all([])  # the stopped agent misses this change
    harness.membership = FakeNeighbours(harness.gossip, "n1", "10.0.0.1:7947")
    harness.start_agent()
    await harness.clock.sleep(5)
    assert peers(harness) == {"10.128.0.2": "10.0.0.2"}, "no assignments have arrived"
    await harness.start_manager()
    harness.membership.set_keys(RING)
    await harness.clock.sleep(5)
    assert peers(harness) == {"10.128.0.2": "10.0.0.2"}, "gossip may still confirm it"
    await harness.clock.sleep(80)
    assert harness.overlay.networks
    assert peers(harness) == {}


@agent_test
async def test_an_overlay_is_removed_with_its_last_task(harness: AgentHarness) -> None:
    await run_on_net(harness, net(), on_net(), on_net("t2", "10.128.0.2"))
    await harness.until_state("t2", TASK_STATE_RUNNING)
    harness.manager.unassign("tasks", "t1")
    await harness.until(lambda: not harness.runtime.running() & {"t1"})
    await harness.clock.sleep(1)
    assert harness.overlay.networks
    harness.manager.unassign("tasks", "t2")
    await harness.until(lambda: not harness.overlay.networks)
    assert not harness.runtime.running(), "the containers were removed first"


@agent_test
async def test_a_task_is_rejected_if_its_overlay_cannot_be_created(harness: AgentHarness) -> None:
    harness.overlay.refused["id-net"] = "VXLAN id 4097 is in use; choose another"
    await harness.start_manager()
    harness.manager.assign(net(), on_net())
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_REJECTED)
    assert harness.manager.statuses["t1"].error == (
        "cannot create overlay network net on this node: VXLAN id 4097 is in use; choose another"
    )
    assert not harness.runtime.prepared


@agent_test
async def test_a_network_that_would_shadow_a_manager_is_not_created(harness: AgentHarness) -> None:
    harness.known_managers.append("10.128.0.7:4243")
    await harness.start_manager()
    harness.manager.assign(net(), net("bridge", "own"), on_net(), on_net("t2", name="own"))
    harness.start_agent()
    for task_id in ("t1", "t2"):
        await harness.until_state(task_id, TASK_STATE_REJECTED)
        assert (
            "10.128.0.0/24 would make 10.128.0.7 unreachable"
            in harness.manager.statuses[task_id].error
        )
    assert not harness.overlay.networks


@agent_test
async def test_an_existing_network_is_kept_even_if_it_shadows_a_manager(
    harness: AgentHarness,
) -> None:
    await run_on_net(harness)
    harness.known_managers.append("10.128.0.7:4243")
    await harness.stop_agent()
    harness.start_agent()
    harness.manager.assign(on_net("t2", "10.128.0.2"))
    await harness.until_state("t2", TASK_STATE_RUNNING)
    assert harness.overlay.networks


def run_without_overlay_support(driver: str, *, runs: bool) -> None:
    @agent_test
    async def test(harness: AgentHarness) -> None:
        harness.overlay = FakeOverlay("the daemon has no CAP_NET_ADMIN")
        harness.membership.set_keys(RING)
        other = add_member(harness)
        await harness.start_manager()
        harness.manager.assign(net(driver), on_net())
        harness.start_agent()
        await harness.until_state("t1", TASK_STATE_RUNNING if runs else TASK_STATE_REJECTED)
        if runs:
            assert harness.runtime.prepared["t1"].bridges == {}
            assert [one.vxlan_address for one in other.picture.endpoints.values()] == [""]
        else:
            assert "the daemon has no CAP_NET_ADMIN" in harness.manager.statuses["t1"].error

    test()


@pytest.mark.parametrize(
    ("driver", "runs"), [("overlay", False), ("", True)], ids=["explicit", "default"]
)
def test_a_node_without_overlay_support_rejects_only_explicit_overlays(
    driver: str, runs: bool
) -> None:
    run_without_overlay_support(driver, runs=runs)


@agent_test
async def test_peers_are_probed_through_the_encrypted_tunnel(harness: AgentHarness) -> None:
    await run_on_net(harness)
    for number in (2, 3):
        address = f"10.0.0.{number}"
        announced = address_announcements(
            on_net(f"t{number}", f"10.128.0.{number}"), address, b"its key"
        )
        add_member(harness, number).put_all(announced)
    await harness.until(lambda: len(peers(harness)) == 2)
    harness.overlay.deaf = {"10.0.0.3"}
    harness.manager.send(ManagerMessage(probe=ProbeRequest(id="p1")))
    await harness.until(lambda: harness.manager.probes)
    [report] = harness.manager.probes
    found = {probe.to_id: [port.error for port in probe.ports] for probe in report.probes}
    assert found == {"n2": [""], "n3": ["no answer"]}
