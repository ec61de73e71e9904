"""A lost address is distinguished from NAT, and a change keeps dependent settings consistent."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from swarmpy.daemon import addresses, recovery
from swarmpy.daemon.addresses import AddressChange, missing_addresses, with_local_addresses
from swarmpy.daemon.known_managers import KnownManagers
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
