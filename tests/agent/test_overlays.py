"""The agent creates the overlay networks of its tasks and tracks their peers."""

from __future__ import annotations

import pytest

from swarmpy.agent.network.locations import addresses_told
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
from swarmpy.testing.fake_neighbours import FakeNeighbours
from swarmpy.testing.fake_overlay import PUBLIC_KEY, FakeOverlay
from tests.agent.bed import Bed, on_one_machine, task
from tests.core.scheduler.placement_rows import network

RING = GossipKeyRing(keys=[GossipKey(id=1, key=bytes(32))], primary_id=1)


def net(driver: str = "overlay", name: str = "net", number: int = 4097) -> Network:
    row = network(name, subnet="10.128.0.0/24", driver=driver)
    row.vxlan_id = number
    return row


def on_net(task_id: str = "t1", address: str = "10.128.0.1", name: str = "net") -> Task:
    row = task(task_id)
    row.spec.networks.add(network=name)
    row.addresses.add(network_id=f"id-{name}", address=f"{address}/24")
    return row


def neighbour(harness: Bed, number: int = 2) -> FakeNeighbours:
    other = FakeNeighbours(harness.gossip, f"n{number}", f"10.0.0.{number}:7947")
    other.set_keys(RING)
    return other


def peers(harness: Bed) -> dict[str, str]:
    return dict(harness.overlay.networks["id-net"].peers) if harness.overlay.networks else {}


async def run_on_net(harness: Bed, *rows: Network | Task) -> None:
    harness.neighbours.set_keys(RING)
    await harness.start_manager()
    harness.manager.assign(*(rows or (net(), on_net())))
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)


@on_one_machine
async def test_a_task_gets_the_bridge_of_its_overlay(harness: Bed) -> None:
    await run_on_net(harness)
    assert harness.runtime.prepared["t1"].bridges == {"id-net": Bridge("swb4097", 1450)}
    assert harness.overlay.networks == {
        "id-net": OverlayNetwork("id-net", 4097, "10.128.0.254/24", 0, {}, is_encrypted=True)
    }


@on_one_machine
async def test_a_bridge_network_creates_no_overlay(harness: Bed) -> None:
    await run_on_net(harness, net("bridge"), on_net())
    assert harness.runtime.prepared["t1"].bridges == {}
    assert harness.overlay.networks == {}


@on_one_machine
async def test_an_address_is_announced_before_its_container_runs(harness: Bed) -> None:
    harness.neighbours.set_keys(RING)
    other = neighbour(harness)
    await harness.start_manager()
    row = on_net()
    harness.manager.assign(row)  # without its network, so it is not prepared
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_PREPARING)
    await harness.until(lambda: other.picture.endpoints)
    [told] = other.picture.endpoints.values()
    assert (told.network_id, told.address, told.vxlan_address, told.tunnel_key) == (
        "id-net",
        "10.128.0.1",
        "10.0.0.1",
        PUBLIC_KEY,
    )


@on_one_machine
async def test_peers_follow_gossip(harness: Bed) -> None:
    await run_on_net(harness)
    other = neighbour(harness)
    other.put_all(addresses_told(on_net("t2", "10.128.0.2"), "10.0.0.2", b"its key"))
    await harness.until(lambda: peers(harness) == {"10.128.0.2": "10.0.0.2"})
    assert harness.overlay.networks["id-net"].keys == {"10.0.0.2": b"its key"}
    other.put_all([])
    await harness.until(lambda: not peers(harness))


@on_one_machine
async def test_a_tunnel_switches_keys_once_both_ends_have_the_new_one(harness: Bed) -> None:
    await run_on_net(harness)
    other = neighbour(harness)
    other.put_all(addresses_told(on_net("t2", "10.128.0.2"), "10.0.0.2", b"its key"))
    await harness.until(lambda: peers(harness))
    first = harness.overlay.networks["id-net"].preshared[b"its key"]
    turned = GossipKeyRing(keys=[*RING.keys, GossipKey(id=2, key=b"n" * 32)], primary_id=2)
    harness.neighbours.set_keys(turned)
    await harness.clock.sleep(60)
    assert harness.overlay.networks["id-net"].preshared[b"its key"] == first
    other.set_keys(turned)
    await harness.clock.sleep(1)
    assert harness.overlay.networks["id-net"].preshared[b"its key"] != first


@on_one_machine
async def test_a_restarted_agent_keeps_existing_overlays(harness: Bed) -> None:
    await run_on_net(harness)
    other = neighbour(harness)
    other.put_all(addresses_told(on_net("t2", "10.128.0.2"), "10.0.0.2"))
    await harness.until(lambda: peers(harness))
    await harness.stop_agent()
    await harness.stop_manager()
    other.put_all([])  # the stopped agent misses this change
    harness.neighbours = FakeNeighbours(harness.gossip, "n1", "10.0.0.1:7947")
    harness.start_agent()
    await harness.clock.sleep(5)
    assert peers(harness) == {"10.128.0.2": "10.0.0.2"}, "no assignments have arrived"
    await harness.start_manager()
    harness.neighbours.set_keys(RING)
    await harness.clock.sleep(5)
    assert peers(harness) == {"10.128.0.2": "10.0.0.2"}, "gossip may still confirm it"
    await harness.clock.sleep(80)
    assert harness.overlay.networks
    assert peers(harness) == {}


@on_one_machine
async def test_an_overlay_is_removed_with_its_last_task(harness: Bed) -> None:
    await run_on_net(harness, net(), on_net(), on_net("t2", "10.128.0.2"))
    await harness.until_state("t2", TASK_STATE_RUNNING)
    harness.manager.take_away("tasks", "t1")
    await harness.until(lambda: not harness.runtime.running() & {"t1"})
    await harness.clock.sleep(1)
    assert harness.overlay.networks
    harness.manager.take_away("tasks", "t2")
    await harness.until(lambda: not harness.overlay.networks)
    assert not harness.runtime.running(), "the containers were removed first"


@on_one_machine
async def test_a_task_is_rejected_if_its_overlay_cannot_be_created(harness: Bed) -> None:
    harness.overlay.refused["id-net"] = "VXLAN id 4097 is in use; choose another"
    await harness.start_manager()
    harness.manager.assign(net(), on_net())
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_REJECTED)
    assert harness.manager.statuses["t1"].error == (
        "cannot create overlay network net on this node: VXLAN id 4097 is in use; choose another"
    )
    assert not harness.runtime.prepared


@on_one_machine
async def test_a_network_that_would_shadow_a_manager_is_not_created(harness: Bed) -> None:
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


@on_one_machine
async def test_an_existing_network_is_kept_even_if_it_shadows_a_manager(harness: Bed) -> None:
    await run_on_net(harness)
    harness.known_managers.append("10.128.0.7:4243")
    await harness.stop_agent()
    harness.start_agent()
    harness.manager.assign(on_net("t2", "10.128.0.2"))
    await harness.until_state("t2", TASK_STATE_RUNNING)
    assert harness.overlay.networks


def a_node_that_can_make_none(driver: str, *, runs: bool) -> None:
    @on_one_machine
    async def test(harness: Bed) -> None:
        harness.overlay = FakeOverlay("the daemon has no CAP_NET_ADMIN")
        harness.neighbours.set_keys(RING)
        other = neighbour(harness)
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
    a_node_that_can_make_none(driver, runs=runs)


@on_one_machine
async def test_peers_are_probed_through_the_encrypted_tunnel(harness: Bed) -> None:
    await run_on_net(harness)
    for number in (2, 3):
        address = f"10.0.0.{number}"
        told = addresses_told(on_net(f"t{number}", f"10.128.0.{number}"), address, b"its key")
        neighbour(harness, number).put_all(told)
    await harness.until(lambda: len(peers(harness)) == 2)
    harness.overlay.deaf = {"10.0.0.3"}
    harness.manager.say(ManagerMessage(probe=ProbeRequest(id="p1")))
    await harness.until(lambda: harness.manager.probes)
    [report] = harness.manager.probes
    found = {probe.to_id: [port.error for port in probe.ports] for probe in report.probes}
    assert found == {"n2": [""], "n3": ["no answer"]}
