"""The userspace WireGuard process: its privileges, and compatibility with the first release."""

import contextlib
import os
from pathlib import Path

import psutil
import pytest

from swarmpy.dataplane.overlay.wireguard import UserspaceWireGuard
from swarmpy.dataplane.wireguard.control import SOCKETS
from tests.dataplane.wireguard.hosts import two_hosts
from tests.release.checkout import environment_for, release_tree
from tests.support.netns_host import vxlan_overlay
from tests.support.privileges import assert_unprivileged, forbid_late_imports

pytestmark = pytest.mark.hosts
PROGRAM = (UserspaceWireGuard(),)
UDP_PAYLOAD = 14 + 20 + 8
PORT = (7949).to_bytes(2)


def pid_of(end):
    """Return the pid of a host's WireGuard process, which stays in that network namespace."""
    namespace = Path("/run/netns", end.machine).stat().st_ino
    found = []
    for process in psutil.process_iter():
        with contextlib.suppress(OSError, psutil.Error):
            in_namespace = os.stat(f"/proc/{process.pid}/ns/net").st_ino == namespace  # noqa: PTH116
            if in_namespace and "swarmpy.dataplane.wireguard" in process.cmdline():
                found.append(process)
    return max(found, key=lambda process: process.create_time()).pid


def install_release(end, other, monkeypatch):
    with monkeypatch.context() as patch:
        for name, value in environment_for(release_tree("0.1.0")).items():
            patch.setenv(name, value)
        end.install(other)
    assert psutil.Process(pid_of(end)).uids().effective == 0


def start_containers(*ends):
    for end in ends:
        end.start_container(1390)


def reaches(sender, receiver):
    return any(receiver.receives_from(sender, b"hello") for _ in range(20))


def test_it_carries_traffic_without_privileges(monkeypatch, tmp_path):
    forbid_late_imports(monkeypatch, tmp_path)
    with two_hosts(PROGRAM, PROGRAM) as (one, other):
        one.install(other)
        other.install(one)
        start_containers(one, other)
        assert reaches(one, other)
        assert reaches(other, one)
        assert_unprivileged(pid_of(one))
        control = SOCKETS / f"{one.overlay.tunnel.interface}.sock"
        assert control.stat().st_uid == 0
        one.overlay.tunnel.remove()
        assert not control.exists()


@pytest.mark.parametrize("initiator", ["new", "release"])
def test_it_exchanges_standard_messages_with_the_release(monkeypatch, initiator):
    with two_hosts(PROGRAM, PROGRAM) as (new, old):
        new.install(old)
        install_release(old, new, monkeypatch)
        start_containers(new, old)
        first, second = (new, old) if initiator == "new" else (old, new)
        with new.listening() as frames:
            for _ in range(3):
                assert reaches(first, second)
                assert reaches(second, first)
    messages = [(frame[29], frame[UDP_PAYLOAD:]) for frame in frames if frame[36:38] == PORT]
    assert {data[0] for sender, data in messages if sender == 1} == {
        1 if initiator == "new" else 2,
        4,
    }
    private = [data for _, data in messages if data[0] == 0x84]
    assert len(private) == 1, "the release offers its cipher once, and gets no answer"


def test_an_upgraded_daemon_replaces_the_process_of_the_release(monkeypatch):
    with two_hosts(PROGRAM, PROGRAM) as (one, other):
        install_release(one, other, monkeypatch)
        other.install(one)
        start_containers(one, other)
        assert reaches(other, one)
        key = one.overlay.public_key
        one.overlay = vxlan_overlay(one.machine, one.clock, "node", one.address, PROGRAM)
        one.install(other, preshared=b"")  # gossip has not delivered it yet
        assert_unprivileged(pid_of(one))
        assert one.overlay.public_key == key
        assert reaches(other, one)
