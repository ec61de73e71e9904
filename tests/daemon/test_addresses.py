"""A lost address is distinguished from NAT, and a change keeps dependent settings consistent."""

from dataclasses import replace
from pathlib import Path

import pytest

from swarmpy.daemon import addresses
from swarmpy.daemon.addresses import AddressChange, missing_addresses, with_local_addresses
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.restore import recovery
from swarmpy.daemon.settings import Settings, load, save
from swarmpy.daemon.state_lock import lock_state_dir
from swarmpy.errors import InvalidInput, WrongState
from swarmpy.pb.join_pb2 import JoinResponse
from swarmpy.raft.storage.disk import LocalDisk

ABSENT, OTHER_ABSENT = "203.0.113.7", "203.0.113.8"  # TEST-NET-3 (RFC 5737)
NODE = Settings(Path("/state"), ABSENT, runtime="process")


@pytest.mark.parametrize(
    ("settings", "missing"),
    [
        (replace(NODE, local_addresses=[ABSENT]), [ABSENT]),
        (with_local_addresses(NODE), []),
        (NODE, []),
        (replace(NODE, listen_address=ABSENT), [ABSENT]),
        (replace(NODE, data_address=OTHER_ABSENT, local_addresses=[OTHER_ABSENT]), [OTHER_ABSENT]),
        (with_local_addresses(replace(NODE, advertise_address="127.0.0.9")), []),
    ],
    ids=["lost", "NAT", "NAT, no record", "listen address", "inner address of NAT", "present"],
)
def test_only_an_address_that_was_here_is_missing(settings, missing):
    assert missing_addresses(settings) == missing


def test_addresses_that_equalled_the_advertised_one_follow_it():
    before = replace(
        NODE, listen_address=ABSENT, data_address=ABSENT, published_address="127.0.0.3"
    )
    after = AddressChange("127.0.0.2").applied_to(before)
    assert (after.listen_address, after.data_address) == ("127.0.0.2", "127.0.0.2")
    assert after.published_address == "127.0.0.3"
    assert AddressChange("127.0.0.2").applied_to(NODE).listen_address == NODE.listen_address


def test_a_host_may_move_behind_nat():
    lost = replace(NODE, local_addresses=[ABSENT])
    assert missing_addresses(AddressChange(data_address="127.0.0.2").applied_to(lost)) == []
    assert missing_addresses(AddressChange(listen_address="127.0.0.2").applied_to(lost)) == []


@pytest.mark.parametrize(
    ("before", "address", "why"),
    [
        (NODE, "nowhere", "expected an IP address"),
        (replace(NODE, listen_address=ABSENT), OTHER_ABSENT, "not on this host"),
        (replace(NODE, runtime="docker"), "127.0.0.1", "loopback"),
    ],
)
def test_a_change_that_cannot_work_is_refused(before, address, why):
    with pytest.raises(InvalidInput, match=why):
        AddressChange(address).applied_to(before)


def test_a_change_is_stored_only_while_the_daemon_is_stopped(tmp_path):
    before = replace(NODE, state_dir=tmp_path)
    after = AddressChange("127.0.0.2").applied_to(before)
    save(before, LocalDisk())
    known = KnownManagers(LocalDisk(), tmp_path)
    known.update_addresses([before.api_address, "127.0.0.5:1"])
    with lock_state_dir(tmp_path), pytest.raises(WrongState):
        recovery.reconfigure(before, after, [])
    assert load(tmp_path, LocalDisk()) == before
    recovery.reconfigure(before, after, ["127.0.0.6:1"])
    assert load(tmp_path, LocalDisk()) == after
    assert known.api_addresses() == ["127.0.0.6:1", after.api_address, "127.0.0.5:1"]


def test_renewal_uses_the_cluster_port_that_the_node_joined_through(tmp_path):
    known = KnownManagers(LocalDisk(), tmp_path)
    known.update_addresses(["10.0.0.1:4243"])  # all that an older version keeps on a worker
    assert known.cluster_addresses(9000) == ["10.0.0.1:9000", "10.0.0.1:2377"]
    known.record_join("manager.example:7000", JoinResponse(api_addresses=["10.0.0.1:4243"]))
    known.update_addresses(["10.0.0.2:4243"])
    assert known.cluster_addresses(9000) == ["10.0.0.2:7000"]


@pytest.mark.parametrize(
    ("changes", "on_host", "private"),
    [
        ({}, {"10.0.0.5"}, "10.0.0.5"),
        ({"listen_address": "10.1.0.5"}, {"10.0.0.5", "10.1.0.5"}, "10.1.0.5"),
        ({"private_address": "10.0.0.4"}, {"10.0.0.5"}, "10.0.0.5"),
        ({"private_address": "10.0.0.4"}, set(), "10.0.0.4"),
        ({"private_address": "10.0.0.5"}, {"10.0.0.5", ABSENT}, ""),
        ({"local_addresses": [ABSENT]}, {"10.0.0.5"}, ""),
    ],
    ids=["NAT", "listen address", "new lease", "network not up", "no longer NAT", "lost address"],
)
def test_behind_nat_a_node_binds_to_its_private_address(monkeypatch, changes, on_host, private):
    monkeypatch.setattr(addresses, "is_on_host", on_host.__contains__)
    monkeypatch.setattr(addresses, "default_address", lambda: min(on_host, default="127.0.0.1"))
    before = replace(NODE, **{"local_addresses": [], **changes})
    after = addresses.with_private_address(before)
    assert after.bind_address == after.data_bind_address == (private or ABSENT)
    assert after.address_change_pending == (private != before.private_address)


def test_a_node_that_moves_to_ipv6_listens_on_ipv6():
    assert AddressChange("2001:db8::7").applied_to(NODE).listen_address == "::"


@pytest.mark.parametrize(
    ("interface", "routed", "expected"),
    [
        ("eth0", "10.0.0.5", "10.0.0.5"),
        ("", "10.0.0.5", None),
        ("eth0", "", None),
        ("eth0", "172.17.0.1", None),
    ],
    ids=["new lease", "given, or an earlier release", "network not up", "another interface"],
)
def test_a_detected_address_moves_only_on_its_interface(monkeypatch, interface, routed, expected):
    interfaces = {"10.0.0.5": "eth0", "172.17.0.1": "docker0"}
    monkeypatch.setattr(addresses, "source_address", lambda *_: routed)
    monkeypatch.setattr(addresses, "_interface_of", interfaces.get)
    moved = addresses.redetected(replace(NODE, detected_interface=interface), [])
    assert (moved and moved.advertise_address) == expected
    assert moved is None or moved.detected_interface == "eth0"


def test_an_address_that_is_given_later_is_no_longer_detected():
    detected = replace(NODE, detected_interface="eth0")
    assert AddressChange(ABSENT).applied_to(detected).detected_interface == ""
    assert AddressChange().applied_to(detected) == detected


def test_a_loopback_address_is_never_the_one_towards_a_manager():
    assert addresses.address_towards("127.0.0.1:2377") == ""
