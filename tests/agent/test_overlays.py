"""An agent has an end of each overlay that its tasks are in, and knows where others are."""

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


def neighbour(bed: Bed, number: int = 2) -> FakeNeighbours:
    other = FakeNeighbours(bed.gossip, f"n{number}", f"10.0.0.{number}:7947")
    other.set_keys(RING)
    return other


def peers(bed: Bed) -> dict[str, str]:
    return dict(bed.overlay.networks["id-net"].peers) if bed.overlay.networks else {}


async def run_on_net(bed: Bed, *rows: Network | Task) -> None:
    bed.neighbours.set_keys(RING)
    await bed.start_manager()
    bed.manager.assign(*(rows or (net(), on_net())))
    bed.start_agent()
    await bed.until_state("t1", TASK_STATE_RUNNING)


@on_one_machine
async def test_a_task_gets_the_bridge_of_its_overlay(bed: Bed) -> None:
    await run_on_net(bed)
    assert bed.runtime.prepared["t1"].bridges == {"id-net": Bridge("swb4097", 1450)}
    assert bed.overlay.networks == {
        "id-net": OverlayNetwork("id-net", 4097, "10.128.0.254/24", 0, {}, is_encrypted=True)
    }


@on_one_machine
async def test_a_bridge_of_the_engine_s_own_is_no_overlay(bed: Bed) -> None:
    await run_on_net(bed, net("bridge"), on_net())
    assert bed.runtime.prepared["t1"].bridges == {}
    assert bed.overlay.networks == {}


@on_one_machine
async def test_neighbours_are_told_of_an_address_before_its_container_runs(bed: Bed) -> None:
    bed.neighbours.set_keys(RING)
    other = neighbour(bed)
    await bed.start_manager()
    row = on_net()
    bed.manager.assign(row)  # and no network: it is not prepared
    bed.start_agent()
    await bed.until_state("t1", TASK_STATE_PREPARING)
    await bed.until(lambda: other.picture.endpoints)
    [told] = other.picture.endpoints.values()
    assert (told.network_id, told.address, told.vxlan_address, told.tunnel_key) == (
        "id-net",
        "10.128.0.1",
        "10.0.0.1",
        PUBLIC_KEY,
    )


@on_one_machine
async def test_tasks_of_other_nodes_are_where_neighbours_say(bed: Bed) -> None:
    await run_on_net(bed)
    other = neighbour(bed)
    other.put_all(addresses_told(on_net("t2", "10.128.0.2"), "10.0.0.2", b"its key"))
    await bed.until(lambda: peers(bed) == {"10.128.0.2": "10.0.0.2"})
    assert bed.overlay.networks["id-net"].keys == {"10.0.0.2": b"its key"}
    other.put_all([])
    await bed.until(lambda: not peers(bed))


@on_one_machine
async def test_a_tunnel_gets_the_next_key_of_the_ring_when_both_ends_have(bed: Bed) -> None:
    await run_on_net(bed)
    other = neighbour(bed)
    other.put_all(addresses_told(on_net("t2", "10.128.0.2"), "10.0.0.2", b"its key"))
    await bed.until(lambda: peers(bed))
    first = bed.overlay.networks["id-net"].preshared[b"its key"]
    turned = GossipKeyRing(keys=[*RING.keys, GossipKey(id=2, key=b"n" * 32)], primary_id=2)
    bed.neighbours.set_keys(turned)
    await bed.clock.sleep(60)
    assert bed.overlay.networks["id-net"].preshared[b"its key"] == first
    other.set_keys(turned)
    await bed.clock.sleep(1)
    assert bed.overlay.networks["id-net"].preshared[b"its key"] != first


@on_one_machine
async def test_an_agent_that_starts_again_leaves_overlays_as_they_are(bed: Bed) -> None:
    await run_on_net(bed)
    other = neighbour(bed)
    other.put_all(addresses_told(on_net("t2", "10.128.0.2"), "10.0.0.2"))
    await bed.until(lambda: peers(bed))
    await bed.stop_agent()
    await bed.stop_manager()
    other.put_all([])  # what is said meanwhile is not heard
    bed.neighbours = FakeNeighbours(bed.gossip, "n1", "10.0.0.1:7947")
    bed.start_agent()
    await bed.clock.sleep(5)
    assert peers(bed) == {"10.128.0.2": "10.0.0.2"}, "no manager has said what is wanted"
    await bed.start_manager()
    bed.neighbours.set_keys(RING)
    await bed.clock.sleep(5)
    assert peers(bed) == {"10.128.0.2": "10.0.0.2"}, "its node may be about to say so"
    await bed.clock.sleep(80)
    assert bed.overlay.networks
    assert peers(bed) == {}


@on_one_machine
async def test_an_overlay_goes_with_the_last_task_on_it(bed: Bed) -> None:
    await run_on_net(bed, net(), on_net(), on_net("t2", "10.128.0.2"))
    await bed.until_state("t2", TASK_STATE_RUNNING)
    bed.manager.take_away("tasks", "t1")
    await bed.until(lambda: not bed.runtime.running() & {"t1"})
    await bed.clock.sleep(1)
    assert bed.overlay.networks
    bed.manager.take_away("tasks", "t2")
    await bed.until(lambda: not bed.overlay.networks)
    assert not bed.runtime.running(), "the containers went first"


@on_one_machine
async def test_a_task_whose_overlay_cannot_be_made_says_why(bed: Bed) -> None:
    bed.overlay.refused["id-net"] = "VXLAN id 4097 is in use; choose another"
    await bed.start_manager()
    bed.manager.assign(net(), on_net())
    bed.start_agent()
    await bed.until_state("t1", TASK_STATE_REJECTED)
    assert bed.manager.statuses["t1"].error == (
        "overlay network net cannot be made here: VXLAN id 4097 is in use; choose another"
    )
    assert not bed.runtime.prepared


@on_one_machine
async def test_a_network_that_would_hide_a_manager_is_not_made(bed: Bed) -> None:
    bed.known_managers.append("10.128.0.7:4243")
    await bed.start_manager()
    bed.manager.assign(net(), net("bridge", "own"), on_net(), on_net("t2", name="own"))
    bed.start_agent()
    for task_id in ("t1", "t2"):
        await bed.until_state(task_id, TASK_STATE_REJECTED)
        assert "10.128.0.0/24 would hide 10.128.0.7" in bed.manager.statuses[task_id].error
    assert not bed.overlay.networks


@on_one_machine
async def test_a_network_that_was_there_before_stays(bed: Bed) -> None:
    await run_on_net(bed)
    bed.known_managers.append("10.128.0.7:4243")
    await bed.stop_agent()
    bed.start_agent()
    bed.manager.assign(on_net("t2", "10.128.0.2"))
    await bed.until_state("t2", TASK_STATE_RUNNING)
    assert bed.overlay.networks


def a_node_that_can_make_none(driver: str, *, runs: bool) -> None:
    @on_one_machine
    async def test(bed: Bed) -> None:
        bed.overlay = FakeOverlay("the daemon has no CAP_NET_ADMIN")
        bed.neighbours.set_keys(RING)
        other = neighbour(bed)
        await bed.start_manager()
        bed.manager.assign(net(driver), on_net())
        bed.start_agent()
        await bed.until_state("t1", TASK_STATE_RUNNING if runs else TASK_STATE_REJECTED)
        if runs:
            assert bed.runtime.prepared["t1"].bridges == {}
            assert [one.vxlan_address for one in other.picture.endpoints.values()] == [""]
        else:
            assert "the daemon has no CAP_NET_ADMIN" in bed.manager.statuses["t1"].error

    test()


@pytest.mark.parametrize(
    ("driver", "runs"), [("overlay", False), ("", True)], ids=["asked-for", "default"]
)
def test_a_node_that_can_make_none_refuses_only_what_must_be_one(driver: str, runs: bool) -> None:
    a_node_that_can_make_none(driver, runs=runs)


@on_one_machine
async def test_nodes_are_asked_for_an_answer_by_the_encrypted_way(bed: Bed) -> None:
    await run_on_net(bed)
    for number in (2, 3):
        address = f"10.0.0.{number}"
        told = addresses_told(on_net(f"t{number}", f"10.128.0.{number}"), address, b"its key")
        neighbour(bed, number).put_all(told)
    await bed.until(lambda: len(peers(bed)) == 2)
    bed.overlay.deaf = {"10.0.0.3"}
    bed.manager.say(ManagerMessage(probe=ProbeRequest(id="p1")))
    await bed.until(lambda: bed.manager.probes)
    [report] = bed.manager.probes
    found = {probe.to_id: [port.error for port in probe.ports] for probe in report.probes}
    assert found == {"n2": [""], "n3": ["no answer"]}
