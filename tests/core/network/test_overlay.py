from collections.abc import Mapping, Sequence
from dataclasses import replace
from ipaddress import IPv4Network

import pytest

from swarmpy.agent.network.peer_table import PeerTable, address_announcements, existing_peers
from swarmpy.core.network.gossip_endpoints import MESH
from swarmpy.core.network.overlay import (
    OverlayNetwork,
    default_gateway,
    mac_of,
    overlay_of,
    peer_of,
)
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_HEALTH_HEALTHY,
    GOSSIP_HEALTH_STARTING,
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_DEAD,
    GOSSIP_STATE_LEFT,
    GOSSIP_STATE_SUSPECT,
    GossipEndpoint,
    GossipState,
)
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.types_pb2 import (
    TASK_STATE_ASSIGNED,
    TASK_STATE_FAILED,
    TASK_STATE_RUNNING,
    TaskState,
)
from tests.core.scheduler.placement_builders import network, task

NET = "id-net"


def allocated(
    driver: str = "overlay", subnet: str = "10.128.0.0/24", number: int = 4097
) -> Network:
    row = network("net", subnet=subnet, driver=driver)
    row.vxlan_id = number
    return row


def at(address: str, owner: str, node: str = "192.0.2.2", net: str = NET) -> GossipEndpoint:
    return GossipEndpoint(
        network_id=net,
        task_id=f"t{address}",
        owner_id=owner,
        address=address,
        vxlan_address=node,
    )


def test_the_gateway_is_the_last_usable_address() -> None:
    assert default_gateway("10.128.0.0/24") == "10.128.0.254"
    assert default_gateway("10.0.0.0/29") == "10.0.0.6"


def test_the_mac_address_is_derived_from_the_ip_address() -> None:
    assert mac_of("10.128.0.17") == "02:42:0a:80:00:11"


@pytest.mark.parametrize(
    ("row", "has_overlay"),
    [
        (allocated(), True),
        (allocated(driver=""), True),
        (allocated(driver="bridge"), False),
        (allocated(number=0), False),
        (allocated(subnet=""), False),
    ],
    ids=["overlay", "default", "bridge", "no-number", "no-subnet"],
)
def test_the_desired_overlay_of_a_network(row: Network, has_overlay: bool) -> None:
    peers, keys = {"10.128.0.9": "192.0.2.9"}, {"192.0.2.9": b"nine", "192.0.2.8": b"eight"}
    wanted = OverlayNetwork(
        NET, 4097, "10.128.0.254/24", 0, peers, is_encrypted=True, keys={"192.0.2.9": b"nine"}
    )
    assert overlay_of(row, peers, keys, {}) == (wanted if has_overlay else None)
    row.spec.encrypted = False
    unencrypted = replace(wanted, is_encrypted=False, keys={})
    assert overlay_of(row, peers, keys, {}) == (unencrypted if has_overlay else None)


def test_peers_are_the_tasks_of_other_nodes_on_this_network() -> None:
    endpoints = [
        at("10.128.0.1", "n2"),
        at("10.128.0.2", "me"),
        at("10.128.0.4", "n3", node=""),
        at("10.9.9.9", "n2"),
        at("nonsense", "n2"),
        at("10.128.0.5", "", node="192.0.2.5"),
    ]
    peers = [
        peer_of(endpoint.address, endpoint, IPv4Network("10.128.0.0/24"), "me")
        for endpoint in endpoints
    ]
    assert peers == ["192.0.2.2", None, None, None, None, "192.0.2.5"]


def after(*snapshots: Sequence[GossipEndpoint], dead: Sequence[str] = ()) -> PeerTable:
    known = PeerTable()
    for snapshot in snapshots:
        known.add_existing(entry for entry in snapshot if not entry.owner_id)
        known.apply_gossip(
            {(entry.network_id, entry.task_id): entry for entry in snapshot if entry.owner_id}, dead
        )
    return known


def locations(known: PeerTable) -> list[GossipEndpoint]:
    return [overlay for by_address in known.networks.values() for overlay in by_address.values()]


KNOWN = at("10.128.0.1", "n2")
INSTALLED = OverlayNetwork(NET, 4097, "10.128.0.254/24", 0, {"10.128.0.1": "192.0.2.2"})
FOUND = next(iter(existing_peers(INSTALLED)))


@pytest.mark.parametrize(
    ("before", "gossiped", "states", "expected"),
    [
        ([], [KNOWN], {"n2": GOSSIP_STATE_ALIVE}, [KNOWN]),
        ([KNOWN], [], {"n2": GOSSIP_STATE_ALIVE}, []),
        ([KNOWN], [], {"n2": GOSSIP_STATE_SUSPECT}, []),
        ([KNOWN], [], {"n2": GOSSIP_STATE_DEAD}, [KNOWN]),
        ([KNOWN], [], {"n2": GOSSIP_STATE_LEFT}, []),
        ([KNOWN], [], {}, []),
        ([FOUND], [], {"n2": GOSSIP_STATE_ALIVE}, [FOUND]),
        ([FOUND], [KNOWN], {"n2": GOSSIP_STATE_ALIVE}, [KNOWN]),
        ([], [at("10.0.0.1", "n2", net=MESH)], {"n2": GOSSIP_STATE_ALIVE}, []),
    ],
    ids=[
        "gossiped", "withdrawn", "suspect", "dead", "left", "removed", "recovered",
        "recovered-and-gossiped", "mesh",
    ],
)  # fmt: skip
def test_which_peer_locations_are_kept(
    before: Sequence[GossipEndpoint],
    gossiped: Sequence[GossipEndpoint],
    states: Mapping[str, GossipState.ValueType],
    expected: Sequence[GossipEndpoint],
) -> None:
    dead = [node_id for node_id, state in states.items() if state == GOSSIP_STATE_DEAD]
    assert locations(after(before, gossiped, dead=dead)) == expected


def test_a_reassigned_address_moves_to_its_new_node() -> None:
    moved = at("10.128.0.1", "n3")
    moved.task_id = "another"
    for between in ([], [KNOWN, moved]):
        assert locations(after([KNOWN], between, [moved], dead=["n2"])) == [moved]
        assert locations(after([KNOWN], between, [moved], [], dead=["n2"])) == []
    assert locations(after([KNOWN], [KNOWN, moved], [KNOWN])) == [KNOWN]


def test_the_live_nodes_key_wins_if_two_nodes_had_the_same_address() -> None:
    dead, living = at("10.128.0.1", "n2"), at("10.128.0.2", "n3")
    dead.tunnel_key, living.tunnel_key = b"old", b"new"
    assert after([dead], [living], dead=["n2"]).keys == {"192.0.2.2": b"new"}


@pytest.mark.parametrize(
    ("state", "health"),
    [
        (TASK_STATE_ASSIGNED, GOSSIP_HEALTH_STARTING),
        (TASK_STATE_RUNNING, GOSSIP_HEALTH_HEALTHY),
        (TASK_STATE_FAILED, None),
    ],
    ids=["assigned", "running", "failed"],
)
def test_addresses_are_announced_from_assignment_until_exit(
    state: TaskState.ValueType, health: int | None
) -> None:
    row = task("t", state=state)
    row.name = "db-0"
    row.addresses.add(network_id=NET, address="10.128.0.1/24")
    announced = address_announcements(row, "192.0.2.1")
    assert [
        (entry.network_id, entry.address, entry.vxlan_address, entry.health) for entry in announced
    ] == ([] if health is None else [(NET, "10.128.0.1", "192.0.2.1", health)])
    assert {entry.name for entry in announced} <= {"db-0"}
