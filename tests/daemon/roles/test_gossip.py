"""The stored gossip configuration, manager discovery through gossip, and the leave marker."""

import random
from pathlib import Path

import pytest

from swarmpy.agent.disk_writer import InlineWriter
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.leave_marker import LeaveMarker
from swarmpy.daemon.roles.gossip import FILE_NAME, StoredGossipConfig
from swarmpy.interfaces import GossipSnapshot, MemberStatus
from swarmpy.pb.dispatcher_pb2 import GossipAccess
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_DEAD,
    GossipMember,
    GossipState,
)
from swarmpy.pb.types_pb2 import GossipKey, GossipKeyRing
from swarmpy.raft.storage.disk import LocalDisk
from tests.support.builders import seal

KEY = b"gossip-key-that-no-disk-may-show"
ACCESS = GossipAccess(
    keys=GossipKeyRing(keys=[GossipKey(id=1, key=KEY)], primary_id=1),
    addresses=["10.0.0.1:7947"],
    removed_node_ids=["n9"],
)


def known(directory: Path, node_id: str = "n1") -> StoredGossipConfig:
    return StoredGossipConfig(
        LocalDisk(), directory, seal(node_id, random.Random(1)), InlineWriter()
    )


def test_keys_and_addresses_survive_a_restart_and_are_encrypted_on_disk(
    tmp_path: Path,
) -> None:
    known(tmp_path).save(ACCESS)
    assert known(tmp_path).access == ACCESS
    assert KEY not in (tmp_path / FILE_NAME).read_bytes()


@pytest.mark.parametrize("damage", [b"", b"\xff" * 50], ids=["empty", "noise"])
def test_a_damaged_file_is_treated_as_empty(tmp_path: Path, damage: bytes) -> None:
    known(tmp_path).save(ACCESS)
    (tmp_path / FILE_NAME).write_bytes(damage)
    assert known(tmp_path).access == GossipAccess()


def test_a_failed_write_keeps_the_value_in_memory(tmp_path: Path) -> None:
    stored = known(tmp_path / "missing")
    stored.save(ACCESS)
    assert stored.access == ACCESS


def test_addresses_are_replaced_only_when_none_of_them_is_alive(tmp_path: Path) -> None:
    stored = known(tmp_path)
    stored.save(ACCESS)
    stored.update_peers(["10.0.0.1:7947", "10.0.0.2:7947"])
    assert list(stored.access.addresses) == ["10.0.0.1:7947"]
    stored.update_peers([])
    assert list(stored.access.addresses) == ["10.0.0.1:7947"]
    stored.update_peers(["10.0.0.2:7947"])
    assert list(known(tmp_path).access.addresses) == ["10.0.0.2:7947"]
    assert known(tmp_path).access.keys == ACCESS.keys
    assert known(tmp_path).access.removed_node_ids == ACCESS.removed_node_ids


def member(
    node_id: str,
    *,
    manager: bool,
    term: int = 0,
    leader: str = "",
    state: GossipState.ValueType = GOSSIP_STATE_ALIVE,
) -> MemberStatus:
    api = f"{node_id}:2378" if manager else ""
    info = GossipMember(node_id=node_id, api_address=api, term=term, leader_id=leader)
    return MemberStatus(info, state, 1.0, certain=True)


def picture(*members: MemberStatus) -> GossipSnapshot:
    return GossipSnapshot({entry.member.node_id: entry for entry in members}, {}, 0, 0, 0, {})


def test_a_node_without_stored_managers_finds_them_through_gossip(tmp_path: Path) -> None:
    managers = KnownManagers(LocalDisk(), tmp_path)
    managers.update_from_gossip(
        picture(
            member("m1", manager=True, term=4, leader="m1"),
            member("m2", manager=True, term=5, leader="m2"),
            member("m3", manager=True, term=5, leader="m2", state=GOSSIP_STATE_DEAD),
            member("w1", manager=False),
        )
    )
    assert managers.api_addresses() == ["m2:2378", "m1:2378"]


def test_addresses_are_ordered_leader_then_stored_then_gossiped(tmp_path: Path) -> None:
    managers = KnownManagers(LocalDisk(), tmp_path)
    managers.update_addresses(["m1:2378", "m2:2378"])
    managers.update_from_gossip(
        picture(
            member("m2", manager=True, term=5, leader="m2"),
            member("m4", manager=True, term=5, leader="m2"),
        )
    )
    assert managers.api_addresses() == ["m2:2378", "m1:2378", "m4:2378"]
    managers.update_from_gossip(picture(member("w1", manager=False)))
    assert managers.api_addresses() == ["m1:2378", "m2:2378"]


def test_a_dead_leader_is_ignored(tmp_path: Path) -> None:
    managers = KnownManagers(LocalDisk(), tmp_path)
    managers.update_from_gossip(
        picture(
            member("m1", manager=True, term=5, leader="m2"),
            member("m2", manager=True, term=5, leader="m2", state=GOSSIP_STATE_DEAD),
        )
    )
    assert managers.api_addresses() == ["m1:2378"]


def test_the_leave_marker_is_set_until_it_is_cleared(tmp_path: Path) -> None:
    def marker() -> LeaveMarker:
        return LeaveMarker(LocalDisk(), tmp_path)

    assert not marker().is_set
    marker().create()
    assert marker().is_set
    for _ in range(2):
        marker().clear()
        assert not marker().is_set
