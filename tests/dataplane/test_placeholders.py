"""A missing address stays usable within its host, unless the host may be a clone."""

import asyncio
import socket
import subprocess

import pytest

from swarmpy.daemon.addresses import AddressWatch
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.settings import Settings
from swarmpy.dataplane.host import placeholders
from swarmpy.dataplane.overlay.namespace import inside
from swarmpy.raft.storage.disk import LocalDisk
from tests.support.netns_host import host_namespace, ip

pytestmark = pytest.mark.system

VPN = "10.77.0.1"


def run(*commands):
    return "".join(ip(*command.split()) for command in commands)


@pytest.fixture(autouse=True)
def host():
    placeholders._nftables.cache_clear()
    with host_namespace() as name, inside(name):
        yield


@pytest.fixture
def neighbor():
    """A second host at 10.77.0.2, behind the unconfigured interface eth1."""
    with host_namespace() as name:
        run(f"link add eth1 up type veth peer eth1 netns {name}")
        run(f"-n {name} addr add 10.77.0.2/24 dev eth1", f"-n {name} link set eth1 up")
        yield name


def start(directory, address=VPN):
    settings, disk = Settings(directory, address, local_addresses=[address]), LocalDisk()
    return update(AddressWatch(settings, disk, SystemClock(), KnownManagers(disk, directory), bool))


def update(watch):
    asyncio.run(watch.update_placeholders())
    return watch


@pytest.mark.parametrize("cidr", [f"{VPN}/24", "fd77::1/64"])
def test_a_listener_works_before_and_after_the_address_returns(tmp_path, cidr):
    address, family = cidr.partition("/")[0], socket.AF_INET6 if ":" in cidr else socket.AF_INET
    watch = update(start(tmp_path, address))
    assert (watch.missing(), watch.are_usable()) == ([address], True)
    with socket.create_server((address, 80), family=family):
        socket.create_connection((address, 80), 30).close()
        run("link set eth0 mtu 1300", f"addr add {cidr} dev eth0 nodad")
        assert (watch.missing(), update(watch).missing()) == ([], [])
        assert not placeholders.exists(address)
        assert not subprocess.check_output(["nft", "list", "ruleset"])
        socket.create_connection((address, 80), 30).close()
    run(f"addr del {cidr} dev eth0")
    update(watch)
    assert "mtu 1300" in run(f"link show {placeholders.interface_name(address)}")


def test_a_host_with_another_address_in_that_subnet_may_be_a_clone(tmp_path):
    watch = start(tmp_path)
    run("addr add 10.77.0.9/24 dev eth0")
    assert not update(watch).are_usable()


def test_a_host_that_reaches_the_original_is_a_clone(tmp_path, neighbor):
    run("addr add 10.77.0.9/32 dev eth1", "route add default dev eth1")
    with inside(neighbor):
        original = socket.create_server(("10.77.0.2", 7947))
    with original:
        assert not start(tmp_path, "10.77.0.2").are_usable()


def test_a_placeholder_does_not_answer_arp(tmp_path, neighbor):
    start(tmp_path)
    run("route add default dev eth1")
    with inside(neighbor), pytest.raises(OSError, match="No route to host"):
        socket.create_connection((VPN, 80), 30)


def test_task_ports_and_frames_stay_within_the_host(tmp_path, neighbor):
    start(tmp_path)
    run("addr add 10.77.0.9/32 dev eth1", "route add default dev eth1")
    run(f"-n {neighbor} route add {VPN} via 10.77.0.9")
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        sender.bind((VPN, 0))
        with pytest.raises(PermissionError):
            sender.sendto(b"frame", ("10.77.0.2", placeholders.VXLAN_PORT))
    with socket.create_server((VPN, 0)) as port, socket.create_server((VPN, 22)), inside(neighbor):
        socket.create_connection((VPN, 22), 30).close()
        with pytest.raises(TimeoutError):
            socket.create_connection(port.getsockname(), 0.3)


def test_a_node_with_a_new_address_removes_only_its_own_placeholder(tmp_path):
    start(tmp_path)
    start(tmp_path / "other", "192.0.2.1")
    assert placeholders.exists(VPN)
    start(tmp_path, "192.0.2.1")
    assert not placeholders.exists(VPN)
